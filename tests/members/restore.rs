//! Restores of a backup into a running cluster, as clients see them.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use harness::waiting::within;
use setstone::Error;
use setstone::client::{
    Client, Connection, Consistency, Credentials, Endpoint, Kv, Options, Range, Remote, Watch, Watched,
};
use setstone::testing::TestCluster;
use setstone_proto::authpb;
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item, Lease, Repeat};

use crate::support::known_leader;

const DEADLINE: Duration = Duration::from_secs(30);
const KEYS: i64 = 2_000;

fn connection(cluster: &TestCluster, index: usize, credentials: Option<Credentials>) -> Connection {
    let address = cluster.node(index).unwrap().addresses().client.to_string();
    let options = Options { credentials, ..Options::default() };
    Connection::new(Endpoint::list(&address).unwrap()[0].clone(), &options)
}

async fn leader(cluster: &TestCluster) -> usize {
    known_leader(&connection(cluster, 0, None)).await
}

fn head(items: i64) -> Head {
    Head { revision: items + 1, bytes: 1, ..Head::default() }
}

/// A content of `keys` keys with this value. The first one is attached to a lease of a minute.
fn content(keys: i64, value: &str) -> Vec<Item> {
    let change = |number: i64| {
        let revision = number + 2;
        Kind::Change(Change {
            revision,
            create_revision: revision,
            version: 1,
            lease: if number == 0 { 7 } else { 0 },
            key: format!("k{number:05}").into(),
            value: value.to_owned().into(),
            ..Change::default()
        })
    };
    let lease = Kind::Lease(Lease { id: 7, ttl: 60 });
    let kinds = std::iter::once(lease).chain((0..keys).map(change));
    kinds.map(Item::from).collect()
}

/// Restores a content, a hundred items at a time.
async fn restore(on: &Connection, items: Vec<Item>) -> Result<i64, Error> {
    let portions: Vec<_> = items.chunks(100).map(|items| Ok(items.to_vec())).collect();
    let answer = on.restore(head(KEYS), None, futures::stream::iter(portions)).await?;
    Ok(answer.header.revision)
}

