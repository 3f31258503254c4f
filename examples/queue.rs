//! A webhook sender on a work queue. One receiver answers, one is busy at first, one is broken, and one hangs.
//!
//! ```text
//! cargo run --example queue
//! ```

#![allow(clippy::pedantic, clippy::disallowed_methods)]

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::http::{Request, StatusCode};
use axum::routing::post;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde::{Deserialize, Serialize};
use setstone::client::TaskError;
use setstone::client::toolkit::cloned;
use setstone::prelude::*;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);

#[derive(Deserialize, Serialize)]
struct Webhook {
    url: String,
    body: String,
}

#[tokio::main]
async fn main() -> Result<(), TaskError> {
    let (delivered, failed) = run().await?;
    println!("delivered: {delivered}, set aside: {failed:?}");
    Ok(())
}

/// Sends a webhook to each receiver. Returns how many were delivered, and why the others were set aside.
async fn run() -> Result<(usize, Vec<String>), TaskError> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client().keyspace("");
    // The job of a process that dies returns after ten seconds.
    let hooks = Queue::new(store.clone(), "hooks", 10 * SECOND)
        .with_max_attempts(3)
        .with_time_limit(2 * SECOND)
        .with_failed_retention(7 * DAY);
    tokio::spawn(hooks.work(4, deliver));
    // Every replica would start this, and one of them reports.
    let watched = hooks.clone();
    let report = cloned(async move |_| watched.counts().await.map(|counts| println!("{counts:?}")));
    tokio::spawn(store.singleton_every("report", 3 * SECOND, report));

    let receivers = start_receivers().await?;
    // The last request is a repetition, and adds no job.
    for name in ["hung", "broken", "busy", "sound", "sound"] {
        let hook = Webhook { url: format!("{receivers}/{name}"), body: "order 7 is paid".into() };
        accept(&store, &hooks, &format!("order-7-{name}"), &hook).await?;
    }

    while hooks.counts().await.map(|counts| counts.total() > counts.failed)? {
        // A queue does not announce that it is empty. A real service would keep running.
        tokio::time::sleep(SECOND / 10).await;
    }
    let failed = hooks.failed(None, 100).await?;
    for job in &failed {
        // An operator would call `retry_failed` or `remove` with this ID.
        println!("job {} is set aside: {}", job.id, job.reason.as_deref().unwrap_or("no reason"));
    }
    let delivered = store.get_prefix("delivered/").await?;
    node.shutdown().await;
    Ok((delivered.len(), failed.into_iter().filter_map(|job| job.reason).collect()))
}

/// Adds a webhook once, however often its request is repeated within an hour.
async fn accept(
    store: &Keyspace,
    hooks: &Queue<Webhook>,
    request_id: &str,
    hook: &Webhook,
) -> Result<(), Error> {
    let seen = format!("requests/{request_id}");
    let accepted = store.transact(async |tx| {
        if tx.get(&seen).await?.is_none() {
            tx.put_with_shared_ttl(&seen, hooks.push_in(&tx, hook).await?, 3_600 * SECOND);
        }
        Ok(())
    });
    accepted.await
}

/// Makes one attempt. An error is a failure of the job, and the time limit cancels this function.
async fn deliver(job: Job<Webhook>) -> Result<(), TaskError> {
    match send(&job).await? {
        status if status.is_success() => {
            job.complete(async |tx| tx.put_json(format!("delivered/{}", job.id()), &status.as_u16())).await?
        }
        // A busy receiver costs the job none of its three attempts.
        StatusCode::TOO_MANY_REQUESTS => job.postpone(SECOND).await?,
        StatusCode::GONE => job.set_aside_with(StatusCode::GONE, async |_| Ok(())).await?,
        status => return Err(status.to_string().into()),
    }
    Ok(())
}

async fn send(job: &Job<Webhook>) -> Result<StatusCode, TaskError> {
    let Webhook { url, body } = job.value();
    println!("attempt {} at {url}", job.attempts());
    // A webhook can arrive twice. Its ID lets the receiver notice that.
    let request = Request::post(url).header("idempotency-key", job.id()).body(body.clone())?;
    Ok(Client::builder(TokioExecutor::new()).build_http().request(request).await?.status())
}

/// Starts the servers of the customers, and returns their URL.
async fn start_receivers() -> Result<String, TaskError> {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let busy = || async {
        if CALLS.fetch_add(1, Ordering::Relaxed) < 3 { StatusCode::TOO_MANY_REQUESTS } else { StatusCode::OK }
    };
    let routes = axum::Router::new()
        .route("/sound", post(|| async {}))
        .route("/busy", post(busy))
        .route("/broken", post(|| async { StatusCode::BAD_GATEWAY }))
        .route("/hung", post(std::future::pending::<()>));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(url)
}

#[tokio::test]
async fn the_example_delivers_its_webhooks_and_sets_two_aside() {
    let outcome = tokio::time::timeout(Duration::from_secs(30), Box::pin(run())).await;
    assert_eq!(outcome.unwrap().unwrap(), (2, vec!["time limit".into(), "502 Bad Gateway".into()]));
}
