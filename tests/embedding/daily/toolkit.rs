//! The calls of `client::toolkit` and the leases of `put_with_ttl`, on every kind of store and on etcd.

use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use setstone::client::toolkit::{Ranges as _, Scan, Text as _};
use setstone::client::{self, KeptLease, KeyValue, Keyspace, Kv as _, Options, Remote};
use setstone::{ErrorKind, Node};

use super::{queue_endings, queue_failures, queues, writes};
use crate::{kinds_of_stores, soon};

const LONG: Duration = Duration::from_mins(10);

async fn all_work_on(store: &Keyspace) {
    ranges_have_bounds_limits_and_directions(&store.keyspace("ranges/")).await;
    a_transaction_depends_on_the_part_of_a_range_that_it_has_read(&store.keyspace("tx/")).await;
    a_view_tells_of_each_change_of_its_values(&store.keyspace("views/")).await;
    pairs_are_text_and_transactions_own_their_keys(&store.keyspace("text/")).await;
    the_runner_of_a_task_is_known(&store.keyspace("tasks/")).await;
    a_refreshed_key_keeps_one_lease_and_revokes_no_other(&store.keyspace("ttl/")).await;
    a_transaction_writes_keys_that_expire_and_leaves_no_other_lease(&store.keyspace("tx-ttl/")).await;
}

