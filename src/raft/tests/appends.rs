//! The requests that reach a peer, of those that openraft hands out.

use futures::StreamExt;
use openraft::RaftNetworkFactory;
use openraft::network::RPCOption;
use openraft::network::v2::RaftNetworkV2;
use openraft::raft::AppendEntriesRequest;

use super::harness::*;
use crate::limits;
use crate::raft::Sender;
use crate::raft::messages::boots::Boots;
use crate::raft::peers::network::Factory;
use crate::raft::peers::peer_state::PeerState;
use crate::raft::types::{self, PeerNode, TypeConfig};
use crate::storage::LogId;

#[apply(story!)]
async fn a_peer_behind_the_cut_is_not_called_and_a_stop_ends_the_stream() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (leader, follower) = (&cluster.members[leader], &cluster.members[(leader + 1) % 3]);
    leader.consensus.writes.propose(put("k", "v")).await.unwrap();
    cluster.converge().await;
    let (term, last) = {
        let position = leader.consensus.reads.position();
        (position.term, position.applied_index)
    };
    let (boot, boot_random) = leader.consensus.core.boot();
    let state = PeerState::default();
    let mut factory = Factory::new(
        Sender { cluster: CLUSTER, node: leader.id, boot, boot_random },
        leader.dialer.clone(),
        Boots::default(),
        (leader.consensus.core.log().clone(), leader.consensus.core.snapshots().clone()),
        leader.consensus.core.machine().clone(),
        state.clone(),
        crate::metrics::Metrics::new(),
    );
    let node =
        PeerNode { name: String::new(), peer_address: follower.address.to_string(), client_urls: Vec::new() };
    let mut peer = factory.new_client(follower.id, &node.into()).await;
    let without_entries = |end: u64| AppendEntriesRequest::<TypeConfig> {
        vote: types::Vote::new_committed(term, leader.id),
        prev_log_id: Some(types::log_id(LogId { term, index: end })),
        leader_commit: Some(types::log_id(LogId { term, index: last })),
        entries: Vec::new(),
    };
    let option = || RPCOption::new(std::time::Duration::from_secs(5));

    state.cut.send_replace(Some(last));
    let requests = futures::stream::iter([without_entries(last)]).chain(futures::stream::pending());
    let mut answers = peer.stream_append(requests, option()).await.unwrap();
    assert!(matches!(answers.next().await, Some(Ok(Ok(_)))));
    state.stopped.cancel();
    assert!(answers.next().await.is_none());
    drop(answers);

    let requests = [last - 1, last].map(without_entries);
    let refused = peer.stream_append(futures::stream::iter(requests), option()).await.err().unwrap();
    assert!(refused.to_string().contains("the log was cut"), "{refused}");
    cluster.stop().await;
}

/// A member refuses every call while it starts. The same entries in each attempt would fill its link.
#[apply(story!)]
async fn a_peer_that_refuses_the_stream_gets_no_entries() {
    const BYTES: usize = 100_000;
    let mut cluster = Cluster::start(3).await;
    let [leader, starting, _] = cluster.roles().await;
    cluster.members[starting].restart_with(Setup { unknown_calls: Some("Append"), ..Setup::default() }).await;
    let sent = || cluster.link(leader, starting, DATA, |link| link.requests.sent);
    let before = sent();
    cluster.members[leader].consensus.writes.propose(put("k", &"x".repeat(BYTES))).await.unwrap();
    advance(limits::PEER_REDIAL_MAX + limits::ELECTION_MAX).await;
    assert!((1..BYTES / 10).contains(&(sent() - before)), "{} bytes", sent() - before);
    cluster.members[starting].restart_with(Setup::default()).await;
    cluster.converge().await;
    cluster.stop().await;
}
