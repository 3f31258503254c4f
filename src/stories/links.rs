//! A broken link between members is reported, and leadership does not cross it.

use std::time::Duration;

use setstone_fakes::noise;

use super::Cluster;
use crate::client::Kv;
use crate::limits::{LINK_PATIENCE, SURVEY_INTERVAL, SURVEY_TIMEOUT};
use crate::problems;
use crate::status::Problem;
use crate::world::{PEER_PORTS, Reach, advance, apply, story};

/// Time in which a change reaches the survey of one member, and from there those of the others.
const NEWS: Duration = SURVEY_INTERVAL.saturating_add(SURVEY_TIMEOUT).saturating_mul(3);

/// Returns the problems with this code that a check of these members shows.
fn found(cluster: &Cluster, members: &[usize], code: &str) -> Vec<Problem> {
    let statuses: Vec<_> = members.iter().map(|member| cluster.status(*member)).collect();
    let all = problems::merged(&statuses.iter().collect::<Vec<_>>(), Vec::new());
    all.into_iter().filter(|problem| problem.code == code).collect()
}

#[apply(story!)]
#[ignore = "slow"]
async fn every_member_names_a_link_between_followers_after_a_minute_and_until_it_works() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [from, to] = cluster.others(leader).try_into().unwrap();
    cluster.set_peer_reach(from, to, Reach::Silent);
    advance(LINK_PATIENCE).await;
    assert_eq!(found(&cluster, &[0, 1, 2], "link_broken"), []);
    advance(NEWS).await;
    for members in [&[leader][..], &[from], &[to], &[0, 1, 2]] {
        let [problem] = found(&cluster, members, "link_broken").try_into().unwrap();
        assert_eq!(problem.member, Some(format!("member-{from}")));
        assert!(problem.text.contains(&format!("member-{to}")), "{problem:?}");
    }
    cluster.set_peer_reach(from, to, Reach::Open);
    advance(NEWS).await;
    assert_eq!(found(&cluster, &[0, 1, 2], "link_broken"), []);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_voter_that_gets_only_small_packets_is_reported_until_it_has_caught_up() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [sound, starved] = cluster.others(leader).try_into().unwrap();
    cluster.links_to(starved, &PEER_PORTS, |link| link.requests.largest_packet = Some(1_400));
    Kv::put(&cluster.node(leader).client(), "k", noise(0, 4_000)).await.unwrap();
    advance(LINK_PATIENCE).await;
    assert_eq!(found(&cluster, &[0, 1, 2], "voter_lags"), []);
    advance(NEWS).await;
    for members in [&[leader][..], &[sound], &[0, 1, 2]] {
        let [problem] = found(&cluster, members, "voter_lags").try_into().unwrap();
        assert_eq!(problem.member, Some(format!("member-{starved}")));
    }
    cluster.links_to(starved, &PEER_PORTS, |link| link.requests.largest_packet = None);
    advance(NEWS).await;
    assert_eq!(found(&cluster, &[0, 1, 2], "voter_lags"), []);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_member_that_is_down_or_takes_long_for_a_snapshot_is_no_broken_link_and_does_not_lag() {
    let mut cluster = Cluster::with(3, |config| {
        let tuning = &mut config.tuning;
        (tuning.log_segment_bytes, tuning.log_entries_kept) = (64 << 10, 4);
        tuning.log_bytes_before_snapshot = 256 << 10;
    })
    .await;
    let leader = cluster.leader().await;
    let [sound, away] = cluster.others(leader).try_into().unwrap();
    let stays_quiet = async |cluster: &Cluster| {
        for _ in 0..(LINK_PATIENCE + NEWS).as_secs() {
            advance(Duration::from_secs(1)).await;
            for code in ["link_broken", "voter_lags"] {
                assert_eq!(found(cluster, &[leader, sound], code), []);
            }
        }
    };
    cluster.crash(away).await;
    for number in 0..120 {
        Kv::put(&cluster.node(leader).client(), format!("k{number}"), noise(number, 60 << 10)).await.unwrap();
    }
    stays_quiet(&cluster).await;
    cluster.links_to(away, &PEER_PORTS, |link| link.requests.bytes_per_second = Some(64 << 10));
    cluster.launch(away).await;
    stays_quiet(&cluster).await;
    assert!(cluster.status(leader).followers.iter().any(|follower| follower.receives_snapshot));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn entries_that_fill_a_narrow_link_do_not_break_it() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let far = cluster.others(leader)[0];
    cluster.links_to(far, &PEER_PORTS, |link| link.requests.bytes_per_second = Some(64 << 10));
    for number in 0..120 {
        Kv::put(&cluster.node(leader).client(), "k", noise(number, 60 << 10)).await.unwrap();
    }
    advance(LINK_PATIENCE + NEWS).await;
    let applied = |member| cluster.status(member).consensus.applied_index;
    assert!(applied(far) < applied(leader));
    for code in ["link_broken", "voter_lags"] {
        assert_eq!(found(&cluster, &[0, 1, 2], code), []);
    }
    cluster.shutdown().await;
}
