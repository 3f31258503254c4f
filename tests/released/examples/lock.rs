//! A lock: only one worker at a time does work that must not run twice.
//!
//! ```text
//! cargo run --example lock
//! ```

#![allow(clippy::pedantic)]

use std::error::Error;
use std::time::Duration;

use setstone::client::txn::{put, when};
use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    println!("the last worker was {}", run().await?);
    Ok(())
}

/// Runs two workers one after the other. Returns the name of the last one.
async fn run() -> Result<String, Box<dyn Error>> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    let first = Lock::acquire(store.clone(), "migrations", Duration::from_secs(10)).await?;

    // Waits until the first worker releases the lock, however long that takes.
    let waiting = tokio::spawn({
        let store = store.clone();
        async move { Lock::acquire(store, "migrations", Duration::from_secs(10)).await }
    });

    tokio::select! {
        // The lease may have expired, so another worker may hold the lock now. Stop the work.
        () = first.lost() => return Err("the lock was lost".into()),
        done = work(&store, &first, "first") => done?,
    }
    let token = first.token();
    first.unlock().await?;

    let second = waiting.await??;
    // Pass the token to systems outside the cluster. They can refuse a token lower than one they have seen.
    assert!(second.token() > token);
    work(&store, &second, "second").await?;
    drop(second);

    let last = store.get("version").await?.ok_or("no worker has written a version")?;
    node.shutdown().await;
    Ok(String::from_utf8(last.value.to_vec())?)
}

/// Writes only while the lock is held, even if this program was paused for an hour before the next line.
async fn work(store: &Embedded, lock: &Lock, who: &str) -> Result<(), Box<dyn Error>> {
    let written = when(lock.is_held()).then(put("version", who)).run(store).await?;
    if written.value.succeeded { Ok(()) } else { Err("the lock was lost".into()) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_second_worker_writes_last() {
    assert_eq!(run().await.unwrap(), "second");
}
