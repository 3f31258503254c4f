//! What a start finds of the previous run.

use std::path::Path;
use std::time::Duration;

use harness::Member;
use setstone::client::{Client, Kv};
use setstone::config::Data;
use setstone::{Config, Node};
use setstone_proto::etcdserverpb::HashRequest;
use setstone_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tokio::time::Instant;

use crate::process;
use crate::support::ClientPort as _;

#[tokio::test]
async fn a_restart_finds_the_state_after_a_stop_and_a_kill_and_rebuilds_a_damaged_one() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let first = process::start(&data, &[]).await;
    let store = first.remote();
    for number in 0..20 {
        Kv::put(&store, "k", format!("{number}")).await.unwrap();
    }
    let revision = Kv::put(&store, "k", "last").await.unwrap();
    let boot = boot(&first);
    assert_eq!(first.terminate().await, 0);
    assert!(data.join("state/closed-cleanly").exists());

    let second = process::start(&data, &[]).await;
    assert_eq!(second.metric("setstone_state_rebuild_seconds"), 0.0, "closed cleanly");
    assert_eq!(self::boot(&second), boot + 1);
    let pair = Kv::get(&second.remote(), "k").await.unwrap().unwrap();
    assert_eq!((&pair.value[..], pair.version, pair.mod_revision), (&b"last"[..], 21, revision));
    assert!(!data.join("state/closed-cleanly").exists());
    assert_eq!(Kv::put(&second.remote(), "k", "more").await.unwrap(), revision + 1);
    let hash = second.remote().hash(0).await.unwrap().value;
    let all = hash_of_all(&second).await;
    drop(second);

    let third = process::start(&data, &[]).await;
    assert_eq!(third.metric("setstone_state_rebuild_seconds"), 0.0, "killed");
    assert_eq!(self::boot(&third), boot + 2);
    assert_eq!(third.remote().hash(0).await.unwrap().value, hash);
    assert_eq!(hash_of_all(&third).await, all);
    drop(third);

    empty_the_files_of(&data.join("state/pages"));
    let fourth = process::start(&data, &[]).await;
    assert!(fourth.metric("setstone_state_rebuild_seconds") > 0.0, "damaged");
    assert_eq!(self::boot(&fourth), boot + 3);
    assert_eq!(fourth.remote().hash(0).await.unwrap().value, hash);
    assert_eq!(hash_of_all(&fourth).await, all);
    assert_eq!(Kv::put(&fourth.remote(), "k", "again").await.unwrap(), revision + 2);
    assert_eq!(fourth.terminate().await, 0);
}

/// A start after a clean stop does not read all pages again. So damage shows when a record is read. Then the member
/// restarts in its process, and rebuilds the state.
#[tokio::test]
async fn damage_that_a_read_finds_is_healed_by_the_next_start() {
    let directory = tempfile::tempdir().unwrap();
    let first = process::start(directory.path(), &[]).await;
    let value = harness::noise(100_000);
    for number in 0..30 {
        Kv::put(&first.remote(), format!("k{number}"), value.clone()).await.unwrap();
    }
    assert_eq!(first.terminate().await, 0);
    let mut second = process::start(directory.path(), &[]).await;
    for file in std::fs::read_dir(directory.path().join("state/pages")).unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|suffix| suffix == "pages") {
            // The process has it open, so its length stays.
            let length = std::fs::metadata(&path).unwrap().len() as usize;
            let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
            std::os::unix::fs::FileExt::write_all_at(&file, &vec![b'x'; length], 0).unwrap();
        }
    }
    // The client may repeat the read until the member is back.
    if let Ok(pair) = Kv::get(&second.remote(), "k15").await {
        assert_eq!(pair.unwrap().value, value);
    }
    second.until("the third start", |process| process.http("/status").body.contains(r#""boot":3"#)).await;
    second.serves().await;
    assert!(second.metric("setstone_state_rebuild_seconds") > 0.0);
    for number in 0..30 {
        let pair = Kv::get(&second.remote(), format!("k{number}")).await.unwrap().unwrap();
        assert_eq!(pair.value, value);
    }
    assert_eq!(second.terminate().await, 0);
}

fn empty_the_files_of(directory: &Path) {
    let files: Vec<_> = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty());
    for file in files {
        std::fs::write(file, "").unwrap();
    }
}

/// Returns the answer to etcd's `Hash`.
async fn hash_of_all(process: &Member) -> u32 {
    let mut client = MaintenanceClient::new(crate::support::channel(process.client).await);
    client.hash(HashRequest::default()).await.unwrap().into_inner().hash
}

fn boot(process: &Member) -> u64 {
    process.http("/status").json()["disk"]["boot"].as_u64().unwrap()
}

#[tokio::test]
async fn a_node_that_was_stopped_leaves_its_directory_alone_when_it_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let config =
        Config { data: Data::Directory(directory.path().join("data")), ..Config::in_memory("alone") };
    let node = Node::start(config).await.unwrap();
    Kv::put(&node.client(), "k", "v").await.unwrap();
    node.shutdown().await;
    // The process id may belong to another process now.
    let data = directory.path().join("data");
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::create_dir_all(data.join("state")).unwrap();
    drop(node);
    let metrics = tokio::runtime::Handle::current().metrics();
    let deadline = Instant::now() + Duration::from_secs(10);
    while metrics.num_alive_tasks() > 0 {
        assert!(Instant::now() < deadline, "a task was left");
        tokio::task::yield_now().await;
    }
    assert!(std::fs::read_dir(data.join("state")).unwrap().next().is_none());
}
