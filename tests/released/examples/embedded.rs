//! Runs a member inside a program: start, write, read, run a transaction, stop.
//!
//! ```text
//! cargo run --example embedded              # data in memory
//! cargo run --example embedded -- DIR       # data in a directory; the counter continues on the next run
//! ```

#![allow(clippy::pedantic)]

use std::error::Error;
use std::path::PathBuf;

use setstone::Config;
use setstone::client::{self, Consistency, Range};
use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let visits = run(std::env::args().nth(1).map(PathBuf::from)).await?;
    println!("this store was opened {visits} times");
    Ok(())
}

/// Counts a visit of the store. Returns the number of visits so far.
async fn run(directory: Option<PathBuf>) -> Result<u64, Box<dyn Error>> {
    let config = directory.map_or_else(|| Config::in_memory("embedded"), Config::on_disk);
    // Only this program uses the store. With `serve_clients`, the member also serves other programs, and with
    // `cluster` it is one of several.
    let node = Node::start(Config { serve_clients: false, ..config }).await?;
    // Cheap to clone. The first calls wait until the member has started.
    let store = node.client();

    // `Kv` has short forms of the common calls.
    let revision = store.put("greetings/en", "hello").await?;
    store.put("greetings/de", "hallo").await?;
    for pair in store.get_prefix("greetings/").await? {
        println!("{:?} is {:?}, version {}", pair.key, pair.value, pair.version);
    }
    store.delete("greetings/de").await?;

    // `Client` has all options of etcd. This reads the value at an older revision.
    let range = Range { key: "greetings/de".into(), revision: revision + 1, ..Range::default() };
    let earlier = client::Client::get(&store, range, Consistency::Serializable).await?;
    assert_eq!(earlier.value.kvs.first().map(|pair| &pair.value[..]), Some(&b"hallo"[..]));

    let visits = count_visit(&store.keyspace("statistics/")).await?;

    // Closes the log and the state, so that the next start is fast. Another process can then use the
    // directory.
    node.shutdown().await;
    Ok(visits)
}

/// Increments a counter, even if other clients increment it at the same time. Works with every kind of
/// client.
async fn count_visit(store: &Keyspace) -> Result<u64, Box<dyn Error>> {
    let visits = store.typed::<u64>().update("visits", |old| Some(old.unwrap_or(0) + 1)).await?;
    Ok(visits.unwrap_or(0))
}

#[tokio::test]
async fn the_example_runs_and_finds_its_directory_again() {
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(run(None).await.unwrap(), 1);
    for visits in 1..=3 {
        assert_eq!(run(Some(directory.path().join("data"))).await.unwrap(), visits);
    }
}
