//! Clusters that start from a backup.

use std::path::Path;
use std::time::Duration;

use setstone::client::{Client, Credentials, Kv, Options, Remote};
use setstone::config::Data;
use setstone::{Config, Node};
use tokio::time::Instant;

use crate::support::cluster::Members;
use crate::support::{bytes_of, started};

/// The distance by which a seed raises the revision.
const JUMP: i64 = 1_000_000_000;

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

#[tokio::test(flavor = "multi_thread")]
async fn three_members_start_from_a_backup_once() {
    let mut members = Members::new(3);
    let seed = members.root.path().join("seed.db");
    for member in members.iter_mut() {
        member.config.seed = Some(seed.to_str().unwrap().parse().unwrap());
    }
    // Nothing is founded while the backup is missing.
    members.start_all().await;
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let soon = Instant::now() + Duration::from_millis(100);
        let said = members[0].node().ready(soon).await.unwrap_err().to_string();
        if said.contains("seed.db") {
            break;
        }
        assert!(Instant::now() < deadline, "{said}");
    }
    let revision = save(&seed).await + JUMP;
    for member in members.iter() {
        member.ready().await;
        let pair = Kv::get(&member.store(), "a").await.unwrap().unwrap();
        assert_eq!((&pair.value[..], pair.mod_revision), (&b"new"[..], revision));
    }
    assert_eq!(Kv::put(&members[1].store(), "b", "later").await.unwrap(), revision + 1);
    members.stop_all().await;
    // The setting stays, and changes nothing any more.
    members.start_all().await;
    for member in members.iter() {
        member.ready().await;
        assert_eq!(&Kv::get(&member.store(), "b").await.unwrap().unwrap().value[..], b"later");
    }
    members.stop_all().await;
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
        assert_eq!(revision, if seed.is_some() { 6 + JUMP } else { 2 });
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
