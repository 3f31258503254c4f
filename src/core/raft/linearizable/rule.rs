//! When a leader's commit index is a read index. Pure. `docs/design/read.md` has the proof, and `model_tests` checks it.

use std::collections::BTreeSet;

use crate::core::identity::NodeId;
use crate::core::raft::peers::majority::is_majority;
use crate::core::storage::LogId;

/// A member, and its term at some moment after the read began.
pub(super) type Witness = (NodeId, u64);

/// Returns the last committed entry, if this process leads and has committed it in its own term. Until then, a leader does
/// not know what its predecessors have committed.
pub(super) fn own_commit(led_term: Option<u64>, committed: Option<LogId>) -> Option<LogId> {
    committed.filter(|id| led_term == Some(id.term))
}

/// Returns whether metrics that show the commit of `committed` still hold, given the last entry and the term in the log.
/// Without a later entry, neither the commit index nor the membership can have changed.
pub(super) fn is_current(committed: LogId, last: Option<LogId>, term: u64) -> bool {
    last == Some(committed) && term == committed.term
}

/// Returns whether the witnesses prove that `leader` had no successor when the read began. It leads in `term`.
pub(super) fn confirms(voters: &[BTreeSet<NodeId>], (leader, term): Witness, witnesses: &[Witness]) -> bool {
    is_majority(voters, |id| id == leader || witnesses.iter().any(|(of, seen)| *of == id && *seen <= term))
}

/// Returns the first of `peers` that make a majority with the leader; `None` if all of them do not.
pub(super) fn enough(voters: &[BTreeSet<NodeId>], leader: NodeId, peers: &[NodeId]) -> Option<Vec<NodeId>> {
    let mut chosen = Vec::new();
    let mut voting = peers.iter().filter(|peer| voters.iter().any(|set| set.contains(peer)));
    while !is_majority(voters, |id| id == leader || chosen.contains(&id)) {
        chosen.push(*voting.next()?);
    }
    Some(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_asks_no_more_peers_than_a_majority_needs() {
        let ids =
            |ordinals: &[u16]| ordinals.iter().map(|ordinal| NodeId::new(*ordinal, 1)).collect::<Vec<_>>();
        let asks = |voters: &[&[u16]], peers: &[u16]| {
            let voters: Vec<_> = voters.iter().map(|set| ids(set).into_iter().collect()).collect();
            enough(&voters, NodeId::new(0, 1), &ids(peers))
        };
        assert_eq!(asks(&[&[0]], &[1]), Some(ids(&[])));
        assert_eq!(asks(&[&[0, 1, 2]], &[3, 2, 1]), Some(ids(&[2])), "3 is a spare");
        assert_eq!(asks(&[&[0, 1, 2, 3, 4]], &[4, 1, 2, 3]), Some(ids(&[4, 1])));
        assert_eq!(asks(&[&[0, 1, 2], &[0, 1, 3]], &[2, 3, 1]), Some(ids(&[2, 3])));
        assert_eq!(asks(&[&[1, 2, 3]], &[1, 2, 3]), Some(ids(&[1, 2])), "the leader has lost its vote");
        assert_eq!(asks(&[&[0, 1, 2]], &[3]), None);
    }
}
