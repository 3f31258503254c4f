//! The streams of heartbeats, read indexes and terms.

use super::harness::*;
use crate::error::Error;
use crate::proto::confirmations::confirmations_client::ConfirmationsClient;

#[apply(story!)]
async fn a_stream_that_broke_while_it_was_idle_fails_no_read() {
    let cluster = Cluster::start(3).await;
    let [leader, follower, _] = cluster.roles().await;
    let reader = &cluster.members[follower].consensus;
    reader.reads.read_index().await.unwrap();
    cluster.reset(follower, leader, HEARTBEATS);
    advance(MOMENT).await;
    reader.reads.read_index().await.unwrap();
    cluster.stop().await;
}

#[apply(story!)]
async fn a_read_index_from_an_earlier_boot_of_the_leader_is_refused() {
    let cluster = Cluster::start(3).await;
    let [leader, follower, _] = cluster.roles().await.map(|member| &cluster.members[member]);
    follower.consensus.reads.read_index().await.unwrap();
    let (boot, boot_random) = leader.consensus.core.boot();
    follower.consensus.peers.boots().heard(leader.id, boot + 1, boot_random).unwrap();
    assert_eq!(follower.consensus.reads.read_index().await, Err(Error::NoLeader));
    cluster.stop().await;
}

#[apply(story!)]
async fn a_term_from_an_earlier_boot_of_a_witness_is_refused() {
    let cluster = Cluster::start(3).await;
    let [leader, witness, _] = cluster.roles().await.map(|member| &cluster.members[member]);
    let peers = &leader.consensus.peers.channels();
    assert_eq!(peers.term(witness.id).await, Some(witness.consensus.core.witnessed_term()));
    let (boot, boot_random) = witness.consensus.core.boot();
    leader.consensus.peers.boots().heard(witness.id, boot + 1, boot_random).unwrap();
    assert_eq!(peers.term(witness.id).await, None);
    cluster.stop().await;
}

#[apply(story!)]
async fn a_stream_without_a_question_is_ended() {
    let cluster = Cluster::start(1).await;
    let channel = cluster.outside.channel(cluster.members[0].address);
    let opened = ConfirmationsClient::new(channel).read_indexes(futures::stream::pending()).await;
    assert_eq!(opened.map(drop).unwrap_err().code(), tonic::Code::DeadlineExceeded);
    cluster.stop().await;
}
