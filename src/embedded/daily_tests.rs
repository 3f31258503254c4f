//! The short calls, typed values, keyspaces, members, and the begin of watches: the same checks for the embedded,
//! the remote and the single-member client.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};

use crate::client::txn::{always, delete, get, missing, put, when};
use crate::client::*;
use crate::config::{Cluster, InitialCluster};
use crate::{Config, Error, Node};

const PATIENCE: Duration = Duration::from_secs(30);

async fn member() -> Node {
    let node = Node::start(Config::in_memory("m")).await.unwrap();
    node.ready(Instant::now() + PATIENCE).await.unwrap();
    node
}

/// Returns the three clients of a node, each with a prefix of its own.
fn stores(node: &Node) -> [Keyspace; 3] {
    let address = node.addresses().client;
    // Three endpoints, so that a call and the one before it use different connections.
    let remote = Remote::new(&format!("{address},{address},{address}"), &Options::default()).unwrap();
    let connection = Connection::new(address.to_string().parse().unwrap(), &Options::default());
    [
        node.client().keyspace("embedded/"),
        Keyspace::new(remote, "remote/"),
        Keyspace::new(connection, "connection/"),
    ]
}

async fn next(watcher: &mut Watcher) -> Watched {
    timeout(PATIENCE, watcher.next()).await.expect("in time").expect("an item").unwrap()
}

/// Returns the revisions and values of the next events.
async fn events(watcher: &mut Watcher) -> Vec<(i64, Bytes)> {
    let Watched::Events(events) = next(watcher).await else { panic!("no events") };
    events.into_iter().map(|event| (event.kv.mod_revision, event.kv.value)).collect()
}

