//! Reads without a wait, for which only the sole voter is current without a read index (`docs/design/read.md`).
//!
//! The value comes only from the write buffer or the cache of pages. Any other case, and any error, goes to
//! the member's threads. So does a read during a stop, or before an earlier watch of its client has begun.

use std::sync::atomic::Ordering;

use openraft::async_runtime::watch::WatchReceiver;

use super::Reads;
use super::rule::{self, SoleVoter};
use crate::mvcc::command::{Range, RangeResult};
use crate::raft::types;

impl Reads {
    /// Reads one key if that needs no wait: neither for a lock, nor for the disk, nor for a read index. The member must
    /// have caught up since its start.
    pub(crate) fn get_cached(&self, range: &Range, is_linearizable: bool) -> Option<RangeResult> {
        if !range.range_end.is_empty() || is_linearizable && !self.is_current_alone() {
            return None;
        }
        self.core.machine().get_cached(range).filter(|_| !self.core.is_quarantined())
    }

    /// Returns whether a read of the applied state is linearizable from now on, because this member is the only voter.
    fn is_current_alone(&self) -> bool {
        self.sole_voter().is_some_and(rule::is_current_alone) && self.core.is_at_floor()
    }

    /// Returns `None` unless this member runs, leads, and is the only voter in its metrics.
    fn sole_voter(&self) -> Option<SoleVoter> {
        let metrics = self.core.raft().metrics();
        let is_alone = |voters: &[std::collections::BTreeSet<_>]| matches!(voters, [voters] if voters.len() == 1 && voters.contains(&self.core.id()));
        // A member of a larger cluster learns that here, without a lock of the log.
        if !is_alone(metrics.borrow_watched().membership_config.get_joint_config()) {
            return None;
        }
        // Before the metrics, which must have caught up with them.
        let (last, term) = (self.core.log().last()?, self.core.witnessed_term());
        let now = metrics.borrow_watched();
        let leads =
            now.state.is_leader() && now.running_state.is_ok() && !self.core.stopping().is_cancelled();
        if !leads || !is_alone(now.membership_config.get_joint_config()) {
            return None;
        }
        Some(SoleVoter {
            last: last.index,
            term,
            shown: now.last_log_index?,
            membership: now.membership_config.log_id().as_ref()?.index,
            has_learners: now.membership_config.nodes().nth(1).is_some(),
            committed: types::stored_log_id(now.local_committed.as_ref()?),
            answered: self.answered_early.load(Ordering::Acquire),
            applied: self.core.machine().applied()?.index,
        })
    }
}
