//! Membership changes that clients request. Values only: `grant` decides.

use super::leading::Change;
use crate::identity::NodeId;

/// A membership change that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedChange {
    /// Remove this member. If its ordinal is inside the desired range, this replaces the disk: the pod joins
    /// again as a new member.
    Remove(NodeId),
    /// Make this learner a voter.
    Promote(NodeId),
    /// Add a member, outside a `StatefulSet`.
    Add {
        /// Peer URLs of the new member.
        peer_urls: Vec<String>,
        /// Whether the member stays a learner until a client promotes it.
        learner: bool,
    },
    /// Change the name or the addresses of a member.
    Update(Update),
}

impl RequestedChange {
    /// Returns the member that the request is about; `None` for a new one.
    pub(in crate::membership) fn member(&self) -> Option<NodeId> {
        match self {
            Self::Remove(id) | Self::Promote(id) => Some(*id),
            Self::Update(update) => Some(update.id),
            Self::Add { .. } => None,
        }
    }
}

/// New name or addresses of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// The member.
    pub id: NodeId,
    /// New peer URLs. Empty if they stay the same.
    pub peer_urls: Vec<String>,
    /// New name and client URLs, which a member publishes at its start. `None` if they stay the same.
    pub published: Option<(String, Vec<String>)>,
}

/// Why a membership change is refused. The cases are those that etcd distinguishes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRefusal {
    /// The member does not exist.
    #[error("there is no such member")]
    NotMember,
    /// The member is already a voter.
    #[error("it votes already")]
    NotLearner,
    /// The member does not answer or has not caught up.
    #[error("it has not caught up")]
    NotCaughtUp,
    /// The remaining voters could not commit an entry.
    #[error("too few of the members that would be left answer and have caught up")]
    TooFew,
    /// The rules for the desired size or for added members forbid it; the reason.
    #[error("{0}")]
    Against(String),
    /// Another member uses one of the peer URLs.
    #[error("a peer URL is another member's")]
    UrlTaken,
    /// The cluster has the maximum number of learners.
    #[error("there are as many learners as there may be")]
    TooManyLearners,
    /// Too few members answer to make the change safe by etcd's rules.
    #[error("too few members answer")]
    Unhealthy,
    /// The change was not committed in time, but may still be committed; the reason.
    #[error("not committed: {0}")]
    NotCommitted(String),
    /// The change was proposed and its outcome is unknown, so the caller must not repeat it; the reason.
    #[error("it may have happened: {0}")]
    Unknown(String),
}

/// What the leader does about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Granted {
    /// The request is complete.
    Done,
    /// The leader makes this change next, then examines the request again.
    Next(Change),
    /// The leader added a member with this id.
    Added(NodeId),
}
