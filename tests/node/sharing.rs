//! Limits of prefixes in a cluster, and the audit log of an embedded member.

use std::net::SocketAddr;

use futures::future::join_all;
use harness::command::{command, run_async, said};
use harness::waiting::{DEADLINE, until};
use serde_json::{Value, json};
use setstone::client::{Client, Kv, Options, Remote};
use setstone::{ErrorKind, Node};
use tokio::time::Instant;

use crate::members::with_short_logs;

/// Runs a command of the binary against a member. Returns what it prints, or its error.
async fn cli(member: SocketAddr, line: &str) -> Result<String, String> {
    let line = format!("{line} --timeout 60s --endpoints {member}");
    let output =
        run_async(command(env!("CARGO_BIN_EXE_setstone"), &line.split(' ').collect::<Vec<_>>())).await;
    if output.status.success() { Ok(String::from_utf8(output.stdout).unwrap()) } else { Err(said(&output)) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writers_at_all_members_stop_exactly_at_the_limit_and_a_new_disk_learns_it() {
    let mut members = with_short_logs(3).started().await;
    let addresses = [0, 1, 2].map(|at| members[at].node().addresses().client);
    until("the limit", async || cli(addresses[1], "limit set a/ --keys 100").await.ok()).await;
    let writer = async |number: usize| {
        let store = members[number % 3].store();
        for round in 0.. {
            match Kv::put(&store, format!("a/{number:02}/{round:03}"), "x").await {
                Err(error) if error.kind() == ErrorKind::LimitExceeded => {
                    return assert!(!error.is_retryable());
                }
                _ => assert!(round < 1_000),
            }
        }
    };
    join_all((0..12).map(writer)).await;
    let remote = Remote::new(&addresses[2].to_string(), &Options::default()).unwrap();
    let error = Kv::put(&remote, "a/more", "x").await.unwrap_err();
    assert!(error.kind() == ErrorKind::LimitExceeded && !error.is_retryable(), "{error:?}");
    assert!(error.to_string().contains("may have 100 keys and has 100"), "{error}");
    assert_eq!(remote.alarms().await.unwrap().value, []);

    members[2].stop().await;
    std::fs::remove_dir_all(&members[2].volume.root).unwrap();
    members[0].fill("other/", 64, 64 << 10).await;
    members[0].snapshot().await;
    members[1].snapshot().await;
    members[2].start().await;
    members.all_serve().await;
    let expected = json!([{ "prefix": "a/", "keys": 100, "bytes": 900, "max_keys": 100, "max_bytes": null }]);
    for at in 0..3 {
        let address = members[at].node().addresses().client;
        let listed = until("the limits", async || cli(address, "limit list --json").await.ok()).await;
        assert_eq!(serde_json::from_str::<Value>(&listed).unwrap()["limits"], expected);
    }
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_rewrites_one_key_without_end_stops_no_other_and_is_in_the_audit_log() {
    let (members, folder) = (with_short_logs(1), tempfile::tempdir().unwrap());
    let path = folder.path().join("audit.log");
    let builder = Node::builder().config(members[0].config.clone()).set("audit-log", path.to_str().unwrap());
    let node =
        builder.set("quota-backend-bytes", "4MiB").set("compact-near-quota", "true").start().await.unwrap();
    node.ready(Instant::now() + DEADLINE).await.unwrap();
    cli(node.addresses().client, "limit set a/ --bytes 100KiB").await.unwrap();
    let store = node.client();
    for _ in 0..200 {
        Kv::put(&store, "a/1", vec![b'v'; 64 << 10]).await.unwrap();
        Kv::put(&store, "b/1", "modest").await.unwrap();
    }
    node.shutdown().await;
    let text = std::fs::read_to_string(path).unwrap();
    assert_eq!(
        text.lines().filter(|line| line.contains(r#""address":"embedded""#) && line.contains("a/1")).count(),
        200
    );
}
