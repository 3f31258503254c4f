//! Volumes that are nearly full, and automatic compaction.

use std::path::Path;
use std::time::Duration;

use harness::waiting::until;
use setstone_fakes::noise;
use tokio::time::{Instant, timeout};

use super::Cluster;
use super::quota::alarm_of;
use crate::Error;
use crate::client::{
    Alarm, AlarmKind, Client, Compact, Consistency, Embedded, Kv, NodeId, Put, Range, Refusal, Snapshot, Txn,
    TxnOp,
};
use crate::config::{AutoCompaction, Data};
use crate::env::Files as _;
use crate::limits::{
    DISK_CUT_INTERVAL, DISK_LOOK_INTERVAL, DISK_LOOK_INTERVAL_NEAR, DISK_SHORT_PATIENCE, SPARE_BYTES,
};
use crate::world::{MOMENT, advance, apply, assert_took, story, wait_for};

const MIB: usize = 1 << 20;
const NO_SPACE: Result<i64, Error> = Err(Error::Refused(Refusal::NoSpace));

/// Waits for exactly these alarms. They must come with a check of the volume that is due within `check`.
async fn alarms_become(store: &Embedded, expected: &[Alarm], check: Duration) {
    let begin = Instant::now();
    until("the expected alarms", async || (store.alarms().await.unwrap().value == expected).then_some(()))
        .await;
    assert_took(begin, Duration::ZERO..=check + MOMENT);
}

/// Writes to the only member until it refuses a write for lack of space.
async fn fill(cluster: &Cluster, prefix: &str) {
    let (node, files) = (cluster.node(0), &cluster.hosts[0].files);
    for number in 0..1_000 {
        // In production, members check the free space faster than the disk fills. Simulated files do not slow
        // writes down, so each write waits for a check.
        let (begin, free) = (Instant::now(), || files.space(Path::new("/")).unwrap().free as i64);
        wait_for("a check", || (node.metrics().disk_free_bytes.get() <= free()).then_some(())).await;
        assert_took(begin, Duration::ZERO..=DISK_LOOK_INTERVAL + MOMENT);
        let written = Kv::put(&node.client(), format!("{prefix}{number}"), noise(1, MIB)).await;
        if written.is_err() {
            assert_eq!(written, NO_SPACE);
            let names_the_volume =
                || node.health().status["problems"].to_string().contains("enlarge the volume");
            return wait_for("the next step", || names_the_volume().then_some(())).await;
        }
    }
    panic!("no write was refused");
}

#[apply(story!)]
async fn before_the_volume_is_full_writes_are_refused_and_they_go_on_by_themselves() {
    let mut cluster = Cluster::with(1, |config| {
        config.data = Data::Memory;
        // With small segments, only little space must stay free.
        (config.tuning.maintenance.disk_reserve_bytes, config.tuning.log_segment_bytes) = (16 << 20, 8 << 20);
        // Snapshots would purge the log, and so free space without an operator.
        config.tuning.log_bytes_before_snapshot = u64::MAX;
    })
    .await;
    let store = cluster.node(0).client();
    Kv::put(&store, "first", "v").await.unwrap();
    let (full, by_hand) =
        (alarm_of(cluster.node(0)).await, Alarm { kind: AlarmKind::NoSpace, member: NodeId(5) });
    for round in 0..2 {
        // Some writes still fit.
        cluster.hosts[0].files.set_free(64 << 20);
        fill(&cluster, &format!("k{round}-")).await;
        alarms_become(&store, &[full], DISK_LOOK_INTERVAL_NEAR + DISK_SHORT_PATIENCE).await;
        assert!(Kv::delete(&store, "first").await.unwrap() || round > 0);
        assert!(store.get_prefix("k").await.unwrap().len() > 1);
        // An operator can disarm the alarm, but it is raised again, because the volume is still full.
        assert_eq!(store.set_alarm(full, false).await.unwrap().value, [full]);
        alarms_become(&store, &[full], DISK_LOOK_INTERVAL_NEAR).await;
        // An alarm that an operator raised must not be cleared together with the automatic one.
        store.set_alarm(by_hand, true).await.unwrap();
        cluster.hosts[0].files.set_free(1 << 40);
        alarms_become(&store, &[by_hand], DISK_LOOK_INTERVAL_NEAR).await;
        assert_eq!(Kv::put(&store, "k", "v").await, NO_SPACE);
        store.set_alarm(by_hand, false).await.unwrap();
        Kv::put(&store, "again", "v").await.unwrap();
    }
    let written = store.get_prefix("").await.unwrap().len();
    assert!(timeout(MOMENT, cluster.node(0).failed()).await.is_err());
    cluster.stop(0).await;
    cluster.start_again(0).await;
    assert_eq!(cluster.node(0).client().get_prefix("").await.unwrap().len(), written);
    cluster.shutdown().await;
}

