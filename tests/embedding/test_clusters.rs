//! What the tests of a service do with a `TestCluster`.

use std::time::Duration;

use harness::waiting::within;
use setstone::client::{self, Consistency, Range};
use setstone::prelude::*;
use setstone::testing::TestCluster;

use crate::{PATIENCE, soon};

#[tokio::test]
async fn its_members_have_the_given_settings_and_compact_near_their_quota() {
    let settings = [("max-txn-ops", "200"), ("quota-backend-bytes", "4MiB")];
    let cluster = TestCluster::start_with(1, &settings).await.unwrap();
    let store = cluster.client();
    store
        .transact(|tx| async move { (0..200).try_for_each(|key| tx.put_json(key.to_string(), &0)) })
        .await
        .unwrap();
    for _ in 0..100 {
        within(PATIENCE, "room", async || store.put("large", vec![0; 64 << 10]).await.ok()).await;
    }
    let first = Range { revision: 2, ..client::txn::get("0") };
    let error = client::Client::get(&store, first, Consistency::Linearizable).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused(client::Refusal::Compacted));
    for name in ["max-txn-opps", "listen-peer"] {
        let refused = TestCluster::start_with(1, &[(name, "127.0.0.1:0")]).await.err();
        assert!(matches!(refused, Some(Error::Start(text)) if text.contains(name)), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_member_hands_nothing_over_and_a_lost_disk_is_refilled() {
    let root = tempfile::tempdir().unwrap();
    for cluster in [TestCluster::start_with(3, &[]).await, TestCluster::start_in(root.path(), 3).await] {
        let mut cluster = cluster.unwrap();
        let store = cluster.client();
        let queue = Queue::<u32>::new(cluster.node(2).unwrap().client(), "q", Duration::from_hours(1));
        queue.push(&7).await.unwrap();
        let _held = queue.claim().await.unwrap();
        let id = async |cluster: &TestCluster| {
            client::Client::status(&cluster.node(2).unwrap().client()).await.unwrap().header.member
        };
        let first = id(&cluster).await;

        soon("the kill", cluster.kill(2)).await;
        assert!(cluster.node(2).is_none());
        cluster.start_again(2).await.unwrap();
        assert_eq!(id(&cluster).await, first);
        let counts = Queue::<u32>::new(store, "q", Duration::ZERO).counts().await.unwrap();
        assert_eq!((counts.running, counts.waiting), (1, 0));

        cluster.lose_disk(2).await.unwrap();
        cluster.start_again(2).await.unwrap();
        assert_ne!(id(&cluster).await, first);
        let refilled = cluster.node(2).unwrap().client();
        assert_eq!(refilled.get_prefix(".setstone/queues/q/jobs/").await.unwrap().len(), 1);
        assert_eq!(cluster.lose_disk(3).await.unwrap_err().kind(), ErrorKind::Invalid);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_start_again_one_after_the_other() {
    let mut cluster = TestCluster::start_with(3, &[]).await.unwrap();
    cluster.client().put("k", "v").await.unwrap();
    for loses_disk in [false, true] {
        for member in 0..3 {
            cluster.kill(member).await;
        }
        if loses_disk {
            cluster.lose_disk(0).await.unwrap();
        }
        for member in 0..3 {
            cluster.start_again(member).await.unwrap();
        }
        assert!((0..3).all(|member| cluster.node(member).unwrap().health().serving));
        assert!(cluster.client().get("k").await.unwrap().is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_leader_is_replaced_and_catches_up_on_its_disk() {
    let root = tempfile::tempdir().unwrap();
    let settings = [("data-dir", root.path().to_str().unwrap()), ("max-txn-ops", "1")];
    let cluster = TestCluster::start_with(3, &settings).await.unwrap();
    assert!(root.path().join("member-2").is_dir());
    let old = cluster.leader().await.unwrap();
    cluster.pause(old);
    let new = cluster.node(cluster.leader().await.unwrap()).unwrap().client();
    within(PATIENCE, "a write", async || new.put("k", "v").await.ok()).await;
    let refused = new.transact(async |tx| ["a", "b"].iter().try_for_each(|key| tx.put_json(key, &0))).await;
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Invalid);

    let paused = cluster.node(old).unwrap().client();
    let own = client::Client::get(&paused, client::txn::get("k"), Consistency::Serializable).await;
    assert_eq!(own.unwrap().value.count, 0);
    cluster.resume(old);
    within(PATIENCE, "the catch-up", async || paused.get("k").await.ok().flatten()).await;
    cluster.shutdown().await;
}
