//! The leader of an old store raises it to the floor, and a member below the floor serves nothing.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use super::old_disks::{OldDisk, old_world, upgraded};
use crate::identity::{FLOOR_LEVEL, Level};
use crate::limits;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::Command;

/// Time for several elections.
const A_WHILE: Duration = Duration::from_secs(5);

async fn at_floor(member: &Member) {
    wait_for("the floor", || member.consensus.core.is_at_floor().then_some(())).await;
}

/// At level 5 the release has stopped before it started the record of the conditions.
#[apply(story!)]
async fn a_majority_raises_an_old_store_to_the_floor_and_keeps_its_tail() {
    for level in 1..=5 {
        let disks = [&["a", "b"][..], &["a", "b"], &["a"]].map(|keys| Some(OldDisk::new(level, keys)));
        let (begin, mut cluster) = (Instant::now(), upgraded(&disks).await);
        cluster.members[1].stop().await;
        cluster.members[2].consensus.reads.barrier().await.unwrap();
        assert_took(begin, Duration::ZERO..=2 * limits::ELECTION_MAX);
        assert!(cluster.members[2].consensus.core.machine().figures().records_conditions);
        cluster.members[1].restart().await;
        advance(A_WHILE).await;
        for member in &cluster.members {
            assert_eq!(member.consensus.core.level(), FLOOR_LEVEL, "the next level waits for the delay");
            assert!(value(member, "a").await.is_some() && value(member, "b").await.is_some());
        }
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn a_joint_membership_rises_with_a_majority_of_each_half() {
    let disk = OldDisk { joint: vec![vec![0, 1, 2], vec![0, 1, 3]], ..OldDisk::new(4, &["a"]) };
    let mut cluster = upgraded(&vec![Some(disk); 4]).await;
    for away in [1, 3] {
        cluster.members[away].stop().await;
    }
    advance(A_WHILE).await;
    assert!(!cluster.members[0].consensus.core.is_at_floor());
    cluster.members[3].restart().await;
    at_floor(&cluster.members[3]).await;
    assert_eq!(cluster.members[3].consensus.core.membership().unwrap().configs.len(), 2);
    cluster.members[1].restart().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_voter_that_the_majority_needs_gets_a_snapshot_below_the_floor() {
    for lagging in [Some(OldDisk::new(1, &[])), None] {
        let ahead = OldDisk { saved: 3, ..OldDisk::new(1, &["a", "b"]) };
        let cluster = upgraded(&[Some(ahead), lagging]).await;
        at_floor(&cluster.members[1]).await;
        assert_eq!(cluster.members[1].metrics.snapshots_received.get(), 1);
        assert!(value(&cluster.members[1], "b").await.is_some());
        cluster.stop().await;
    }
}

#[apply(story!)]
async fn no_write_precedes_the_entry_that_raises_the_level() {
    let cluster = upgraded(&vec![Some(OldDisk::new(4, &[])); 3]).await;
    let writes = cluster.members.iter().map(|member| member.consensus.writes.propose(put("new", "v")));
    futures::future::try_join_all(writes).await.unwrap();
    let log = logged(&cluster.members[0].consensus);
    assert!(
        matches!(
            [&log[1].1, &log[2].1],
            [
                Command::Cluster(ClusterCommand::RaiseLevel { level: FLOOR_LEVEL, .. }),
                Command::Cluster(ClusterCommand::Condition(..))
            ]
        ) && log[1].0 == log[2].0,
        "{log:?}"
    );
    cluster.stop().await;
}

/// The older members have no entry, so they vote and do not campaign.
async fn one_upgraded_of_three() -> Cluster {
    let world = old_world(&[Some(OldDisk::new(4, &["a"])), None, None]).await;
    let reads = |member| if member == 0 { Level::NEWEST } else { Level(4) };
    let cluster =
        Cluster::on_disks(world, |member| Setup { newest_level: reads(member), ..Setup::default() }).await;
    advance(A_WHILE).await;
    cluster
}

#[apply(story!)]
async fn an_older_member_is_neither_admitted_nor_sent_the_raise() {
    let mut cluster = one_upgraded_of_three().await;
    assert!(cluster.members[0].consensus.members.admitting(Level(4)).await.is_err());
    cluster.members[1].restart_with(Setup::default()).await;
    at_floor(&cluster.members[1]).await;
    advance(A_WHILE).await;
    assert_eq!(cluster.members[2].consensus.core.log().last(), None);
    cluster.members[2].restart_with(Setup::default()).await;
    at_floor(&cluster.members[2]).await;
    assert!(value(&cluster.members[2], "a").await.is_some());
    cluster.stop().await;
}
