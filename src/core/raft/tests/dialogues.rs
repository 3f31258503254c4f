//! Heartbeats and read indexes, on streams and with peers that have none.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // Servers of the tests' own.

use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::harness::*;
use crate::core::proto::confirmations::confirmations_client::ConfirmationsClient;
use crate::core::raft::peers::connections::LeaderDialogue;
use crate::core::raft::peers::dialogue::Dialogue;
use crate::core::raft::{Lane, Service};

/// Asks the leader for a read index until it gives one. Returns the dialogue after that.
async fn after_read_index(cluster: &Cluster) -> LeaderDialogue {
    let ask = async {
        loop {
            let (leader, mut dialogue) = (cluster.leader().await, None);
            let peers = &cluster.members[(leader + 1) % 3].consensus.inner.peers;
            if peers.read_index(cluster.members[leader].id, &mut dialogue).await.is_ok() {
                return dialogue;
            }
        }
    };
    tokio::time::timeout(PATIENCE, ask).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_broke_while_it_was_idle_fails_no_read() {
    let cluster = Cluster::start(3).await;
    let mut dialogue = after_read_index(&cluster).await;
    let Some((leader, Dialogue::Open(_, answers))) = &mut dialogue else { panic!("no stream is open") };
    let (leader, follower) = (*leader, &cluster.members[(usize::from(leader.ordinal()) + 1) % 3]);
    cluster.net.cut_to(leader, [follower.id], true);
    cluster.net.cut_to(leader, [follower.id], false);
    tokio::time::timeout(PATIENCE, answers.message()).await.unwrap().unwrap_err();
    // This call makes the channel connect again.
    after_read_index(&cluster).await;

    let index = follower.consensus.inner.peers.read_index(leader, &mut dialogue).await;
    assert!(index.is_ok() || follower.consensus.leader() != Some(leader), "{index:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_without_streams_get_calls() {
    let (cluster, mut servers) = (Cluster::start(3).await, JoinSet::new());
    for member in &cluster.members {
        let (service, incoming) = (Service::new(), TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap());
        service.set(member.consensus.clone());
        for from in cluster.ids() {
            cluster.net.reroute(from, member.id, Lane::Heartbeat, incoming.local_addr().unwrap());
        }
        servers.spawn(Server::builder().add_service(service.raft_server()).serve_with_incoming(incoming));
    }
    for member in 0..3 {
        cluster.isolate(member, true);
        cluster.isolate(member, false);
    }
    // The leader gives a read index only if its heartbeats are answered.
    assert!(matches!(after_read_index(&cluster).await, Some((_, Dialogue::ByCalls))));
    servers.shutdown().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_without_a_question_is_ended() {
    let cluster = Cluster::start(1).await;
    let address = format!("http://{}", cluster.members[0].address);
    let channel = tonic::transport::Channel::from_shared(address).unwrap().connect_lazy();
    let opened = ConfirmationsClient::new(channel).read_indexes(futures::stream::pending()).await;
    assert_eq!(opened.map(drop).unwrap_err().code(), tonic::Code::DeadlineExceeded);
    cluster.stop().await;
}
