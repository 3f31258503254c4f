//! A service with replicated counters. It embeds Setstone, and runs as the StatefulSet in `k8s/`. Every pod answers.
//!
//! ```text
//! POST, GET, DELETE /counters/NAME    increments a counter, reads it locally, deletes it
//! POST /counters/NAME/merge/OTHER     adds OTHER to NAME and deletes it, atomically
//! PUT  /online/USER                   notes a user for a minute
//! GET  /audits                        lists the runs of the audit, each with the number of changes that it saw
//! POST /backup                        saves a backup on the pod's volume
//! GET  /admin/                        the page of pods; also /admin/readyz and /admin/metrics
//! ```
//!
//! After the loss of most volumes, an operator runs the same program in a pod:
//!
//! ```text
//! service recover CLUSTER [GONE…]     continues with this pod alone; the page of pods shows the cluster's ID
//! service backup PLACE                saves the volume of a stopped member
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post, put};
use setstone::DataDir;
use setstone::client::ClusterId;
use setstone::prelude::*;
use tokio::signal::unix::{SignalKind, signal};

type Answer = (StatusCode, String);
type Store = State<Embedded>;
/// Fencing tokens, each with a number of changes.
type Audits = Vec<(i64, u64)>;

#[tokio::main]
#[allow(clippy::disallowed_methods)] // These rules are for the library, not for its users.
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_ansi(false).init();
    if let [command, argument, gone @ ..] = &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        let directory = DataDir::new(std::env::var("SETSTONE_DATA_DIR")?);
        match command.as_str() {
            "recover" => directory.recover(ClusterId(u64::from_str_radix(argument, 16)?), gone)?,
            "backup" => println!("saved revision {}", directory.backup(argument).await?),
            _ => return Err("the commands are `recover CLUSTER [GONE…]` and `backup PLACE`".into()),
        }
        return Ok(());
    }
    let mut stop = signal(SignalKind::terminate())?;
    let node = Node::builder().start().await?;
    let store = node.client();
    let read = async |State(store): Store, Path::<String>(name)| {
        answer(store.keyspace("counter/").typed::<i64>().local().get(name).await.map(|n| n.unwrap_or(0)))
    };
    let audits = async |State(store): Store| answer(store.typed::<Audits>().get("audits").await);
    let routes = axum::Router::new()
        .route("/counters/{name}", post(increment).get(read).delete(delete))
        .route("/counters/{name}/merge/{other}", post(merge))
        .route("/online/{user}", put(note_online))
        .route("/audits", get(audits))
        .route("/backup", post(async |State(store): Store| answer(store.backup("/data/backup.db").await)))
        .nest_service("/admin", node.admin_service())
        .with_state(store.clone());
    let both_families_or_ipv4 = [SocketAddr::from(([0; 16], 8080)), SocketAddr::from(([0; 4], 8080))];
    let listener = tokio::net::TcpListener::bind(&both_families_or_ipv4[..]).await?;
    // The server runs until the end: `shutdown` first reports that the pod is not ready, and requests still come.
    tokio::spawn(axum::serve(listener, routes).into_future());
    tokio::select! {
        _ = stop.recv() => node.shutdown().await,
        Err(error) = store.singleton_until_ok("audit", Duration::from_secs(5), audit) => return Err(error.into()),
        error = node.failed() => return Err(error.into()),
    }
    Ok(())
}

async fn increment(State(store): Store, Path(name): Path<String>) -> Answer {
    answer(store.increment(format!("counter/{name}"), 1).await)
}

async fn delete(State(store): Store, Path(name): Path<String>) -> Answer {
    answer(store.delete(format!("counter/{name}")).await)
}

async fn note_online(State(store): Store, Path(user): Path<String>) -> Answer {
    answer(store.put_with_ttl(format!("online/{user}"), "", Duration::from_mins(1)).await)
}

async fn merge(State(store): Store, Path((name, other)): Path<(String, String)>) -> Answer {
    let counters = store.keyspace("counter/");
    let merged = counters.transact(async |tx| {
        let moved = tx.get_json(&other).await?.unwrap_or(0);
        tx.delete(&other);
        tx.increment(&name, moved).await
    });
    answer(merged.await)
}

/// Counts the changes of the counters. It runs on one pod at a time, and again after an error.
async fn audit(fence: Fence) -> Result<(), Error> {
    let mut changes = fence.store().typed::<i64>().mirror("counter/");
    let count = |audits: Option<Audits>| {
        let mut audits = audits.unwrap_or_default();
        let before = audits.pop_if(|(token, _)| *token == fence.token()).map_or(0, |(_, count)| count);
        audits.push((fence.token(), before + 1));
        Some(audits)
    };
    while let Some(change) = changes.next().await {
        let Ok(Change::Put { .. } | Change::Delete { .. }) = change else { continue };
        fence.store().typed().update("audits", count).await?;
    }
    Ok(())
}

/// Tells the caller whether it may repeat its request: after the status 503, but not after 504.
fn answer(result: Result<impl serde::Serialize, Error>) -> Answer {
    match result.map_err(|error| (error.kind(), format!("{error}\n"))) {
        Ok(value) => (StatusCode::OK, format!("{}\n", serde_json::json!(value))),
        Err((ErrorKind::Unavailable, text)) => (StatusCode::SERVICE_UNAVAILABLE, text),
        Err((ErrorKind::OutcomeUnknown, text)) => (StatusCode::GATEWAY_TIMEOUT, text),
        Err((_, text)) => (StatusCode::INTERNAL_SERVER_ERROR, text),
    }
}

#[tokio::test]
async fn a_merge_moves_one_counter_into_the_other() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let store = || State(node.client());
    for name in ["a", "b", "b"] {
        increment(store(), Path(name.into())).await;
    }
    assert_eq!(merge(store(), Path(("a".into(), "b".into()))).await, (StatusCode::OK, "3\n".into()));
    assert_eq!(increment(store(), Path("b".into())).await, (StatusCode::OK, "1\n".into()));
    node.shutdown().await;
}
