//! Physical compaction pauses for writes, unless something waits for it.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use crate::mvcc::command::{Command, Compact, Put, Request, Txn, TxnOp};
use crate::raft::Consensus;
use crate::raft::compaction_pace::PAUSE;

/// A pass over the history of [`filled`] has 100 steps, and may pause after eight.
const PAUSES: u32 = 12;
const HISTORY_BYTES: i64 = 6_400 * 1_500;

/// Returns a cluster whose 6,400 changes have a record each.
async fn filled(members: u16, quota_bytes: i64) -> Cluster {
    let mut setup = Setup::default().watching_volumes();
    setup.tuning.maintenance.quota_bytes = quota_bytes;
    let cluster = Cluster::with(members, setup).await;
    for _ in 0..64 {
        let put = |key| Put { key: format!("{key}").into(), value: vec![7; 1_500].into(), ..Put::default() };
        let txn = Txn { success: (0..100).map(put).map(TxnOp::Put).collect(), ..Txn::default() };
        cluster.members[0].consensus.writes.propose(Request::anonymous(Command::Txn(txn))).await.unwrap();
    }
    cluster
}

fn compact(revision: i64, physical: bool) -> Request {
    Request::anonymous(Command::Compact(Compact { revision, physical }))
}

/// Begins a pass, with writes that earn more pauses than it can make. Computing takes no time here, so they share its entry.
async fn begin_pass(consensus: &Consensus, physical: bool) -> Instant {
    let requests = (0..20)
        .map(|_| put("k", "v"))
        .chain([compact(consensus.core.machine().figures().revision, physical)]);
    let proposals = requests.map(|request| consensus.writes.propose(request)).collect::<Vec<_>>();
    futures::future::try_join_all(proposals).await.unwrap();
    Instant::now()
}

async fn end_of_pass(consensus: &Consensus) {
    while consensus.core.machine().figures().is_compacting() {
        advance(Duration::from_millis(1)).await;
    }
}

#[apply(story!)]
async fn a_pass_pauses_for_writes_and_ends() {
    let cluster = filled(1, -1).await;
    let consensus = &cluster.members[0].consensus;
    let begin = begin_pass(consensus, false).await;
    end_of_pass(consensus).await;
    assert_took(begin, PAUSES * PAUSE..=(PAUSES + 1) * PAUSE);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_pass_without_writes_does_not_pause() {
    let cluster = filled(1, -1).await;
    let consensus = &cluster.members[0].consensus;
    // The writes that have filled the store count for a second.
    advance(Duration::from_secs(2)).await;
    consensus.writes.propose(compact(consensus.core.machine().figures().revision, false)).await.unwrap();
    let begin = Instant::now();
    end_of_pass(consensus).await;
    assert_took(begin, Duration::ZERO..=PAUSE);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_pass_hurries_for_a_defragmentation_and_for_the_next_compaction() {
    for defragments in [true, false] {
        let cluster = filled(1, -1).await;
        let consensus = &cluster.members[0].consensus;
        let (begin, machine) = (begin_pass(consensus, false).await, consensus.core.machine());
        advance(PAUSE).await;
        assert!(machine.figures().is_compacting());
        if defragments {
            consensus.state_keeper.defragment().await.unwrap();
            assert!(!machine.figures().is_compacting());
        } else {
            consensus.writes.propose(compact(machine.figures().revision, false)).await.unwrap();
            end_of_pass(consensus).await;
        }
        assert_took(begin, PAUSE..=PAUSES / 2 * PAUSE);
        cluster.stop().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn every_member_hurries_for_a_physical_compaction() {
    let cluster = filled(3, -1).await;
    let [leader, follower, _] = cluster.roles().await.map(|member| &cluster.members[member].consensus);
    begin_pass(leader, true).await;
    let compacted = leader.core.machine().figures().compacted;
    follower
        .core
        .machine()
        .watch_applied()
        .wait_for(|_| follower.core.machine().figures().compacted == compacted)
        .await
        .unwrap();
    let begin = Instant::now();
    end_of_pass(follower).await;
    assert_took(begin, Duration::ZERO..=PAUSE);
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_that_is_short_of_room_or_damaged_does_not_pause() {
    for trouble in ["quota", "volume", "memory", "damage"] {
        let cluster = filled(1, if trouble == "quota" { HISTORY_BYTES * 11 / 10 } else { -1 }).await;
        let consensus = &cluster.members[0].consensus;
        match trouble {
            // Room for writes, but not for a restore.
            "volume" => cluster.members[0].files.set_free(HISTORY_BYTES as u64 * 3 / 2),
            "memory" => consensus.quota.room().headroom.set_index_limit(Some(u64::MAX)),
            "damage" => assert!(!consensus.core.machine().set_damaged(true)),
            _ => {}
        }
        consensus.free_space.next_plan().await;
        let begin = begin_pass(consensus, false).await;
        end_of_pass(consensus).await;
        assert_took(begin, Duration::ZERO..=PAUSE);
        cluster.stop().await;
    }
}
