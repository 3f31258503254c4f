//! What a leader sees of its cluster, and the changes that it can make. Values only: `plan` and `grant`
//! decide.

use std::collections::{BTreeMap, BTreeSet};

use super::facts::Desired;
use crate::identity::{Member, NodeId, Ordinal};
use crate::mvcc::cluster::{Admission, ByHand};

/// A leader's view of its cluster: the input of every membership decision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leading {
    /// Node id of the leader.
    pub id: NodeId,
    /// Voters: one set, or two during a joint change.
    pub configs: Vec<BTreeSet<NodeId>>,
    /// All members, learners included.
    pub members: BTreeSet<NodeId>,
    /// Whether this membership is committed.
    pub committed: bool,
    /// Members that answered within an election time-out, the leader included.
    pub answering: BTreeSet<NodeId>,
    /// Members whose log holds nearly all that the leader's does, the leader included.
    pub caught_up: BTreeSet<NodeId>,
    /// The last admitted disk of each ordinal.
    pub admissions: BTreeMap<Ordinal, Admission>,
    /// Desired size, as its source reports it now.
    pub desired: Desired,
    /// Maximum number of voters.
    pub max_voters: usize,
    /// Members that may be removed if their ordinal is outside the desired range. They asked to be retired,
    /// or did not answer in several consecutive checks.
    pub leaving: BTreeSet<NodeId>,
    /// Rules for members that are added and removed by hand; `None` in a `StatefulSet`.
    pub rules: Option<Rules>,
    /// Ordinals that were added or removed by hand.
    pub by_hand: BTreeMap<Ordinal, ByHand>,
    /// Name and addresses of each member, from the membership.
    pub described: BTreeMap<NodeId, Member>,
}

impl Leading {
    /// Returns the newest admitted disk of an ordinal.
    pub fn newest(&self, ordinal: Ordinal) -> Option<NodeId> {
        self.admissions.get(&ordinal).map(|admission| admission.id)
    }

    /// Returns the name of a member's pod, or its id if it has published no name.
    pub(in crate::membership) fn name(&self, id: NodeId) -> String {
        let named = self.described.get(&id).filter(|member| !member.name.is_empty());
        named.map_or_else(|| id.to_string(), |member| member.name.clone())
    }

    /// Returns whether a member answers and has caught up.
    pub(in crate::membership) fn is_fit(&self, id: NodeId) -> bool {
        self.answering.contains(&id) && self.caught_up.contains(&id)
    }

    /// Returns whether a majority of these voters answers and has caught up. Otherwise they could not commit
    /// the change that makes them voters.
    pub(in crate::membership) fn has_fit_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        2 * voters.iter().filter(|id| self.is_fit(**id)).count() > voters.len()
    }
}

/// Rules for members that are added and removed by hand, outside a `StatefulSet`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Refuse changes that would endanger the quorum as etcd counts it (`--strict-reconfig-check`).
    pub strict: bool,
    /// Maximum number of learners (`--max-learners`).
    pub max_learners: u32,
}

/// A membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Make these the voters, by a joint change. Former voters leave the cluster.
    Voters(BTreeSet<NodeId>),
    /// Make these the voters, by a joint change. Former voters stay as learners.
    Demote(BTreeSet<NodeId>),
    /// Remove these learners.
    Remove(BTreeSet<NodeId>),
    /// Hand leadership to one of these voters: before this leader loses its vote, for a preferred zone, or for a client.
    HandOver(BTreeSet<NodeId>),
    /// Admit no disk of this ordinal any more.
    Dismiss(Ordinal),
    /// Replace the name and addresses of a member in the membership.
    Describe(Member),
    /// Expect an added member that has not joined yet at these URLs.
    Expect(Ordinal, Vec<String>),
}
