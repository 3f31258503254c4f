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
