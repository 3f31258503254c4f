//! Followers that lag, but are faster than the clients' writes. None of them gets one snapshot after another.

use std::time::Duration;

use setstone_fakes::noise;

use super::Cluster;
use crate::client::{Client as _, Kv};
use crate::mvcc::command::{Put, Txn, TxnOp};
use crate::world::{PEER_PORTS, advance, apply, story};

const SECOND: Duration = Duration::from_secs(1);
const KIB: usize = 1 << 10;
/// The default sizes, divided by 256. So are the quota and the rest of the manual's formula for a volume.
const SEGMENT: u64 = 64 << 10;
const QUOTA: u64 = 8 << 20;
const VOLUME: u64 = 3 * QUOTA + (1 << 20);

/// Starts three members with these sizes. Returns also the leader and a follower.
async fn start() -> (Cluster, usize, usize) {
    let cluster = Cluster::with(3, |config| {
        let tuning = &mut config.tuning;
        (tuning.log_segment_bytes, tuning.log_entries_kept) = (SEGMENT, 4);
        (tuning.log_bytes_before_snapshot, tuning.maintenance.disk_reserve_bytes) =
            (4 * SEGMENT, 4 * SEGMENT);
    })
    .await;
    let leader = cluster.leader().await;
    (cluster, leader, (leader + 1) % 3)
}

/// Lengthens the log, but not the store: each put stands in the branch that is not taken.
async fn load(cluster: &Cluster, leader: usize, bytes_per_second: usize, seconds: u32) {
    let put = Put { key: "load".into(), value: noise(0, bytes_per_second / 10), ..Put::default() };
    let mut ticks = tokio::time::interval(SECOND / 10);
    for _ in 0..10 * seconds {
        ticks.tick().await;
        let failure = vec![TxnOp::Put(put.clone())];
        cluster.node(leader).client().txn(Txn { failure, ..Txn::default() }).await.unwrap();
    }
}

/// Waits until a follower has caught up, and returns the number of snapshots that were sent.
async fn snapshots_sent(cluster: Cluster, follower: usize) -> u64 {
    let read = async || Kv::get(&cluster.connection(follower), "load").await.ok();
    harness::waiting::until("a linearizable read", read).await;
    let sent = (0..3).map(|member| cluster.node(member).metrics().snapshots_sent.get()).sum();
    cluster.shutdown().await;
    sent
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_volume_of_the_recommended_size_keeps_the_log_for_a_follower_that_gets_a_full_store() {
    let (mut cluster, leader, away) = start().await;
    cluster.hosts[leader].files.set_size(VOLUME - SEGMENT);
    cluster.stop(away).await;
    for number in 0..QUOTA / SEGMENT {
        Kv::put(&cluster.node(leader).client(), format!("k{number}"), noise(number, 63 * KIB)).await.unwrap();
    }
    advance(8 * SECOND).await;
    cluster.links_to(away, &PEER_PORTS, |link| link.requests.bytes_per_second = Some(2 << 20));
    cluster.launch(away).await;
    load(&cluster, leader, 1_300 * KIB, 14).await;
    assert_eq!(snapshots_sent(cluster, away).await, 1);
}

#[apply(story!)]
#[ignore = "slow"]
async fn entries_on_their_way_to_a_distant_follower_stay_in_a_short_log() {
    let (cluster, leader, far) = start().await;
    cluster.links_to(far, &PEER_PORTS, |link| link.answers.delay = SECOND);
    advance(5 * SECOND).await;
    load(&cluster, leader, 1_000 * KIB, 5).await;
    assert_eq!(snapshots_sent(cluster, far).await, 0);
}

#[apply(story!)]
#[ignore = "slow"]
async fn what_is_written_during_a_slow_transfer_stays_in_a_short_log() {
    let (cluster, leader, away) = start().await;
    cluster.isolate(away);
    load(&cluster, leader, 100 * KIB, 7).await;
    // Each step of a transfer takes a round trip, however small the snapshot is.
    cluster.links_to(away, &PEER_PORTS, |link| link.answers.delay = 3 * SECOND / 5);
    cluster.rejoin(away);
    load(&cluster, leader, 3_500 * KIB, 9).await;
    assert_eq!(snapshots_sent(cluster, away).await, 1);
}