#[tokio::test]
async fn they_work_embedded_and_remote() {
    for (_node, store) in kinds_of_stores().await {
        soon("the calls", all_work_on(&store)).await;
    }
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn they_work_on_etcd() {
    let (root, etcd) = (tempfile::tempdir().unwrap(), std::env::var("ETCD_BIN").expect("ETCD_BIN") + "/etcd");
    let mut member = harness::etcd::Member::new(&[&etcd, "--unsafe-no-fsync"], root.path(), "default");
    member.start(&[&harness::etcd::initial_cluster([&member])]).await;
    let store = Remote::new(&member.client.to_string(), &Options::default()).unwrap().keyspace("");
    soon("the calls", all_work_on(&store)).await;
    soon("the writes", Box::pin(writes::all_work_on(&store))).await;
    soon("the queues", queues::all_work_on(&store)).await;
    queues::a_claim_costs_the_same_with_many_jobs(&store).await;
    queues::a_claim_costs_the_same_beside_delayed_jobs(&store).await;
    soon("the failures", queue_failures::all_work_on(&store)).await;
    soon("the endings", Box::pin(queue_endings::all_work_on(&store))).await;
}

async fn keys(scan: Scan<'_, KeyValue>) -> String {
    scan.await.unwrap().iter().map(|pair| pair.key.text().unwrap()).collect::<Vec<_>>().join(" ")
}

async fn ranges_have_bounds_limits_and_directions(store: &Keyspace) {
    for (number, key) in ["a", "b", "b1", "b2", "c"].into_iter().enumerate() {
        store.put(key, number.to_string()).await.unwrap();
    }
    let (first, last) = ("b".to_owned(), "c".to_owned());
    for (scan, expected) in [
        (store.range(..), "a b b1 b2 c"),
        (store.range(&first..&last), "b b1 b2"),
        (store.range(first..=last).rev(), "c b2 b1 b"),
        (store.range("b1"..).limit(2), "b1 b2"),
        (store.range(.."c").limit(2).rev(), "b2 b1"),
        (store.range((Bound::Excluded("b"), Bound::Unbounded)).limit(usize::MAX), "b1 b2 c"),
        (store.range_prefix("b").after("b"), "b1 b2"),
        (store.range_prefix("b").after("b2").rev().limit(1), "b1"),
        (store.range("c".."a"), ""),
        (store.range(.."\0"), ""),
        (store.range(..).limit(0), ""),
    ] {
        assert_eq!(keys(scan).await, expected);
    }
    assert_eq!(store.typed::<u8>().range("a".."c").rev().limit(1).await, Ok(vec![("b2".into(), 3)]));
    assert_eq!(store.typed::<bool>().range(..).await.unwrap_err().kind(), ErrorKind::Invalid);
}

async fn a_transaction_depends_on_the_part_of_a_range_that_it_has_read(store: &Keyspace) {
    // Another client writes or deletes one key during the first run.
    for (other, value, expected, expected_runs) in [
        ("k/25", Some("9"), [7, 9, 3], 2),
        ("k/3", Some("9"), [7, 9, 4], 2),
        ("k/3", None, [7, 4, 5], 2),
        ("k/45", Some("9"), [7, 3, 4], 1),
        ("k/5", None, [7, 3, 4], 1),
    ] {
        store.delete_prefix("k/").await.unwrap();
        for number in 2..=5 {
            store.put(format!("k/{number}"), number.to_string()).await.unwrap();
        }
        let runs = &AtomicUsize::new(0);
        let read = store.transact(|tx| async move {
            tx.put("k/1", "7");
            tx.delete("k/2");
            let found: Vec<(Bytes, u8)> = tx.range_prefix("k/").limit(3).json().await?;
            match (runs.fetch_add(1, Ordering::Relaxed), value) {
                (0, Some(value)) => drop(store.put(other, value).await?),
                (0, None) => drop(store.delete(other).await?),
                _ => {}
            }
            Ok(found.into_iter().map(|(_, value)| value).collect::<Vec<_>>())
        });
        assert_eq!(read.await.unwrap(), expected, "{other}");
        assert_eq!(runs.load(Ordering::Relaxed), expected_runs, "{other}");
    }
    let append = || {
        store.transact(|tx| async move {
            let last = tx.range_prefix("log/").rev().limit(1).json::<u8>().await?.pop();
            let next = last.map_or(1, |(_, number)| number + 1);
            tx.put_json(format!("log/{next}"), &next)
        })
    };
    futures::future::try_join_all((0..9).map(|_| append())).await.unwrap();
    assert_eq!(store.get_prefix("log/").await.unwrap().len(), 9);
}

async fn a_view_tells_of_each_change_of_its_values(store: &Keyspace) {
    let mut view = store.typed::<u8>().view("v/");
    view.changed().await.unwrap();
    assert_eq!(view.get("v/a"), Ok(None));
    view.wait_for(store.put("other", "1").await.unwrap()).await.unwrap();
    assert_eq!(view.changed().now_or_never(), None, "progress is no change");
    let mut clone = view.clone();
    let revision = store.put("v/a", "1").await.unwrap();
    assert_eq!((view.changed().await, view.get("v/a")), (Ok(revision), Ok(Some(1.into()))));
    assert_eq!((view.changed().now_or_never(), clone.changed().now_or_never()), (None, Some(Ok(revision))));
    store.delete("v/a").await.unwrap();
    assert_eq!((view.changed().await, view.get("v/a")), (Ok(revision + 1), Ok(None)));
}

async fn pairs_are_text_and_transactions_own_their_keys(store: &Keyspace) {
    let count = |key: String| {
        store.transact_owned(|tx| async move {
            let old = tx.get(&key).await?.unwrap_or_default();
            tx.put(key, format!("{}é", old.text()?));
            Ok(())
        })
    };
    futures::future::try_join_all((0..3).map(|_| count("k".into()))).await.unwrap();
    assert_eq!(store.get("k").await.unwrap().unwrap().text(), Ok("ééé"));
    store.put("k", [0xff]).await.unwrap();
    let error = store.get("k").await.unwrap().unwrap().text().unwrap_err();
    assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains("\"k\""), "{error}");
}

async fn the_runner_of_a_task_is_known(store: &Keyspace) {
    assert_eq!(store.singleton_runner("a/b").await, Ok(None));
    let run = |name: &'static str| {
        store.as_instance(name).keyspace("a/").singleton("b", LONG, move |fence| async move {
            let runner = store.singleton_runner("a/b").await?.unwrap();
            assert_eq!((&*runner.instance, runner.token), (name, fence.token()));
            Ok(())
        })
    };
    futures::future::try_join_all(["one", "two", "three"].map(run)).await.unwrap();
    assert_eq!(store.singleton_runner("a/b").await, Ok(None));
    let unnamed = store.singleton("c", LONG, |_| store.singleton_runner("c")).await.unwrap();
    assert_ne!(unnamed.unwrap().instance, "");
}

#[tokio::test]
async fn the_tasks_of_an_embedded_member_run_under_its_name() {
    let node = Node::builder().in_memory().set("name", "shop-2").start().await.unwrap();
    let store = node.client();
    let runner = store.singleton("task", LONG, |_| store.singleton_runner("task")).await.unwrap();
    assert_eq!(runner.unwrap().instance, "shop-2");
}

