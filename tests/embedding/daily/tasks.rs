//! Single tasks through a full store, a restore and a shutdown; what a lost fence can still do.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use setstone::client::{self, Alarm, AlarmKind, Fence, KeptLease, Kv, Lock, NodeId};
use setstone::{Error, Node};
use tokio::sync::mpsc;

use crate::support::ClientPort as _;
use crate::{PATIENCE, alone, cluster, kinds_of_stores, soon, start_all};

/// No test waits for the end of such a lease.
const LONG: Duration = Duration::from_mins(30);
const FULL: Alarm = Alarm { member: NodeId(0), kind: AlarmKind::NoSpace };

/// Spawns a task that reports its fences, and never ends by itself.
#[allow(clippy::needless_pass_by_value)] // Most callers have a new handle.
fn spawn_task(
    store: impl client::Client + Clone + 'static,
) -> (tokio::task::JoinHandle<Result<(), Error>>, mpsc::UnboundedReceiver<Fence>) {
    let (report, fences) = mpsc::unbounded_channel();
    let task = move |fence| {
        report.send(fence).unwrap();
        std::future::pending()
    };
    (tokio::spawn(store.singleton("job", LONG, task)), fences)
}

#[tokio::test]
async fn a_task_waits_through_a_full_store_and_runs_again_after_its_errors() {
    for (_node, store) in kinds_of_stores().await {
        client::Client::set_alarm(&store, FULL, true).await.unwrap();
        let refusal = store.put("k", "v").await.unwrap_err();
        assert!(!refusal.is_retryable(), "{refusal}");
        let runs = &AtomicUsize::new(0);
        let mut task = store.singleton_until_ok("job", LONG, move |fence: Fence| async move {
            fence.store().increment("runs", 1).await.unwrap();
            if runs.fetch_add(1, Ordering::Relaxed) < 2 { Err("mine") } else { Ok(7) }
        });
        assert!(
            tokio::time::timeout(Duration::from_millis(500), &mut task).await.is_err(),
            "it has not waited"
        );
        client::Client::set_alarm(&store, FULL, false).await.unwrap();
        assert_eq!(soon("the task", task).await, Ok(7));
        assert_eq!(store.typed::<i64>().get("runs").await, Ok(Some(3)));
    }
}

#[tokio::test]
async fn no_restore_revives_a_fence_or_lowers_a_token() {
    let (node, folder) = (alone().await, tempfile::tempdir().unwrap());
    let (store, file) = (node.client(), folder.path().join("b.db").display().to_string());
    let (running, mut fences) = spawn_task(node.remote());
    let mut fence = soon("the first run", fences.recv()).await.unwrap();
    store.backup(&file).await.unwrap();
    for _ in 0..2 {
        store.restore(&file).await.unwrap();
        assert_eq!(fence.store().put("k", "old").await, Err(Error::Fenced));
        // The restored key of the first run waits for its lease.
        for pair in store.get_prefix(".setstone/").await.unwrap().iter().filter(|pair| pair.version > 1) {
            store.delete(&pair.key).await.unwrap();
        }
        let next = soon("the next run", fences.recv()).await.unwrap();
        assert!(next.token() > fence.token());
        next.store().put("k", "new").await.unwrap();
        fence = next;
    }
    running.abort();
}

#[tokio::test]
async fn a_seed_that_keeps_its_revisions_revives_no_fence() {
    let (node, folder) = (alone().await, tempfile::tempdir().unwrap());
    let (store, file) = (node.client(), folder.path().join("b.db").display().to_string());
    let saving = |fence| async { store.backup(&file).await.map(|_| fence) };
    let fence = node.remote().singleton("job", LONG, saving).await.unwrap();
    let port = node.addresses().client.to_string();
    node.shutdown().await;
    let seeded = Node::builder()
        .in_memory()
        .set("listen-client", port)
        .set("seed", &file)
        .set("seed-revision", "keep")
        .start()
        .await
        .unwrap();
    assert_eq!(seeded.client().get_prefix(".setstone/").await.unwrap()[0].mod_revision, fence.token());
    assert_eq!(fence.store().put("k", "old").await, Err(Error::Fenced));
}

