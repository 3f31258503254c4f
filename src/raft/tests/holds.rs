//! A reader that makes progress keeps its snapshot; one that does not keeps neither snapshot nor log.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use super::harness::*;
use super::kept_log::{cut_beyond, next_snapshot};
use super::snapshots::{one_lags_with, small_logs};
use crate::limits;
use crate::proto::repairs::FetchStateRequest;
use crate::raft::Consensus;
use crate::raft::snapshot::{self, HoldEnded, Scrubbed};
use crate::raft::space::plan::Shortage;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the last entry of each snapshot on the disk, newest first.
fn on_disk(consensus: &Consensus) -> Vec<u64> {
    consensus.core.snapshots().files().list().unwrap().iter().map(|file| file.id.index).collect()
}

/// Starts one member that has a snapshot.
async fn alone() -> (Cluster, Consensus) {
    let cluster = Cluster::with(1, small_logs()).await;
    let consensus = cluster.members[0].consensus.clone();
    next_snapshot(&consensus).await;
    (cluster, consensus)
}

/// Makes a peer a learner, for which only the volume bounds the log.
async fn demote(leader: &Consensus, peer: &Member) {
    let change = openraft::ChangeMembers::RemoveVoters([peer.id].into());
    leader.core.raft().change_membership(change, true).await.unwrap();
}

#[apply(story!)]
async fn a_replaced_snapshot_stays_while_its_reader_makes_progress() {
    let (cluster, consensus) = alone().await;
    let (hold, open_files) = (consensus.core.snapshots().hold_newest().unwrap(), Arc::new(()));
    let mut reader = hold.attach(open_files.clone());
    advance(2 * limits::HOLD_PATIENCE).await;
    assert_eq!(reader.step(|_| ()), Ok(()), "a pause costs nothing while the snapshot is the newest");
    for _ in 0..3 {
        next_snapshot(&consensus).await;
        advance(limits::HOLD_PATIENCE / 2).await;
        reader.step(|_| consensus.core.snapshots().files().verify(hold.file())).unwrap().unwrap();
        assert_eq!(on_disk(&consensus)[1..], [hold.file().id.index]);
    }
    advance(limits::HOLD_PATIENCE + SECOND).await;
    assert_eq!((on_disk(&consensus).len(), Arc::strong_count(&open_files)), (1, 1));
    assert_eq!(reader.step(|_| ()), Err(HoldEnded::Idle));
    cluster.stop().await;
}

