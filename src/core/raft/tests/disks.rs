//! Disks that fail or hang.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use crate::core::identity::Level;
use crate::core::limits;
use crate::core::raft::store::Store;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_is_final_and_the_member_can_still_be_stopped() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    cluster.members[leader].files.fail_sync_after(0);
    let started = Instant::now();
    let answer = cluster.members[leader].consensus.propose(put("k", "v")).await;
    assert!(started.elapsed() < limits::REQUEST_TIMEOUT + Duration::from_secs(1));
    // The followers may have committed the entry, but this member must not acknowledge it.
    assert!(answer.is_err(), "{answer:?}");
    tokio::time::timeout(PATIENCE, cluster.members[leader].consensus.failed()).await.unwrap();
    cluster.members[leader].stop().await;
    cluster.members.remove(leader);
    cluster.leader().await;
    cluster.members[0].consensus.propose(put("k", "w")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_disk_does_not_hold_requests_for_ever() {
    let (stuck, setup) = stuck_setup();
    let cluster = Cluster::with(1, setup).await;
    let consensus = cluster.members[0].consensus.clone();
    consensus.propose(put("k", "before")).await.unwrap();
    stuck.send_replace(true);
    let started = Instant::now();
    let value = "x".repeat(1 << 20);
    let waiting: Vec<_> = (0..200)
        .map(|number| {
            let (consensus, value) = (consensus.clone(), value.clone());
            tokio::spawn(async move { consensus.propose(put(&number.to_string(), &value)).await })
        })
        .collect();
    let mut refused = 0;
    for answer in waiting {
        match answer.await.unwrap() {
            Err(crate::core::error::Error::TooManyRequests) => refused += 1,
            Err(error) => assert!(error.is_outcome_unknown(), "{error}"),
            Ok(_) => panic!("acknowledged without a disk"),
        }
    }
    assert!(started.elapsed() < PATIENCE, "{:?}", started.elapsed());
    assert!(refused >= 200 - (limits::PROPOSER_BYTES >> 20), "only {refused} were refused");
    stuck.send_replace(false);
    // The queue stays full until the disk has written the backlog.
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = consensus.propose(put("k", "after")).await {
        assert!(
            matches!(error, crate::core::error::Error::TooManyRequests) && Instant::now() < deadline,
            "{error}"
        );
        tokio::task::yield_now().await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn while_all_disks_hang_no_member_is_sick() {
    let (stuck, setup) = stuck_setup();
    let cluster = Cluster::with(3, setup).await;
    let leader = &cluster.members[cluster.leader().await].consensus;
    stuck.send_replace(true);
    // The time-out of this write is many times that of an election.
    assert!(leader.propose(put("k", "v")).await.is_err());
    assert!(cluster.members.iter().all(|member| member.consensus.sick_disk().is_none()));
    stuck.send_replace(false);
    cluster.converge().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_is_sick_only_while_the_others_can_do_without_it() {
    let (stuck, cluster, leader, follower) = Cluster::with_stuck_follower().await;
    stuck.send_replace(true);
    cluster.members[leader].consensus.propose(put("k", "v")).await.unwrap();
    let sick_disk = || cluster.members[follower].consensus.sick_disk();
    wait_for("the verdict", sick_disk).await;
    cluster.isolate(leader, true);
    wait_for("the end of the verdict", || sick_disk().is_none().then_some(())).await;
    stuck.send_replace(false);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_on_their_way_to_a_lost_leader_are_applied_once() {
    let mut setup = Setup::default();
    setup.tuning.level_delay = Duration::ZERO;
    let cluster = Cluster::with(3, setup).await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    wait_for("level 3", || (follower.level() >= Level::STAMPS).then_some(())).await;
    let writer = async |_| {
        for _ in 0..25 {
            follower.propose(put("k", "v")).await.unwrap();
            if follower.position().revision > 50 {
                cluster.isolate(leader, true);
            }
        }
    };
    futures::future::join_all((0..8).map(writer)).await;
    assert_eq!(follower.range(get("k")).await.unwrap().result.kvs[0].version, 200);
    cluster.stop().await;
}
