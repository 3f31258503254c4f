//! The values that `api` and the embedded client exchange with the replicated store, whose calls `gate` has.

pub(crate) mod backup;
pub(crate) mod partial;

use futures::stream::BoxStream;
pub use setstone_client::client::{EventInfo, MemberInfo, StoreHash};

use crate::error::Error;
use crate::identity::{ClusterId, NodeId};
use crate::proto::content::Item;
use crate::proto::standby::FeedResponse;

/// The progress of a member. The header of every answer is made from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Id of the cluster; 0 before the first bootstrap.
    pub cluster: ClusterId,
    /// Id of this member; 0 before the first bootstrap.
    pub member: NodeId,
    /// The leader. `None` if the leader has not sent anything within an election time-out, or if this member
    /// leads and no quorum has answered it for as long.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Index of the last entry that this member knows to be committed.
    pub committed_index: u64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Revision of the store.
    pub revision: i64,
    /// Revision up to which the history was compacted.
    pub compacted: i64,
    /// Number of leases.
    pub leases: usize,
    /// Number of keys that are attached to leases.
    pub lease_keys: usize,
    /// Whether this member is a learner.
    pub is_learner: bool,
    /// Whether an operator added this member as a learner and has not promoted it. Then it serves only what
    /// etcd's learners serve.
    pub is_held_back: bool,
    /// Why this member does not serve; `None` if it does.
    pub failure: Option<String>,
}

/// The parts of [`Position`] that are in the header of every answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Id of the cluster; 0 before the first bootstrap.
    pub cluster: ClusterId,
    /// Id of the member that answers; 0 before the first bootstrap.
    pub member: NodeId,
    /// The current term.
    pub term: u64,
}

impl From<&Position> for Origin {
    fn from(position: &Position) -> Self {
        Self { cluster: position.cluster, member: position.member, term: position.term }
    }
}

/// Disk space that a member uses, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUse {
    /// Files of the state engine, or the history with raw values if that is larger.
    pub state: u64,
    /// The part of `state` that the history occupies. The rest can be reused, and a defragmentation frees it.
    pub state_in_use: u64,
    /// Number of keys in the store, not bytes.
    pub keys: u64,
    /// Files of the log.
    pub log: u64,
    /// Files of the snapshots.
    pub snapshots: u64,
}

/// A question about a lease to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseQuestion {
    /// Id of the lease.
    pub id: i64,
    /// Whether to renew the lease before the answer.
    pub renew: bool,
}

/// Items of a content, in the order that `content.proto` states. After an error, a restore is abandoned.
pub type Items<'a> = BoxStream<'a, Result<Item, Error>>;

/// The changes of a store. An error is the last item.
pub(crate) type Feed = BoxStream<'static, Result<FeedResponse, Error>>;
