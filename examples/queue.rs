//! A work queue: each order is charged exactly once, although a worker fails in the middle of a job.
//!
//! ```text
//! cargo run --example queue
//! ```

#![allow(clippy::pedantic)]

use std::time::Duration;

use serde::{Deserialize, Serialize};
use setstone::client::Kv;
use setstone::client::toolkit::{Queue, ViewExt};
use setstone::{Error, Node};

#[derive(Deserialize, Serialize)]
struct Charge {
    order: u32,
    cents: u64,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    println!("the revenue is {} cents", run().await?);
    Ok(())
}

/// Places ten orders of 250 cents, and returns the revenue when three workers have charged them.
pub async fn run() -> Result<u64, Error> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    // The job of a worker that dies returns after ten seconds.
    let charges = Queue::<Charge>::new(store.clone(), "charges", Duration::from_secs(10));
    for _ in 0..3 {
        tokio::spawn(work(charges.clone()));
    }

    for order in 0..10 {
        // The order and its job are stored together, or not at all.
        let placed = store.transact(async |tx| {
            tx.put_json(format!("orders/{order}"), &"placed")?;
            charges.push_in(&tx, &Charge { order, cents: 250 }).await
        });
        placed.await?;
    }

    let mut orders = store.typed::<String>().view("orders/");
    loop {
        orders.changed().await?;
        if orders.entries()?.0.iter().all(|(_, state)| **state == "paid") {
            break;
        }
    }
    let revenue = store.typed::<u64>().get("revenue").await?;
    node.shutdown().await;
    Ok(revenue.unwrap_or(0))
}

/// Works until the member stops.
async fn work(charges: Queue<Charge>) -> Result<(), Error> {
    loop {
        let job = charges.claim().await?;
        let Charge { order, cents } = *job.value();
        if order == 7 && job.attempts() == 1 {
            // A job that is dropped returns to the queue, as does that of a dead process.
            println!("order {order} has failed, and will be tried again");
            continue;
        }
        // These writes take effect only if this worker still has the job.
        let completed = job.complete(|tx| async move {
            let revenue: u64 = tx.get_json("revenue").await?.unwrap_or(0);
            tx.put_json("revenue", &(revenue + cents))?;
            tx.put_json(format!("orders/{order}"), &"paid")
        });
        if let Err(error) = completed.await {
            // The job is complete or returns to the queue, so there is nothing to undo.
            eprintln!("order {order}: {error}");
        }
    }
}
