//! Leadership moves to a preferred zone, and does so seldom.

use std::time::Duration;

use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client as _, Kv};
use crate::limits::{ELECTION_MIN, HEARTBEAT, SURVEY_INTERVAL};
use crate::world::{Reach, advance, apply, assert_took, story};

/// Stands for the ten minutes, whose heartbeats would cost much CPU time.
const DELAY: Duration = Duration::from_secs(12);
/// Time by which a hand-over has happened: one survey starts the delay, and one follows it.
const LATEST: Duration = Duration::from_secs(DELAY.as_secs() + 2 * SURVEY_INTERVAL.as_secs() + 2);

/// Starts members in the zones a, b and c, each with the zones that it prefers. The first one leads.
async fn start(preferred: [&str; 3]) -> Cluster {
    let mut cluster = Cluster::new(3);
    for ((config, zone), preferred) in cluster.configs.iter_mut().zip(["a", "b", "c"]).zip(preferred) {
        assert_eq!(config.internal.preferred_leader_delay, Duration::from_mins(10));
        (config.internal.zone, config.internal.preferred_leader_delay) = (Some(zone.into()), DELAY);
        config.internal.preferred_leader_zones.extend(preferred.chars().map(String::from));
    }
    cluster.start_all().await;
    move_leader(&cluster, 0).await;
    cluster
}

async fn move_leader(cluster: &Cluster, to: usize) {
    if cluster.leader().await != to {
        let id = cluster.node(to).client().status().await.unwrap().header.member;
        cluster.client().move_leader(id).await.unwrap();
    }
    assert_eq!(cluster.leader().await, to);
}

fn term(cluster: &Cluster) -> u64 {
    cluster.status(0).consensus.term
}

/// Lets time pass. Returns the number of elections in it, and the leader.
async fn after(cluster: &Cluster, time: Duration) -> (u64, usize) {
    let before = term(cluster);
    advance(time).await;
    (term(cluster) - before, cluster.leader().await)
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_leader_stays_by_default_and_if_no_voter_is_preferred_by_both_settings() {
    // A member without the setting looks like one of an older version. The last settings form a cycle.
    for preferred in [["", "", ""], ["c", "c", ""], ["b", "c", "a"]] {
        let cluster = start(preferred).await;
        assert_eq!(after(&cluster, LATEST).await, (0, 0), "{preferred:?}");
        cluster.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn different_settings_cause_one_hand_over_and_an_event_says_why() {
    let cluster = start(["b", "abc", "c"]).await;
    assert_eq!(after(&cluster, 2 * LATEST).await, (1, 1));
    let events = cluster.connection(0).events().await.unwrap().value;
    let reason = "member-1 leads instead of member-0: zone b is preferred, and zone a is not";
    assert_eq!(events.iter().filter(|event| event.text == reason).count(), 1);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn move_leader_restarts_the_delay_and_no_call_fails_in_the_hand_over() {
    let cluster = start(["c"; 3]).await;
    assert_eq!(after(&cluster, DELAY / 2).await, (0, 0));
    move_leader(&cluster, 1).await;
    let moved = Instant::now();
    move_leader(&cluster, 0).await;
    assert_eq!(after(&cluster, DELAY * 9 / 10).await, (0, 0));
    let (store, before) = (cluster.connection(1), term(&cluster));
    while term(&cluster) == before && moved.elapsed() <= LATEST {
        let begin = Instant::now();
        Kv::put(&store, "k", "v").await.unwrap();
        assert_took(begin, Duration::ZERO..=ELECTION_MIN);
    }
    assert_took(moved, DELAY..=LATEST);
    assert_eq!(cluster.leader().await, 2);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_flapping_member_leads_only_once_it_is_steady_and_its_crash_delays_no_election() {
    let mut cluster = start(["c"; 3]).await;
    for _ in 0..3 {
        cluster.crash(2).await;
        advance(DELAY / 4).await;
        cluster.start_again(2).await;
        assert_eq!(after(&cluster, DELAY * 3 / 4).await, (0, 0));
    }
    assert_eq!(after(&cluster, LATEST).await, (1, 2));
    cluster.crash(2).await;
    let begin = Instant::now();
    Kv::put(&cluster.connection(0), "k", "v").await.unwrap();
    assert_took(begin, Duration::ZERO..=2 * HEARTBEAT);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_voter_with_a_hung_disk_is_not_chosen() {
    let cluster = start(["c"; 3]).await;
    cluster.stall_disk(2);
    Kv::put(&cluster.connection(0), "k", "v").await.unwrap();
    assert_eq!(after(&cluster, LATEST).await, (0, 0));
    cluster.resume_disks();
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_stopping_voter_is_not_chosen() {
    let mut cluster = start(["c"; 3]).await;
    cluster.stop(2).await;
    (cluster.configs[2].drain_delay, cluster.configs[2].grace_period) = (LATEST, 2 * LATEST);
    cluster.start_again(2).await;
    let before = term(&cluster);
    advance(DELAY / 2).await;
    cluster.stop(2).await;
    assert_eq!(term(&cluster), before);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn leadership_does_not_move_to_a_member_that_would_cut_another_off() {
    let cluster = start(["c"; 3]).await;
    cluster.set_peer_reach(2, 1, Reach::Refused);
    assert_eq!(after(&cluster, 2 * LATEST).await, (0, 0));
    cluster.set_peer_reach(2, 1, Reach::Open);
    assert_eq!(after(&cluster, LATEST).await, (1, 2));
    cluster.shutdown().await;
}
