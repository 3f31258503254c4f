//! Heartbeats and read indexes, on streams and with peers that have none.

use super::harness::*;
use crate::core::proto::confirmations::confirmations_client::ConfirmationsClient;
use crate::core::raft::peers::connections::LeaderDialogue;
use crate::core::raft::peers::dialogue::Dialogue;

/// Lets a follower ask the leader for a read index.
async fn read_index(cluster: &Cluster, dialogue: &mut LeaderDialogue) {
    let [leader, follower, _] = cluster.roles().await.map(|member| &cluster.members[member]);
    follower.consensus.inner.peers.read_index(leader.id, dialogue).await.unwrap();
}

#[apply(story!)]
async fn a_stream_that_broke_while_it_was_idle_fails_no_read() {
    let (cluster, mut dialogue) = (Cluster::start(3).await, None);
    let [leader, follower, _] = cluster.roles().await;
    read_index(&cluster, &mut dialogue).await;
    let Some((_, Dialogue::Open(_, answers))) = &mut dialogue else { panic!("no stream is open") };
    cluster.reset(follower, leader, HEARTBEATS);
    soon(answers.message()).await.unwrap_err();
    advance(MOMENT).await;
    read_index(&cluster, &mut dialogue).await;
    cluster.stop().await;
}

#[apply(story!)]
async fn peers_without_streams_get_calls() {
    let older = Setup { unknown_calls: Some("Confirmations"), ..Setup::default() };
    let (cluster, mut dialogue) = (Cluster::with(3, older).await, None);
    // The leader gives a read index only if its heartbeats are answered.
    read_index(&cluster, &mut dialogue).await;
    assert!(matches!(dialogue, Some((_, Dialogue::ByCalls))));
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
