//! The types that openraft runs with: ids, nodes, entries, replies; and their conversions.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use openraft::alias::CommittedLeaderIdOf;
use openraft::raft::responder::Responder;
use tokio::sync::watch;

use crate::identity::{self, Member, NodeId};
use crate::mvcc::command::{Rejection, Reply};
use crate::seams::consensus;
use crate::storage;

/// The type parameters of openraft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = RequestBatch;
    type R = Replies;
    type NodeId = NodeId;
    // A follower clones its leader's node in each round of openraft's loop (`forward_to_leader`).
    type Node = Arc<PeerNode>;
    type Term = u64;
    // At most one leader per term, as in the Raft paper.
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Arc<PeerNode>>;
    type Payload = EntryPayload;
    type Entry = openraft::Entry<CommittedLeaderIdOf<Self>, Self::Payload>;
    type AsyncRuntime = consensus::Runtime;
    type Responder<T>
        = Callback<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type LogId = openraft::alias::LogIdOf<TypeConfig>;
/// openraft's view of this member and, on the leader, of its peers.
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;
/// A vote: term, candidate, and whether a quorum has granted it.
pub(crate) type Vote = openraft::alias::VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;
pub(crate) type CommittedLeaderId = openraft::alias::CommittedLeaderIdOf<TypeConfig>;
pub(crate) type EntryPayload = openraft::EntryPayload<RequestBatch, Membership>;
pub(crate) type Membership = openraft::Membership<NodeId, Arc<PeerNode>>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type ClientWriteResult = openraft::raft::ClientWriteResult<TypeConfig>;

/// A member in openraft's membership, without its id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerNode {
    /// Name of the pod.
    pub name: String,
    /// Host name and port of the peer service.
    pub peer_address: String,
    /// URLs of the client port.
    pub client_urls: Vec<String>,
}

/// The requests of one log entry. They are encoded once; the same bytes go to the disk, to the peers and to
/// apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestBatch {
    /// A `setstone.log.v1.Payload`.
    pub encoded: Bytes,
}

impl fmt::Display for RequestBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.encoded.len())
    }
}

/// The results of one log entry: one for each request, in order.
pub type Replies = Vec<Result<Reply, Rejection>>;

/// A function that openraft calls with the outcome of a proposal. When openraft stops, it may drop the
/// function without a call.
pub struct Callback<T>(Box<dyn FnOnce(T) + Send>);

impl<T> Callback<T> {
    pub(crate) fn new(call: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(call))
    }
}

impl<T: openraft::OptionalSend + 'static> Responder<TypeConfig, T> for Callback<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

pub(crate) fn log_id(id: storage::LogId) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(id.term), index: id.index }
}

pub(crate) fn stored_log_id(id: &LogId) -> storage::LogId {
    storage::LogId { term: id.leader_id.term, index: id.index }
}

pub(crate) fn vote(vote: storage::Vote) -> Vote {
    Vote {
        leader_id: LeaderId { term: vote.term, voted_for: NodeId(vote.node.unwrap_or_default()) },
        committed: vote.committed,
    }
}

pub(crate) fn stored_vote(vote: &Vote) -> storage::Vote {
    storage::Vote {
        term: vote.leader_id.term,
        node: Some(vote.leader_id.voted_for.0),
        committed: vote.committed,
    }
}

type Handle = openraft::Raft<TypeConfig, consensus::StateStorage>;

/// The handle of openraft.
#[derive(Clone)]
pub(crate) struct Raft {
    handle: Handle,
    leader_changes: watch::Receiver<()>,
}

impl Raft {
    /// Returns the handle, and the sender for [`Raft::leader_changes`].
    pub(crate) fn new(handle: Handle) -> (Self, watch::Sender<()>) {
        let (sender, leader_changes) = watch::channel(());
        (Self { handle, leader_changes }, sender)
    }

    /// Follows the changes of the vote and the leader from now on, until consensus stops. openraft's server metrics
    /// would wake the caller with each message of the leader (`last_leader_contact`).
    pub(crate) fn leader_changes(&self) -> watch::Receiver<()> {
        let mut changes = self.leader_changes.clone();
        changes.mark_unchanged();
        changes
    }
}

impl std::ops::Deref for Raft {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}

/// All members, with true for those that vote.
pub(crate) fn voting(membership: &Membership) -> BTreeMap<NodeId, bool> {
    let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
    membership.nodes().map(|(id, _)| (*id, voters.contains(id))).collect()
}

/// Returns a member in the form that openraft stores.
pub fn peer_node(member: Member) -> PeerNode {
    PeerNode { name: member.name, peer_address: member.peer_address, client_urls: member.client_urls }
}

/// Returns the nodes of a membership.
pub(crate) fn nodes(all: impl IntoIterator<Item = (NodeId, PeerNode)>) -> BTreeMap<NodeId, Arc<PeerNode>> {
    all.into_iter().map(|(id, node)| (id, Arc::new(node))).collect()
}

/// Returns a membership in the form that the rest of the crate uses.
pub(crate) fn identity_membership(membership: &Membership) -> identity::Membership {
    identity::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| voters.iter().copied().collect())
            .collect(),
        members: membership
            .nodes()
            .map(|(id, node)| Member {
                node_id: *id,
                name: node.name.clone(),
                peer_address: node.peer_address.clone(),
                client_urls: node.client_urls.clone(),
            })
            .collect(),
    }
}