#[apply(story!)]
async fn a_replaced_snapshot_goes_with_its_last_reader_or_its_process() {
    let (mut cluster, consensus) = alone().await;
    let [first, second] = [(); 2].map(|()| consensus.core.snapshots().hold_newest().unwrap());
    next_snapshot(&consensus).await;
    for (hold, left) in [(first, 2), (second, 1)] {
        drop(hold);
        advance(SECOND).await;
        assert_eq!(on_disk(&consensus).len(), left);
    }
    let _hold = consensus.core.snapshots().hold_newest().unwrap();
    next_snapshot(&consensus).await;
    cluster.members[0].restart_with(small_logs()).await;
    advance(SECOND).await;
    assert_eq!(on_disk(&cluster.members[0].consensus).len(), 1);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_volume_takes_back_only_a_replaced_snapshot_that_frees_room() {
    let (cluster, consensus) = alone().await;
    let (store, bytes) = (consensus.core.snapshots(), consensus.core.snapshots().bytes());
    let old = store.hold_newest().unwrap();
    next_snapshot(&consensus).await;
    let new = store.hold_newest().unwrap();
    store.release_for_room(bytes).await;
    assert_eq!(old.check(), Ok(()));
    store.release_for_room(bytes - 1).await;
    assert_eq!((old.check(), new.check(), on_disk(&consensus).len()), (Err(HoldEnded::NoRoom), Ok(()), 1));
    cluster.stop().await;
}

#[apply(story!)]
async fn the_scrub_reads_its_snapshot_to_the_end_and_then_lets_it_go() {
    let (cluster, consensus) = alone().await;
    let (store, mut scrubbed) = (consensus.core.snapshots(), Scrubbed::default());
    assert!(store.scrub_step(&mut scrubbed, 1).unwrap());
    next_snapshot(&consensus).await;
    assert!(store.scrub_step(&mut scrubbed, 1).unwrap());
    assert!(!store.scrub_step(&mut scrubbed, u64::MAX).unwrap());
    advance(SECOND).await;
    assert_eq!(on_disk(&consensus).len(), 1);
    cluster.stop().await;
}

#[apply(story!)]
async fn an_offered_snapshot_outlasts_newer_ones_and_is_offered_again_to_its_reader() {
    let (cluster, consensus) = alone().await;
    let (store, mine) = (consensus.core.snapshots(), consensus.core.id());
    let offer = async || snapshot::offer(store, (mine, mine), 0).await.unwrap().snapshot_id;
    let snapshot_id = offer().await;
    let request =
        FetchStateRequest { envelope: Some(consensus.core.mine().envelope(mine)), snapshot_id, offset: 0 };
    next_snapshot(&consensus).await;
    assert!(snapshot::stream(store, mine, &request).await.unwrap().next().await.unwrap().unwrap().last);
    assert_eq!(offer().await, request.snapshot_id);
    advance(limits::HOLD_PATIENCE + SECOND).await;
    assert!(snapshot::stream(store, mine, &request).await.is_err());
    assert_ne!(offer().await, request.snapshot_id);
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_join_resumes_over_broken_connections_while_snapshots_are_made() {
    let (cluster, away) = one_lags_with(small_logs().watching_volumes()).await;
    let at = cluster.leader().await;
    let (leader, joiner) = (&cluster.members[at].consensus, &cluster.members[away]);
    demote(leader, joiner).await;
    let bytes = leader.core.snapshots().bytes() as usize;
    cluster.link(at, away, SNAPSHOTS, |link| {
        link.requests.breaks_after = Some(bytes / 2);
        link.requests.bytes_per_second = Some(bytes as u32 / 4);
    });
    cluster.rejoin(away);
    for _ in 0..12 {
        advance(SECOND).await;
        next_snapshot(leader).await;
    }
    assert!(cluster.link(at, away, SNAPSHOTS, |link| link.connections) >= 3);
    assert_eq!(joiner.metrics.snapshots_received.get(), 1);
    cluster.converge().await;
    assert_eq!((joiner.metrics.snapshots_received.get(), on_disk(leader).len()), (1, 1));
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_joiner_without_room_keeps_no_log() {
    let (cluster, away) = one_lags_with(small_logs().watching_volumes()).await;
    let (leader, joiner) = (&cluster.members[cluster.leader().await].consensus, &cluster.members[away]);
    demote(leader, joiner).await;
    joiner.files.set_free(leader.core.snapshots().bytes() / 2);
    cluster.rejoin(away);
    wait_for("the refusal", || joiner.consensus.core.snapshots().refused_index()).await;
    let refused = next_snapshot(leader).await;
    advance(2 * SECOND).await;
    assert!(leader.core.log().purged().map(|id| id.index) > refused);
    assert_eq!(on_disk(leader).len(), 1);
    joiner.files.set_free(limits::SPARE_BYTES);
    let shortage = || joiner.consensus.free_space.plan().shortage;
    wait_for("the report", || (shortage() == Some(Shortage::Snapshot)).then_some(())).await;
    joiner.files.set_free(1 << 30);
    cluster.converge().await;
    wait_for("its end", || shortage().is_none().then_some(())).await;
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_learner_that_answers_and_takes_nothing_keeps_the_log_for_a_while_only() {
    for needs_snapshot in [false, true] {
        let (cluster, away) = if needs_snapshot {
            one_lags_with(small_logs().watching_volumes()).await
        } else {
            (Cluster::with(3, small_logs().watching_volumes()).await, 0)
        };
        let at = cluster.leader().await;
        let away = if needs_snapshot { away } else { (at + 1) % 3 };
        let leader = &cluster.members[at].consensus;
        demote(leader, &cluster.members[away]).await;
        if needs_snapshot {
            // No connection carries a whole chunk.
            cluster.link(at, away, SNAPSHOTS, |link| link.requests.breaks_after = Some(1_000));
            cluster.rejoin(away);
        } else {
            // A smaller log is not cut at all.
            leader.writes.propose(put("k", &"x".repeat(70_000))).await.unwrap();
            cluster.converge().await;
            cluster.link(at, away, DATA, |link| link.requests.is_held = true);
            next_snapshot(leader).await;
        }
        advance(2 * SECOND).await;
        let kept = next_snapshot(leader).await;
        advance(limits::HOLD_PATIENCE.saturating_sub(5 * SECOND)).await;
        assert!(leader.core.log().purged().map(|id| id.index) <= kept, "{needs_snapshot}");
        cut_beyond(leader, kept).await;
        assert_eq!(on_disk(leader).len(), 1);
        cluster.stop().await;
    }
}