/// Reads all keys at one member until `stop`, and counts the answers with old and with new content.
async fn read(on: Connection, stop: Arc<AtomicBool>, answers: Arc<[AtomicUsize; 2]>) {
    let range = Range { key: "k".into(), range_end: "l".into(), ..Range::default() };
    while !stop.load(Ordering::Relaxed) {
        let found = Client::get(&on, range.clone(), Consistency::Linearizable).await.unwrap().value.kvs;
        let is_new = found.len() as i64 == KEYS;
        assert!(is_new || found.len() == 10, "{} keys", found.len());
        let value = if is_new { "new" } else { "old" };
        assert!(found.iter().all(|kv| kv.value == value));
        answers[usize::from(is_new)].fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_see_the_old_content_or_the_new_and_learn_that_it_changed() {
    let cluster = TestCluster::start(3).await.unwrap();
    let leads = leader(&cluster).await;
    let members: Vec<_> = (0..3).map(|index| connection(&cluster, index, None)).collect();
    // The leader raises the level of an empty cluster.
    restore(&members[leads], content(10, "old")).await.unwrap();
    let client = cluster.client();
    let (stop, answers) = (Arc::<AtomicBool>::default(), Arc::<[AtomicUsize; 2]>::default());
    let readers: Vec<_> = members
        .iter()
        .map(|member| tokio::spawn(read(member.clone(), stop.clone(), answers.clone())))
        .collect();
    // A watch that begins on a member that still lacks the first restore would be told of that one.
    for member in &members {
        let range = Range { key: "k00000".into(), ..Range::default() };
        assert_eq!(Client::get(member, range, Consistency::Linearizable).await.unwrap().value.kvs.len(), 1);
    }
    let mut watchers: Vec<_> = members
        .iter()
        .map(|member| {
            Client::watch(member, Watch { key: "k".into(), range_end: "l".into(), ..Watch::default() })
        })
        .collect();
    for watcher in &mut watchers {
        let began = tokio::time::timeout(DEADLINE, watcher.next()).await.unwrap();
        assert!(matches!(began, Some(Ok(Watched::Began(_)))), "{began:?}");
    }
    let before = Kv::put(&client, "other", "x").await.unwrap();
    within(DEADLINE, "old answers", async || (answers[0].load(Ordering::Relaxed) > 3).then_some(())).await;
    // A client that goes away in the middle changes nothing.
    let endless = futures::stream::iter([Ok(content(10, "new"))]).chain(futures::stream::pending());
    let broken_off = members[leads].restore(head(KEYS), None, endless);
    assert!(tokio::time::timeout(Duration::from_millis(300), broken_off).await.is_err());

    let revision = restore(&members[(leads + 1) % 3], content(KEYS, "new")).await.unwrap();
    assert!(revision > before + 1_000_000, "{revision}");
    within(DEADLINE, "new answers", async || (answers[1].load(Ordering::Relaxed) > 3).then_some(())).await;
    stop.store(true, Ordering::Relaxed);
    for reader in readers {
        reader.await.unwrap();
    }
    for watcher in &mut watchers {
        let compacted = loop {
            match tokio::time::timeout(DEADLINE, watcher.next()).await.unwrap() {
                Some(Ok(Watched::Compacted(at))) => break at,
                Some(Ok(_)) => {}
                ended => panic!("{ended:?}"),
            }
        };
        assert_eq!(compacted, revision);
    }
    assert!(Kv::get(&client, "other").await.unwrap().is_none());
    let first = Kv::get(&client, "k00000").await.unwrap().unwrap();
    assert_eq!((first.create_revision, first.mod_revision, first.version), (2, revision, 2));
    let life = client.time_to_live(7, true).await.unwrap().value;
    assert!(life.ttl >= 55 && life.granted == 60 && life.keys == ["k00000"], "{life:?}");
    assert_eq!(client.keep_alive(7).await.unwrap().value, 60);
    assert!(Kv::put(&client, "k", "v").await.unwrap() > revision);
    client.revoke(7).await.unwrap();
    assert!(Kv::get(&client, "k00000").await.unwrap().is_none());
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_come_from_the_backup_and_only_root_restores() {
    let cluster = TestCluster::start(1).await.unwrap();
    let user = |name: &str, role: &str| {
        let (roles, hash) = (vec![role.to_owned()], bcrypt::hash(name, 4).unwrap());
        let (name, password) = (name.to_owned().into(), hash.into());
        Item::from(Kind::User(authpb::User { name, password, roles, options: None }))
    };
    let role = |name: &str| {
        let name = name.to_owned().into();
        Item::from(Kind::Role(authpb::Role { name, ..authpb::Role::default() }))
    };
    let items = vec![role("root"), role("guest"), user("root", "root"), user("alice", "guest")];
    let with_users = Head { auth_enabled: true, auth_revision: 5, ..head(1) };
    let open = connection(&cluster, 0, None);
    let portion = || futures::stream::iter([Ok(items.clone())]);
    open.restore(with_users, None, portion()).await.unwrap();
    assert!(Kv::put(&open, "k", "v").await.is_err(), "a user is needed now");
    let alice = connection(&cluster, 0, Some(Credentials::new("alice", "alice")));
    let refused = alice.restore(with_users, None, portion()).await.unwrap_err().to_string();
    assert!(refused.contains("permission denied"), "{refused}");
    assert!(open.restore(with_users, None, portion()).await.is_err());
    let address = cluster.node(0).unwrap().addresses().client.to_string();
    let credentials = Some(Credentials::new("alice", "alice"));
    let alice = Remote::new(&address, &Options { credentials, ..Options::default() }).unwrap();
    for refused in [
        alice.following().await.map(drop),
        alice.repeat(Repeat::default()).await.map(drop),
        alice.open_for_writes(0).await.map(drop),
    ] {
        assert!(refused.unwrap_err().to_string().contains("permission denied"));
    }
    let root = connection(&cluster, 0, Some(Credentials::new("root", "root")));
    Kv::put(&root, "k", "v").await.unwrap();
    root.restore(with_users, None, portion()).await.unwrap();
    // The token of before is void, and the client gets another one.
    assert!(Kv::get(&root, "k").await.unwrap().is_none());
    cluster.shutdown().await;
}
