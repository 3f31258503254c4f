//! Majorities of the voters. Pure.

use std::collections::BTreeSet;

use crate::identity::NodeId;

/// Returns whether the members for which `has` holds are a majority of each set of voters.
pub(in crate::raft) fn is_majority(voters: &[BTreeSet<NodeId>], has: impl Fn(NodeId) -> bool) -> bool {
    voters.iter().all(|set| set.iter().filter(|id| has(**id)).count() * 2 > set.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_membership_needs_a_majority_of_each_set() {
        let ids = |ordinals: &[u16]| ordinals.iter().map(|ordinal| NodeId::new(*ordinal, 1)).collect();
        let is = |voters: &[BTreeSet<NodeId>], members: &[u16]| {
            is_majority(voters, |id| members.contains(&id.ordinal()))
        };
        assert!(is(&[ids(&[0, 1, 2])], &[1, 2]) && !is(&[ids(&[0, 1, 2])], &[1, 7]));
        assert!(!is(&[ids(&[0, 1])], &[1]));
        assert!(!is(&[ids(&[0, 1, 2]), ids(&[0, 3, 4])], &[1, 2, 3]));
        assert!(is(&[ids(&[0, 1, 2]), ids(&[0, 1, 2, 3])], &[1, 2, 3]));
    }
}
