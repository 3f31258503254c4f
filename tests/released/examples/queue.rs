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
use setstone::prelude::*;

type Failure = Box<dyn std::error::Error + Send + Sync>;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);

#[derive(Deserialize, Serialize)]
struct Webhook {
    url: String,
    body: String,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let (delivered, failed) = run().await?;
    println!("delivered: {delivered}, set aside: {failed:?}");
    Ok(())
}

/// Sends a webhook to each receiver. Returns how many were delivered, and why the others were set aside.
async fn run() -> Result<(usize, Vec<String>), Failure> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client().keyspace("");
    // The job of a process that dies returns after ten seconds.
    let hooks = Queue::new(store.clone(), "hooks", 10 * SECOND)
        .with_max_attempts(3)
        .with_time_limit(2 * SECOND)
        .with_failed_retention(7 * DAY);
    for _ in 0..4 {
        tokio::spawn(work(hooks.clone()));
    }
    // Every replica would start this, and one of them reports.
    let watched = hooks.clone();
    tokio::spawn(store.singleton_every("report", 3 * SECOND, move |_| report(watched.clone())));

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
    let seen = &format!("requests/{request_id}");
    let accepted = store.transact(|tx| async move {
        if tx.get(seen).await?.is_none() {
            tx.put_with_shared_ttl(seen, hooks.push_in(&tx, hook).await?, 3_600 * SECOND);
        }
        Ok(())
    });
    accepted.await
}

async fn report(hooks: Queue<Webhook>) -> Result<(), Error> {
    let counts = hooks.counts().await?;
    println!("{} jobs, longest wait {:?}", counts.total(), counts.oldest_waiting.unwrap_or_default());
    Ok(())
}

/// Works until the member stops.
async fn work(hooks: Queue<Webhook>) -> Result<(), Error> {
    loop {
        let job = hooks.claim().await?;
        let answer = tokio::select! {
            answer = send(&job) => answer,
            // For example, the time limit has passed, or the member shuts down.
            () = job.lost() => continue,
        };
        let ended = match answer {
            Ok(status) if status.is_success() => {
                let key = format!("delivered/{}", job.id());
                job.complete(|tx| async move { tx.put_json(key, &status.as_u16()) }).await
            }
            // A busy receiver costs the job none of its three attempts.
            Ok(StatusCode::TOO_MANY_REQUESTS) => job.postpone(SECOND).await,
            Ok(StatusCode::GONE) => job.set_aside_with(StatusCode::GONE, |_| async { Ok(()) }).await,
            Ok(status) => fail(&job, status.to_string()).await,
            Err(error) => fail(&job, error.to_string()).await,
        };
        if let Err(error) = ended {
            // The job is complete or stays in the queue, so there is nothing to undo.
            eprintln!("a webhook may be sent again: {error}");
        }
    }
}

/// Ends the attempt, and counts the webhooks that each receiver has lost within a day.
async fn fail(job: &Job<Webhook>, reason: String) -> Result<(), Error> {
    let failed = job.fail_with(reason, |tx| async move {
        if job.is_last_attempt() {
            tx.increment_with_ttl(format!("lost/{}", job.value().url), 1, DAY).await?;
        }
        Ok(())
    });
    failed.await
}

async fn send(job: &Job<Webhook>) -> Result<StatusCode, Failure> {
    let Webhook { url, body } = job.value();
    println!("attempt {} at {url}", job.attempts());
    // A webhook can arrive twice. Its ID lets the receiver notice that.
    let request = Request::post(url).header("idempotency-key", job.id()).body(body.clone())?;
    Ok(Client::builder(TokioExecutor::new()).build_http().request(request).await?.status())
}

/// Starts the servers of the customers, and returns their URL.
async fn start_receivers() -> Result<String, Failure> {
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
