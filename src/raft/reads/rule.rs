//! When a leader's commit index is a read index. Pure. `docs/design/read.md` has the proof, and `model_tests` checks it.

use std::collections::BTreeSet;

use crate::identity::NodeId;
use crate::raft::peers::majority::is_majority;
use crate::storage::LogId;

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

/// What a leader knows whose metrics show it as the only voter. Entries are named by their indexes.
#[derive(Clone, Copy, Debug)]
pub(super) struct SoleVoter {
    /// The last entry in the log, read before the metrics.
    pub(super) last: u64,
    /// The term in the log.
    pub(super) term: u64,
    /// The last entry in the metrics.
    pub(super) shown: u64,
    /// The entry of their membership.
    pub(super) membership: u64,
    pub(super) has_learners: bool,
    pub(super) committed: LogId,
    /// The last entry whose write this member has answered before it applied it.
    pub(super) answered: u64,
    pub(super) applied: u64,
}

/// Returns whether the applied state has every write that any member has answered.
pub(super) fn is_current_alone(now: SoleVoter) -> bool {
    let has_no_open_change = now.shown >= now.last && now.membership <= now.committed.index;
    let has_own_commit = own_commit(Some(now.term), Some(now.committed)).is_some();
    // A learner can answer a write before the metrics show its commit.
    let answered_elsewhere = if now.has_learners { now.last } else { 0 };
    let has_applied_answers = now.applied >= now.committed.index.max(now.answered).max(answered_elsewhere);
    has_no_open_change && has_own_commit && has_applied_answers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_only_voter_needs_every_condition() {
        let committed = LogId { term: 3, index: 10 };
        let writing = SoleVoter {
            last: 11,
            term: 3,
            shown: 11,
            membership: 4,
            has_learners: false,
            committed,
            answered: 0,
            applied: 10,
        };
        assert!(is_current_alone(writing), "a write in flight is not answered yet");
        assert!(is_current_alone(SoleVoter { has_learners: true, last: 10, ..writing }));
        for (stale, why) in [
            (SoleVoter { shown: 10, ..writing }, "the entry may add a voter"),
            (SoleVoter { membership: 11, ..writing }, "the earlier voters may have a majority"),
            (SoleVoter { term: 4, ..writing }, "an earlier term may have committed more"),
            (SoleVoter { applied: 9, ..writing }, "a commit is not applied"),
            (SoleVoter { answered: 11, ..writing }, "a dismissed client has its answer"),
            (SoleVoter { has_learners: true, ..writing }, "a learner may have answered"),
        ] {
            assert!(!is_current_alone(stale), "{why}");
        }
    }
}
