//! Deletions of ranges, counters, writes that keep or share a lease, and pages with undecodable values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use setstone::ErrorKind;
use setstone::client::toolkit::{Queue, Ranges as _};
use setstone::client::{self, Change, Keyspace, Kv as _, Refusal};

use crate::{kinds_of_stores, soon};

const LONG: Duration = Duration::from_mins(10);

pub async fn all_work_on(store: &Keyspace) {
    a_range_is_deleted_at_once(&store.keyspace("range/")).await;
    a_transaction_sees_the_ranges_that_it_has_deleted(&store.keyspace("tx-range/")).await;
    ranges_skip_the_queues_of_their_keyspace(&store.keyspace("prune/")).await;
    a_write_keeps_the_expiry_that_its_key_has_by_then(&store.keyspace("keep/")).await;
    counters_lose_no_step_and_a_window_keeps_its_lease(&store.keyspace("counters/")).await;
    keys_share_leases_and_outlive_the_loss_of_one(&store.keyspace("shared/")).await;
    an_undecodable_value_hides_no_other_of_its_page(&store.keyspace("results/")).await;
    too_many_operations_name_their_setting(store).await;
}

#[tokio::test]
async fn they_work_embedded_and_remote() {
    for (_node, store) in kinds_of_stores().await {
        soon("the writes", Box::pin(all_work_on(&store))).await;
    }
}

async fn lease_of(store: &Keyspace, key: &str) -> i64 {
    store.get(key).await.unwrap().unwrap().lease
}

async fn a_range_is_deleted_at_once(store: &Keyspace) {
    try_join_all(["a", "b", "c", "d", "e"].map(|key| store.put(key, ""))).await.unwrap();
    let counts = [
        store.delete_range("c".."a").await,
        store.delete_range(.."\0").await,
        store.delete_range("a".."").await,
        store.delete_range("a".."c").await,
        store.delete_range(..="c").await,
        store.delete_range(..).await,
    ];
    assert_eq!(counts, [0, 0, 0, 2, 1, 2].map(Ok));
}

async fn a_transaction_sees_the_ranges_that_it_has_deleted(store: &Keyspace) {
    let key = |number: u8| Bytes::from(number.to_string());
    for (from, to) in [(2, 6), (0, 9), (4, 5), (6, 2)] {
        try_join_all((1..9).map(|number| store.put(key(number), "old"))).await.unwrap();
        let mut model: BTreeMap<_, _> = (1..8).map(|number| (key(number), Bytes::from("old"))).collect();
        model.insert(key(3), "early".into());
        model.retain(|name, _| !(key(from)..key(to)).contains(name));
        model.insert(key(4), "late".into());
        let model = &model.into_iter().collect::<Vec<_>>();
        let written = store.transact(|tx| async move {
            tx.get(key(2)).await?;
            tx.put(key(3), "early");
            tx.delete_range(key(from)..key(to));
            tx.delete_prefix(key(8));
            tx.put(key(4), "late");
            assert_eq!(tx.get(key(2)).await?.is_some(), model.iter().any(|(name, _)| *name == key(2)));
            for limit in [1, 3, 99] {
                assert!(tx.range(..).limit(limit).await?.iter().eq(model.iter().take(limit)));
                assert!(tx.range(..).rev().limit(limit).await?.iter().eq(model.iter().rev().take(limit)));
            }
            Ok(())
        });
        written.await.unwrap();
        let stored = store.range(..).await.unwrap().into_iter().map(|pair| (pair.key, pair.value));
        assert_eq!(&stored.collect::<Vec<_>>(), model);
    }
    let cleared = store.transact(|tx| async move {
        tx.delete_range(..);
        Ok(())
    });
    assert_eq!((cleared.await, store.range(..).await), (Ok(()), Ok(vec![])));
}

