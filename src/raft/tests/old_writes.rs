//! Writes from below level 5 leave the log, and no peer applies them again.

use std::time::Duration;

use setstone_fakes::simulated_files::Crash;

use super::harness::*;
use super::old_disks::{OldDisk, old_world, raise, upgraded};
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::command::Command;
use crate::raft::Consensus;

/// Time for several checks of the log, and several attempts to reach a peer.
const A_WHILE: Duration = Duration::from_secs(3);
/// Free bytes that suffice for the log, but not for a snapshot.
const NO_ROOM: u64 = limits::SPARE_BYTES;
const ROOM: u64 = 1 << 30;

async fn write(leader: &Consensus, key: &str) {
    leader.writes.propose(put(key, "v")).await.unwrap();
}

fn has_logged(member: &Member, key: &str) -> bool {
    logged(&member.consensus)
        .iter()
        .any(|(_, command)| matches!(command, Command::Put(put) if put.key == key))
}

async fn old_writes_are_cut(member: &Member) {
    wait_for("the cut", || (!has_logged(member, "old")).then_some(())).await;
}

async fn snapshot_and_cut(member: &Consensus) {
    assert!(member.log_keeper.make_snapshot().await);
    wait_for("the snapshot", || member.core.snapshots().newest_index()).await;
    advance(MOMENT).await;
    member.log_keeper.cut_all_of_log().await;
    wait_for("the cut", || member.core.log().purged()).await;
}

#[apply(story!)]
async fn every_member_cuts_its_old_writes_once_at_level_five() {
    let disk = OldDisk { requests: vec![put("old", "v"), raise(4), put("old", "v")], ..OldDisk::default() };
    let mut cluster = upgraded(&vec![Some(disk); 3]).await;
    let leader = cluster.members[cluster.leader().await].consensus.clone();
    write(&leader, "new").await;
    advance(A_WHILE).await;
    for member in &mut cluster.members {
        assert!(!has_logged(member, "old"));
        assert_eq!((member.metrics.snapshots_made.get(), member.metrics.snapshots_received.get()), (1, 0));
        member.restart_with(Setup::default()).await;
        advance(A_WHILE).await;
        assert!(has_logged(member, "new"));
        assert_eq!(member.metrics.snapshots_made.get(), 0);
    }
    cluster.stop().await;
}

#[apply(story!)]
async fn a_log_without_old_writes_is_kept_wherever_it_begins() {
    for is_cut in [false, true] {
        let mut cluster = Cluster::start(1).await;
        let member = &mut cluster.members[0];
        member.consensus.reads.barrier().await.unwrap();
        if is_cut {
            snapshot_and_cut(&member.consensus).await;
        }
        let purged = member.consensus.core.log().purged();
        write(&member.consensus, "new").await;
        member.restart_with(Setup::default()).await;
        advance(A_WHILE).await;
        assert_eq!((member.consensus.core.log().purged(), member.metrics.snapshots_made.get()), (purged, 0));
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn a_start_at_level_five_cuts_what_an_earlier_process_has_left() {
    for has_snapshot in [false, true] {
        // The search takes more than one step.
        let requests = vec![put("old", &"x".repeat(limits::APPEND_BYTES / 2)); 3];
        let mut cluster = upgraded(&[Some(OldDisk { requests, ..OldDisk::default() })]).await;
        let member = &mut cluster.members[0];
        write(&member.consensus, "new").await;
        if has_snapshot {
            wait_for("the snapshot", || member.consensus.core.snapshots().newest_index()).await;
        }
        assert!(has_logged(member, "old"));
        member.crash_and_restart(Crash::LoseAll).await;
        old_writes_are_cut(member).await;
        assert!(has_logged(member, "new") && value(member, "old").await.is_some());
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn an_empty_peer_waits_for_a_snapshot_that_has_the_old_writes() {
    for has_older_snapshot in [false, true] {
        let disk =
            OldDisk { saved: if has_older_snapshot { 2 } else { 0 }, ..OldDisk::new(4, &["old", "old"]) };
        let (cluster, away) = (upgraded(&[Some(disk.clone()), Some(disk), None]).await, 2);
        cluster.isolate(away);
        cluster.members[..away].iter().for_each(|member| member.files.set_free(NO_ROOM));
        let (leader, empty) = (&cluster.members[cluster.leader_among(&[0, 1]).await], &cluster.members[away]);
        leader.consensus.reads.barrier().await.unwrap();
        cluster.rejoin(away);
        wait_for("a heartbeat", || empty.consensus.core.leader()).await;
        advance(A_WHILE).await;
        write(&leader.consensus, "new").await;
        assert!(leader.consensus.core.snapshots().lacks_room());
        assert_eq!(empty.consensus.core.machine().applied(), None);

        leader.files.set_free(ROOM);
        cluster.converge().await;
        advance(MOMENT).await;
        assert_eq!(empty.metrics.snapshots_received.get(), 1);
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn old_writes_are_not_kept_for_a_slow_follower() {
    let disks = [&["old"][..], &["old"], &[]].map(|keys| Some(OldDisk::new(4, keys)));
    let (cluster, slow) = (upgraded(&disks).await, 2);
    cluster.links_to(slow, &[DATA], |link| link.requests.is_held = true);
    let leader = &cluster.members[cluster.leader_among(&[0, 1]).await];
    // Other entries stay for longer than this waits.
    assert!(PATIENCE < limits::HOLD_PATIENCE);
    old_writes_are_cut(leader).await;
    cluster.links_to(slow, &[DATA], |link| link.requests.is_held = false);
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_recovery_cuts_the_log_only_below_level_five() {
    for (level, cut) in [(4, Some(2)), (5, None)] {
        // The disk gets its snapshot as a recovery does.
        let world = old_world(&[Some(OldDisk { saved: 2, ..OldDisk::new(level, &["k"]) })]).await;
        let opened = open_disk(&world.hosts[0].env()).unwrap();
        assert_eq!((opened.log.purged().map(|id| id.index), opened.snapshots.newest_index()), (cut, cut));
        opened.log.close().await;
    }
}

#[apply(story!)]
async fn a_damaged_peer_is_offered_no_snapshot_that_lacks_old_writes() {
    let cluster = upgraded(&[Some(OldDisk { saved: 1, ..OldDisk::new(4, &["old"]) })]).await;
    let member = &cluster.members[0];
    let offer = || member.consensus.repairer.offer_state(NodeId::new(1, 1), 0);
    member.files.set_free(NO_ROOM);
    member.consensus.reads.barrier().await.unwrap();
    assert_eq!(offer().await.unwrap_err().message(), "it is making a snapshot");
    member.files.set_free(ROOM);
    old_writes_are_cut(member).await;
    offer().await.unwrap();
    cluster.stop().await;
}
