//! Connections that lead to the wrong member, or that carry no data. Every kind of call must notice that.

use tokio::time::Instant;

use super::harness::*;
use super::snapshots::{outgrow, small_logs};
use crate::core::raft::Lane;

/// Returns the indexes of the leader and the two followers.
async fn roles(cluster: &Cluster) -> (usize, usize, usize) {
    let leader = cluster.leader().await;
    (leader, (leader + 1) % 3, (leader + 2) % 3)
}

/// Whether the member `by` has refused a message that `from` sent to `to`.
fn is_refused(cluster: &Cluster, from: usize, to: usize, by: usize) -> bool {
    let [from, to, by] = [from, to, by].map(|member| cluster.members[member].id);
    cluster.net.refusals.lock().contains(&(from, to, by))
}

/// Repeats a call that must fail, until it is refused. Several calls may still meet a connection that has ended.
async fn fails_until(is_refused: impl Fn() -> bool, fails: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        assert!(fails().await, "another member has served the call");
        if is_refused() {
            return;
        }
        assert!(Instant::now() < deadline, "the refusal did not come");
        tokio::task::yield_now().await;
    }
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
    let is_refused = || is_refused(&cluster, follower, leader, third);
    fails_until(is_refused, async || consensus.propose(put("k", "v")).await.is_err()).await;
    cluster.net.refusals.lock().clear();
    cluster.net.misdirect(ids[1], ids[0], Lane::Heartbeat, &cluster.members[third]);
    cluster.net.cut_to(ids[0], [ids[1]], true);
    cluster.net.cut_to(ids[0], [ids[1]], false);
    fails_until(is_refused, async || consensus.read_index().await.is_err()).await;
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
    wait_for("the refusal", || is_refused(&cluster, leader, away, third).then_some(())).await;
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