async fn unused_address() -> SocketAddr {
    tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

#[tokio::test]
async fn a_watch_begins_at_the_call() {
    let node = member().await;
    for store in stores(&node) {
        for round in 0..20 {
            let before = store.put("k", "before").await.unwrap();
            let mut watcher = store.watch("k");
            let written = store.put("k", format!("{round}")).await.unwrap();
            assert_eq!(next(&mut watcher).await, Watched::Began(before), "{store:?}");
            assert_eq!(events(&mut watcher).await, [(written, round.to_string().into())], "{store:?}");
        }
        // A watch that is dropped holds up nothing.
        drop(store.watch("k"));
        store.get("k").await.unwrap();
    }
    node.shutdown().await;
}

#[tokio::test]
async fn a_watch_of_a_cluster_that_is_not_reachable_yet_begins_before_the_first_write() {
    let address = unused_address().await;
    let options = Options { timeout: PATIENCE, ..Options::default() };
    let remote = Remote::new(&address.to_string(), &options).unwrap();
    let mut watcher = Kv::watch(&remote, "k");
    let config = Config { listen_client: address, ..Config::in_memory("late") };
    let (written, node) = tokio::join!(Kv::put(&remote, "k", "v"), Node::start(config));
    assert!(matches!(next(&mut watcher).await, Watched::Began(_)));
    assert_eq!(events(&mut watcher).await, [(written.unwrap(), "v".into())]);
    node.unwrap().shutdown().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn calls_after_a_watch_that_cannot_begin_say_why_and_have_not_happened() {
    let options = Options { timeout: Duration::from_secs(2), ..Options::default() };
    let address = unused_address().await.to_string();
    let remote = Remote::new(&address, &options).unwrap();
    let mut watcher = Kv::watch(&remote, "k");
    let error = Kv::put(&remote, "k", "v").await.unwrap_err();
    assert!(error.to_string().contains(&address), "{error}");
    assert!(error.is_retryable() && !error.is_outcome_unknown(), "{error}");
    let ended = timeout(PATIENCE, watcher.next()).await.unwrap().unwrap().unwrap_err();
    assert!(ended.to_string().contains(&address), "{ended}");
    assert!(watcher.next().await.is_none());
    // The next call does not wait for it any more: it fails with an error of its own.
    assert!(Kv::put(&remote, "k", "v").await.is_err());
}

#[tokio::test]
async fn an_embedded_watch_during_the_start_sees_every_new_write_and_no_old_one() {
    let directory = tempfile::tempdir().unwrap();
    let config = || Config::on_disk(directory.path());
    let node = Node::start(config()).await.unwrap();
    for number in 0..50 {
        Kv::put(&node.client(), "k", number.to_string()).await.unwrap();
    }
    node.shutdown().await;
    for round in 0..3 {
        let node = Node::start(config()).await.unwrap();
        let (mut first, mut second) = (Kv::watch(&node.client(), "k"), Kv::watch(&node.client(), "k"));
        let mut expected = Vec::new();
        if round > 0 {
            // Another client of the node writes, and waits, too.
            expected.push((Kv::put(&node.client(), "k", "embedded").await.unwrap(), Bytes::from("embedded")));
        }
        node.ready(Instant::now() + PATIENCE).await.unwrap();
        let remote = Remote::new(&node.addresses().client.to_string(), &Options::default()).unwrap();
        expected.push((Kv::put(&remote, "k", "remote").await.unwrap(), Bytes::from("remote")));
        for watcher in [&mut first, &mut second] {
            assert_eq!(next(watcher).await, Watched::Began(expected[0].0 - 1));
            let mut seen = Vec::new();
            while seen.len() < expected.len() {
                seen.extend(events(watcher).await);
            }
            assert_eq!(seen, expected);
        }
        node.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_waits_for_a_member_that_accepts_connections_and_is_silent() {
    for seconds in [8, 120] {
        // This is how etcd behaves before its first quorum.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let options = Options { timeout: Duration::from_secs(seconds), ..Options::default() };
        let mut watcher = Kv::watch(&Remote::new(&address.to_string(), &options).unwrap(), "k");
        assert!(timeout(Duration::from_mins(3), watcher.next()).await.is_err());
        drop(listener);
        assert!(timeout(Duration::from_secs(2), watcher.next()).await.is_err());
        let _restarted = std::net::TcpListener::bind(address).unwrap();
        assert!(timeout(Duration::from_mins(3), watcher.next()).await.is_err());
    }
}

#[tokio::test]
async fn only_the_final_stop_is_reported_as_stopped() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let store = node.client();
    // An instance that stops for a restart answers the calls in flight like this.
    let interrupted = || store.call(super::store::Effect::Read, |_| async { Err::<(), _>(Error::Stopped) });
    assert_eq!(interrupted().await, Err(Error::NotServing("the member is restarting".into())));
    node.shutdown().await;
    assert_eq!(interrupted().await, Err(Error::Stopped));
    drop(node);
    let mut call = Kv::put(&store, "k", "v");
    assert!(futures::poll!(&mut call).is_pending(), "a retry loop must yield");
    assert_eq!(call.await, Err(Error::Stopped));
}

#[tokio::test]
async fn a_node_without_ports_serves_its_program() {
    let directory = tempfile::tempdir().unwrap();
    let config = || Config { serve_clients: false, ..Config::on_disk(directory.path().join("new")) };
    for visits in 1..=2 {
        let node = Node::start(config()).await.unwrap();
        let addresses = node.addresses();
        assert_eq!((addresses.client.port(), addresses.peer, addresses.admin), (0, None, None));
        let store = node.client();
        Kv::put(&store, "visits", "x").await.unwrap();
        assert_eq!(Kv::get(&store, "visits").await.unwrap().unwrap().version, visits);
        assert_eq!(store.membership().list().await.unwrap()[0].client_urls, [""; 0]);
        node.shutdown().await;
    }
}

async fn daily_calls(store: &Keyspace) {
    assert!(store.create("a", "1").await.unwrap() && !store.create("a", "2").await.unwrap());
    assert!(!store.compare_and_swap("a", "2", "3").await.unwrap());
    assert!(store.compare_and_swap("a", "1", "3").await.unwrap());
    assert!(!store.compare_and_swap("none", "", "3").await.unwrap());
    assert_eq!(store.get("a").await.unwrap().unwrap().value, "3");

    // A change of the value keeps the lease.
    let lease = KeptLease::grant(store.clone(), Duration::from_mins(1)).await.unwrap();
    store.put_with_lease("leased", "1", lease.id()).await.unwrap();
    assert!(store.compare_and_swap("leased", "1", "2").await.unwrap());
    let longer = |old: Option<&[u8]>| old.map(|old| [old, b"!"].concat());
    assert_eq!(store.update("leased", longer).await.unwrap(), Some("2!".into()));
    assert_eq!(store.time_to_live(lease.id(), true).await.unwrap().value.keys, ["leased"]);
    lease.revoke().await.unwrap();
    assert_eq!(store.get("leased").await.unwrap(), None);

    assert_eq!(store.update("none", longer).await.unwrap(), None, "nothing to change");
    assert_eq!(store.update("a", |_| None::<&str>).await.unwrap(), None);
    assert_eq!(store.get("a").await.unwrap(), None, "deleted");

    let add = |old: Option<u64>| Some(old.unwrap_or(0) + 1);
    let counters = (0..8).map(|_| async {
        for _ in 0..10 {
            store.typed::<u64>().update("count", add).await.unwrap();
        }
    });
    futures::future::join_all(counters).await;
    assert_eq!(store.typed::<u64>().get("count").await.unwrap(), Some(80));

    store.put("list/a", "[1]").await.unwrap();
    store.typed().put("list/b", &vec![2_u8, 3]).await.unwrap();
    let lists = store.typed::<Vec<u8>>().get_prefix("list/").await.unwrap();
    assert_eq!(lists, [("list/a".into(), vec![1]), ("list/b".into(), vec![2, 3])]);
    let wrong = store.typed::<u64>().get("list/a").await.unwrap_err();
    assert!(
        matches!(&wrong, Error::Invalid(text) if text.contains("\"list/a\" does not hold u64")),
        "{wrong}"
    );
    let wrong = store.typed::<u64>().update("list/a", add).await.unwrap_err();
    assert!(wrong.to_string().contains("\"list/a\""), "{wrong}");
    assert_eq!(store.delete_prefix("list/").await.unwrap(), 2);
    assert_eq!(store.delete_prefix("").await.unwrap(), 1);

    assert_eq!(store.membership().list().await.unwrap().len(), 1);
    assert!(store.membership().add("http://127.0.0.1:1").await.is_err(), "a single node stays alone");
}

#[tokio::test]
async fn every_store_has_the_daily_calls() {
    let node = member().await;
    for store in stores(&node) {
        daily_calls(&store).await;
    }
    assert_eq!(node.client().get_prefix("").await.unwrap(), [], "everything was in the keyspaces");
    node.shutdown().await;
}

#[tokio::test]
async fn members_come_and_go_by_hand() {
    let (peer, client) = (unused_address().await, unused_address().await);
    let cluster = InitialCluster {
        members: vec![("m".into(), peer.to_string())],
        own: peer.to_string(),
        existing: false,
        token: "t".into(),
        force_new: false,
        strict: false,
        max_learners: 1,
    };
    let cluster = Cluster::Initial(cluster);
    let config = Config { cluster, listen_peer: peer, listen_client: client, ..Config::in_memory("m") };
    let node = Node::start(config).await.unwrap();
    node.ready(Instant::now() + PATIENCE).await.unwrap();
    for store in stores(&node) {
        let members = store.membership();
        let own = members.list().await.unwrap()[0].id;
        assert!(members.add("nowhere").await.is_err());
        let new = members.add_learner("http://127.0.0.1:1").await.unwrap();
        assert!(new.is_learner && new.id != own, "{new:?}");
        let refused = members.promote(new.id).await.unwrap_err();
        assert!(!refused.is_outcome_unknown(), "it has never started: {refused}");
        let rest: Vec<_> = members.remove(new.id).await.unwrap().iter().map(|member| member.id).collect();
        assert_eq!(rest, [own]);
    }
    node.shutdown().await;
}

/// Keys beside the keyspace `n/`: its neighbours in the order of keys, and its prefix.
const OUTSIDE: [&[u8]; 8] = [b"\0", b"n", b"n.\xff", b"n/", b"n0", b"n\xff", b"o", b"\xff\xff"];

#[tokio::test]
async fn a_keyspace_is_a_store_of_its_own() {
    let node = member().await;
    for whole in stores(&node) {
        for key in OUTSIDE {
            whole.put(key, "outside").await.unwrap();
        }
        let before = whole.get_prefix("").await.unwrap();
        let store = whole.keyspace("n/");
        assert_eq!(store.get_prefix("").await.unwrap(), []);
        let mut watcher = store.watch_prefix("");
        store.put("k", "v").await.unwrap();
        whole.put("n0", "outside").await.unwrap();
        let done = store.put("\u{ff}", "w").await.unwrap();
        assert!(matches!(next(&mut watcher).await, Watched::Began(_)));
        let mut keys = Vec::new();
        while keys.len() < 2 {
            let Watched::Events(events) = next(&mut watcher).await else { panic!("no events") };
            keys.extend(events.into_iter().map(|event| event.kv.key));
        }
        assert_eq!(keys, ["k", "\u{ff}"]);

        let pages = Range { key: "\0".into(), range_end: "\0".into(), ..Range::default() };
        let page = store.pages(pages).next().await.unwrap().unwrap();
        assert_eq!((page.revision, page.kvs), (done, store.get_prefix("").await.unwrap()));

        let txn = when(missing("none")).then(delete("k")).then(get("k")).then(always().then(put("t", "")));
        assert!(txn.run(&store).await.unwrap().value.succeeded);

        // Locks and elections keep their keys there, and the conditions that they return fit.
        let lock = Lock::acquire(store.clone(), "lock", Duration::from_mins(1)).await.unwrap();
        assert!(lock.key().starts_with(b"lock/"));
        assert!(when(lock.is_held()).then(put("l", "")).run(&store).await.unwrap().value.succeeded);
        assert_eq!(whole.get_prefix("n/lock/").await.unwrap().len(), 1);
        lock.unlock().await.unwrap();

        store.delete_prefix("").await.unwrap();
        whole.put("n0", "outside").await.unwrap();
        let after = whole.get_prefix("").await.unwrap();
        let pairs =
            |pairs: Vec<KeyValue>| pairs.into_iter().map(|pair| (pair.key, pair.value)).collect::<Vec<_>>();
        assert_eq!(pairs(before), pairs(after));
        whole.delete_prefix("").await.unwrap();
    }
    node.shutdown().await;
}

/// Random calls with random ranges get the same answers from a keyspace as from a whole store, and leave the other
/// keys as they are.
#[tokio::test]
async fn a_keyspace_answers_as_a_whole_store() {
    let node = member().await;
    let whole = node.client();
    for key in OUTSIDE {
        Kv::put(&whole, key, "outside").await.unwrap();
    }
    let outside = whole.get_prefix("").await.unwrap();
    let other = member().await;
    let (store, model) = (whole.keyspace("n/"), other.client());
    let mut state = 7_u64;
    let mut random = |below: usize| {
        state = setstone_types::hash::mix(state);
        state as usize % below
    };
    for _ in 0..600 {
        let mut key = |most| -> Bytes {
            let length = random(most);
            (0..length).map(|_| [0, 1, b'/', 0xfe, 0xff][random(5)]).collect()
        };
        let (key, range_end) = (key(4), key(3));
        let answers = async |store: &dyn Client, kind| {
            let (key, range_end) = (key.clone(), range_end.clone());
            let keys = |pairs: Vec<KeyValue>| pairs.into_iter().map(|pair| pair.key).collect::<Vec<_>>();
            let answer = match kind {
                0 | 1 => store.put(Put { key, ..Put::default() }).await.map(|_| (0, vec![])),
                2 => store
                    .delete(DeleteRange { key, range_end, prev_kv: true })
                    .await
                    .map(|answer| (answer.value.deleted, keys(answer.value.previous))),
                _ => store
                    .get(Range { key, range_end, ..Range::default() }, Consistency::Linearizable)
                    .await
                    .map(|answer| (answer.value.count, keys(answer.value.kvs))),
            };
            answer.map_err(|error| error.to_string())
        };
        let kind = random(6);
        assert_eq!(answers(&store, kind).await, answers(&model, kind).await, "{kind} {key:?} {range_end:?}");
    }
    Kv::delete_prefix(&store, "").await.unwrap();
    assert_eq!(whole.get_prefix("").await.unwrap(), outside);
    node.shutdown().await;
    other.shutdown().await;
}
