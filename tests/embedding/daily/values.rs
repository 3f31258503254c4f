//! Typed values, views and streams; kinds of errors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use setstone::client::toolkit::Ranges as _;
use setstone::client::{Change, Client, Compact, Consistency, Keyspace, Kv, Range, Refusal, View, txn};
use setstone::{Error, ErrorKind, Node};

use crate::{alone, cluster, kinds_of_stores, soon};

#[tokio::test]
async fn a_number_comes_back_exactly_or_is_refused() {
    let node = alone().await;
    let store = node.client();
    let bits = (1..400u64).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let numbers: Vec<f64> =
        bits.map(f64::from_bits).filter(|number| number.is_finite()).chain([-0.0]).collect();
    store.typed().put("numbers", &numbers).await.unwrap();
    let read: Vec<f64> = store.typed().get("numbers").await.unwrap().unwrap();
    assert!(read.iter().map(|number| number.to_bits()).eq(numbers.iter().map(|number| number.to_bits())));
    let refused = store.typed().put("odd", &Some(f64::NAN)).await.unwrap_err();
    assert!(matches!(&refused, Error::Invalid(text) if text.contains("NaN")), "{refused}");
    store.typed().update("odd", |_| Some(f32::INFINITY)).await.unwrap_err();
    assert_eq!(Kv::get(&store, "odd").await, Ok(None));
}

#[tokio::test]
async fn an_error_has_the_same_kind_in_every_store() {
    for (_node, store) in kinds_of_stores().await {
        let future = Range { revision: 99, ..txn::get("k") };
        let errors = [
            store.put_with_lease("k", "v", 7).await.unwrap_err(),
            Client::get(&store, future, Consistency::Linearizable).await.unwrap_err(),
            store.put("", "v").await.unwrap_err(),
            store.put("k", vec![0; 1_600_000]).await.unwrap_err(),
            store.put("k", vec![0; 3_000_000]).await.unwrap_err(),
        ];
        let refused = [Refusal::LeaseNotFound, Refusal::FutureRevision].map(ErrorKind::Refused);
        assert_eq!(
            errors.each_ref().map(Error::kind)[..],
            [&refused[..], &[ErrorKind::Invalid; 3]].concat(),
            "{errors:?}"
        );
    }
}

#[tokio::test]
async fn typed_values_are_watched_and_deleted() {
    for (_node, store) in kinds_of_stores().await {
        let mut changes = store.typed::<u8>().watch_prefix("n/");
        store.put("n/1", "no number").await.unwrap();
        let revision = store.typed::<u8>().put("n/1", &7).await.unwrap();
        assert_eq!(store.typed::<u8>().delete("n/1").await, Ok(true));
        assert!(matches!(changes.next().await, Some(Err(Error::Invalid(text))) if text.contains("n/1")));
        assert_eq!(changes.next().await, Some(Ok(Change::Put { key: "n/1".into(), value: 7, revision })));
        assert_eq!(
            changes.next().await,
            Some(Ok(Change::Delete { key: "n/1".into(), revision: revision + 1 }))
        );
    }
}

