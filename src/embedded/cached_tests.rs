//! Reads on the caller's thread, beside the member's own threads.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, select};
use tokio::time::{Instant, timeout};

use crate::client::{self, Consistency, Embedded, Kv, Range};
use crate::limits::CACHED_READS_PER_TURN;
use crate::raft::machine::Machine;
use crate::{Builder, Error, Node};

/// Time after which a wait counts as endless.
const PATIENCE: Duration = Duration::from_mins(2);

async fn start(builder: Builder) -> Node {
    let node = builder.start().await.unwrap();
    node.ready(Instant::now() + PATIENCE).await.unwrap();
    node
}

/// Repeats a read until it is answered at its first poll, which the member's threads cannot do. Returns the value.
async fn read_here(store: &Embedded, key: &'static str, consistency: Consistency) -> Option<bytes::Bytes> {
    let read = || client::Client::get(store, Range { key: key.into(), ..Range::default() }, consistency);
    let repeated = async {
        loop {
            let expected = read().await.unwrap();
            // A thread can be so quick once, but not every time.
            let answers: Vec<_> = (0..CACHED_READS_PER_TURN).filter_map(|_| read().now_or_never()).collect();
            if answers.len() >= CACHED_READS_PER_TURN - 1 {
                assert!(answers.iter().all(|answer| answer.as_ref().unwrap() == &expected));
                return expected.value.kvs.first().map(|pair| pair.value.clone());
            }
        }
    };
    timeout(PATIENCE, repeated).await.unwrap()
}

#[tokio::test]
async fn a_key_in_memory_is_read_without_the_threads_of_the_member_until_it_stops() {
    let directory = tempfile::tempdir().unwrap();
    for builder in [Node::builder().in_memory(), Node::builder().data_dir(directory.path())] {
        let node = start(builder).await;
        let store = node.client();
        store.put("k", "v").await.unwrap();
        for consistency in [Consistency::Serializable, Consistency::Linearizable] {
            assert_eq!(read_here(&store, "k", consistency).await.unwrap(), "v");
            assert_eq!(read_here(&store, "missing", consistency).await, None);
        }
        assert!(matches!(store.get("").await, Err(Error::Invalid(_))));
        node.shutdown().await;
        for consistency in [Consistency::Serializable, Consistency::Linearizable] {
            let range = Range { key: "k".into(), ..Range::default() };
            assert_eq!(client::Client::get(&store, range, consistency).await, Err(Error::Stopped));
        }
    }
}

#[tokio::test]
async fn a_read_does_not_block_its_caller_while_the_state_is_locked() {
    let node = start(Node::builder().in_memory()).await;
    let (store, machine) = (node.client(), node.state().upgrade().unwrap());
    store.put("k", "v").await.unwrap();
    let mut read = store.get("k");
    machine.downcast_ref::<Machine>().unwrap().while_locked(|| assert_eq!((&mut read).now_or_never(), None));
    assert_eq!(read.await.unwrap().unwrap().value, "v");
    node.shutdown().await;
}

#[tokio::test]
async fn a_loop_of_reads_leaves_turns_to_other_tasks_and_to_its_own() {
    let node = start(Node::builder().in_memory()).await;
    let store = node.client();
    store.put("k", "v").await.unwrap();
    read_here(&store, "k", Consistency::Linearizable).await;
    let reads = Box::pin(async {
        for _ in 0..3 * CACHED_READS_PER_TURN {
            store.get("k").await.unwrap();
        }
    });
    // The loop is polled first, and the handle of a task needs some of tokio's budget.
    assert!(matches!(select(reads, tokio::spawn(async {})).await, Either::Right(_)));
    node.shutdown().await;
}

/// Reads a counter until the member has stopped. No read may lack a write that was answered before it began.
async fn follow(store: Embedded, answered: &AtomicI64) -> usize {
    for reads in 0.. {
        let before = answered.load(Ordering::SeqCst);
        match store.get("counter").await {
            Ok(pair) => assert!(pair.unwrap().mod_revision >= before),
            Err(Error::Stopped) => return reads,
            Err(error) => assert!(error.is_retryable(), "{error}"),
        }
    }
    unreachable!()
}

#[tokio::test]
#[ignore = "slow"]
async fn reads_have_every_answered_write_while_the_cluster_grows_and_stops() {
    static ANSWERED: AtomicI64 = AtomicI64::new(0);
    let (root, peers) = (tempfile::tempdir().unwrap(), harness::ports::free_addresses::<3>());
    let member = |ordinal: u16, size: usize| {
        Node::builder().peers(ordinal, &peers[..size]).data_dir(root.path().join(ordinal.to_string()))
    };
    let write = async |node: &Node, count: usize| {
        for _ in 0..count {
            if let Ok(revision) = node.client().put("counter", "").await {
                ANSWERED.fetch_max(revision, Ordering::SeqCst);
            }
        }
    };
    let founder = start(member(0, 1)).await;
    write(&founder, 1).await;
    founder.shutdown().await;
    drop(founder);

    let mut nodes = vec![start(member(0, 3)).await];
    read_here(&nodes[0].client(), "counter", Consistency::Linearizable).await;
    // This thread has no runtime.
    let store = nodes[0].client();
    let reader = std::thread::spawn(move || futures::executor::block_on(follow(store, &ANSWERED)));
    write(&nodes[0], 50).await;
    for ordinal in [1, 2] {
        nodes.push(member(ordinal, 3).start().await.unwrap());
    }
    let growth = async {
        let is_voter = |member: &&client::MemberInfo| !member.is_learner;
        while nodes[0].client().membership().list().await.unwrap_or_default().iter().filter(is_voter).count()
            < 3
        {
            futures::future::join_all(nodes.iter().map(|node| write(node, 5))).await;
        }
    };
    timeout(PATIENCE, growth).await.unwrap();
    // The first member hands over the lead, and serves as a follower until it ends.
    tokio::join!(nodes[0].shutdown(), write(&nodes[1], 200));
    assert!(reader.join().unwrap() > 0);
    futures::future::join_all(nodes[1..].iter().map(Node::shutdown)).await;
}