async fn ranges_skip_the_queues_of_their_keyspace(store: &Keyspace) {
    let (mail, typed) = (Queue::<String>::new(store.clone(), "mail", LONG), store.typed::<u8>());
    let fill = async || try_join_all(["#", "2026", "2027"].map(|key| typed.put(key, &1))).await.unwrap();
    let jobs = async || mail.counts().await.unwrap().total();
    let all = ["#", "2026", "2027"].map(|key| (Bytes::from(key), 1)).to_vec();
    mail.push(&"report".into()).await.unwrap();
    fill().await;
    assert_eq!(store.delete_range(.."2027").await, Ok(2));
    assert_eq!((store.delete_prefix(".").await, jobs().await), (Ok(0), 1));
    fill().await;
    let pruned = store.transact(|tx| async move {
        tx.delete_range(.."2027");
        tx.delete_prefix(".set");
        Ok(())
    });
    assert_eq!((pruned.await, typed.get_prefix("").await, jobs().await), (Ok(()), Ok(all[2..].to_vec()), 1));

    fill().await;
    assert_eq!(typed.range(..).limit(2).await, Ok(all[..2].to_vec()));
    assert_eq!(typed.range(..).rev().after("2026").limit(1).await, Ok(all[..1].to_vec()));
    let (mut mirror, mut watch, view) = (typed.mirror(""), typed.watch_prefix(""), typed.view(""));
    assert!(matches!(mirror.next().await, Some(Ok(Change::Present { values, .. })) if values == all));
    let (runs, mail) = (&AtomicUsize::new(0), &mail);
    let listed = store.transact(|tx| async move {
        let listed = tx.range(..).json::<u8>().await?;
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            mail.push(&"no conflict".into()).await?;
        }
        tx.put("2028", "1");
        Ok(listed)
    });
    assert_eq!((listed.await, runs.load(Ordering::Relaxed)), (Ok(all), 1));
    for changes in [&mut mirror, &mut watch] {
        assert!(matches!(changes.next().await, Some(Ok(Change::Put { key, .. })) if key == "2028"));
    }
    view.wait_for(store.get("2028").await.unwrap().unwrap().mod_revision).await.unwrap();
    assert_eq!(view.entries().unwrap().0.len(), 4);

    // A caller that names the keys, or clears the keyspace, means them.
    assert_eq!(store.typed::<String>().get_prefix(".setstone/queues/mail/jobs/").await.unwrap().len(), 2);
    for prefix in [".setstone/", ""] {
        mail.push(&"report".into()).await.unwrap();
        store.delete_prefix(prefix).await.unwrap();
        assert_eq!(jobs().await, 0);
    }
}

async fn a_write_keeps_the_expiry_that_its_key_has_by_then(store: &Keyspace) {
    let lease = client::Client::grant(store, 0, 600).await.unwrap().value.id;
    let keys = ["read", "unread", "overwritten", "deleted", "range", "missing", "read-missing", "attached"];
    try_join_all(keys[..5].iter().map(|key| store.put_with_lease(key, "0", lease))).await.unwrap();
    let written = store.transact(|tx| async move {
        tx.get("read").await?;
        tx.get("read-missing").await?;
        tx.put("overwritten", "0");
        tx.delete("deleted");
        tx.delete_prefix("range");
        tx.put_with_lease("attached", "0", lease);
        keys.iter().try_for_each(|key| tx.put_json_keeping_ttl(key, &7))
    });
    written.await.unwrap();
    for (key, expected) in keys.into_iter().zip([lease, lease, 0, 0, 0, 0, 0, lease]) {
        let pair = store.get(key).await.unwrap().unwrap();
        assert_eq!((pair.lease, pair.value), (expected, "7".into()), "{key}");
    }
}

async fn counters_lose_no_step_and_a_window_keeps_its_lease(store: &Keyspace) {
    let twice = || {
        store.transact(|tx| async move { tokio::try_join!(tx.increment("sum", 1), tx.increment("sum", 2)) })
    };
    try_join_all((0..5).map(|_| twice())).await.unwrap();
    assert_eq!((store.increment("sum", 0).await, lease_of(store, "sum").await), (Ok(15), 0));
    assert_eq!(store.increment_with_ttl("sum", 1, LONG).await, Ok(16));
    let lease = lease_of(store, "sum").await;
    let later = store.transact(|tx| async move {
        tx.put_keeping_ttl("sum", "20");
        tx.increment_with_ttl("sum", 1, 2 * LONG).await
    });
    assert!(lease != 0 && later.await == Ok(21) && lease_of(store, "sum").await == lease);
    assert_eq!(store.increment_with_ttl("sum", i64::MAX, LONG).await.unwrap_err().kind(), ErrorKind::Invalid);

    let before = client::Client::leases(store).await.unwrap().value.len();
    let sums = try_join_all((0..9).map(|_| store.increment_with_ttl("window", 1, LONG))).await.unwrap();
    assert_eq!(BTreeSet::from_iter(sums), (1..=9).collect());
    assert_eq!(client::Client::leases(store).await.unwrap().value.len(), before + 1);
}