#[tokio::test]
async fn typed_values_expire_are_swapped_by_value_and_keep_their_revisions() {
    let map = |a, b| BTreeMap::from([("a".to_owned(), a), ("b".to_owned(), b)]);
    for (_node, store) in kinds_of_stores().await {
        let (typed, hour) = (store.typed::<BTreeMap<String, u8>>(), Duration::from_hours(1));
        assert_eq!(typed.compare_and_swap("k/1", &map(1, 2), &map(3, 4)).await, Ok(false));
        assert_eq!(
            (typed.create("k/1", &map(1, 2)).await, typed.create("k/1", &map(0, 0)).await),
            (Ok(true), Ok(false))
        );
        let revision = typed.put_with_ttl("k/2", &map(1, 2), hour).await.unwrap();
        let entry = typed.entry("k/2").await.unwrap().unwrap();
        assert_eq!((&entry.value, entry.mod_revision, entry.version), (&map(1, 2), revision, 1));
        typed.put_with_shared_ttl("k/3", &map(1, 2), 16 * hour).await.unwrap();
        typed.put_with_lease("k/4", &map(1, 2), entry.lease).await.unwrap();

        store.put_with_lease("k/2", r#"{ "b": 2, "a": 1 }"#, entry.lease).await.unwrap();
        assert_eq!(typed.compare_and_swap("k/2", &map(2, 1), &map(0, 0)).await, Ok(false));
        assert_eq!(typed.compare_and_swap("k/2", &entry.value, &map(3, 4)).await, Ok(true));
        let mut found = Vec::new();
        for entry in typed.entries("k/").await.unwrap() {
            let granted = store.time_to_live(entry.lease, false).await.unwrap().value.granted;
            found.push((entry.value["a"], entry.version, granted / 3_600));
        }
        assert_eq!(found, [(1, 1, 0), (3, 3, 1), (1, 1, 17), (1, 1, 1)]);
        assert_eq!((typed.delete_range(.."k/2").await, typed.delete_prefix("k/").await), (Ok(1), Ok(3)));
        assert_eq!(store.typed().create("odd", &f32::NAN).await.unwrap_err().kind(), ErrorKind::Invalid);
    }
}

#[tokio::test]
async fn local_reads_need_no_quorum() {
    let mut cluster = setstone::testing::TestCluster::start(2).await.unwrap();
    let store = cluster.node(0).unwrap().client().keyspace("shop/");
    store.put("n", "7").await.unwrap();
    cluster.kill(1).await;
    let (local, typed) = (store.local(), store.typed::<u8>().local());
    let pairs = Vec::from_iter(local.get("n").await.unwrap());
    assert_eq!(
        (pairs.len(), local.get_prefix("").await, local.range(..).await),
        (1, Ok(pairs.clone()), Ok(pairs))
    );
    let all = Ok(vec![("n".into(), 7)]);
    assert_eq!(
        (typed.get("n").await, typed.get_prefix("").await, typed.range(..).await),
        (Ok(Some(7)), all.clone(), all)
    );
    assert_eq!(typed.entries("").await.unwrap().pop(), typed.entry("n").await.unwrap());
}

async fn compact(store: &Keyspace) {
    let revision = store.put("elsewhere", "").await.unwrap();
    store.compact(Compact { revision, physical: false }).await.unwrap();
}

#[tokio::test]
async fn a_mirror_has_the_present_values_then_changes_and_begins_again_after_a_compaction() {
    for (_node, store) in kinds_of_stores().await {
        let revision = store.put("n/1", "1").await.unwrap();
        let mut changes = store.typed::<u8>().mirror("n/");
        assert_eq!(
            changes.next().await,
            Some(Ok(Change::Present { values: vec![("n/1".into(), 1)], revision }))
        );
        // The mirror has not begun to watch.
        store.delete("n/1").await.unwrap();
        store.put("n/2", "2").await.unwrap();
        compact(&store).await;
        let present = Change::Present { values: vec![("n/2".into(), 2)], revision: revision + 3 };
        assert_eq!(changes.next().await, Some(Ok(present)));
        let revision = store.put("n/3", "3").await.unwrap();
        assert_eq!(changes.next().await, Some(Ok(Change::Put { key: "n/3".into(), value: 3, revision })));
    }
}

fn shown(view: &View<i64>) -> Vec<(String, i64)> {
    let (entries, _) = view.entries().unwrap();
    entries.into_iter().map(|(key, value)| (String::from_utf8_lossy(&key).into_owned(), *value)).collect()
}

#[tokio::test]
async fn a_view_follows_writes_compactions_and_restores() {
    let root = tempfile::tempdir().unwrap();
    let backup = root.path().join("backup.db").display().to_string();
    for (node, store) in kinds_of_stores().await {
        store.put("n/old", "1").await.unwrap();
        node.client().backup(&backup).await.unwrap();
        let view = store.typed::<i64>().view("n/");
        view.ready().await.unwrap();
        assert_eq!((view.get("n/old"), view.get("n/new")), (Ok(Some(Arc::new(1))), Ok(None)));

        store.delete("n/old").await.unwrap();
        store.put("n/new", "2").await.unwrap();
        compact(&store).await;
        let revision = store.put("not in the view", "").await.unwrap();
        view.wait_for(revision).await.unwrap();
        assert_eq!(
            (shown(&view), view.revision(), view.error()),
            (vec![("n/new".into(), 2)], revision, None)
        );

        view.wait_for(store.put("n/bad", "two").await.unwrap()).await.unwrap();
        assert!(matches!(view.get("n/bad"), Err(Error::Invalid(_))) && view.get("n/new").is_ok());

        view.wait_for(node.client().restore(&backup).await.unwrap()).await.unwrap();
        assert_eq!(shown(&view), [("n/old".into(), 1)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_never_shows_half_a_transaction() {
    let node = alone().await;
    let store = node.client();
    let view = store.typed::<i64>().view("");
    view.ready().await.unwrap();
    let writer = tokio::spawn(async move {
        for number in 0..200 {
            let both = txn::always()
                .then(txn::put("a", number.to_string()))
                .then(txn::put("b", (-number).to_string()));
            both.run(&store).await.unwrap();
        }
    });
    let reading = async {
        while view.get("a") != Ok(Some(Arc::new(199))) {
            assert_eq!(shown(&view).iter().map(|(_, number)| number).sum::<i64>(), 0);
            tokio::task::yield_now().await;
        }
    };
    soon("the last write", reading).await;
    writer.await.unwrap();
}

#[tokio::test]
async fn a_view_of_a_cluster_that_has_not_formed_is_not_empty() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = cluster(root.path());
    let first: Node = first.start().await.unwrap();
    let view = first.client().typed::<i64>().view("");
    assert_eq!(view.get("k").unwrap_err().kind(), ErrorKind::Unavailable);
    assert!(view.entries().is_err() && view.revision() == 0);
    let _second = second.start().await.unwrap();
    crate::ready(&first).await;
    view.ready().await.unwrap();
    assert_eq!(view.get("k"), Ok(None));
}
