//! Reads a large range in pages. All pages show the same revision, whatever other clients write in the
//! meantime.
//!
//! ```text
//! cargo run --example pages
//! ```

#![allow(clippy::pedantic)]

use std::error::Error;

use setstone::client::txn::{always, put};
use setstone::client::{self, Range, prefix_end};
use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (pages, pairs) = run().await?;
    println!("{pairs} keys in {pages} pages");
    Ok(())
}

/// Returns the number of pages and the number of pairs.
async fn run() -> Result<(usize, usize), Box<dyn Error>> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    for hundred in 0..10 {
        let keys = (0..100).map(|number| format!("logs/{hundred}{number:02}"));
        let write = keys.fold(always(), |write, key| write.then(put(key, "a line")));
        write.run(&store).await?;
    }

    let range = Range { key: "logs/".into(), range_end: prefix_end(b"logs/"), ..Range::default() };
    let mut pages = client::Client::pages(&store, range);
    let (mut count, mut pairs, mut revision) = (0, 0, 0);
    while let Some(page) = pages.next().await {
        let page = page?;
        if count == 0 {
            revision = page.revision;
            // The pages do not show these writes, because they are newer.
            store.put("logs/999", "a later line").await?;
            store.put("logs/new", "a later line").await?;
        }
        assert!(page.revision == revision && page.kvs.iter().all(|pair| pair.mod_revision <= revision));
        (count, pairs) = (count + 1, pairs + page.kvs.len());
    }
    node.shutdown().await;
    Ok((count, pairs))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_have_every_key() {
    assert_eq!(run().await.unwrap(), (7, 1_000));
}