async fn keys_share_leases_and_outlive_the_loss_of_one(store: &Keyspace) {
    let ttl = Duration::from_hours(24);
    let leases = async || client::Client::leases(store).await.unwrap().value.len();
    let before = leases().await;
    try_join_all((0..300).map(|key| store.put_with_shared_ttl(key.to_string(), "", ttl))).await.unwrap();
    assert_eq!(leases().await, before + 2);

    let runs = &AtomicUsize::new(0);
    let write = |own| {
        store.transact(move |tx| async move {
            runs.fetch_add(1, Ordering::Relaxed);
            tx.put_with_shared_ttl("day", "", ttl);
            tx.put_with_shared_ttl("week", "", 7 * ttl);
            tx.put_with_lease("own", "", own);
            Ok(())
        })
    };
    write(0).await.unwrap();
    assert_eq!(write(77).await.unwrap_err().kind(), ErrorKind::Refused(Refusal::LeaseNotFound));
    assert_eq!(leases().await, before + 3, "another lease is at fault");
    client::Client::revoke(store, lease_of(store, "day").await).await.unwrap();
    write(0).await.unwrap();
    client::Client::revoke(store, lease_of(store, "day").await).await.unwrap();
    store.put_with_shared_ttl("day", "", ttl).await.unwrap();
    for (key, days) in [("day", 1), ("week", 7)] {
        let life = client::Client::time_to_live(store, lease_of(store, key).await, false).await.unwrap();
        assert_eq!(life.value.granted, days * 86_400 * 17 / 16);
    }
    assert_eq!(runs.load(Ordering::Relaxed), 3);

    // Both of these leases fit the later write.
    for (key, seconds) in [("long", 3_700), ("short", 3_600)] {
        store.put_with_shared_ttl(key, "", Duration::from_secs(seconds)).await.unwrap();
    }
    for key in ["long", "short"] {
        client::Client::revoke(store, lease_of(store, key).await).await.unwrap();
    }
    store.put_with_shared_ttl("later", "", Duration::from_secs(3_700)).await.unwrap();
}

async fn an_undecodable_value_hides_no_other_of_its_page(store: &Keyspace) {
    try_join_all([("a", "1"), ("b", "true"), ("c", "3")].map(|(key, value)| store.put(key, value)))
        .await
        .unwrap();
    let typed = store.typed::<u8>();
    let page = typed.range(..).limit(2).results().await.unwrap();
    let [(_, Ok(1)), (last, Err(error))] = &page[..] else { panic!("{page:?}") };
    assert!(last == "b" && error.to_string().contains("\"b\""), "{error}");
    assert_eq!(typed.range(..).results().after(last).await, Ok(vec![("c".into(), Ok(3))]));
    assert_eq!(
        store.transact(|tx| async move { tx.range(..).limit(2).json::<u8>().results().await }).await,
        Ok(page)
    );
}

async fn too_many_operations_name_their_setting(store: &Keyspace) {
    let written =
        store.transact(|tx| async move { (0..129).try_for_each(|key| tx.put_json(key.to_string(), &0)) });
    let error = written.await.unwrap_err();
    assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains("max-txn-ops"), "{error}");
    if let setstone::Error::Remote { text, .. } = error {
        assert_eq!(text, "etcdserver: too many operations in txn request");
    }
}

#[tokio::test]
async fn a_step_that_was_given_up_on_an_idle_runtime_holds_up_no_other() {
    let node = setstone::Node::builder().in_memory().start().await.unwrap();
    let store = node.client();
    let idle = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    {
        let _entered = idle.enter();
        assert!(futures::FutureExt::now_or_never(store.increment("n", 0)).is_none_or(|sum| sum == Ok(0)));
    }
    let sum = store.increment("n", 1).await;
    idle.shutdown_background();
    assert_eq!(sum, Ok(1));
    node.shutdown().await;
    assert_eq!(store.increment("n", 1).await, Err(setstone::Error::Stopped));
    drop(node);
    assert_eq!(store.increment("n", 1).await, Err(setstone::Error::Stopped));
}