#[tokio::test]
async fn nothing_that_is_made_of_a_lost_fence_changes_a_key() {
    for (_node, store) in kinds_of_stores().await {
        let lease = KeptLease::grant(store.clone(), LONG).await.unwrap();
        store.put_with_lease("leased", "", lease.id()).await.unwrap();
        let (outer, mut fences) = spawn_task(store.clone());
        let fence = soon("the outer task", fences.recv()).await.unwrap();
        let part = fence.store().keyspace("part/");
        let (inner, mut inner_fences) = spawn_task(part.clone());
        let inner_fence = soon("the inner task", inner_fences.recv()).await.unwrap();
        inner_fence.store().put("k", "early").await.unwrap();
        outer.abort();
        assert!(outer.await.is_err());

        let results = [
            inner_fence.store().put("k", "late").await.map(drop),
            part.singleton("other", LONG, |_| async { Ok(()) }).await,
            client::Client::revoke(&part, lease.id()).await.map(drop),
            Lock::acquire(part.clone(), "lock", LONG).await.map(drop),
            part.with_revision(async |part| part.delete("k").await).await.map(drop),
        ];
        assert!(results.iter().all(|result| *result == Err(Error::Fenced)), "{results:?}");
        let keys = store.get_prefix("").await.unwrap().into_iter().filter(|pair| !pair.key.starts_with(b"."));
        assert_eq!(keys.map(|pair| pair.value).collect::<Vec<_>>(), ["", "early"]);
        inner.abort();
    }
}

#[tokio::test]
async fn a_shutdown_hands_on_the_places_of_its_tasks() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_all(cluster::<3>(root.path())).await;
    let (first, mut fences) = spawn_task(nodes[0].client());
    let fence = soon("the first run", fences.recv()).await.unwrap();
    let (waiting, _fences) = spawn_task(nodes[0].client().keyspace(""));
    // This call holds another place, and is not polled during the shutdown.
    let (store, (report, began)) = (nodes[0].client(), tokio::sync::oneshot::channel());
    let mut report = Some(report);
    let mut forgotten = store.singleton("other", LONG, move |_| {
        report.take().unwrap().send(()).unwrap();
        std::future::pending::<Result<(), Error>>()
    });
    tokio::select! {
        ended = &mut forgotten => panic!("{ended:?}"),
        _ = began => {}
    }
    nodes[0].shutdown().await;
    assert_eq!(fence.store().put("k", "late").await, Err(Error::Fenced));
    for call in [first, waiting] {
        assert_eq!(soon("the call", call).await.unwrap(), Err(Error::Stopped));
    }
    for name in ["job", "other"] {
        soon("the successor", nodes[1].client().singleton(name, LONG, |_| async { Ok(()) })).await.unwrap();
    }
    assert_eq!(forgotten.await, Err(Error::Stopped));
    assert_eq!(store.singleton("late", LONG, |_| async { Ok(()) }).await, Err(Error::Stopped));
}

#[tokio::test]
async fn a_shutdown_returns_only_when_the_member_has_stopped() {
    let root = tempfile::tempdir().unwrap();
    let start = || Node::builder().data_dir(root.path()).set("drain-delay", "1s").start();
    let node = start().await.unwrap();
    node.client().put("k", "v").await.unwrap();
    let mut cancelled = Box::pin(node.shutdown());
    assert!((&mut cancelled).now_or_never().is_none());
    harness::waiting::within(PATIENCE, "the drain", async || (!node.health().ready).then_some(())).await;
    drop(cancelled);
    node.shutdown().await;
    assert_eq!(node.client().put("k", "late").await, Err(Error::Stopped));
    assert!(start().await.unwrap().client().get("k").await.unwrap().is_some(), "the directory is free");
}

#[tokio::test]
async fn a_lease_is_kept_while_one_endpoint_never_answers() {
    let node = alone().await;
    let lease = client::Client::grant(&node.client(), 0, 4).await.unwrap().value.id;
    let frozen = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = format!("{},{}", node.addresses().client, frozen.local_addr().unwrap());
    let options = client::Options { timeout: PATIENCE, ..Default::default() };
    // The endpoints take turns, from a random one on.
    let kept = loop {
        let remote = client::Remote::new(&endpoints, &options).unwrap();
        client::Client::keep_alive(&node.client(), lease).await.unwrap();
        if let Ok(kept) = tokio::time::timeout(Duration::from_secs(1), KeptLease::adopt(remote, lease)).await
        {
            break kept.unwrap();
        }
    };
    let mut changes = node.client().typed::<u8>().watch("clock");
    node.client().put_with_ttl("clock", "1", Duration::from_secs(6)).await.unwrap();
    for _ in 0..2 {
        soon("the end of a longer lease", changes.next()).await.unwrap().unwrap();
    }
    assert!(!kept.is_lost());
}

#[tokio::test]
async fn a_key_expires_in_a_service_that_restarts_more_often() {
    let root = tempfile::tempdir().unwrap();
    for round in 0..20 {
        let node = Node::builder().data_dir(root.path()).start().await.unwrap();
        let store = node.client();
        if round == 0 {
            store.put_with_ttl("session", "", Duration::from_secs(6)).await.unwrap();
        }
        let mut changes = store.typed::<u8>().watch("clock");
        store.put_with_ttl("clock", "1", Duration::from_secs(3)).await.unwrap();
        for _ in 0..2 {
            soon("the end of a shorter lease", changes.next()).await.unwrap().unwrap();
        }
        if store.get("session").await.unwrap().is_none() {
            return;
        }
    }
    panic!("the key has not expired");
}
