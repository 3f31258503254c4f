//! When a member cuts its log, and the entries that a leader keeps for a peer that catches up.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use super::snapshots::{compact_all, one_lags_with, received, small_logs};
use crate::limits;
use crate::raft::Consensus;

/// Time between two checks of the log's size, as in `log_keeper`.
const CHECK: Duration = Duration::from_millis(500);

/// A cluster in which one member answers heartbeats, and waits for a snapshot.
struct HeldTransfer {
    cluster: Cluster,
    leader: Consensus,
    away: usize,
}

async fn held_transfer(setup: Setup) -> HeldTransfer {
    let (cluster, away) = one_lags_with(setup).await;
    let at = cluster.leader().await;
    let (leader, id) = (cluster.members[at].consensus.clone(), cluster.members[away].id);
    cluster.links_to(away, &[SNAPSHOTS], |link| link.requests.is_held = true);
    cluster.rejoin(away);
    // The leader has chosen its snapshot before it connects.
    wait_for("a transfer", || cluster.link(at, away, SNAPSHOTS, |link| link.connections > 0).then_some(()))
        .await;
    wait_for("a heartbeat", || leader.members.members_seen().filter(|seen| seen.answering.contains(&id)))
        .await;
    HeldTransfer { cluster, leader, away }
}

/// Makes a snapshot after more entries than the log usually keeps. Returns the index of the previous snapshot.
pub(super) async fn next_snapshot(leader: &Consensus) -> Option<u64> {
    let previous = leader.core.snapshots().newest_index();
    for _ in 0..20 {
        leader.writes.propose(put("k", "v")).await.unwrap();
    }
    assert!(leader.log_keeper.make_snapshot().await);
    wait_for("the next snapshot", || (leader.core.snapshots().newest_index() > previous).then_some(())).await;
    previous
}

pub(super) async fn cut_beyond(leader: &Consensus, index: Option<u64>) {
    wait_for("the log to be cut", || leader.core.log().purged().filter(|purged| Some(purged.index) > index))
        .await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_snapshot_that_is_made_during_a_transfer_is_not_sent_too() {
    let HeldTransfer { cluster, leader, away } = held_transfer(small_logs()).await;
    let sent = next_snapshot(&leader).await;
    let needless = leader.log_keeper.last_needless_entry(&small_logs().tuning);
    assert!(needless <= sent, "the log is cut up to {needless:?}, and the peer gets {sent:?}");

    cluster.links_to(away, &[SNAPSHOTS], |link| link.requests.is_held = false);
    cluster.converge().await;
    received(&cluster.members[away]).await;
    cut_beyond(&leader, sent).await;
    assert_eq!(cluster.members[away].metrics.snapshots_received.get(), 1);
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn nothing_is_kept_for_a_peer_that_stays_silent() {
    let held = held_transfer(small_logs()).await;
    let sent = next_snapshot(&held.leader).await;
    held.cluster.isolate(held.away);
    cut_beyond(&held.leader, sent).await;
    held.cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_log_is_bounded_although_a_peer_never_catches_up() {
    let held = held_transfer(small_logs()).await;
    let (leader, value) = (&held.leader, "x".repeat(100_000));
    // All writes are to one key, which keeps the size of the snapshots.
    for _ in 0..4 * leader.core.snapshots().bytes() / value.len() as u64 {
        leader.writes.propose(put("key", &value)).await.unwrap();
        leader.writes.propose(compact_all(leader)).await.unwrap();
    }
    let is_bounded = || leader.core.log().bytes_from(0) <= 2 * leader.core.snapshots().bytes();
    wait_for("the log to be cut", || is_bounded().then_some(())).await;
    held.cluster.stop().await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn for_a_learner_the_log_is_kept_while_the_volume_has_room() {
    let held = held_transfer(small_logs().watching_volumes()).await;
    let (leader, value) = (&held.leader, "x".repeat(100_000));
    let learner = held.cluster.members[held.away].id;
    let change = openraft::ChangeMembers::RemoveVoters([learner].into());
    leader.core.raft().change_membership(change, true).await.unwrap();
    let (sent, bound) = (leader.core.snapshots().newest_index(), 2 * leader.core.snapshots().bytes());
    for _ in 0..4 * bound / value.len() as u64 {
        leader.writes.propose(put("key", &value)).await.unwrap();
        leader.writes.propose(compact_all(leader)).await.unwrap();
    }
    next_snapshot(leader).await;
    assert!(leader.log_keeper.last_needless_entry(&small_logs().tuning) <= sent);
    assert!(leader.core.log().bytes_from(0) > 2 * bound);
    held.cluster.members[held.cluster.leader().await].files.set_free(1 << 20);
    cut_beyond(leader, sent).await;
    held.cluster.stop().await;
}

#[apply(story!)]
async fn an_early_snapshot_leaves_a_small_log_complete() {
    let cluster = Cluster::with(1, small_logs()).await;
    let leader = &cluster.members[0].consensus;
    next_snapshot(leader).await;
    assert_eq!(leader.log_keeper.last_needless_entry(&small_logs().tuning), None);
    leader.writes.propose(put("k", &"x".repeat(70_000))).await.unwrap();
    cut_beyond(leader, None).await;
    cluster.stop().await;
}

/// openraft must not plan cuts of its own. They would ignore the cut that waits, and the entries that a peer needs.
#[apply(story!)]
async fn a_snapshot_cuts_nothing_before_the_next_check_of_the_log() {
    let cluster = Cluster::with(1, small_logs()).await;
    let leader = &cluster.members[0].consensus;
    leader.writes.propose(put("k", &"x".repeat(70_000))).await.unwrap();
    next_snapshot(leader).await;
    cut_beyond(leader, None).await;
    let (checked, cut) = (Instant::now(), leader.core.log().purged().map(|id| id.index));
    next_snapshot(leader).await;
    cut_beyond(leader, cut).await;
    assert_took(checked, CHECK.saturating_sub(MOMENT)..=CHECK + MOMENT);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_snapshot_follows_soon_after_a_volume_was_full_for_a_moment() {
    let cluster = Cluster::with(1, small_logs()).await;
    let member = &cluster.members[0];
    let snapshots = member.consensus.core.snapshots();
    // The log still has room, but a snapshot has none.
    member.files.set_free(limits::SPARE_BYTES);
    member.consensus.writes.propose(put("k", &"x".repeat(100_000))).await.unwrap();
    wait_for("two failed attempts", || (snapshots.failures() == 2).then_some(())).await;
    member.files.set_free(1 << 30);
    let begin = Instant::now();
    wait_for("the snapshot", || snapshots.newest_index()).await;
    // The pause has doubled once, and the attempt comes with the first check after it.
    assert_took(begin, (2 * CHECK).saturating_sub(MOMENT)..=3 * CHECK + MOMENT);
    cluster.stop().await;
}