/// Writes 96 MiB of values, and deletes the keys with these prefixes. Every fourth key begins with `k0`. Returns a request to
/// compact.
async fn write_and_delete(cluster: &Cluster, deleted: &[&str]) -> Compact {
    let store = cluster.node(0).client();
    let key = |number: u64| format!("k{}/{number}", number % 4);
    for first in (0..96_000).step_by(100) {
        let put = |number| Put { key: key(number).into(), value: noise(number, 1_000), ..Put::default() };
        let success = (first..first + 100).map(put).map(TxnOp::Put).collect();
        store.txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
    for prefix in deleted {
        Kv::delete_prefix(&store, *prefix).await.unwrap();
    }
    Compact { revision: Kv::put(&store, "last", "v").await.unwrap(), physical: false }
}

/// Starts a member whose snapshot links the values of [`write_and_delete`], and leaves `free` bytes on its volume.
async fn start_nearly_full(deleted: &str, free: u64) -> (Cluster, Compact) {
    let cluster = Cluster::start(1).await;
    let compact = write_and_delete(&cluster, &[deleted]).await;
    // The member first gives back its log.
    cluster.hosts[0].files.set_free(90 << 20);
    advance(2 * DISK_CUT_INTERVAL).await;
    cluster.hosts[0].files.set_free(free);
    (cluster, compact)
}

/// Returns the least and the last free space of two minutes.
async fn watch_free_space(cluster: &Cluster) -> (u64, u64) {
    let (mut least, mut last) = (u64::MAX, 0);
    for _ in 0..1_200 {
        advance(Duration::from_millis(100)).await;
        last = cluster.hosts[0].files.space(Path::new("/")).unwrap().free;
        least = least.min(last);
    }
    (least, last)
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_compaction_frees_a_nearly_full_volume_and_leaves_room_for_the_log() {
    // The first one writes 72 MiB anew. The second one only drops pages.
    for (deleted, free, freed) in [("k0", 70 << 20, 10 << 20), ("k", 40 << 20, 80 << 20)] {
        let (cluster, compact) = start_nearly_full(deleted, free).await;
        cluster.node(0).client().compact(compact).await.unwrap();
        let (least, last) = watch_free_space(&cluster).await;
        assert!(least >= SPARE_BYTES && last >= free + freed, "{deleted}: {least}, then {last}");
        cluster.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_snapshot_that_frees_space_is_made_with_less_than_the_spare_bytes() {
    let (cluster, compact) = start_nearly_full("k", 90 << 20).await;
    let store = cluster.node(0).client();
    // The backup leaves a snapshot that keeps every file.
    super::backups::changes(store.snapshot().await.unwrap().value).await.unwrap();
    advance(2 * DISK_CUT_INTERVAL).await;
    cluster.hosts[0].files.set_free(SPARE_BYTES / 2);
    store.compact(compact).await.unwrap();
    let (least, last) = watch_free_space(&cluster).await;
    assert!(least >= SPARE_BYTES / 8 && last >= 90 << 20, "{least}, then {last}");
    cluster.shutdown().await;
}

/// Starts a member without a reserve, and a backup that nobody reads yet. Then compacts with 70 MiB free.
async fn compact_beside_a_backup(deleted: &[&str]) -> (Cluster, Snapshot) {
    let cluster = Cluster::with(1, |config| config.tuning.maintenance.disk_reserve_bytes = 0).await;
    let (store, compact) = (cluster.node(0).client(), write_and_delete(&cluster, deleted).await);
    let backup = store.snapshot().await.unwrap().value;
    // The member cuts its log.
    advance(Duration::from_secs(2)).await;
    cluster.hosts[0].files.set_free(70 << 20);
    store.compact(compact).await.unwrap();
    (cluster, backup)
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_compaction_that_only_drops_pages_lets_a_slow_backup_finish() {
    let (cluster, backup) = compact_beside_a_backup(&["k"]).await;
    let has_compacted = || cluster.node(0).metrics().store.last_compaction.get() > 0;
    wait_for("the compaction", || has_compacted().then_some(())).await;
    assert_eq!(super::backups::changes(backup).await.unwrap().len(), 2 * 96_000 + 1);
    cluster.shutdown().await;
}

/// Compacts beside a backup with 70 MiB free, and again with 45. Between the two, `between` bytes are free. Returns the
/// backup's error.
async fn compact_twice_beside_a_backup(between: u64) -> Option<Error> {
    // The numbers from 10,000 to 49,999 are neighbours, so the first compaction writes little anew.
    let prefixes: Vec<_> = (0..16).map(|index| format!("k{}/{}", index % 4, index / 4 + 1)).collect();
    let deleted: Vec<_> = prefixes.iter().map(String::as_str).collect();
    let (cluster, backup) = compact_beside_a_backup(&deleted).await;
    let has_compacted = || cluster.node(0).metrics().store.last_compaction.get() > 0;
    wait_for("the compaction", || has_compacted().then_some(())).await;
    cluster.hosts[0].files.set_free(between);
    advance(Duration::from_secs(2)).await;
    cluster.hosts[0].files.set_free(45 << 20);
    let store = cluster.node(0).client();
    let revision = Kv::put(&store, "last", "w").await.unwrap();
    store.compact(Compact { revision, physical: true }).await.unwrap();
    let error = super::backups::changes(backup).await.err();
    cluster.shutdown().await;
    error
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_slow_backup_ends_if_the_free_space_falls_from_one_compaction_to_the_next() {
    assert_eq!(compact_twice_beside_a_backup(45 << 20).await, Some(Refusal::NoSpace.into()));
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_shortage_that_ended_between_two_compactions_ends_no_backup() {
    assert_eq!(compact_twice_beside_a_backup(500 << 20).await, None);
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_compaction_takes_its_room_from_a_slow_backup_also_without_a_reserve() {
    let (cluster, backup) = compact_beside_a_backup(&["k0"]).await;
    let (least, last) = watch_free_space(&cluster).await;
    assert!(least >= SPARE_BYTES && last > 70 << 20, "{least}, then {last}");
    assert_eq!(super::backups::changes(backup).await.err(), Some(Refusal::NoSpace.into()));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_compaction_waits_while_the_volume_is_full() {
    let (cluster, compact) = start_nearly_full("k0", 400 << 10).await;
    let store = cluster.node(0).client();
    store.compact(compact).await.unwrap();
    assert!(watch_free_space(&cluster).await.0 > 300 << 10);
    assert_eq!(store.get_prefix("k1").await.unwrap().len(), 24_000);
    cluster.hosts[0].files.set_free(1 << 40);
    let has_compacted = || cluster.node(0).metrics().store.last_compaction.get() > 0;
    wait_for("the compaction", || has_compacted().then_some(())).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn what_is_old_is_compacted_by_itself() {
    const PERIOD: Duration = Duration::from_secs(1);
    let mode = AutoCompaction::Periodic(PERIOD);
    let cluster = Cluster::with(1, |config| config.tuning.maintenance.auto_compaction = Some(mode)).await;
    let store = cluster.node(0).client();
    let old = Kv::put(&store, "k", "old").await.unwrap();
    let begin = Instant::now();
    Kv::put(&store, "k", "new").await.unwrap();
    let at = Range { key: "k".into(), revision: old, ..Range::default() };
    until("the compaction", async || {
        let read = Client::get(&store, at.clone(), Consistency::Serializable).await;
        matches!(read, Err(Error::Refused(Refusal::Compacted))).then_some(())
    })
    .await;
    // The member compacts once in each period. Its oldest sample is up to two tenths of a period older than that.
    assert_took(begin, PERIOD..=2 * (PERIOD + PERIOD / 10) + MOMENT);
    assert_eq!(Kv::get(&store, "k").await.unwrap().unwrap().value, "new");
    cluster.shutdown().await;
}
