//! A leader's statement of whether it has a majority, and without which members it still has one (`docs/design/links.md`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::majority::is_majority;
use crate::identity::NodeId;
use crate::limits;
use crate::proto::peer;

/// Returns the `members` without which the `supporters` of a leader are a majority of its `voters`.
pub(in crate::raft) fn spared(
    voters: &[BTreeSet<NodeId>],
    members: impl Iterator<Item = NodeId>,
    supporters: &[NodeId],
) -> Vec<NodeId> {
    members.filter(|member| is_majority(voters, |id| id != *member && supporters.contains(&id))).collect()
}

#[derive(Debug)]
struct Statement {
    leader: NodeId,
    spared: Vec<NodeId>,
    lacks_quorum: bool,
    at: Instant,
}

/// The last statement that this member has made, or got in a heartbeat. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastStatement(Arc<Mutex<Option<Statement>>>);

impl LastStatement {
    pub(crate) fn note(&self, leader: NodeId, spared: Vec<NodeId>, lacks_quorum: bool) {
        *self.0.lock() = Some(Statement { leader, spared, lacks_quorum, at: Instant::now() });
    }

    /// Returns whether `leader` has last stated that it has no quorum. That does not expire, because such a leader holds
    /// back its heartbeats, and goes on sending entries.
    pub(crate) fn lacks_quorum(&self, leader: NodeId) -> bool {
        self.0.lock().as_ref().is_some_and(|last| last.leader == leader && last.lacks_quorum)
    }

    /// Returns the ids for a heartbeat of `leader`; none unless it has just made the statement.
    pub(crate) fn made_by(&self, leader: NodeId) -> Vec<u64> {
        let last = self.0.lock();
        let fresh =
            last.iter().filter(|last| last.leader == leader && last.at.elapsed() < limits::ELECTION_MAX);
        fresh.flat_map(|last| &last.spared).map(|id| id.0).collect()
    }

    /// Returns whether the statement spares `member`, and was made within `span`.
    pub(crate) fn spares(&self, member: NodeId, span: Duration) -> bool {
        self.0.lock().as_ref().is_some_and(|last| last.at.elapsed() < span && last.spared.contains(&member))
    }

    /// Returns the statement in the form in which a member passes it on.
    pub(crate) fn to_wire(&self) -> Option<peer::Statement> {
        self.0.lock().as_ref().map(|last| peer::Statement {
            spared: last.spared.iter().map(|id| id.0).collect(),
            age_micros: last.at.elapsed().as_micros() as u64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_spared_if_the_other_supporters_are_a_majority_of_each_set() {
        let of = |voters: &[&[u64]], supporters: &[u64]| {
            let voters: Vec<_> = voters.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
            let supporters: Vec<_> = supporters.iter().copied().map(NodeId).collect();
            spared(&voters, (1..4).map(NodeId), &supporters).iter().map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(of(&[&[0, 1, 2]], &[0, 1, 2]), [1, 2, 3]);
        assert_eq!(of(&[&[0, 1, 2]], &[0, 1]), [2, 3]);
        assert_eq!(of(&[&[0, 1, 2]], &[0, 3]), [0; 0]);
        assert_eq!(of(&[&[0, 1, 2], &[0, 1, 3]], &[0, 1, 2]), [2, 3]);
    }
}
