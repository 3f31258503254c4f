//! Three pods upload their changes, while a random program runs, leaders are killed and the history is compacted.

use std::collections::BTreeMap;
use std::path::Path;

use harness::command::{json, run_async};
use harness::waiting::until;
use harness::{Signal, signal_to};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use setstone::client::{Client, Compact, Consistency, DeleteRange, Put, Remote, Txn, TxnOp};
use setstone::env::real_files::RealFiles;
use setstone::mvcc::KeyValue;
use setstone::proto::content::item::Item as Kind;

use super::world::{World, range};

async fn setstone(arguments: &[&str]) -> Value {
    json(&run_async(crate::support::setstone(&[arguments, &["--json"]].concat())).await)
}

/// Returns the ranges of revisions that can be restored.
async fn reachable(folder: &str) -> Vec<std::ops::RangeInclusive<i64>> {
    let list = setstone(&["snapshot", "list", folder]).await;
    let span =
        |reach: &Value| reach["from_revision"].as_i64().unwrap()..=reach["to_revision"].as_i64().unwrap();
    list["reachable"].as_array().unwrap().iter().map(span).collect()
}

async fn uploaded(folder: &str, revision: i64) {
    let has = async || reachable(folder).await.iter().any(|span| span.contains(&revision)).then_some(());
    until("the revision is uploaded", has).await;
}

/// Makes one random call. It may be refused, or fail while there is no leader.
async fn call(store: &Remote, random: &mut StdRng) {
    let lease = random.random_range(1..8);
    let mut put = |lease| {
        // A few large values fill more than one piece.
        let length = if random.random_ratio(1, 25) { 700_000 } else { random.random_range(0..200) };
        let (key, value) = (format!("k{}", random.random_range(10..60)), vec![random.random::<u8>(); length]);
        Put { key: key.into(), value: value.into(), lease, ..Put::default() }
    };
    let (plain, leased) = (put(0), put(lease));
    let first = random.random_range(1..6);
    let delete = DeleteRange {
        key: format!("k{first}").into(),
        range_end: format!("k{first}5").into(),
        prev_kv: false,
    };
    let _ = match random.random_range(0..10) {
        0 | 1 => store.grant(lease, 600 + lease).await.map(drop),
        2 => store.revoke(lease).await.map(drop),
        3 => store.delete(delete).await.map(drop),
        4 => {
            let success = vec![TxnOp::Put(plain), TxnOp::DeleteRange(delete), TxnOp::Put(leased)];
            store.txn(Txn { success, ..Txn::default() }).await.map(drop)
        }
        5 | 6 => store.put(leased).await.map(drop),
        _ => store.put(plain).await.map(drop),
    };
}

async fn everything(store: &Remote) -> (i64, Vec<KeyValue>) {
    let all = range(b"", Some("\0".into()));
    let read =
        until("a read succeeds", async || store.get(all.clone(), Consistency::Linearizable).await.ok()).await;
    (read.header.revision, read.value.kvs)
}

/// Returns the pairs and the ids of the leases in an exported file.
fn content(file: &str) -> (Vec<KeyValue>, Vec<i64>) {
    let mut content = setstone::backups::open(&RealFiles, Path::new(file)).unwrap();
    let (mut pairs, mut leases) = (Vec::new(), Vec::new());
    while let Some(item) = content.next().unwrap() {
        match item.item.unwrap() {
            Kind::Lease(lease) => leases.push(lease.id),
            Kind::Change(change) => pairs.push(KeyValue {
                key: change.key,
                value: change.value,
                create_revision: change.create_revision,
                mod_revision: change.revision,
                version: change.version,
                lease: change.lease,
            }),
            Kind::Role(_) | Kind::User(_) => {}
        }
    }
    pairs.sort_by(|a, b| a.key.cmp(&b.key));
    (pairs, leases)
}

