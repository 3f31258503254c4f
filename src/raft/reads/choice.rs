//! Which peers a leader asks to witness a read, and when. Pure. It decides what a read costs, and never what it returns.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::identity::NodeId;
use crate::limits;
use crate::raft::peers::majority::is_majority;
use crate::raft::peers::peer_state::Distance;

/// The voters that one round asks for their terms. It leaves out those that were late.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Choice {
    /// The nearest that make a majority with the leader.
    pub(super) first: Vec<NodeId>,
    /// Time after which the leader asks the `others` too.
    pub(super) patience: Duration,
    pub(super) others: Vec<NodeId>,
}

impl Choice {
    /// Chooses among `peers`, of which the nearest come first. Returns `None` if too few can be asked.
    pub(super) fn of(voters: &[BTreeSet<NodeId>], leader: NodeId, peers: &[Distance]) -> Option<Self> {
        let needed = |peers: &[&Distance]| {
            (0..=peers.len()).find(|count| {
                is_majority(voters, |id| id == leader || peers.iter().take(*count).any(|to| to.peer == id))
            })
        };
        let mut peers: Vec<_> =
            peers.iter().filter(|to| voters.iter().any(|set| set.contains(&to.peer))).collect();
        // A near peer that was late may be sound again, and a far one must not hold the read up then.
        let quickest = peers.iter().take(needed(&peers)?).map(|to| to.round_trip).max().unwrap_or_default();
        peers.retain(|to| !to.was_late);
        let mut first: Vec<_> = peers.iter().map(|to| to.peer).collect();
        let others = first.split_off(needed(&peers)?);
        Some(Self { first, patience: quickest + limits::WITNESS_PATIENCE, others })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(ordinal: u16, millis: u64, was_late: bool) -> Distance {
        Distance { peer: NodeId::new(ordinal, 1), round_trip: Duration::from_millis(millis), was_late }
    }

    #[test]
    fn the_patience_is_that_for_the_nearest_voters_also_if_they_were_late() {
        let id = |ordinal| NodeId::new(ordinal, 1);
        let patience = limits::WITNESS_PATIENCE + Duration::from_millis(5);
        for (was_late, first, others) in [(false, vec![id(1)], vec![id(2)]), (true, vec![id(2)], vec![])] {
            let peers = [peer(3, 1, false), peer(1, 5, was_late), peer(2, 300, false)];
            let choice = Choice::of(&[(0..3).map(id).collect()], id(0), &peers);
            assert_eq!(choice, Some(Choice { first, patience, others }));
        }
    }

    #[test]
    fn a_leader_asks_no_more_peers_than_a_majority_needs() {
        let ids =
            |ordinals: &[u16]| ordinals.iter().map(|ordinal| NodeId::new(*ordinal, 1)).collect::<Vec<_>>();
        let asks = |voters: &[&[u16]], peers: &[u16]| {
            let voters: Vec<_> = voters.iter().map(|set| ids(set).into_iter().collect()).collect();
            let peers: Vec<_> = peers.iter().map(|ordinal| peer(*ordinal, 1, false)).collect();
            Choice::of(&voters, NodeId::new(0, 1), &peers).map(|choice| choice.first)
        };
        assert_eq!(asks(&[&[0]], &[1]), Some(ids(&[])));
        assert_eq!(asks(&[&[0, 1, 2]], &[3, 2, 1]), Some(ids(&[2])), "3 is a spare");
        assert_eq!(asks(&[&[0, 1, 2, 3, 4]], &[4, 1, 2, 3]), Some(ids(&[4, 1])));
        assert_eq!(asks(&[&[0, 1, 2], &[0, 1, 3]], &[2, 3, 1]), Some(ids(&[2, 3])));
        assert_eq!(asks(&[&[1, 2, 3]], &[1, 2, 3]), Some(ids(&[1, 2])), "the leader has lost its vote");
        assert_eq!(asks(&[&[0, 1, 2]], &[3]), None);
    }
}
