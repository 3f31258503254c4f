//! Links that pass heartbeats, while entries are slow or lost.

use super::harness::*;
use super::snapshots::{compact_all, small_logs};
use crate::limits;
use crate::raft::leadership::reach::would_do_better;

/// Starts three members. Returns also the indexes of the leader and of its followers.
async fn start(setup: Setup) -> (Cluster, usize, [usize; 2]) {
    let cluster = Cluster::with(3, setup).await;
    cluster.members[0].consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    let [leader, followers @ ..] = cluster.roles().await;
    (cluster, leader, followers)
}

/// Makes large packets get lost.
fn wrong_mtu(link: &mut Link) {
    link.requests.largest_packet = Some(4_000);
}

/// Waits until a follower leads, and writes a large value.
async fn one_takes_over(cluster: &Cluster, followers: [usize; 2]) {
    let members = followers.map(|follower| &cluster.members[follower].consensus);
    let next = wait_for("a hand-over", || members.into_iter().find(|member| member.core.is_leader())).await;
    next.writes.propose(put("k", &"v".repeat(20_000))).await.unwrap();
}

#[apply(story!)]
async fn an_entry_that_takes_long_on_its_way_is_sent_once() {
    let (cluster, leader, [slow, _]) = start(Setup::default()).await;
    let (size, time, begin) = (1 << 20, 2 * limits::PEER_ANSWER_TIMEOUT, tokio::time::Instant::now());
    let rate = size as u32 / time.as_secs() as u32;
    cluster.link(leader, slow, DATA, |link| link.requests.bytes_per_second = Some(rate));
    cluster.members[leader].consensus.writes.propose(put("k", &"v".repeat(size))).await.unwrap();
    cluster.converge().await;
    assert_took(begin, time..=time + limits::HEARTBEAT + MOMENT);
    let sent = cluster.link(leader, slow, DATA, |link| link.requests.sent);
    assert!(sent < size + size / 100, "{sent}");
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_log_is_bounded_although_a_stream_of_entries_cannot_keep_up() {
    let (cluster, leader, [slow, _]) = start(small_logs()).await;
    let (leader, value) = (&cluster.members[leader].consensus, "x".repeat(100_000));
    cluster.links_to(slow, &[DATA], |link| link.requests.is_held = true);
    for _ in 0..100 {
        leader.writes.propose(put("k", &value)).await.unwrap();
        leader.writes.propose(compact_all(leader)).await.unwrap();
    }
    // The leader keeps what may be on its way to a peer that answers.
    let most = u64::from(crate::limits::PEER_STREAM_WINDOW);
    wait_for("the log to be cut", || (leader.core.log().bytes_from(0) <= most).then_some(())).await;
    cluster.links_to(slow, &[DATA], |link| link.requests.is_held = false);
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_cut_that_openraft_does_not_make_ends_no_stream() {
    let (cluster, leader, _) = start(Setup::default()).await;
    let leader = &cluster.members[leader].consensus;
    leader.log_keeper.cut_log(1_000).await;
    leader.writes.propose(put("k", "w")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_leader_that_receives_only_small_packets_hands_over() {
    let (cluster, leader, followers) = start(Setup::default()).await;
    cluster.links_to(leader, &[DATA], wrong_mtu);
    one_takes_over(&cluster, followers).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_leader_whose_entries_do_not_arrive_hands_over() {
    let (cluster, leader, [one, other]) = start(Setup::default()).await;
    for follower in [one, other] {
        cluster.link(leader, follower, DATA, wrong_mtu);
    }
    // The call fails, unless it is still waiting when the successor takes it.
    let _ = cluster.members[leader].consensus.writes.propose(put("k", &"v".repeat(20_000))).await;
    one_takes_over(&cluster, [one, other]).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn a_follower_asks_for_no_hand_over_if_it_would_do_no_better() {
    let (cluster, leader, [one, other]) = start(Setup::default()).await;
    let would = async || {
        would_do_better(&cluster.members[one].consensus.leadership, cluster.members[leader].id).await
    };
    assert!(would().await);
    cluster.links_to(other, &[DATA], wrong_mtu);
    assert!(!would().await);
    cluster.stop().await;
}
