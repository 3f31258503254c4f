//! How many live keys and leases fit into an embedded member in 256 MiB, and what its process then takes.
//!
//! ```text
//! cargo bench -p setstone --profile release --bench capacity
//! ```
//!
//! Each kind gets a process of its own, which fills one member on disk until its index has [`LIVE_BYTES`].

#![allow(clippy::disallowed_methods, missing_docs)]

use std::time::Duration;

use futures::future::try_join_all;
use setstone::Node;
use setstone::client::Client;
use setstone::prelude::*;

type Failure = Box<dyn std::error::Error>;

const KINDS: [&str; 4] = ["put", "put_with_shared_ttl", "put_with_ttl", "lease"];
/// Three quarters of the 96 MiB that the index may take. A compaction must free the last quarter.
const LIVE_BYTES: u64 = 72 << 20;
const TTL: Duration = Duration::from_hours(24);
/// Number of keys in a transaction, and of concurrent transactions.
const BATCH: (u64, u64) = (100, 10);

/// Returns a key of 52 bytes, in no order, as request IDs are.
fn key(number: u64) -> String {
    format!(
        "hooks/seen/acme/evt-{:032x}",
        u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    )
}

async fn add_batch(store: &Keyspace, kind: &str, first: u64) -> Result<(), Error> {
    let numbers = || first..first + BATCH.0;
    if kind == "lease" {
        return try_join_all(numbers().map(|_| store.grant(0, TTL.as_secs().cast_signed()))).await.map(drop);
    }
    let written = store.transact(|tx| async move {
        for key in numbers().map(key) {
            match kind {
                "put_with_shared_ttl" => tx.put_with_shared_ttl(key, [7; 100], TTL),
                "put_with_ttl" => tx.put_with_ttl(key, [7; 100], TTL),
                _ => tx.put(key, [7; 100]),
            }
        }
        Ok(())
    });
    written.await
}

async fn fill(kind: &str) -> Result<(), Failure> {
    let root = tempfile::tempdir()?;
    let node = Node::builder().data_dir(root.path()).memory_budget(64 << 20).start().await?;
    let (store, mut count) = (node.client().keyspace(""), 0);
    let index = || node.health().status.pointer("/memory/indexBytes").and_then(serde_json::Value::as_u64);
    while index().unwrap_or(0) < LIVE_BYTES {
        try_join_all((0..BATCH.1).map(|batch| add_batch(&store, kind, count + batch * BATCH.0))).await?;
        count += BATCH.0 * BATCH.1;
    }
    let peak = harness::usage::peak(std::process::id()).ok_or("the memory of this process is unknown")?;
    println!("| {kind} | {count} | {} | {} |", LIVE_BYTES / count, peak >> 20);
    node.shutdown().await;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    if let Some(kind) = std::env::args().find(|word| KINDS.contains(&word.as_str())) {
        return fill(&kind).await;
    }
    println!("| Kind | Number | Counted bytes of each | Peak memory, MiB |\n|---|---:|---:|---:|");
    for kind in KINDS {
        let status = std::process::Command::new(std::env::current_exe()?).arg(kind).status()?;
        if !status.success() {
            return Err(format!("{kind}: {status}").into());
        }
    }
    Ok(())
}
