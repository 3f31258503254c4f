//! Members with a reserve file on a volume that another program has filled.

use std::path::Path;
use std::time::Duration;

use harness::waiting::until;
use setstone_fakes::noise;
use tokio::time::timeout;

use super::Cluster;
use crate::Error;
use crate::client::{Access, Client, Compact, Kv, Permission, Put, Refusal, Txn, TxnOp};
use crate::env::Files as _;
use crate::limits::{DISK_LOOK_INTERVAL, ROLE_BYTES};
use crate::storage::reserve::RESERVE_FILE;
use crate::world::{MOMENT, advance, apply, story, wait_for};

const SEGMENT: u64 = 256 << 10;
const NO_SPACE: Error = Error::Refused(Refusal::NoSpace);

async fn start(size: u16) -> Cluster {
    Cluster::with(size, |config| {
        config.internal.has_reserve_file = true;
        (config.tuning.log_segment_bytes, config.tuning.maintenance.disk_reserve_bytes) = (SEGMENT, SEGMENT);
        config.tuning.log_bytes_before_snapshot = 4 * SEGMENT;
    })
    .await
}

/// Writes `count` pairs. Every sixteenth key begins with `k0/`.
async fn write(cluster: &Cluster, count: u64, key_bytes: usize, value_bytes: usize) {
    let store = cluster.node(0).client();
    let key = |number: u64| format!("{:x<key_bytes$}", format!("k{:x}/{number:06}/", number % 16));
    for first in (0..count).step_by(100) {
        let put =
            |number| Put { key: key(number).into(), value: noise(number, value_bytes), ..Put::default() };
        let success = (first..first + 100).map(put).map(TxnOp::Put).collect();
        store.txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
}

/// Lets the members allocate their reserves and cut their logs, and then takes all free space.
async fn fill_volumes(cluster: &Cluster) {
    advance(3 * DISK_LOOK_INTERVAL).await;
    cluster.hosts.iter().for_each(|host| host.files.set_free(0));
}

fn reserve_bytes(cluster: &Cluster, member: usize) -> u64 {
    cluster.hosts[member].files.about(&Path::new("/data").join(RESERVE_FILE)).unwrap().bytes
}

fn available(cluster: &Cluster, member: usize) -> u64 {
    cluster.hosts[member].files.space(Path::new("/")).unwrap().free + reserve_bytes(cluster, member)
}

async fn compact(cluster: &Cluster) {
    let store = cluster.node(0).client();
    let revision = store.status().await.unwrap().header.revision;
    store.compact(Compact { revision, physical: false }).await.unwrap();
    for member in 0..cluster.hosts.len() {
        let consensus = cluster.node(member).gate().consensus().cloned().unwrap();
        let is_done = || {
            assert_eq!(cluster.hosts[member].files.debt(), 0, "a write has waited for space");
            let figures = consensus.core.machine().figures();
            figures.compacted == revision && !figures.is_compacting()
        };
        wait_for("the compaction", || is_done().then_some(())).await;
    }
}

async fn assert_none_has_failed(cluster: &Cluster) {
    for member in 0..cluster.hosts.len() {
        assert!(timeout(MOMENT, cluster.node(member).failed()).await.is_err(), "member {member} has ended");
    }
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_compaction_that_rewrites_every_page_ends_with_more_space_on_all_members() {
    let cluster = start(3).await;
    write(&cluster, 16_000, 12, 1_000).await;
    fill_volumes(&cluster).await;
    let before = [0, 1, 2].map(|member| available(&cluster, member));
    assert!(before.iter().all(|bytes| *bytes < 5 << 20), "{before:?}");
    assert_eq!(Kv::delete_prefix(&cluster.node(0).client(), "k0/").await.unwrap(), 1_000);
    compact(&cluster).await;
    advance(5 * DISK_LOOK_INTERVAL).await;
    for (member, before) in before.into_iter().enumerate() {
        assert!(available(&cluster, member) > before, "{before} became {}", available(&cluster, member));
    }
    assert_eq!(cluster.node(0).client().get_prefix("k").await.unwrap().len(), 15_000);
    assert_none_has_failed(&cluster).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_starts_and_gives_a_backup_and_ends_the_alarm_without_free_space() {
    let mut cluster = start(1).await;
    write(&cluster, 3_200, 12, 1_000).await;
    fill_volumes(&cluster).await;
    cluster.stop(0).await;
    cluster.hosts[0].files.set_free(0);
    cluster.start_again(0).await;
    let store = cluster.node(0).client();
    assert_eq!(super::backups::changes(store.snapshot().await.unwrap().value).await.unwrap().len(), 3_200);
    assert_eq!(Kv::put(&store, "more", "v").await, Err(NO_SPACE));
    assert_eq!(store.defragment().await.map(drop), Err(NO_SPACE), "a copy takes nothing from the reserve");
    // The files keep more than half of their pages, so no commit empties them.
    for group in 0..7 {
        Kv::delete_prefix(&store, format!("k{group}/")).await.unwrap();
    }
    compact(&cluster).await;
    until("a write", async || Kv::put(&store, "more", "v").await.ok()).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_small_compaction_returns_space_during_the_alarm() {
    let cluster = Cluster::with(1, |config| config.tuning.log_segment_bytes = SEGMENT).await;
    write(&cluster, 3_200, 12, 1_000).await;
    // Too little for the floor, and plenty for compaction.
    cluster.hosts[0].files.set_free(20 << 20);
    advance(5 * DISK_LOOK_INTERVAL).await;
    let (store, free) =
        (cluster.node(0).client(), || cluster.hosts[0].files.space(Path::new("/")).unwrap().free);
    assert_eq!(Kv::put(&store, "more", "v").await, Err(NO_SPACE));
    let before = free();
    assert_eq!(Kv::delete_prefix(&store, "k0/").await, Ok(200));
    compact(&cluster).await;
    advance(5 * DISK_LOOK_INTERVAL).await;
    assert!(free() > before + 100_000, "{before} became {}", free());
    cluster.shutdown().await;
}

#[apply(story!)]
async fn dead_space_in_the_small_state_does_not_stop_a_round() {
    let cluster = start(1).await;
    // The reserve takes at most a quarter of the volume, which is less than the dead space.
    cluster.hosts[0].files.set_size(12 << 20);
    cluster.hosts[0].files.set_free(40 << 20);
    let (store, consensus) = (cluster.node(0).client(), cluster.node(0).gate().consensus().cloned().unwrap());
    for round in 0..(12 << 20) / ROLE_BYTES as u64 {
        let large =
            Permission { access: Access::ReadWrite, key: noise(round, ROLE_BYTES), range_end: "".into() };
        store.role_add("large").await.unwrap();
        store.role_grant_permission("large", large).await.unwrap();
        consensus.core.machine().engine().flush().unwrap();
        store.role_delete("large").await.unwrap();
    }
    write(&cluster, 3_200, 12, 1_000).await;
    fill_volumes(&cluster).await;
    until("the alarm", async || (Kv::put(&store, "more", "v").await == Err(NO_SPACE)).then_some(())).await;
    advance(3 * DISK_LOOK_INTERVAL).await;
    cluster.hosts[0].files.set_free(0);
    assert!(available(&cluster, 0) < consensus.core.machine().engine().round_cost().slack);
    assert_eq!(Kv::delete_prefix(&store, "k").await, Ok(3_200));
    compact(&cluster).await;
    until("a write", async || Kv::put(&store, "more", "v").await.ok()).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn deletes_leave_compaction_its_part_of_the_reserve() {
    let cluster = start(1).await;
    // A deletion takes as much space as the pair.
    write(&cluster, 4_000, 1_000, 1).await;
    fill_volumes(&cluster).await;
    let (store, mut compactions) = (cluster.node(0).client(), 0);
    for pair in store.get_prefix("k").await.unwrap() {
        while let Err(error) = Kv::delete(&store, pair.key.clone()).await {
            assert_eq!(error, NO_SPACE);
            compact(&cluster).await;
            compactions += 1;
            assert!(compactions < 20);
        }
        assert_eq!(cluster.hosts[0].files.debt(), 0, "a write has waited for space");
    }
    assert!(compactions > 0);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_leader_without_any_space_hands_over_and_returns_with_the_space() {
    let cluster = Cluster::with(3, |config| {
        (config.tuning.log_segment_bytes, config.tuning.maintenance.disk_reserve_bytes) = (SEGMENT, 0);
    })
    .await;
    let full = cluster.leader().await;
    let others = [(full + 1) % 3, (full + 2) % 3];
    cluster.hosts[full].files.set_free(0);
    let store = cluster.node(others[0]).client();
    for number in 0..4 {
        until("a write", async || Kv::put(&store, "k", noise(number, 200_000)).await.ok()).await;
    }
    cluster.leader_among(&others).await;
    wait_for("an unready member", || (!cluster.node(full).health().ready).then_some(())).await;
    advance(Duration::from_secs(5)).await;
    let refused = Kv::put(&cluster.connection(full), "refused", "").await.unwrap_err();
    assert!(!refused.is_outcome_unknown(), "a client must be free to try another member: {refused}");
    assert_none_has_failed(&cluster).await;
    cluster.hosts[full].files.set_free(1 << 30);
    cluster.serves(full).await;
    assert_eq!(Kv::get(&cluster.node(full).client(), "k").await.unwrap().unwrap().value, noise(3, 200_000));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_reserve_is_small_and_raises_no_alarm() {
    let mut cluster = Cluster::with(1, |_| ()).await;
    cluster.stop(0).await;
    // The floor and a little.
    cluster.hosts[0].files.set_free(100 << 20);
    cluster.configs[0].internal.has_reserve_file = true;
    cluster.start_again(0).await;
    advance(3 * DISK_LOOK_INTERVAL).await;
    assert_eq!(reserve_bytes(&cluster, 0), 38 << 20);
    Kv::put(&cluster.node(0).client(), "k", "v").await.unwrap();
    cluster.shutdown().await;
}
