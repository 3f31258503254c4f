//! Clusters that start from a backup.

use std::path::Path;
use std::time::Duration;

use harness::ports::free_address;
use setstone::client::{Client, Credentials, Kv, Options, Remote};
use setstone::config::{Cluster, Data};
use setstone::{Config, Node};
use tokio::time::Instant;

use crate::support::{bytes_of, started};

fn patience() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

/// Saves a store with three keys, and returns its revision.
async fn save(to: &Path) -> i64 {
    let node = Node::start(Config::in_memory("source")).await.unwrap();
    let store = node.client();
    for key in ["a", "b", "c"] {
        Kv::put(&store, key, "old").await.unwrap();
    }
    let revision = Kv::put(&store, "a", "new").await.unwrap();
    let bytes = bytes_of(store.snapshot().await.unwrap().value).await;
    std::fs::write(to, bytes).unwrap();
    node.shutdown().await;
    revision
}

/// Starts three members that have this seed.
async fn start(peers: &[String], data: &Path, seed: &Path) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (ordinal, peer) in (0..).zip(peers) {
        let name = format!("s-{ordinal}");
        let config = Config {
            data: Data::Directory(data.join(&name)),
            cluster: Cluster::Fixed { ordinal, peers: peers.to_vec() },
            listen_peer: peer.parse().unwrap(),
            seed: Some(seed.to_str().unwrap().parse().unwrap()),
            ..Config::in_memory(&name)
        };
        nodes.push(Node::start(config).await.unwrap());
    }
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_start_from_a_backup_once() {
    let directory = tempfile::tempdir().unwrap();
    let (seed, data) = (directory.path().join("seed.db"), directory.path());
    let peers: Vec<String> = (0..3).map(|_| free_address().to_string()).collect();
    // Nothing is founded while the backup is missing.
    let nodes = start(&peers, data, &seed).await;
    let deadline = patience();
    loop {
        let said = nodes[0].ready(Instant::now() + Duration::from_millis(100)).await.unwrap_err().to_string();
        if said.contains("seed.db") {
            break;
        }
        assert!(Instant::now() < deadline, "{said}");
    }
    let revision = save(&seed).await;
    for node in &nodes {
        node.ready(patience()).await.unwrap();
        let pair = Kv::get(&node.client(), "a").await.unwrap().unwrap();
        assert_eq!((&pair.value[..], pair.mod_revision), (&b"new"[..], revision));
    }
    assert_eq!(Kv::put(&nodes[1].client(), "b", "later").await.unwrap(), revision + 1);
    for node in nodes {
        node.shutdown().await;
    }
    // The setting stays, and changes nothing any more.
    let nodes = start(&peers, data, &seed).await;
    for node in &nodes {
        node.ready(patience()).await.unwrap();
        assert_eq!(&Kv::get(&node.client(), "b").await.unwrap().unwrap().value[..], b"later");
    }
    for node in nodes {
        node.shutdown().await;
    }
}

/// Returns a client with this name and password, or without any.
fn client(node: &Node, user: Option<(&str, &str)>) -> Remote {
    let credentials = user.map(|(name, password)| Credentials::new(name, password));
    let options = Options { credentials, ..Options::default() };
    Remote::new(&node.addresses().client.to_string(), &options).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_the_user_root_from_its_first_moment() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("password");
    std::fs::write(&file, "s3cret\n").unwrap();
    let seed = directory.path().join("seed.db");
    save(&seed).await;
    for seed in [None, Some(seed.to_str().unwrap().parse().unwrap())] {
        let data = directory.path().join(if seed.is_some() { "seeded" } else { "empty" });
        let config = Config {
            data: Data::Directory(data),
            seed: seed.clone(),
            root_password_file: Some(file.clone()),
            ..Config::in_memory("alone")
        };
        let node = started(config.clone()).await;
        assert_eq!(node.requires_authentication().await, Ok(true));
        let refused = Kv::put(&client(&node, None), "k", "v").await.unwrap_err();
        assert!(refused.to_string().contains("user name is empty"), "{refused}");
        Kv::put(&client(&node, Some(("root", "wrong"))), "k", "v").await.unwrap_err();
        let revision = Kv::put(&client(&node, Some(("root", "s3cret"))), "k", "v").await.unwrap();
        assert_eq!(revision, if seed.is_some() { 6 } else { 2 });
        node.shutdown().await;

        // An existing cluster keeps its users.
        std::fs::write(&file, "another").unwrap();
        let node = started(config).await;
        Kv::put(&client(&node, Some(("root", "another"))), "k", "v").await.unwrap_err();
        Kv::put(&client(&node, Some(("root", "s3cret"))), "k", "v").await.unwrap();
        node.shutdown().await;
        std::fs::write(&file, "s3cret").unwrap();
    }
}

#[tokio::test]
async fn a_file_without_a_password_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("password");
    for content in ["", "\n", "two\nlines"] {
        std::fs::write(&file, content).unwrap();
        let config = Config { root_password_file: Some(file.clone()), ..Config::in_memory("alone") };
        let refused = Node::start(config).await.err().unwrap().to_string();
        assert!(refused.contains("root-password-file"), "{content:?}: {refused}");
    }
}