/// `CHANGES_SEED` selects another program.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_to_a_revision_equals_the_store_at_that_revision() {
    let seed = std::env::var("CHANGES_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (root, mut random) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed));
    let (folder, file) = (root.path().join("backups"), root.path().join("state.db"));
    let (folder, file) = (folder.to_str().unwrap(), file.to_str().unwrap());
    std::fs::create_dir(folder).unwrap();
    let world = World::start(&["--backup-to", folder, "--backup-changes"]).await;
    uploaded(folder, 1).await;
    let (store, mut states) = (&world.remote, BTreeMap::new());
    for round in 0..4 {
        for step in 0..120 {
            call(store, &mut random).await;
            if random.random_ratio(1, 10) {
                states.extend([everything(store).await]);
            }
            if step == 40 {
                let (revision, _) = everything(store).await;
                let _ = store.compact(Compact { revision, physical: false }).await;
                uploaded(folder, revision).await;
            }
            if step == 90 && round < 3 {
                signal_to(world.pod(world.leader().await).pid.unwrap(), Signal::KILL);
            }
        }
        world.ready().await;
    }
    let last = Put { key: "last".into(), ..Put::default() };
    let last = until("a write succeeds", async || store.put(last.clone()).await.ok()).await.header.revision;
    states.extend([everything(store).await]);
    uploaded(folder, last).await;

    // Only a machine that stands still for seconds makes a gap.
    let has_gap = store.events().await.unwrap().value.iter().any(|event| event.text.contains("a gap"));
    let spans = reachable(folder).await;
    states.retain(|revision, _| !has_gap || spans.iter().any(|span| span.contains(revision)));
    println!("seed {seed}: {} revisions, reachable {spans:?}, gap: {has_gap}", states.len());
    for (revision, expected) in &states {
        setstone(&["snapshot", "export", folder, file, "--at", &revision.to_string()]).await;
        let (pairs, leases) = content(file);
        assert!(pairs == *expected, "revision {revision}");
        assert!(
            pairs.iter().all(|pair| pair.lease == 0 || leases.contains(&pair.lease)),
            "revision {revision}"
        );
    }
    let mut leases = store.leases().await.unwrap().value;
    leases.sort_unstable();
    assert_eq!(content(file).1, leases);

    let (revision, expected) = states.iter().nth(states.len() / 2).unwrap();
    let (at, endpoints) = (revision.to_string(), world.playground.endpoints().pods.join(","));
    setstone(&["snapshot", "restore", folder, "--at", &at, "--yes", "--endpoints", &endpoints]).await;
    let plain = |pairs: &[KeyValue]| {
        pairs.iter().map(|kv| (kv.key.clone(), kv.value.clone(), kv.lease)).collect::<Vec<_>>()
    };
    assert!(plain(&everything(store).await.1) == plain(expected));
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_knows_since_when_writes_wait() {
    let root = tempfile::tempdir().unwrap();
    let (folder, away) = (root.path().join("backups"), root.path().join("away"));
    std::fs::create_dir(&folder).unwrap();
    let world = World::start(&["--backup-to", folder.to_str().unwrap(), "--backup-changes"]).await;
    uploaded(folder.to_str().unwrap(), 1).await;
    std::fs::rename(&folder, &away).unwrap();
    let put = Put { key: "k".into(), ..Put::default() };
    let revision = world.remote.put(put).await.unwrap().header.revision;
    let (old, lag) =
        (world.leader().await, async |member| world.metric(member, "setstone_backup_lag_seconds").await);
    let before = until("the lag grows", async || lag(old).await.filter(|lag| *lag >= 12.0)).await;
    world.signal(old, Signal::STOP);
    let new = world.leader_other_than(Some(old)).await;
    let after = until("the new leader has a lag", async || lag(new).await.filter(|lag| *lag > 0.0)).await;
    // Two members look at their states at different moments.
    assert!(after >= before - 2.0, "{before} s, then {after} s");
    world.signal(old, Signal::CONT);
    std::fs::rename(&away, &folder).unwrap();
    uploaded(folder.to_str().unwrap(), revision).await;
    world.stop().await;
}
