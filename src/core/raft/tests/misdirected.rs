//! Connections that lead to the wrong member, or that carry no data. Every kind of call must notice that.

use super::harness::*;
use super::snapshots::{outgrow, small_logs};
use crate::core::raft::Lane;

/// Returns the indexes of the leader and the two followers.
async fn roles(cluster: &Cluster) -> (usize, usize, usize) {
    let leader = cluster.leader().await;
    (leader, (leader + 1) % 3, (leader + 2) % 3)
}

/// Waits until the member `by` has refused a message that `from` sent to `to`.
async fn refused(cluster: &Cluster, from: usize, to: usize, by: usize) {
    let [from, to, by] = [from, to, by].map(|member| cluster.members[member].id);
    wait_for("the refusal", || cluster.net.refusals.lock().contains(&(from, to, by)).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_requests_and_read_indexes_tell_who_refused_them() {
    let cluster = Cluster::start(3).await;
    let (leader, follower, third) = roles(&cluster).await;
    let ids = [leader, follower].map(|member| cluster.members[member].id);
    cluster.net.misdirect(ids[1], ids[0], Lane::Data, &cluster.members[third]);
    cluster.isolate(follower, true);
    cluster.isolate(follower, false);
    let consensus = &cluster.members[follower].consensus;
    assert!(consensus.propose(put("k", "v")).await.is_err(), "another took the request");
    refused(&cluster, follower, leader, third).await;
    cluster.net.refusals.lock().clear();
    cluster.net.misdirect(ids[1], ids[0], Lane::Heartbeat, &cluster.members[third]);
    cluster.net.cut_to(ids[0], [ids[1]], true);
    cluster.net.cut_to(ids[0], [ids[1]], false);
    // The first call may still meet the connection that has ended.
    for _ in 0..2 {
        assert!(consensus.read_index().await.is_err(), "another gave its read index");
    }
    refused(&cluster, follower, leader, third).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_tell_who_refused_them() {
    let cluster = Cluster::with(3, small_logs()).await;
    let (leader, away, third) = roles(&cluster).await;
    cluster.isolate(away, true);
    outgrow(&cluster, leader).await;
    let ids = [leader, away].map(|member| cluster.members[member].id);
    cluster.net.misdirect(ids[0], ids[1], Lane::Snapshot, &cluster.members[third]);
    cluster.isolate(away, false);
    refused(&cluster, leader, away, third).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_on_which_nothing_comes_is_ended() {
    let cluster = Cluster::start(1).await;
    let member = &cluster.members[0];
    let (mut snapshot, mut forward) = (member.client(), member.client());
    let both = futures::future::join(
        snapshot.install_snapshot(futures::stream::pending()),
        forward.forward(futures::stream::pending()),
    );
    let (snapshot, forward) = tokio::time::timeout(PATIENCE, both).await.expect("an end of both");
    assert_eq!(snapshot.unwrap_err().code(), tonic::Code::DeadlineExceeded);
    assert_eq!(forward.map(drop).unwrap_err().code(), tonic::Code::DeadlineExceeded);
    cluster.stop().await;
}
