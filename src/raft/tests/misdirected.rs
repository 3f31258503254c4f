//! Connections that lead to the wrong member, or that carry no data. Every kind of call must notice that.

use super::harness::*;
use super::snapshots::{outgrow, small_logs};

/// Whether the member `by` has refused a message that `from` sent to `to`.
fn is_refused(cluster: &Cluster, from: usize, to: usize, by: usize) -> bool {
    let refusal = (cluster.members[to].id, cluster.members[by].id);
    cluster.members[from].dialer.refusals.lock().contains(&refusal)
}

#[apply(story!)]
async fn forwarded_requests_and_read_indexes_tell_who_refused_them() {
    let cluster = Cluster::start(3).await;
    let [leader, follower, third] = cluster.roles().await;
    let consensus = &cluster.members[follower].consensus;
    cluster.misdirect(follower, leader, DATA, third);
    advance(MOMENT).await;
    consensus.writes.propose(put("k", "v")).await.unwrap_err();
    assert!(is_refused(&cluster, follower, leader, third));

    cluster.misdirect(follower, leader, DATA, leader);
    cluster.misdirect(follower, leader, HEARTBEATS, third);
    advance(MOMENT).await;
    cluster.members[follower].dialer.refusals.lock().clear();
    consensus.reads.read_index().await.unwrap_err();
    assert!(is_refused(&cluster, follower, leader, third));
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn snapshots_tell_who_refused_them() {
    let cluster = Cluster::with(3, small_logs()).await;
    let [leader, away, third] = cluster.roles().await;
    cluster.isolate(away);
    outgrow(&cluster, leader).await;
    cluster.misdirect(leader, away, SNAPSHOTS, third);
    cluster.rejoin(away);
    wait_for("the refusal", || is_refused(&cluster, leader, away, third).then_some(())).await;
    cluster.stop().await;
}

#[apply(story!)]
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
