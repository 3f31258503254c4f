//! Replicated cluster state that is not a key: marks, admissions, desired size, event log, alarms and members
//! added by hand. Marks and admissions are explained in docs/design/identity.md. This module contains values;
//! `admission` and `by_hand` change them.

use std::collections::{BTreeMap, BTreeSet};

use super::alarm::{AlarmCommand, Alarms, StoredAlarm};
use super::conditions::ConditionChange;
pub use super::event_log::{ClusterEvent, EventLog};
use super::timeline::Timeline;
use crate::identity::{Level, MemberIds, NodeId, Ordinal, OrdinalRange};
use crate::limits::PEERS;

/// Change of the cluster state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterCommand {
    /// Records what members have acknowledged as durable.
    Marks(Vec<(NodeId, Mark)>),
    /// Gives a disk the node id under which it may join.
    Admit {
        /// Ordinal of the disk's pod.
        ordinal: Ordinal,
        /// Random number by which the disk identifies itself until it has an id; never 0.
        nonce: u64,
    },
    /// Sets the desired pods.
    Resize(OrdinalRange),
    /// Adds an event to the event log.
    Note(ClusterEvent),
    /// Raises the level of the cluster: every member can read it, and may write its additions from here on.
    RaiseLevel {
        /// The new level. A level that is not above the cluster's changes nothing.
        level: Level,
        /// Event to log if the level is raised.
        event: ClusterEvent,
    },
    /// Raises the store's revision by this number, after a recovery or a forced promotion. Acknowledged writes
    /// may be lost. The jump keeps revisions that clients have seen from being given to other writes. Clients
    /// that continue from an older revision learn that it was compacted.
    RaiseRevision(u32),
    /// Raises or disarms an alarm.
    Alarm(AlarmCommand),
    /// Adds a member that may join (etcd's `MemberAdd`, outside a `StatefulSet`).
    Add(Adding),
    /// Stops admitting disks of this ordinal (etcd's `MemberRemove`, outside a `StatefulSet`).
    Dismiss(Ordinal),
    /// Changes the URLs at which a member is expected that was added and has not joined (etcd's
    /// `MemberUpdate`).
    Expect {
        /// Ordinal of the member.
        ordinal: Ordinal,
        /// Peer URLs of the member.
        peer_urls: Vec<String>,
    },
    /// Gives a new cluster member ids of its own. Only its first entries have this command.
    SetMemberIds(MemberIds),
    /// Begins a timeline of uploads. Its fork is lowered to the revision of the store.
    BeginTimeline(Timeline),
    /// Changes a condition, and logs the event.
    Condition(Box<ConditionChange>, Option<ClusterEvent>),
}

/// Error for a desired size above the maximum size of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} pods are too many; the maximum is {PEERS}")]
pub struct TooManyPods(u32);

impl ClusterCommand {
    /// Returns the command that sets the desired pods to the first `size` ordinals.
    ///
    /// # Errors
    /// [`TooManyPods`] if `size` is above [`PEERS`].
    pub fn resize(size: u32) -> Result<Self, TooManyPods> {
        let fits = u16::try_from(size).ok().filter(|size| usize::from(*size) <= PEERS);
        let size = fits.ok_or(TooManyPods(size))?;
        Ok(Self::Resize(OrdinalRange { start: 0, size }))
    }
}

/// Log position and vote that one member has acknowledged as durable. A disk that holds less was rolled back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// Boot in which the member acknowledged it.
    pub boot: u64,
    /// Term of the member's vote.
    pub vote_term: u64,
    /// Node that the vote is for; 0 if there is none.
    pub vote_node: u64,
    /// Term of the member's last log entry.
    pub log_term: u64,
    /// Index of the member's last log entry.
    pub log_index: u64,
}

impl Mark {
    /// Returns whether this mark is below `other`: its vote is lower, or the votes are equal and its last log
    /// entry is lower.
    pub fn is_below(&self, other: &Self) -> bool {
        self.order() < other.order()
    }

    fn order(&self) -> (u64, u64, u64, u64) {
        (self.vote_term, self.vote_node, self.log_term, self.log_index)
    }
}

/// Progress of the newest disk of an ordinal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Standing {
    /// The disk was admitted, and no membership contains it yet.
    #[default]
    Admitted = 0,
    /// A membership contained the disk, but never as a voter.
    Learner = 1,
    /// A membership contained the disk as a voter.
    Voter = 2,
    /// A membership contained the disk, and a later one does not. The disk never comes back under this id.
    Removed = 3,
}

impl Standing {
    pub(crate) fn from_number(number: u64) -> Option<Self> {
        [Self::Admitted, Self::Learner, Self::Voter, Self::Removed]
            .into_iter()
            .find(|standing| *standing as u64 == number)
    }
}

/// Newest admitted disk of an ordinal. Every lower id of the ordinal that is not a member counts as removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Admission {
    /// Node id of the disk.
    pub id: NodeId,
    /// Random number that the disk sent when it asked to join; 0 for the disks of the first bootstrap.
    pub nonce: u64,
    /// Progress of the disk.
    pub standing: Standing,
}

/// Last change that an operator made to an ordinal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ByHand {
    /// The ordinal was added, and has not been removed since.
    Added(Added),
    /// The ordinal was removed. No disk of it is admitted any more.
    Dismissed,
}

/// A member that was added by hand.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Added {
    /// URLs at which the member is expected.
    pub peer_urls: Vec<String>,
    /// Whether the member is a learner until it is promoted.
    pub learner: bool,
}

/// Parameters of `MemberAdd`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Adding {
    /// URLs at which the member will be reachable.
    pub peer_urls: Vec<String>,
    /// Whether the member stays a learner until it is promoted.
    pub learner: bool,
    /// Maximum number of learners that were added and not promoted yet, including this one.
    pub most_learners: u32,
}

/// Replicated cluster state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// Marks by member. A mark is never replaced by a lower one.
    pub marks: BTreeMap<NodeId, Mark>,
    /// Admissions by ordinal.
    pub admissions: BTreeMap<Ordinal, Admission>,
    /// Desired pods, as set by an operator or as last read from Kubernetes by a leader.
    pub desired: Option<OrdinalRange>,
    /// Level that every member can read.
    pub level: Level,
    /// Log of the members' decisions, for people.
    pub events: EventLog,
    /// Raised alarms.
    pub alarms: Alarms,
    /// Ordinals that were added or dismissed by hand; empty in a `StatefulSet`.
    pub by_hand: BTreeMap<Ordinal, ByHand>,
}

/// Items of the cluster state that changed and must be written to the engine.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools)] // One for each single item.
pub struct Touched {
    pub(crate) marks: BTreeSet<NodeId>,
    pub(crate) admissions: BTreeSet<Ordinal>,
    pub(crate) desired: bool,
    pub(crate) level: bool,
    pub(crate) member_ids: bool,
    pub(crate) timeline: bool,
    pub(crate) conditions: bool,
    pub(crate) events: BTreeSet<u64>,
    pub(crate) alarms: BTreeSet<StoredAlarm>,
    pub(crate) by_hand: BTreeSet<Ordinal>,
}