async fn a_refreshed_key_keeps_one_lease_and_revokes_no_other(store: &Keyspace) {
    let leases = async || client::Client::leases(store).await.unwrap().value;
    let lease_of = async |key| store.get(key).await.unwrap().unwrap().lease;
    let before = leases().await.len();
    // The same key through two keyspaces, at the same time.
    let inner = store.keyspace("s/");
    for _ in 0..5 {
        tokio::try_join!(store.put_with_ttl("s/a", "", LONG), inner.put_with_ttl("a", "", 2 * LONG)).unwrap();
    }
    store.put_with_ttl("s/b", "", LONG).await.unwrap();
    assert_eq!(leases().await.len(), before + 2);
    assert_ne!(lease_of("s/a").await, lease_of("s/b").await);

    let own = KeptLease::grant(store.clone(), LONG).await.unwrap();
    store.put_with_lease("c", "", own.id()).await.unwrap();
    store.put_with_ttl("c", "", LONG).await.unwrap();
    assert!(leases().await.contains(&own.id()), "the caller's lease stays, although it has no key");

    store.put_with_lease("d", "", lease_of("s/a").await).await.unwrap();
    inner.put_with_ttl("a", "", LONG).await.unwrap();
    assert!(store.get("d").await.unwrap().is_some(), "a key that the caller has attached stays");
}

async fn a_transaction_writes_keys_that_expire_and_leaves_no_other_lease(store: &Keyspace) {
    let leases = async || client::Client::leases(store).await.unwrap().value;
    let lease_of = async |key| store.get(key).await.unwrap().unwrap().lease;
    let own = KeptLease::grant(store.clone(), LONG).await.unwrap();
    let (before, runs) = (leases().await, &AtomicUsize::new(0));
    let write = |ttl, lease| {
        store.transact(move |tx| async move {
            tx.get("contested").await?;
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                tx.put_with_ttl("only-in-first-run", "", ttl);
                store.put("contested", "").await?;
            }
            tx.put_with_ttl("request", "v", ttl);
            assert_eq!(tx.get("request").await?.unwrap(), "v");
            tx.put_with_ttl("kept", "", ttl);
            tx.put("kept", "");
            tx.put_with_lease("shared", "", lease);
            Ok(())
        })
    };
    write(LONG, own.id()).await.unwrap();
    write(LONG, own.id()).await.unwrap();
    assert_eq!(write(LONG, 77).await.unwrap_err().kind(), ErrorKind::Refused(client::Refusal::LeaseNotFound));
    let new: Vec<_> = leases().await.into_iter().filter(|lease| !before.contains(lease)).collect();
    assert_eq!(new, [lease_of("request").await]);
    assert_eq!([lease_of("kept").await, lease_of("shared").await], [0, own.id()]);

    write(Duration::from_secs(3), 0).await.unwrap();
    harness::waiting::until("the expiry", async || {
        store.get("request").await.unwrap().is_none().then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_user_who_may_only_write_can_write_with_a_time_to_live() {
    use setstone::client::{Access, Credentials, Permission};
    let node = crate::alone().await;
    let admin = node.client();
    for name in ["root", "writer"] {
        admin.user_add(name, Some("secret")).await.unwrap();
        admin.role_add(name).await.unwrap();
        admin.user_grant_role(name, name).await.unwrap();
    }
    let permission = Permission { access: Access::Write, key: "k".into(), range_end: Bytes::new() };
    admin.role_grant_permission("writer", permission).await.unwrap();
    admin.auth_enable().await.unwrap();
    let options = Options { credentials: Some(Credentials::new("writer", "secret")), ..Options::default() };
    let writer = Remote::new(&node.addresses().client.to_string(), &options).unwrap();
    writer.put_with_ttl("k", "v", LONG).await.unwrap();
    assert_ne!(admin.get("k").await.unwrap().unwrap().lease, 0);
    let written = writer.transact(|tx| async move {
        tx.put_with_ttl("k", "w", LONG);
        Ok(())
    });
    written.await.unwrap();
    assert_ne!(admin.get("k").await.unwrap().unwrap().lease, 0);
}
