//! What a disk is and what it holds. Values only.

use std::collections::BTreeMap;
use std::fmt;

use crate::identity::{Boot, ClusterId, DiskIdentity, DiskState, Membership, NodeId, Ordinal};
use crate::mvcc::cluster::Mark;

/// State of a disk at the start of its pod (docs/design/identity.md).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum What {
    /// The data directory never held an identity.
    #[default]
    Blank,
    /// The disk holds the identity of a first bootstrap, and a log without a vote or an entry.
    Prepared,
    /// The disk holds an identity with a nonce. Its log never held anything.
    Joining,
    /// The disk holds an identity and a sound log.
    Member,
    /// The disk belonged to a member and cannot belong to one again.
    Lost {
        /// Reason, for people. Empty in the answer of another pod.
        reason: String,
    },
}

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Blank => "blank",
            Self::Prepared => "prepared",
            Self::Joining => "joining",
            Self::Member => "a member",
            Self::Lost { .. } => "lost",
        })
    }
}

/// A Raft vote, reduced to what disks are compared by. The order is Raft's order of votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    /// Term of the vote.
    pub term: u64,
    /// Node id of the candidate; 0 if there is none.
    pub node: u64,
}

/// Position of an entry in the log. The order is Raft's order of logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogId {
    /// Term in which a leader created the entry.
    pub term: u64,
    /// Index of the entry, from 1; 0 if there is none.
    pub index: u64,
}

/// Raft state on a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// The last vote.
    pub vote: Vote,
    /// The last log id: the higher of log and snapshot.
    pub last: LogId,
}

impl Held {
    /// Returns whether the disk never took part in consensus. A prepared disk with a vote or an entry is a
    /// member.
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

/// A disk's identity and contents, before consensus runs or while it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// State of the disk.
    pub what: What,
    /// Ordinal that the disk belongs to. Meaningless for a blank disk.
    pub ordinal: Ordinal,
    /// Cluster of the disk; 0 for a blank disk.
    pub cluster: ClusterId,
    /// Clusters that the disk's cluster replaced in recoveries.
    pub supersedes: Vec<ClusterId>,
    /// Node id of the disk; 0 for a blank or joining disk.
    pub node_id: NodeId,
    /// The current boot. A blank disk has boot number 0 and the random number of the process.
    pub boot: Boot,
    /// Raft state on the disk now.
    pub held: Held,
    /// Raft state on the disk when this boot began. Unknown for disks of other pods, where it equals
    /// [`Disk::held`].
    pub at_boot: Held,
    /// The last membership in the log or snapshot, committed or not. For a prepared disk, the voters of the
    /// first bootstrap.
    pub membership: Membership,
    /// Marks in the disk's state and log, by member.
    pub marks: BTreeMap<NodeId, Mark>,
    /// The newest boot that this process has seen of each member.
    pub seen: BTreeMap<NodeId, Boot>,
}

impl Disk {
    /// Creates the description of a disk without an identity.
    pub fn blank(random: u64) -> Self {
        Self { boot: Boot { number: 0, random }, ..Self::default() }
    }

    /// Describes a disk by its identity and its log. At the start of this boot the log holds `held`, and
    /// `membership` if it has one.
    pub fn from_identity(
        identity: &DiskIdentity,
        boot: Boot,
        held: Held,
        membership: Option<Membership>,
    ) -> Self {
        let (what, voters) = match &identity.state {
            DiskState::Prepared { voters } if held.is_nothing() => (What::Prepared, voters.clone()),
            DiskState::Prepared { voters } => (What::Member, voters.clone()),
            DiskState::Joining { .. } if held.is_nothing() => (What::Joining, Membership::default()),
            // An identity says "member" only once the log holds something, so this log was lost. The caller
            // stores that.
            DiskState::Member if held.is_nothing() => {
                (What::Lost { reason: "its log is empty".into() }, Membership::default())
            }
            DiskState::Joining { .. } | DiskState::Member => (What::Member, Membership::default()),
            DiskState::Lost { reason, .. } => (What::Lost { reason: reason.clone() }, Membership::default()),
        };
        Self {
            what,
            ordinal: identity.ordinal,
            cluster: identity.cluster,
            supersedes: identity.supersedes.clone(),
            node_id: identity.node_id,
            boot,
            held,
            at_boot: held,
            membership: membership.unwrap_or(voters),
            ..Self::default()
        }
    }

    /// Returns whether the disk holds an identity.
    pub fn has_identity(&self) -> bool {
        self.what != What::Blank
    }

    /// Returns whether the disk's cluster replaced `other` in a recovery.
    pub fn supersedes(&self, other: ClusterId) -> bool {
        self.has_identity() && self.supersedes.contains(&other)
    }

    /// Returns whether the disk is lost and cannot tell how much it holds, because its log is damaged or missing. Such a
    /// disk reports no vote and no entry, in every version; one that can tell has both, because it was a member.
    pub(crate) fn holds_unknown(&self) -> bool {
        matches!(self.what, What::Lost { .. }) && self.held.is_nothing()
    }

    /// Returns whether the disk was never in use. Such a disk may take part in a first bootstrap.
    pub fn is_fresh(&self) -> bool {
        matches!(self.what, What::Blank | What::Prepared)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_disk_is_depends_on_its_identity_and_its_log() {
        let voters = Membership { configs: vec![vec![NodeId(1)]], members: Vec::new() };
        let newer = Membership { configs: vec![vec![NodeId(2)]], members: Vec::new() };
        let voted = Held { vote: Vote { term: 1, node: 1 }, last: LogId::default() };
        let lost = |reason: &str| What::Lost { reason: reason.into() };
        let prepared = DiskState::Prepared { voters: voters.clone() };
        for (state, held, what) in [
            (prepared.clone(), Held::default(), What::Prepared),
            (prepared.clone(), voted, What::Member),
            (DiskState::Joining { nonce: 1 }, Held::default(), What::Joining),
            (DiskState::Joining { nonce: 1 }, voted, What::Member),
            (DiskState::Member, voted, What::Member),
            (DiskState::Member, Held::default(), lost("its log is empty")),
            (DiskState::Lost { reason: "damaged".into(), successor: None }, voted, lost("damaged")),
        ] {
            let identity = DiskIdentity {
                cluster: ClusterId(1),
                supersedes: Vec::new(),
                node_id: NodeId(1),
                ordinal: 0,
                state,
                boot: 1,
                last_stop: None,
            };
            let disk = Disk::from_identity(&identity, Boot::default(), held, None);
            assert_eq!(disk.what, what, "{identity:?} {held:?}");
            // The voters that it was given are its last membership until the log holds one.
            let given = if identity.state == prepared { voters.clone() } else { Membership::default() };
            assert_eq!(disk.membership, given);
            let disk = Disk::from_identity(&identity, Boot::default(), held, Some(newer.clone()));
            assert_eq!(disk.membership, newer);
        }
    }
}
