//! What a service that embeds Setstone relies on: the member of the builder, and the daily calls on every kind of store.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::disallowed_methods)]

mod admin;
mod daily;
mod life;
mod prelude;
mod rescue;
mod saved;
mod stores;
#[path = "../support/mod.rs"]
mod support;
mod test_clusters;

use std::path::Path;
use std::time::Duration;

use setstone::client::Keyspace;
use setstone::{Builder, Node};
use support::ClientPort as _;
use tokio::time::Instant;

/// Time after which a wait counts as endless.
const PATIENCE: Duration = Duration::from_mins(2);

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("{what}: no end"))
}

async fn ready(node: &Node) {
    node.ready(Instant::now() + PATIENCE).await.unwrap();
}

/// Starts a member in memory, with a client port.
async fn alone() -> Node {
    let builder = Node::builder().in_memory().set("listen-client", "127.0.0.1:0").set("bcrypt-cost", "4");
    let node = builder.start().await.unwrap();
    ready(&node).await;
    node
}

/// Returns a member with each kind of its stores: embedded and remote, whole and as a keyspace.
async fn kinds_of_stores() -> Vec<(Node, Keyspace)> {
    let mut stores = Vec::new();
    for (is_remote, prefix) in [(false, ""), (true, ""), (false, "part/")] {
        let node = alone().await;
        let store = if is_remote {
            Keyspace::new(node.remote(), prefix)
        } else {
            Keyspace::new(node.client(), prefix)
        };
        stores.push((node, store));
    }
    stores
}

/// Returns the builders of the members of a cluster, with their data below `root`.
fn cluster<const COUNT: usize>(root: &Path) -> [Builder; COUNT] {
    let peers = harness::ports::free_addresses::<COUNT>();
    std::array::from_fn(|at| {
        Node::builder().peers(u16::try_from(at).unwrap(), peers).data_dir(root.join(at.to_string()))
    })
}

async fn start_all(builders: impl IntoIterator<Item = Builder>) -> Vec<Node> {
    let nodes = futures::future::try_join_all(builders.into_iter().map(Builder::start)).await.unwrap();
    futures::future::join_all(nodes.iter().map(ready)).await;
    nodes
}

/// Returns the position of the leader.
async fn leader(nodes: &[Node]) -> usize {
    let clients: Vec<_> = nodes.iter().map(Node::client).collect();
    harness::waiting::within(PATIENCE, "a leader", async || support::leader_among(&clients).await).await
}
