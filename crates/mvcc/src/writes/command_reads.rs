//! What apply reads for the answers to commands, and how much work commands are.
//!
//! No answer changes the state. So a member reads only for the callers that it answers, and leaves what is large to a
//! scan, which sees the state at the operation's place in its transaction.

use bytes::Bytes;
use setstone_types::mvcc::prefix_end;

use super::entry_run::EntryRun;
use super::treatment::{Deferred, Treatment};
use crate::command::{Command, Range, Txn, TxnOp};
use crate::key_index::index::Span;
use crate::key_index::prefix_limits::LimitCommand;
use crate::lease::LeaseCommand;
use crate::limits::Threshold;
use crate::refusal::Refusal;
use crate::reply::{Deleted, OperationResult, Outcome, RangeResult, TxnResult};
use crate::{KeyValue, State};

impl EntryRun<'_> {
    /// Returns the result of a range for the answer. It may lack its pairs; see [`Treatment`].
    pub(crate) fn answer(&mut self, range: &Range) -> Result<RangeResult, Refusal> {
        let without_pairs = RangeResult { revision: self.newest(), ..RangeResult::default() };
        let (span, most) = (Span::new(&range.key, &range.range_end), Threshold::ApplyReadKeys);
        let mut allowance = match self.answering.treatment {
            Treatment::Silent | Treatment::Void => return Ok(without_pairs),
            Treatment::Whole => usize::MAX,
            Treatment::Bounded if most.is_exceeded_by(self.state.visits(span, most.get() + 1)) => 0,
            Treatment::Bounded => self.answering.allowance,
        };
        let before = allowance;
        let result = self.view().range_within(range, &mut allowance)?;
        self.answering.allowance = self.answering.allowance.saturating_sub(before - allowance);
        if result.is_none() {
            Threshold::ApplyReadBytes.note_crossed_if(|| before > 0);
            let scan = self.state.scan_after(range.clone(), self.subs);
            let (request, place) = (self.position as usize, self.answering.place);
            self.answering.deferred.push(Deferred { request, place, scan });
        }
        Ok(result.unwrap_or(without_pairs))
    }

    /// Returns the pairs that a write is about to replace or delete. They may be left to a scan.
    pub(crate) fn previous(&mut self, key: &Bytes, range_end: &Bytes) -> Result<RangeResult, Refusal> {
        self.answer(&Range { key: key.clone(), range_end: range_end.clone(), ..Range::default() })
    }
}

/// A result that may lack pairs.
pub trait Fill: Send {
    /// Calls `next` for each put, delete and range, in the order of their places, and takes the pairs that it returns.
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>);
}

impl Fill for RangeResult {
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>) {
        if let Some(found) = next() {
            *self = found;
        }
    }
}

/// The result of a put.
impl Fill for Option<KeyValue> {
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>) {
        if let Some(mut found) = next() {
            *self = found.kvs.pop();
        }
    }
}

impl Fill for Deleted {
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>) {
        if let Some(found) = next() {
            self.previous = found.kvs;
        }
    }
}

impl Fill for TxnResult {
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>) {
        self.outcomes.iter_mut().for_each(|result| result.fill(next));
    }
}

impl Fill for OperationResult {
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>) {
        match self {
            Self::Put(previous) => previous.fill(next),
            Self::DeleteRange(deleted) => deleted.fill(next),
            Self::Range(range) => range.fill(next),
            Self::Txn(txn) => txn.fill(next),
        }
    }
}

impl Fill for Outcome {
    fn fill(&mut self, next: &mut dyn FnMut() -> Option<RangeResult>) {
        match self {
            Self::Put(previous) => previous.fill(next),
            Self::DeleteRange(deleted) => deleted.fill(next),
            Self::Txn(txn) => txn.fill(next),
            Self::Compact
            | Self::Granted { .. }
            | Self::Lease
            | Self::Lifetime(_)
            | Self::Cluster
            | Self::Alarms(_)
            | Self::Admitted(_)
            | Self::Auth
            | Self::Authenticated { .. } => {}
        }
    }
}

