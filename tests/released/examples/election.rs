//! A leader election: one candidate leads, another one takes over, and an observer sees both.
//!
//! ```text
//! cargo run --example election
//! ```

#![allow(clippy::pedantic)]

use std::error::Error;
use std::time::Duration;

use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    println!("{}", run().await?.join(", then "));
    Ok(())
}

/// Returns the values that the observer saw.
async fn run() -> Result<Vec<String>, Box<dyn Error>> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    let ttl = Duration::from_secs(10);

    let mut leaders = Leadership::observe(store.clone(), "scheduler");
    let leadership = Leadership::campaign(store.clone(), "scheduler", "10.0.0.1", ttl).await?;
    let waiting = tokio::spawn(Leadership::campaign(store.clone(), "scheduler", "10.0.0.2", ttl));

    let mut seen = Vec::new();
    while seen.len() < 3 {
        let leader = leaders.next().await.ok_or("the observer has ended")??;
        seen.push(String::from_utf8(leader.value.to_vec())?);
        if seen.len() == 1 {
            // Publishes a new value to all observers.
            leadership.proclaim("10.0.0.1, draining").await?;
        } else if seen.len() == 2 {
            break;
        }
    }
    leadership.resign().await?;
    let next = waiting.await??;
    let leader = leaders.next().await.ok_or("the observer has ended")??;
    assert_eq!(&leader.key, next.key());
    seen.push(String::from_utf8(leader.value.to_vec())?);
    node.shutdown().await;
    Ok(seen)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_observer_sees_each_leader() {
    assert_eq!(run().await.unwrap(), ["10.0.0.1", "10.0.0.1, draining", "10.0.0.2"]);
}
