//! Keeps a copy of keys up to date, as a cache does: reads them once, then watches for changes.
//!
//! ```text
//! cargo run --example watch
//! ```

#![allow(clippy::pedantic)]

use std::collections::BTreeMap;
use std::error::Error;

use setstone::client::{self, Consistency, EventKind, Range, Watch, Watched, prefix_end};
use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    println!("{:?}", run().await?);
    Ok(())
}

/// Keeps a copy of all keys below `services/`. Returns the final copy.
async fn run() -> Result<BTreeMap<String, String>, Box<dyn Error>> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    store.put("services/web", "10.0.0.1").await?;

    // Read the keys first, then watch from the next revision: no change is missed or seen twice.
    let prefix = "services/";
    let range = Range { key: prefix.into(), range_end: prefix_end(prefix.as_bytes()), ..Range::default() };
    let answer = client::Client::get(&store, range.clone(), Consistency::Linearizable).await?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let mut copy: BTreeMap<_, _> =
        answer.value.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect();
    let mut watcher = client::Client::watch(
        &store,
        Watch {
            key: range.key,
            range_end: range.range_end,
            start_revision: answer.header.revision + 1,
            ..Watch::default()
        },
    );

    store.put("services/db", "10.0.0.2").await?;
    store.delete("services/web").await?;
    let last = store.put("services/db", "10.0.0.3").await?;

    let mut seen = 0;
    while seen < last {
        match watcher.next().await.ok_or("the watch has ended")?? {
            Watched::Began(_) => {}
            Watched::Events(events) => {
                for event in events {
                    let key = text(&event.kv.key);
                    match event.kind {
                        EventKind::Put => copy.insert(key, text(&event.kv.value)),
                        EventKind::Delete => copy.remove(&key),
                    };
                    seen = event.kv.mod_revision;
                }
            }
            Watched::Progress(revision) => seen = revision,
            // The history is compacted. A real cache reads the keys again, and watches from there.
            Watched::Compacted(revision) => return Err(format!("compacted at {revision}").into()),
        }
    }
    node.shutdown().await;
    Ok(copy)
}

#[tokio::test]
async fn the_example_keeps_its_copy() {
    let copy = run().await.unwrap();
    assert_eq!(copy.into_iter().collect::<Vec<_>>(), [("services/db".into(), "10.0.0.3".into())]);
}