impl State {
    /// Returns the number of keys that `command` may delete or compare, up to `most`. `with_ranges` adds the keys that
    /// it may read for its answer.
    pub fn keys_visited(&self, command: &Command, with_ranges: bool, most: usize) -> usize {
        let of_lease = |id: i64| self.leases.get(id).map_or(0, crate::lease::Lease::key_count);
        let keys = match command {
            Command::DeleteRange(delete) => self.visits(Span::new(&delete.key, &delete.range_end), most),
            Command::Txn(txn) => self.keys_of_txn(txn, with_ranges, most),
            Command::Lease(LeaseCommand::Revoke { id }) => of_lease(*id),
            Command::Lease(LeaseCommand::Expire { leases, .. }) => {
                leases.iter().map(|(id, _)| of_lease(*id)).sum()
            }
            // Its end builds the leases of a whole content.
            Command::Restore(crate::restore::RestoreCommand::End { .. }) => most,
            // A new limit counts the keys of its prefix.
            Command::Restore(crate::restore::RestoreCommand::Portion(portion))
                if portion.limits.is_some() =>
            {
                most
            }
            Command::Limit(LimitCommand::Set(limit)) => {
                self.visits(Span::new(&limit.prefix, &prefix_end(&limit.prefix)), most)
            }
            Command::Put(_)
            | Command::Limit(LimitCommand::Remove(_))
            | Command::Compact(_)
            | Command::Lease(LeaseCommand::Grant { .. } | LeaseCommand::Checkpoint { .. })
            | Command::Cluster(_)
            | Command::Auth(_)
            | Command::Restore(_) => 0,
        };
        keys.min(most)
    }

    /// Returns the number of keys that both branches of a transaction may visit, up to `most`.
    pub fn keys_of_txn(&self, txn: &Txn, with_ranges: bool, most: usize) -> usize {
        let mut keys = 0;
        for compare in &txn.compares {
            keys += self.visits(Span::new(&compare.key, &compare.range_end), most - keys);
        }
        for op in txn.success.iter().chain(&txn.failure) {
            keys += match op {
                TxnOp::Range(range) if with_ranges => {
                    self.visits(Span::new(&range.key, &range.range_end), most - keys)
                }
                TxnOp::Range(_) | TxnOp::Put(_) => 0,
                TxnOp::DeleteRange(delete) => {
                    self.visits(Span::new(&delete.key, &delete.range_end), most - keys)
                }
                TxnOp::Txn(nested) => self.keys_of_txn(nested, with_ranges, most - keys),
            };
        }
        keys
    }

    /// Returns the number of keys that a walk through `span` visits, up to `most`. Deleted keys count too.
    fn visits(&self, span: Span<'_>, most: usize) -> usize {
        match span {
            Span::One(_) => most.min(1),
            span => self.index.entries(span).take(most).count(),
        }
    }
}

impl Command {
    /// Returns whether the answer can hold a pair.
    pub fn returns_pairs(&self) -> bool {
        match self {
            Self::Put(put) => put.prev_kv,
            Self::DeleteRange(delete) => delete.prev_kv,
            Self::Txn(txn) => returns_pairs(txn),
            Self::Compact(_)
            | Self::Lease(_)
            | Self::Cluster(_)
            | Self::Auth(_)
            | Self::Restore(_)
            | Self::Limit(_) => false,
        }
    }

    /// Returns whether this command may change the cluster state.
    pub fn is_of_cluster(&self) -> bool {
        match self {
            Self::Cluster(_) | Self::Restore(_) => true,
            Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Txn(_)
            | Self::Compact(_)
            | Self::Lease(_)
            | Self::Limit(_)
            | Self::Auth(_) => false,
        }
    }

    /// Returns whether the work of this command can grow with the store.
    pub fn may_visit_many(&self) -> bool {
        match self {
            Self::DeleteRange(delete) => !delete.range_end.is_empty(),
            Self::Txn(txn) => has_spans(txn),
            Self::Lease(LeaseCommand::Revoke { .. } | LeaseCommand::Expire { .. })
            | Self::Restore(_)
            | Self::Limit(_) => true,
            Self::Put(_) | Self::Compact(_) | Self::Lease(_) | Self::Cluster(_) | Self::Auth(_) => false,
        }
    }
}

/// Returns whether a condition or an operation names a range of keys instead of one.
pub fn has_spans(txn: &Txn) -> bool {
    txn.compares.iter().any(|compare| !compare.range_end.is_empty())
        || txn.success.iter().chain(&txn.failure).any(|op| match op {
            TxnOp::Range(range) => !range.range_end.is_empty(),
            TxnOp::Put(_) => false,
            TxnOp::DeleteRange(delete) => !delete.range_end.is_empty(),
            TxnOp::Txn(nested) => has_spans(nested),
        })
}

/// Returns whether the answer can hold a pair, whichever branch runs.
pub fn returns_pairs(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        TxnOp::Range(range) => !range.count_only,
        TxnOp::Put(put) => put.prev_kv,
        TxnOp::DeleteRange(delete) => delete.prev_kv,
        TxnOp::Txn(nested) => returns_pairs(nested),
    })
}
