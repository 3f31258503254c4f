//! Backlogs that fill a store or a prefix limit.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use setstone::client::toolkit::Queue;
use setstone::client::{self, Access, Credentials, Keyspace, Kv as _, Options, Permission, Refusal, Remote};
use setstone::{ErrorKind, Node};

use super::queues::finish;
use crate::{ready, soon};

const LONG: Duration = Duration::from_mins(10);
const NO_SPACE: ErrorKind = ErrorKind::Refused(Refusal::NoSpace);
const LARGE: usize = 64 << 10;

/// Enables authentication, and returns the store of a user who has only the prefix `app/`.
async fn as_user(address: SocketAddr) -> Keyspace {
    let admin = Remote::new(&address.to_string(), &Options::default()).unwrap();
    for name in ["root", "app"] {
        admin.user_add(name, Some("secret")).await.unwrap();
        admin.role_add(name).await.unwrap();
        admin.user_grant_role(name, name).await.unwrap();
    }
    let permission = Permission { access: Access::ReadWrite, key: "app/".into(), range_end: "app0".into() };
    admin.role_grant_permission("app", permission).await.unwrap();
    admin.auth_enable().await.unwrap();
    let options = Options { credentials: Some(Credentials::new("app", "secret")), ..Options::default() };
    Remote::new(&address.to_string(), &options).unwrap().keyspace("app/")
}

/// Pushes from eight tasks until each is refused. Returns the number of jobs.
async fn fill(store: &Keyspace, bytes: usize, refusal: ErrorKind) -> u64 {
    let (queue, job) = (Queue::new(store.clone(), "q", LONG), "x".repeat(bytes));
    let push = async || loop {
        if let Err(error) = queue.push(&job).await {
            return assert_eq!(error.kind(), refusal, "{error}");
        }
    };
    soon("the pushes", join_all((0..8).map(|_| push()))).await;
    queue.waiting().await.unwrap()
}

/// Completes this many jobs with eight new workers.
async fn work_off(store: &Keyspace, jobs: u64) {
    let queue = Queue::<String>::new(store.clone(), "q", LONG);
    let work = async |first| {
        for _ in (first..jobs).step_by(8) {
            finish(queue.claim().await.unwrap()).await;
        }
    };
    soon("the backlog", join_all((0..8).map(work))).await;
    assert_eq!(queue.counts().await.unwrap().total(), 0);
}

async fn small(root: &tempfile::TempDir, compacts: &str) -> Node {
    let builder =
        Node::builder().data_dir(root.path()).set("listen-client", "127.0.0.1:0").set("bcrypt-cost", "4");
    let node =
        builder.set("quota-backend-bytes", "8MiB").set("compact-near-quota", compacts).start().await.unwrap();
    ready(&node).await;
    node
}

#[tokio::test]
async fn a_backlog_leaves_room_to_drain_it_and_its_history_stops_no_later_push() {
    let root = tempfile::tempdir().unwrap();
    let node = small(&root, "true").await;
    for store in [node.client().keyspace(""), as_user(node.addresses().client).await] {
        let (mut full_rounds, mut rounds) = (0, 0..100);
        // The history of one backlog shortens the next, until the member has compacted it.
        while full_rounds < 2 {
            let jobs = fill(&store, LARGE, NO_SPACE).await;
            assert!(jobs > 0 && rounds.next().is_some());
            full_rounds += u32::from(jobs > 50);
            work_off(&store, jobs).await;
        }
    }
}

#[tokio::test]
async fn a_backlog_leaves_room_for_the_history_of_its_claims_unless_the_member_compacts_it() {
    for (compacts, is_remote, least) in [("false", true, 200), ("true", false, 250), ("true", true, 250)] {
        let root = tempfile::tempdir().unwrap();
        let node = small(&root, compacts).await;
        if compacts == "true" {
            // The rest has room for 450 jobs, or for 130 with their history.
            for key in 0..80 {
                node.client().put(key.to_string(), vec![0; LARGE]).await.unwrap();
            }
        }
        let store =
            if is_remote { as_user(node.addresses().client).await } else { node.client().keyspace("") };
        // Long keys make the claims larger than the pushes.
        let store = store.keyspace("k".repeat(2_000));
        let jobs = fill(&store, 1, NO_SPACE).await;
        assert!(jobs > least, "{jobs}");
        work_off(&store, jobs).await;
    }
}

#[tokio::test]
async fn a_backlog_through_a_single_connection_leaves_room_and_has_its_timeout() {
    for (first, later) in [(LONG, None), (Duration::ZERO, Some(LONG))] {
        let root = tempfile::tempdir().unwrap();
        let node = small(&root, "false").await;
        let options = Options { timeout: first, ..Options::default() };
        let remote = Remote::new(&node.addresses().client.to_string(), &options).unwrap();
        let mut connection = remote.connections().first().unwrap().clone();
        if let Some(timeout) = later {
            connection = connection.with_timeout(timeout);
        }
        let store = Keyspace::new(connection, "k".repeat(2_000));
        work_off(&store, fill(&store, LARGE, NO_SPACE).await).await;
    }
}

