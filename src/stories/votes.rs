//! Votes move to spares: away from silent members, and out of a zone that has too many.

use std::time::Duration;

use harness::waiting::until;
use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client as _, Kv};
use crate::limits::ELECTION_MIN;
use crate::world::{advance, apply, assert_took, story};

const MOVE_AFTER: Duration = Duration::from_secs(6);

/// Starts four members in these zones, and waits until the first three vote.
async fn start(zones: [&str; 4]) -> Cluster {
    let mut cluster = Cluster::new(4);
    for (config, zone) in cluster.configs.iter_mut().zip(zones) {
        (config.max_voters, config.internal.move_vote_after, config.internal.zone) =
            (3, MOVE_AFTER, Some(zone.into()));
    }
    cluster.start_all().await;
    voters_are(&cluster, 0, [0, 1, 2]).await;
    cluster
}

async fn voters_are(cluster: &Cluster, asked: usize, expected: [usize; 3]) {
    let voters =
        || cluster.status(asked).members.into_iter().enumerate().filter(|(_, member)| !member.learner);
    until("other voters", async || voters().map(|(at, _)| at).eq(expected).then_some(())).await;
}

async fn write(cluster: &Cluster, member: usize, value: &'static str) {
    until("a write", async || Kv::put(&cluster.connection(member), "k", value).await.ok()).await;
}

async fn exchanges(cluster: &Cluster) -> Vec<String> {
    write(cluster, 0, "after the events").await;
    let events = cluster.connection(0).events().await.unwrap().value;
    events.into_iter().map(|event| event.text).filter(|text| text.contains("in place of")).collect()
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_demoted_member_returns_with_its_old_membership_in_a_cold_start() {
    let mut cluster = start(["a", "b", "c", "a"]).await;
    let begin = Instant::now();
    cluster.crash(2).await;
    voters_are(&cluster, 0, [0, 1, 3]).await;
    assert!((MOVE_AFTER..2 * MOVE_AFTER).contains(&begin.elapsed()), "{:?}", begin.elapsed());
    let event = "member-3 votes in place of member-2, which is a spare now: it has not answered for too long";
    assert_eq!(exchanges(&cluster).await, [event]);
    cluster.crash(1).await;
    write(&cluster, 0, "with two of four").await;
    cluster.crash(0).await;
    cluster.crash(3).await;

    // These two are a majority of the old voters, but not of the new ones.
    cluster.launch(2).await;
    cluster.launch(1).await;
    advance(MOVE_AFTER).await;
    assert_eq!([1, 2].map(|member| cluster.status(member).consensus.leader), [None, None]);
    cluster.start_again(3).await;
    cluster.serves(2).await;
    assert_eq!(Kv::get(&cluster.connection(2), "k").await.unwrap().unwrap().value, "with two of four");
    voters_are(&cluster, 2, [1, 2, 3]).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_rollout_moves_a_vote_only_if_a_zone_changes() {
    let mut cluster = start(["a", "b", "b", "a"]).await;
    for member in (0..4).rev() {
        cluster.stop(member).await;
        advance(MOVE_AFTER / 2).await;
        cluster.start_again(member).await;
    }
    assert_eq!(exchanges(&cluster).await, [""; 0]);
    cluster.stop(3).await;
    cluster.configs[3].internal.zone = Some("c".into());
    cluster.start_again(3).await;
    voters_are(&cluster, 0, [0, 1, 3]).await;
    until("a zone may fail", async || (cluster.status(2).survival?.zones == Some(1)).then_some(())).await;
    assert_eq!(
        exchanges(&cluster).await,
        ["member-3 votes in place of member-2, which is a spare now: one zone had 2 votes"]
    );
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_spare_with_a_hung_disk_gets_no_vote_until_it_is_well() {
    let mut cluster = start(["a", "b", "c", "a"]).await;
    cluster.stall_disk(3);
    write(&cluster, 0, "that the spare cannot flush").await;
    cluster.crash(2).await;
    advance(2 * MOVE_AFTER).await;
    assert_eq!(exchanges(&cluster).await, [""; 0]);
    cluster.resume_disks();
    voters_are(&cluster, 0, [0, 1, 3]).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn no_call_fails_while_a_leader_gives_its_vote_to_a_lower_ordinal() {
    let mut cluster = start(["a"; 4]).await;
    cluster.crash(0).await;
    voters_are(&cluster, 1, [1, 2, 3]).await;
    // The successor of a leader that stops is the highest voter.
    while let leader @ 1..3 = cluster.leader().await {
        cluster.stop(leader).await;
        cluster.start_again(leader).await;
    }
    cluster.start_again(0).await;
    let calls = async |member| {
        let store = cluster.connection(member);
        while !cluster.status(member).members[3].learner {
            let begin = Instant::now();
            Kv::put(&store, "k", "v").await.unwrap();
            Kv::get(&store, "k").await.unwrap();
            assert_took(begin, Duration::ZERO..=ELECTION_MIN);
        }
    };
    assert_eq!(cluster.leader().await, 3);
    tokio::time::timeout(3 * MOVE_AFTER, futures::future::join_all((0..4).map(calls))).await.unwrap();
    cluster.shutdown().await;
}
