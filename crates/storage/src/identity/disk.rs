//! Contents of the identity file. The state of a disk also depends on its log: `membership` combines the two.

use super::{ClusterId, Lineage, Membership, NodeId, Ordinal};

/// A boot: one start of a process on a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Boot {
    /// Number of this start. It is raised and fsynced before the process does anything else.
    pub number: u64,
    /// Random number, in memory only. It distinguishes two processes with the same boot number on copies of
    /// one disk.
    pub random: u64,
}

/// Purpose of an identity (docs/design/identity.md).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskState {
    /// A first bootstrap prepared the disk. Its voters are the disk's last membership until the log holds
    /// one.
    Prepared {
        /// The first members of the cluster.
        voters: Membership,
    },
    /// The disk asks a cluster for admission. Its log never held anything.
    Joining {
        /// Random number. The same nonce gets the same node id.
        nonce: u64,
    },
    /// The disk belongs or belonged to a member: the log or a snapshot holds a membership.
    Member,
    /// The disk belonged to a member and cannot belong to one again. Only `recover` can revert this.
    Lost {
        /// Why, for people.
        reason: String,
        /// Nonce with which the disk's successor asks for admission, once it has asked.
        successor: Option<u64>,
    },
}

/// What the identity file holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskIdentity {
    /// Cluster of the disk.
    pub cluster: ClusterId,
    /// Clusters that `cluster` replaced in recoveries.
    pub supersedes: Vec<ClusterId>,
    /// Incarnation of the ordinal's disk; 0 while joining.
    pub node_id: NodeId,
    /// Ordinal that the disk belongs to.
    pub ordinal: Ordinal,
    /// Purpose of the identity.
    pub state: DiskState,
    /// Number of the last boot.
    pub boot: u64,
    /// The last orderly stop.
    pub last_stop: Option<LastStop>,
}

/// Decision of a process at its stop, for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastStop {
    /// Number of the boot that ended.
    pub boot: u64,
    /// The decision.
    pub decided: String,
}

impl DiskIdentity {
    /// Returns the identity to store once the log or a snapshot holds a membership. The disk is a member from
    /// then on, and an empty log means a loss. `None` if nothing changes.
    pub fn settled(&self, log_holds_membership: bool) -> Option<Self> {
        match self.state {
            DiskState::Prepared { .. } | DiskState::Joining { .. } if log_holds_membership => {
                Some(Self { state: DiskState::Member, ..self.clone() })
            }
            _ => None,
        }
    }

    /// Returns the disk's cluster and the clusters that it replaced.
    pub fn lineage(&self) -> Lineage {
        Lineage { cluster: self.cluster, supersedes: self.supersedes.clone() }
    }

    /// Returns the identity to store when the disk is lost. Keeps the first reason.
    #[must_use]
    pub fn lost(&self, reason: impl Into<String>) -> Self {
        match self.state {
            DiskState::Lost { .. } => self.clone(),
            _ => Self { state: DiskState::Lost { reason: reason.into(), successor: None }, ..self.clone() },
        }
    }
}
