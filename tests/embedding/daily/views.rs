//! What a view says when it cannot be right, and the revisions that callers wait for.

use std::sync::atomic::Ordering;
use std::time::Duration;

use setstone::client::{Kv, Options, Remote, View};
use setstone::{Error, ErrorKind, Node};

use crate::stores::Observed;
use crate::{PATIENCE, cluster, kinds_of_stores, soon, start_all};

fn keys<T>((entries, _): (Vec<(bytes::Bytes, T)>, i64)) -> String {
    entries.iter().map(|(key, _)| key.escape_ascii().to_string()).collect()
}

#[tokio::test]
async fn a_value_of_another_type_hides_no_other() {
    for (_node, store) in kinds_of_stores().await {
        let view = store.typed::<i64>().view("");
        let mut revision = 0;
        for (key, value) in [("a", "1"), ("b", "\"new\""), ("c", "3")] {
            revision = store.put(key, value).await.unwrap();
        }
        view.wait_for(revision).await.unwrap();
        let values =
            view.results().unwrap().0.into_iter().map(|(_, value)| value.map(|n| *n).map_err(|e| e.kind()));
        assert_eq!(values.collect::<Vec<_>>(), [Ok(1), Err(ErrorKind::Invalid), Ok(3)]);
        let ranges = [view.range("a".."c"), view.range("b"..), view.range(..="a"), view.range("c".."a")];
        assert_eq!(ranges.map(|range| keys(range.unwrap())), ["ab", "bc", "a", ""]);
    }
}

#[tokio::test]
async fn a_view_without_a_quorum_says_so_while_callers_wait() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = start_all(cluster::<3>(root.path())).await;
    let view = nodes[0].client().typed::<i64>().view("");
    view.ready().await.unwrap();
    nodes.truncate(1);
    let waiting = async {
        while view.error().is_none() {
            assert!(view.wait_for(i64::MAX).await.is_err());
        }
    };
    soon("the error", waiting).await;
}

#[tokio::test]
async fn a_view_that_lags_says_so_although_changes_arrive() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let store = Observed::new(node.client());
    store.has_slow_watches.store(true, Ordering::Relaxed);
    let view = store.typed::<i64>().view("");
    view.ready().await.unwrap();
    // The slow watch needs longer for these than the test waits.
    let mut last = 0;
    for number in 0..400 {
        last = node.client().put("a", number.to_string()).await.unwrap();
    }
    let error = harness::waiting::within(PATIENCE, "the error", async || view.error()).await;
    assert!(error.to_string().contains("lags") && view.revision() < last, "{error}");
    store.has_slow_watches.store(false, Ordering::Relaxed);
    harness::waiting::within(PATIENCE, "the last change", async || (view.revision() == last).then_some(()))
        .await;
    assert!(view.error().is_none());
}

#[tokio::test]
async fn a_view_takes_no_change_of_another_store_at_its_address() {
    let [port] = harness::ports::free_addresses::<1>();
    let root = tempfile::tempdir().unwrap();
    let builder = |name| Node::builder().data_dir(root.path().join(name));
    // The second store is ahead, so that the watch can resume there.
    for (name, keys) in [("first", &["a"][..]), ("second", &["x", "y", "z"])] {
        let node = builder(name).start().await.unwrap();
        for key in keys {
            node.client().put(key, "1").await.unwrap();
        }
        node.shutdown().await;
    }
    let start = |name| builder(name).set("listen-client", port.to_string()).start();
    let first = start("first").await.unwrap();
    let options = Options { timeout: PATIENCE, ..Options::default() };
    let view: View<i64> = Remote::new(&port.to_string(), &options).unwrap().typed().view("");
    let all = || keys(view.results().unwrap());
    // The watch runs once it has delivered a change.
    view.ready().await.unwrap();
    view.wait_for(first.client().put("b", "1").await.unwrap()).await.unwrap();
    first.shutdown().await;
    let _second = start("second").await.unwrap();
    let changed = async || Some(all()).filter(|keys| keys != "ab");
    assert_eq!(harness::waiting::within(PATIENCE, "a change", changed).await, "xyz");
}

#[tokio::test]
async fn a_view_notices_a_copy_of_its_store_that_has_other_keys() {
    let ([port], root) = (harness::ports::free_addresses::<1>(), tempfile::tempdir().unwrap());
    let builder = |name| Node::builder().data_dir(root.path().join(name));
    let node = builder("first").start().await.unwrap();
    node.client().put("a", "1").await.unwrap();
    node.shutdown().await;
    harness::command::succeeds(
        std::process::Command::new("cp").args(["-a", "first", "copy"]).current_dir(&root),
    );
    let copy = builder("copy").start().await.unwrap();
    for key in ["x", "y", "z"] {
        copy.client().put(key, "1").await.unwrap();
    }
    copy.shutdown().await;
    let start = |name| builder(name).set("listen-client", port.to_string()).start();
    let (first, options) =
        (start("first").await.unwrap(), Options { timeout: PATIENCE, ..Options::default() });
    let view: View<i64> = Remote::new(&port.to_string(), &options).unwrap().typed().view("");
    view.ready().await.unwrap();
    let revision = first.client().put("gone", "1").await.unwrap();
    first.client().delete("gone").await.unwrap();
    view.wait_for(revision + 1).await.unwrap();
    first.shutdown().await;
    let _copy = start("copy").await.unwrap();
    let changed = async || Some(keys(view.results().unwrap())).filter(|keys| keys != "a");
    assert_eq!(harness::waiting::within(PATIENCE, "a change", changed).await, "axyz");
}

#[tokio::test]
async fn every_write_can_give_its_revision() {
    for (_node, store) in kinds_of_stores().await {
        let first = store.put("n", "1").await.unwrap();
        let revisions = [
            store.with_revision(async |store| store.increment("n", 1).await).await.unwrap().1,
            store.with_revision(async |store| store.create("new", "1").await).await.unwrap().1,
            store
                .with_revision(async |store| store.typed::<i64>().update("n", |_| None).await)
                .await
                .unwrap()
                .1,
            store.with_revision(async |store| store.keyspace("n").delete_prefix("e").await).await.unwrap().1,
            store
                .with_revision(async |store| store.put_with_ttl("t", "", Duration::from_mins(9)).await)
                .await
                .unwrap()
                .1,
        ];
        assert_eq!(revisions, [1, 2, 3, 4, 5].map(|step| first + step));
    }
}

#[tokio::test]
async fn an_error_of_the_caller_aborts_a_transaction() {
    #[derive(Debug, PartialEq)]
    enum Mine {
        SoldOut,
        Store(Error),
    }
    impl From<Error> for Mine {
        fn from(error: Error) -> Self {
            Self::Store(error)
        }
    }
    for (_node, store) in kinds_of_stores().await {
        let sell = || {
            store.try_transact(|tx| async move {
                tx.put("sold", "yes");
                tx.get("stock").await?.map(drop).ok_or(Mine::SoldOut)
            })
        };
        assert_eq!((sell().await, store.get("sold").await), (Err(Mine::SoldOut), Ok(None)));
        store.put("stock", "1").await.unwrap();
        assert!(sell().await.is_ok() && store.get("sold").await.unwrap().is_some());
    }
}
