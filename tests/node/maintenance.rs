//! Alarms, the quota, defragmentation and snapshots on whole nodes.

use std::path::Path;
use std::time::Duration;

use harness::command::{command, succeeds};
use harness::waiting::within;
use setstone::client::Refusal;
use setstone::client::{Alarm, AlarmKind, Client, Compact, Kv, Put};
use setstone::config::{Data, Maintenance, Tuning};
use setstone::testing::TestCluster;
use setstone::{Config, Error, Node};
use setstone_backups as backups;
use setstone_env::real_files::RealFiles;
use setstone_proto::content::{Change, Head, item};
use setstone_types::identity::NodeId;

use crate::support::{ClientPort as _, bytes_of, leader_among};

const MIB: usize = 1 << 20;

async fn until<T>(what: &str, look: impl AsyncFnMut() -> Option<T>) -> T {
    within(Duration::from_secs(30), what, look).await
}

fn tuned(maintenance: Maintenance) -> Tuning {
    Tuning { maintenance, ..Tuning::default() }
}

fn put(key: &str, bytes: usize) -> Put {
    Put { key: key.to_owned().into(), value: harness::noise(bytes).into(), ..Put::default() }
}

fn no_space(refused: &Error) -> bool {
    match refused {
        Error::Refused(refusal) => *refusal == Refusal::NoSpace,
        Error::Remote { code, text, outcome_unknown } => {
            *code == 8 && text == "etcdserver: mvcc: database space exceeded" && !outcome_unknown
        }
        _ => false,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alarms_hold_on_every_member_and_outlive_restarts() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let client = cluster.client();
    Kv::put(&client, "k", "v").await.unwrap();
    let alarm = Alarm { kind: AlarmKind::NoSpace, member: NodeId(77) };
    assert_eq!(client.set_alarm(alarm, true).await.unwrap().value, [alarm]);
    for index in 0..3 {
        let member = cluster.node(index).unwrap().client();
        assert_eq!(member.alarms().await.unwrap().value, [alarm]);
        assert!(no_space(&Kv::put(&member, "k", "w").await.unwrap_err()));
        let errors = member.status().await.unwrap().value.errors;
        assert!(errors.iter().any(|error| error.contains("NOSPACE")), "{errors:?}");
    }
    assert!(no_space(&Kv::put(&client, "k", "w").await.unwrap_err()));
    let status = client.status().await.unwrap().value;
    assert_eq!(status.errors, ["memberID:77 alarm:NOSPACE"]);
    assert!(client.grant(0, 60).await.is_err_and(|error| no_space(&error)));
    assert!(Kv::delete(&client, "k").await.unwrap());
    cluster.stop(0).await;
    cluster.start_again(0).await.unwrap();
    let member = cluster.node(0).unwrap().client();
    assert!(no_space(&Kv::put(&member, "k", "w").await.unwrap_err()), "after a restart");
    assert_eq!(client.set_alarm(alarm, false).await.unwrap().value, [alarm]);
    for index in 0..3 {
        Kv::put(&cluster.node(index).unwrap().client(), "k", "w").await.unwrap();
    }

    let corrupt = Alarm { kind: AlarmKind::Corrupt, member: NodeId(0) };
    client.set_alarm(corrupt, true).await.unwrap();
    let refused = [
        Kv::put(&client, "k", "w").await.unwrap_err(),
        Kv::get(&client, "k").await.unwrap_err(),
        Kv::delete(&client, "k").await.unwrap_err(),
        client.compact(Compact { revision: 1, physical: false }).await.unwrap_err(),
        client.grant(0, 60).await.unwrap_err(),
    ];
    for error in refused {
        let text = "etcdserver: corrupt cluster".to_owned();
        assert_eq!(error, Error::Remote { code: 15, text, outcome_unknown: false });
    }
    client.set_alarm(corrupt, false).await.unwrap();
    assert!(Kv::get(&client, "k").await.unwrap().is_some());
    cluster.shutdown().await;
}

/// Writes until a write is refused, and returns the error.
async fn fill(store: &impl Client, prefix: &str, bytes: usize) -> Error {
    for number in 0.. {
        match Client::put(store, put(&format!("{prefix}{number}"), bytes)).await {
            Ok(_) => assert!(number < 1_000, "it is never refused"),
            Err(error) => return error,
        }
    }
    unreachable!()
}

#[tokio::test(flavor = "multi_thread")]
async fn over_the_quota_the_alarm_stays_until_space_was_made_and_somebody_disarms_it() {
    let directory = tempfile::tempdir().unwrap();
    for data in [Data::Memory, Data::Directory(directory.path().join("data"))] {
        let quota = 12 * MIB as i64;
        let tuning = tuned(Maintenance { quota_bytes: quota, ..Maintenance::default() });
        let node = Node::start(Config { data, tuning, ..Config::in_memory("alone") }).await.unwrap();
        let store = node.client();
        let refused = fill(&store, "k", MIB / 2).await;
        assert!(no_space(&refused), "{refused:?}");
        let id = store.status().await.unwrap().header.member;
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: id };
        until("the alarm", async || (store.alarms().await.unwrap().value == [alarm]).then_some(())).await;
        assert!(no_space(&Client::put(&store, put("small", 1)).await.unwrap_err()), "whatever its size");
        let written = store.get_prefix("k").await.unwrap().len();
        assert!(written * MIB / 2 < quota as usize && written > 4, "{written}");
        // Deletes and compaction still work, and do not clear the alarm.
        let all = setstone::client::DeleteRange { key: "k".into(), range_end: "l".into(), prev_kv: false };
        assert_eq!(Client::delete(&store, all).await.unwrap().value.deleted, written as i64);
        let revision = store.status().await.unwrap().header.revision;
        store.compact(Compact { revision, physical: true }).await.unwrap();
        store.defragment().await.unwrap();
        assert!(no_space(&Client::put(&store, put("k", 1)).await.unwrap_err()));
        assert_eq!(store.set_alarm(alarm, false).await.unwrap().value, [alarm]);
        Client::put(&store, put("k", MIB / 2)).await.unwrap();
        let size = store.status().await.unwrap().value.db_size;
        assert!(size < quota / 2, "{size}");
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_full_volume_stops_the_growth_of_all_members() {
    let cluster = TestCluster::start(3).await.unwrap();
    let id = cluster.node(2).unwrap().client().status().await.unwrap().header.member;
    // Raise the alarm as that member would. Its own volume cannot be filled here.
    let alarm = Alarm { kind: AlarmKind::NoSpace, member: id };
    cluster.client().set_alarm(alarm, true).await.unwrap();
    for index in 0..3 {
        assert!(no_space(&Kv::put(&cluster.node(index).unwrap().client(), "k", "v").await.unwrap_err()));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_defragmentation_gives_back_what_compaction_freed_while_writes_go_on() {
    let directory = tempfile::tempdir().unwrap();
    let config =
        || Config { data: Data::Directory(directory.path().join("data")), ..Config::in_memory("alone") };
    let node = Node::start(config()).await.unwrap();
    let store = node.client();
    for round in 0..4 {
        for number in 0..40 {
            let pair = Put { key: format!("k{number}").into(), ..put("", MIB / 4 + round) };
            Client::put(&store, pair).await.unwrap();
        }
    }
    let revision = store.status().await.unwrap().header.revision;
    store.compact(Compact { revision, physical: true }).await.unwrap();
    let before = store.status().await.unwrap().value;
    let writing = store.clone();
    let writes = tokio::spawn(async move {
        for number in 0..200 {
            Kv::put(&writing, format!("n{number}"), "v").await.unwrap();
        }
    });
    let remote = node.remote();
    remote.defragment().await.unwrap();
    writes.await.unwrap();
    store.defragment().await.unwrap();
    let after = store.status().await.unwrap().value;
    assert!(after.db_size < before.db_size * 2 / 3, "{} after {}", after.db_size, before.db_size);
    assert!(after.db_size_in_use > 9 * MIB as i64 && after.db_size_in_use <= after.db_size);
    assert!(2 * after.db_size_in_use > after.db_size, "nothing is left to defragment: {after:?}");
    let check = async |store: &setstone::client::Embedded| {
        assert_eq!(store.get_prefix("n").await.unwrap().len(), 200);
        let pairs = store.get_prefix("k").await.unwrap();
        assert!(pairs.len() == 40 && pairs.iter().all(|pair| pair.value.len() == MIB / 4 + 3));
    };
    check(&store).await;
    node.shutdown().await;
    let node = Node::start(config()).await.unwrap();
    check(&node.client()).await;
    assert_eq!(node.metrics().state_rebuild_seconds.get(), 0.0, "the files are those of a clean close");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_the_store_as_it_was_when_it_was_asked_for() {
    let directory = tempfile::tempdir().unwrap();
    let config =
        Config { data: Data::Directory(directory.path().join("data")), ..Config::in_memory("alone") };
    let node = Node::start(config).await.unwrap();
    let store = node.client();
    for number in 0..300 {
        Kv::put(&store, format!("k{number}"), harness::noise(10_000)).await.unwrap();
    }
    let remote = node.remote();
    let (here, there) = (store.snapshot().await.unwrap(), remote.snapshot().await.unwrap());
    assert_eq!((here.header.revision, there.header.revision), (301, 301));
    // Later writes and compactions are not in the snapshot, although it has not been read yet.
    Kv::put(&store, "later", "v").await.unwrap();
    Kv::delete(&store, "k0").await.unwrap();
    let revision = store.status().await.unwrap().header.revision;
    store.compact(Compact { revision, physical: true }).await.unwrap();
    let (here, there) = (bytes_of(here.value).await, bytes_of(there.value).await);
    let path = directory.path().join("saved");
    for bytes in [here, there] {
        std::fs::write(&path, bytes).unwrap();
        let (head, changes) = saved(&path);
        assert_eq!((head.revision, head.compacted, changes.len()), (301, 0, 300));
        for (number, change) in changes.iter().enumerate() {
            assert_eq!((&*change.key, change.value.len()), (format!("k{number}").as_bytes(), 10_000));
        }
    }
    let left = || std::fs::read_dir(directory.path().join("data/snapshots")).unwrap().count();
    until("only the newest snapshot", async || (left() == 1).then_some(())).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn few_snapshots_are_fetched_at_a_time_and_one_that_is_given_up_makes_room() {
    let node = Node::start(Config::in_memory("alone")).await.unwrap();
    let store = node.client();
    Kv::put(&store, "k", "v").await.unwrap();
    let mut fetched = Vec::new();
    for _ in 0..setstone_types::limits::SNAPSHOT_CLIENTS {
        fetched.push(store.snapshot().await.unwrap());
    }
    let mut fifth = store.snapshot();
    assert!(futures::poll!(&mut fifth).is_pending(), "it waits for its turn");
    fetched.pop();
    fetched.push(fifth.await.unwrap());
    let mut sixth = store.snapshot();
    assert!(futures::poll!(&mut sixth).is_pending());
    node.shutdown().await;
    assert_eq!(sixth.await.unwrap_err(), Error::Stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_are_compared_at_the_start_and_from_time_to_time() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = TestCluster::start_in(directory.path(), 3).await.unwrap();
    let client = cluster.client();
    for number in 0..20 {
        Kv::put(&client, format!("k{number}"), "v").await.unwrap();
    }
    let hashes: Vec<_> = {
        let mut hashes = Vec::new();
        for index in 0..3 {
            let member = cluster.node(index).unwrap().client();
            Kv::get(&member, "k1").await.unwrap();
            hashes.push(member.hash(21).await.unwrap().value);
        }
        hashes
    };
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    assert!(client.alarms().await.unwrap().value.is_empty());
    cluster.shutdown().await;
}

/// Checks the metrics that etcd's dashboards read, after some work.
#[tokio::test(flavor = "multi_thread")]
async fn the_numbers_that_dashboards_read_are_fed() {
    let cluster = TestCluster::start(3).await.unwrap();
    let client = cluster.client();
    for number in 0..20 {
        Kv::put(&client, format!("k{number}"), "v").await.unwrap();
    }
    Kv::get(&client, "k1").await.unwrap();
    let clients = [0, 1, 2].map(|index| cluster.node(index).unwrap().client());
    let lead = until("the leader", async || leader_among(&clients).await).await;
    let node = cluster.node(lead).unwrap();
    let number = |text: &str, name: &str| {
        let series = harness::metrics::series(text).filter(|(series, _)| series.starts_with(name));
        let lines: Vec<f64> = series.map(|(_, value)| value).collect();
        assert!(!lines.is_empty(), "{name} in {text}");
        lines.iter().sum::<f64>()
    };
    let address = node.addresses().client;
    let text = until("heartbeats", async || {
        let text = get(address, "/metrics").await;
        (number(&text, "etcd_network_peer_round_trip_time_seconds_count") >= 2.0).then_some(text)
    })
    .await;
    for (name, least) in [
        ("etcd_server_has_leader", 1.0),
        ("etcd_server_is_leader", 1.0),
        ("etcd_server_leader_changes_seen_total", 1.0),
        ("etcd_mvcc_db_total_size_in_bytes", 100.0),
        ("etcd_mvcc_db_total_size_in_use_in_bytes", 100.0),
        ("etcd_server_quota_backend_bytes", 2_147_483_648.0),
        ("etcd_disk_wal_fsync_duration_seconds_count", 1.0),
        ("etcd_disk_backend_commit_duration_seconds_count", 20.0),
        ("etcd_server_proposals_committed_total", 20.0),
        ("etcd_server_proposals_applied_total", 20.0),
        ("etcd_server_proposals_pending", 0.0),
        ("etcd_server_proposals_failed_total", 0.0),
        ("etcd_server_slow_read_indexes_total", 0.0),
        ("etcd_server_read_indexes_failed_total", 0.0),
        ("etcd_debugging_mvcc_keys_total", 20.0),
        ("etcd_debugging_mvcc_slow_watcher_total", 0.0),
        ("grpc_server_handled_total", 1.0),
        ("grpc_server_started_total", 1.0),
    ] {
        let found = number(&text, name);
        assert!(found >= least, "{name} is {found}");
    }
    cluster.shutdown().await;
}

/// Returns the body of an HTTP answer.
async fn get(address: std::net::SocketAddr, path: &str) -> String {
    harness::web::get(address, path).await.body
}

#[tokio::test(flavor = "multi_thread")]
async fn health_tells_of_alarms_and_readiness_of_corruption_only() {
    let node = Node::start(Config::in_memory("alone")).await.unwrap();
    let store = node.client();
    Kv::put(&store, "k", "v").await.unwrap();
    let address = node.addresses().client;
    let corrupt = Alarm { kind: AlarmKind::Corrupt, member: NodeId(0) };
    assert_eq!(get(address, "/readyz").await, "ok\n");
    store.set_alarm(corrupt, true).await.unwrap();
    assert_eq!(get(address, "/health").await.trim(), r#"{"health":"false","reason":"ALARM CORRUPT"}"#);
    let health = get(address, "/health?exclude=CORRUPT").await;
    assert_eq!(health, r#"{"health":"true","reason":""}"#);
    let ready = get(address, "/readyz?verbose").await;
    assert!(ready.contains("[-]data_corruption failed: alarm activated: CORRUPT\n"), "{ready}");
    assert!(ready.contains("[+]serializable_read ok\n[+]linearizable_read ok\n"), "{ready}");
    store.set_alarm(corrupt, false).await.unwrap();
    assert_eq!(get(address, "/readyz/data_corruption").await, "ok\n");
    node.shutdown().await;
}

/// The installed versions of etcdctl can save our snapshots.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs etcdctl"]
async fn stock_etcdctl_saves_a_snapshot() {
    let node = Node::start(Config::in_memory("alone")).await.unwrap();
    let store = node.client();
    for number in 0..100 {
        Kv::put(&store, format!("k{number}"), vec![7; 3_000]).await.unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let endpoint = node.addresses().client.to_string();
    for etcdctl in etcdctls() {
        let path = directory.path().join("saved");
        let run = |arguments: &[&str]| {
            succeeds(command(&etcdctl, &["--endpoints", &endpoint]).env("ETCDCTL_API", "3").args(arguments))
        };
        run(&["snapshot", "save", path.to_str().unwrap()]);
        assert_eq!(saved(&path).0.revision, 101);
        std::fs::remove_file(&path).unwrap();
        assert!(run(&["defrag"]).contains("Finished defragmenting etcd member"));
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: NodeId(77) };
        store.set_alarm(alarm, true).await.unwrap();
        let listed = run(&["alarm", "list"]);
        assert!(listed.contains("memberID:77") && listed.contains("alarm:NOSPACE"), "{listed}");
        assert_eq!(run(&["alarm", "disarm"]), listed);
        assert_eq!(run(&["alarm", "list"]), "");
    }
    node.shutdown().await;
}

/// Returns the etcdctl on the `PATH`. `ETCDCTL` may name one more.
fn etcdctls() -> Vec<String> {
    ["etcdctl".to_owned()].into_iter().chain(std::env::var("ETCDCTL").ok()).collect()
}

/// Returns the head and the changes of a backup.
fn saved(path: &Path) -> (Head, Vec<Change>) {
    let mut content = backups::open(&RealFiles, path).unwrap();
    let items = std::iter::from_fn(|| content.next().unwrap());
    let changes = items.filter_map(|item| match item.item {
        Some(item::Item::Change(change)) => Some(change),
        _ => None,
    });
    let changes = changes.collect();
    (*content.head(), changes)
}
