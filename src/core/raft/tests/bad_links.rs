//! Links that pass heartbeats, while entries are slow or lost.

use tokio::task::JoinSet;

use super::harness::*;
use super::lanes::{Way, link};
use super::snapshots::{compact_all, small_logs};
use crate::core::limits;
use crate::core::raft::Lane;
use crate::core::raft::leadership::reach::would_do_better;

/// Starts three members. Returns also the indexes of the leader and of its followers.
async fn start(setup: Setup) -> (Cluster, usize, [usize; 2]) {
    let cluster = Cluster::with(3, setup).await;
    cluster.members[0].consensus.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    let leader = cluster.leader().await;
    (cluster, leader, [1, 2].map(|next| (leader + next) % 3))
}

/// Makes large packets to a member get lost, until the result is dropped.
async fn wrong_mtu(cluster: &Cluster, member: usize) -> JoinSet<()> {
    let small = Way { largest_packet: Some(4_000), ..Way::default() };
    link(cluster, member, Lane::Data, &small, &Way::default()).await
}

/// Waits until a follower leads, and writes a large value.
async fn one_takes_over(cluster: &Cluster, followers: [usize; 2]) {
    let members = followers.map(|follower| &cluster.members[follower].consensus);
    let next = wait_for("a hand-over", || members.into_iter().find(|member| member.is_leader())).await;
    next.propose(put("k", &"v".repeat(20_000))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_takes_long_on_its_way_is_sent_once() {
    let (cluster, leader, [slow, _]) = start(Setup::default()).await;
    let (leader, size) = (&cluster.members[leader], 1 << 20);
    let narrow = Way { delay: limits::PEER_ANSWER_TIMEOUT / 10, ..Way::default() };
    let _link = link(&cluster, slow, Lane::Data, &narrow, &Way::default()).await;
    leader.consensus.propose(put("k", &"v".repeat(size))).await.unwrap();
    cluster.converge().await;
    // The stream from before the link may have taken a copy with it.
    let sent = leader.metrics.peer_traffic(cluster.members[slow].id.0).sent.get();
    assert!(sent < 5 * size as u64 / 2, "{sent}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_bounded_although_a_stream_of_entries_cannot_keep_up() {
    let (cluster, leader, [slow, _]) = start(small_logs()).await;
    let (leader, value, way) = (&cluster.members[leader].consensus, "x".repeat(10_000), Way::default());
    let _link = link(&cluster, slow, Lane::Data, &way, &Way::default()).await;
    leader.propose(put("k", "over the link")).await.unwrap();
    cluster.converge().await;

    way.is_held.send_replace(true);
    for _ in 0..100 {
        leader.propose(put("k", &value)).await.unwrap();
        leader.propose(compact_all(leader)).await.unwrap();
    }
    let most = || 2 * leader.snapshots().bytes().max(small_logs().tuning.log_bytes_before_snapshot);
    wait_for("the log to be cut", || (leader.log().bytes_from(0) <= most()).then_some(())).await;
    way.is_held.send_replace(false);
    cluster.converge().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_that_openraft_does_not_make_ends_no_stream() {
    let (cluster, leader, _) = start(Setup::default()).await;
    let leader = &cluster.members[leader].consensus;
    leader.cut_log(1_000).await;
    leader.propose(put("k", "w")).await.unwrap();
    cluster.converge().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_receives_only_small_packets_hands_over() {
    let (cluster, leader, followers) = start(Setup::default()).await;
    let _link = wrong_mtu(&cluster, leader).await;
    one_takes_over(&cluster, followers).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_entries_do_not_arrive_hands_over() {
    let (cluster, leader, [one, other]) = start(Setup::default()).await;
    let mut links = Vec::new();
    for (from, to) in [(one, other), (other, one)] {
        links.push(wrong_mtu(&cluster, to).await);
        let (from, to) = (cluster.members[from].id, &cluster.members[to]);
        cluster.net.reroute(from, to.id, Lane::Data, to.address);
        cluster.net.cut_to(to.id, [from], true);
        cluster.net.cut_to(to.id, [from], false);
    }
    // The call fails, unless it is still waiting when the successor takes it.
    let _ = cluster.members[leader].consensus.propose(put("k", &"v".repeat(20_000))).await;
    one_takes_over(&cluster, [one, other]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_asks_for_no_hand_over_if_it_would_do_no_better() {
    let (cluster, leader, [one, other]) = start(Setup::default()).await;
    let would = async || would_do_better(&cluster.members[one].consensus, cluster.members[leader].id).await;
    assert!(would().await);
    let _link = wrong_mtu(&cluster, other).await;
    assert!(!would().await);
    cluster.stop().await;
}