#[tokio::test]
async fn a_member_that_compacts_reports_only_its_records_as_in_use() {
    let in_use = async |compacts| {
        let root = tempfile::tempdir().unwrap();
        let node = small(&root, compacts).await;
        node.client().put("key", [0; 100]).await.unwrap();
        client::Client::status(&node.client()).await.unwrap().value.db_size_in_use
    };
    let (records, occupied) = (in_use("true").await, in_use("false").await);
    assert!((100..occupied).contains(&records), "{records} {occupied}");
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn a_backlog_leaves_room_on_etcd() {
    let (root, etcd) = (tempfile::tempdir().unwrap(), std::env::var("ETCD_BIN").expect("ETCD_BIN") + "/etcd");
    let mut member =
        harness::etcd::Member::new(&[&etcd, "--quota-backend-bytes=8388608"], root.path(), "default");
    member.start(&[&harness::etcd::initial_cluster([&member])]).await;
    let store = as_user(member.client).await;
    let jobs = fill(&store, LARGE, NO_SPACE).await;
    assert!(jobs > 50, "{jobs}");
    work_off(&store, jobs).await;
}

#[cfg(feature = "cli")]
async fn set_limit(node: &Node, limit: &str) {
    let endpoints = format!("--endpoints={}", node.addresses().client);
    let mut set = harness::command::command(
        env!("CARGO_BIN_EXE_setstone"),
        &["limit", "set", "app/", limit, &endpoints],
    );
    harness::waiting::until("the limit", async || {
        harness::command::run(&mut set).status.success().then_some(())
    })
    .await;
}

/// Sets every job aside with a long reason. Checks that the first ones have kept it, and the last ones not.
#[cfg(feature = "cli")]
async fn set_all_aside(store: &Keyspace, jobs: u64) {
    for _ in 0..jobs {
        // A new handle needs room for a new worker.
        let job = Queue::<String>::new(store.clone(), "q", LONG).claim().await.unwrap();
        job.set_aside_with("x".repeat(1_024), |_| async { Ok(()) }).await.unwrap();
    }
    let failed = Queue::<String>::new(store.clone(), "q", LONG).failed(None, usize::MAX).await.unwrap();
    assert!(failed.len() as u64 == jobs && failed.iter().all(|job| job.failed_at.is_some()));
    assert!(failed[0].reason.is_some() && failed.last().unwrap().reason.is_none());
}

#[cfg(feature = "cli")]
#[tokio::test]
async fn a_full_prefix_drops_the_reason_but_not_the_failure() {
    let node = crate::alone().await;
    set_limit(&node, "--bytes=8000").await;
    let store = node.client().keyspace("app/");
    let jobs = fill(&store, 1, ErrorKind::LimitExceeded).await;
    set_limit(&node, "--bytes=11000").await;
    soon("the failures", set_all_aside(&store, jobs - 1)).await;

    let queue = Queue::<String>::new(store.clone(), "q", LONG);
    let job = queue.claim().await.unwrap();
    let ended = job.set_aside_with("gone", |tx| async move { tx.put_json("large", &"x".repeat(9_000)) });
    assert_eq!(ended.await.unwrap_err().kind(), ErrorKind::LimitExceeded);
    assert_eq!(queue.counts().await.unwrap().failed, jobs);
}

#[tokio::test]
async fn a_store_that_is_nearly_full_drops_the_reason_but_not_the_failure() {
    let root = tempfile::tempdir().unwrap();
    let node = small(&root, "false").await;
    let (store, queue) = (node.client().keyspace(""), Queue::new(node.client(), "q", LONG));
    for _ in 0..900 {
        queue.push(&0).await.unwrap();
    }
    // The jobs need a quarter of their margin of about a mebibyte.
    while client::Client::status(&store).await.unwrap().value.db_size < (8 << 20) - (200 << 10) {
        store.put("other", vec![0; 8 << 10]).await.unwrap();
    }
    let queue = Queue::<u32>::new(store, "q", LONG);
    queue.claim().await.unwrap().set_aside_with("x".repeat(1_024), |_| async { Ok(()) }).await.unwrap();
    assert_eq!(queue.failed(None, 1).await.unwrap()[0].reason, None);
}

#[cfg(feature = "cli")]
#[tokio::test]
async fn a_backlog_at_a_prefix_limit_can_fail_and_be_drained() {
    for limit in ["--keys=100", "--keys=101", "--bytes=20000"] {
        let node = crate::alone().await;
        set_limit(&node, limit).await;
        let store = as_user(node.addresses().client).await;
        for _ in 0..2 {
            let jobs = fill(&store, 1, ErrorKind::LimitExceeded).await;
            let queue = Queue::<String>::new(store.clone(), "q", LONG);
            for _ in 0..2 * jobs {
                queue.try_claim().await.unwrap().unwrap().retry_after(Duration::ZERO).await.unwrap();
            }
            let (job, queue) = (queue.claim().await.unwrap(), &queue);
            job.complete(|tx| async move { queue.push_in(&tx, &"y".to_owned()).await }).await.unwrap();
            assert!(jobs > 30, "{jobs}");
            work_off(&store, fill(&store, 1, ErrorKind::LimitExceeded).await).await;
        }
    }
}

#[tokio::test]
async fn jobs_are_counted_and_removed_in_a_store_that_others_have_filled() {
    let root = tempfile::tempdir().unwrap();
    let node = small(&root, "false").await;
    let (store, queue) = (node.client(), Queue::new(node.client(), "q", LONG));
    let ids = [queue.push(&0).await.unwrap(), queue.push_after(&1, LONG).await.unwrap()];
    while store.put("other", vec![0; LARGE]).await.is_ok() {}
    assert_eq!(client::Client::alarms(&store).await.unwrap().value.len(), 1);
    assert_eq!(queue.counts().await.unwrap().total(), 2);
    assert_eq!((queue.remove(&ids[1]).await, queue.clear().await), (Ok(true), Ok(1)));
}
