//! The web pages of a cluster of five with one broken member and 100,000 keys. Ignored by default, because it takes
//! a minute: `cargo test --test node pages -- --ignored --nocapture` prints the time of each request.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use harness::web;
use setstone::client::{Client, Put, Txn, TxnOp};

use crate::process;
use crate::support::{ClientPort as _, known_leader};

const KEYS: usize = 100_000;
/// Number of times that each request is made.
const TIMES: usize = 30;
/// Memory that the pages may take.
const ALLOWED: usize = 16 << 20;

/// Returns the time of one request, and its answer.
async fn ask(address: SocketAddr, path: &str, body: &str) -> (Duration, String) {
    let line = format!("{} {path}", if body.is_empty() { "GET" } else { "POST" });
    let request = web::request(&line, &[("accept", "text/html"), ("content-type", "application/json")], body);
    let start = Instant::now();
    let answer = web::try_ask(address, request).await.unwrap();
    assert_eq!(answer.status, 200, "{path}: {answer:?}");
    (start.elapsed(), answer.body)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "weekly pages"]
async fn pages_of_five_members_with_many_keys() {
    let root = tempfile::tempdir().unwrap();
    let mut members = process::start_cluster::<5>(root.path(), &["--log", "warn"]).await;
    let store = members[0].remote();
    for first in (0..KEYS).step_by(100) {
        let put = |number| {
            let key = format!("/registry/{:03}/{number:08}", number % 500).into();
            TxnOp::Put(Put { key, value: "x".repeat(200).into(), ..Put::default() })
        };
        let success = (first..first + 100).map(put).collect();
        store.txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
    let broken = if known_leader(&store).await == 1 { 2 } else { 1 };
    members[broken].pause().await;

    let (client, admin) = (members[0].client, members[0].admin);
    let range = |limit| {
        format!(r#"{{"key":"AA==","range_end":"AA==","limit":{limit},"keys_only":true,"serializable":true}}"#)
    };
    let (tree, search) = (range(500), range(2000));
    let requests = [
        ("the page with the pods", admin, "/", ""),
        ("the pods", admin, "/pods", ""),
        ("the events", admin, "/events", ""),
        ("the page with the keys", client, "/", ""),
        ("a folder", client, "/v3/kv/range", &tree),
        ("a step of a search", client, "/v3/kv/range", &search),
    ];
    // The first answer waits for the broken member.
    assert!(ask(admin, "/pods", "").await.1.contains("it does not answer"));
    let before = members[0].resident();
    for (name, address, path, body) in requests {
        let mut times = Vec::new();
        for _ in 0..TIMES {
            times.push(ask(address, path, body).await.0);
        }
        times.sort();
        println!("{name}: median {:?}, at most {:?}", times[TIMES / 2], times[TIMES - 1]);
    }
    // The page asks every two seconds. Answers that are older than a second are not used again.
    let mut turns = tokio::time::interval(Duration::from_secs(2));
    let mut times = Vec::new();
    for _ in 0..5 {
        turns.tick().await;
        times.push(ask(admin, "/pods", "").await.0);
    }
    println!("the pods, each time asked anew: at most {:?}", times.iter().max().unwrap());
    let after = members[0].resident();
    println!("memory: {} KiB before, {} KiB after", before >> 10, after >> 10);
    assert!(after < before + ALLOWED, "{before} bytes, and then {after}");
}
