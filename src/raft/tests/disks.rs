//! Disks that fail or hang.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use crate::limits;
use crate::mvcc::command::Refusal;

#[apply(story!)]
async fn a_failed_sync_is_final_and_the_member_can_still_be_stopped() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.members[leader].files.fail_sync_after(0);
    let started = Instant::now();
    let answer = cluster.members[leader].consensus.writes.propose(put("k", "v")).await;
    assert_took(started, Duration::ZERO..=limits::REQUEST_TIMEOUT);
    // The followers may have committed the entry, but this member must not acknowledge it.
    assert!(answer.is_err(), "{answer:?}");
    tokio::time::timeout(PATIENCE, cluster.members[leader].consensus.core.failed()).await.unwrap();
    cluster.members[leader].stop().await;
    cluster.members.remove(leader);
    cluster.leader().await;
    cluster.members[0].consensus.writes.propose(put("k", "w")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_stuck_disk_does_not_hold_requests_for_ever() {
    let cluster = Cluster::start(1).await;
    let consensus = cluster.members[0].consensus.clone();
    consensus.writes.propose(put("k", "before")).await.unwrap();
    cluster.stall_disk(0);
    let started = Instant::now();
    let value = "x".repeat(1 << 20);
    let waiting: Vec<_> = (0..200)
        .map(|number| {
            let (consensus, value) = (consensus.clone(), value.clone());
            tokio::spawn(async move { consensus.writes.propose(put(&number.to_string(), &value)).await })
        })
        .collect();
    let mut refused = 0;
    for answer in waiting {
        match answer.await.unwrap() {
            Err(crate::error::Error::TooManyRequests) => refused += 1,
            Err(error) => assert!(error.is_outcome_unknown(), "{error}"),
            Ok(_) => panic!("acknowledged without a disk"),
        }
    }
    assert_eq!(started.elapsed(), limits::REQUEST_TIMEOUT);
    assert!(refused >= 200 - (limits::PROPOSER_BYTES >> 20), "only {refused} were refused");
    cluster.resume_disks();
    // The queue stays full until the disk has written the backlog.
    advance(MOMENT).await;
    consensus.writes.propose(put("k", "after")).await.unwrap();
    cluster.stop().await;
}

#[apply(story!)]
async fn while_all_disks_hang_no_member_is_sick() {
    let cluster = Cluster::start(3).await;
    let leader = &cluster.members[cluster.leader().await].consensus;
    (0..3).for_each(|member| cluster.stall_disk(member));
    // The time-out of this write is many times that of an election.
    assert!(leader.writes.propose(put("k", "v")).await.is_err());
    assert!(cluster.members.iter().all(|member| member.consensus.leadership.sick_disk().is_none()));
    cluster.resume_disks();
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_follower_is_sick_only_while_the_others_can_do_without_it() {
    let cluster = Cluster::start(3).await;
    let [leader, follower, _] = cluster.roles().await;
    cluster.stall_disk(follower);
    cluster.members[leader].consensus.writes.propose(put("k", "v")).await.unwrap();
    let sick_disk = || cluster.members[follower].consensus.leadership.sick_disk();
    wait_for("the verdict", sick_disk).await;
    cluster.isolate(leader);
    wait_for("the end of the verdict", || sick_disk().is_none().then_some(())).await;
    cluster.resume_disks();
    cluster.stop().await;
}

#[apply(story!)]
async fn writes_on_their_way_to_a_lost_leader_are_applied_once() {
    let mut setup = Setup::default();
    setup.tuning.level_delay = Duration::ZERO;
    let cluster = Cluster::with(3, setup).await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    let writer = async |_| {
        for _ in 0..25 {
            follower.writes.propose(put("k", "v")).await.unwrap();
            if follower.reads.position().revision > 50 {
                cluster.isolate(leader);
            }
        }
    };
    futures::future::join_all((0..8).map(writer)).await;
    assert_eq!(follower.reads.range(get("k")).await.unwrap().result.kvs[0].version, 200);
    cluster.stop().await;
}

/// Starts a member with a write that only its log and its write buffer have. Its snapshots are copies, which leave that
/// buffer as it is. A linked one has the same effect if clients write while it is made.
async fn with_buffered_write() -> Cluster {
    let engine = crate::world::journal::engine(0);
    let cluster = Cluster::with(1, Setup { engine, ..Setup::default() }).await;
    cluster.members[0].files.refuse_hard_links();
    cluster.members[0].consensus.writes.propose(put("k", "before")).await.unwrap();
    cluster
}

/// Checks that the only member applies entries while its volume is full, and makes a snapshot when it has room again.
async fn outlives_its_full_volume(cluster: Cluster) {
    let Member { consensus, files, .. } = &cluster.members[0];
    consensus.writes.propose(put("k", "meanwhile")).await.unwrap();
    assert_eq!(files.debt(), 0, "a write has waited for space");
    files.set_free(1 << 30);
    super::kept_log::next_snapshot(consensus).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_volume_that_fills_during_a_snapshot_does_not_end_the_member() {
    let cluster = with_buffered_write().await;
    let Member { consensus, files, .. } = &cluster.members[0];
    files.fill_at_rename_in(&root().join("snapshots"));
    assert!(consensus.log_keeper.make_snapshot().await);
    advance(MOMENT).await;
    assert_eq!(crate::env::Files::space(files, root()).unwrap().free, 0);
    outlives_its_full_volume(cluster).await;
}

#[apply(story!)]
async fn upkeep_on_a_full_volume_fails_and_does_not_end_the_member() {
    let cluster = with_buffered_write().await;
    let Member { consensus, files, .. } = &cluster.members[0];
    files.set_free(0);
    assert_eq!(consensus.state_keeper.defragment_engine().await, Err(Refusal::NoSpace.into()));
    assert!(consensus.log_keeper.make_snapshot().await);
    wait_for("a failed snapshot", || consensus.core.snapshots().lacks_room().then_some(())).await;
    outlives_its_full_volume(cluster).await;
}

#[apply(story!)]
async fn a_snapshot_is_installed_with_less_room_than_upkeep_demands() {
    let cluster = with_buffered_write().await;
    let Member { consensus, files, .. } = &cluster.members[0];
    let (machine, mut items) = (consensus.core.machine(), Vec::new());
    let mut add = |key: &bytes::Bytes, value: &bytes::Bytes| {
        items.push(Ok((key.clone(), value.clone())));
        Ok(())
    };
    machine.pin().visit(&mut add).unwrap();
    files.set_free(1 << 20);
    assert_eq!(consensus.state_keeper.defragment_engine().await, Err(Refusal::NoSpace.into()));
    machine.install(&mut items.into_iter()).unwrap();
    outlives_its_full_volume(cluster).await;
}

#[apply(story!)]
async fn the_tasks_of_a_hung_leader_do_not_write_through_its_successor() {
    let cluster = Cluster::start(3).await;
    let sick = cluster.leader().await;
    let old = &cluster.members[sick].consensus;
    cluster.stall_disk(sick);
    assert!(old.writes.propose(put("first", "v")).await.is_err());
    let next = &cluster.members[cluster.leader_among(&cluster.others(sick)).await];
    assert_eq!(old.peers.route().leader(), Some(next.consensus.core.id()));
    assert_eq!(old.writes.propose(put("k", "v")).await.unwrap_err(), crate::error::Error::NoLeader);
    cluster.resume_disks();
    cluster.converge().await;
    assert_eq!(value(next, "k").await, None);
    cluster.stop().await;
}
