//! Execution of transactions, in the order of etcd:
//! 1. All compares are evaluated against the state before the transaction, including those of nested
//!    transactions. This determines the branches that run.
//! 2. The operations of these branches, and only those, are checked.
//! 3. They run in order, and each sees the writes of the earlier ones.

use super::entry_run::EntryRun;
use super::view::View;
use crate::command::{Compare, CompareResult, Operand, Range, Txn, TxnOp};
use crate::key_index::index::Span;
use crate::key_index::versions::Found;
use crate::reads::range_rules::key_only;
use crate::reads::scan::Scan;
use crate::records::history::History;
use crate::refusal::Refusal;
use crate::reply::{OperationResult, RangeResult, Rejection, TxnResult};
use crate::rules::net_effect::NetEffect;
use crate::{KeyValue, State};

impl View<'_> {
    /// Reads a range, and subtracts its size from `allowance`. Returns `None` if that is used up before the end.
    pub(super) fn range_within(
        &mut self,
        range: &Range,
        allowance: &mut usize,
    ) -> Result<Option<RangeResult>, Refusal> {
        if *allowance == 0 {
            return Ok(None);
        }
        let mut plan = self.state.plan_range_at(range, self.newest)?;
        while !plan.is_done() && *allowance > 0 {
            plan.step_by(1, &mut |revision| {
                let pair = self.read(revision)?;
                *allowance = allowance.saturating_sub(size_of_val(&pair) + pair.key.len() + pair.value.len());
                Ok(pair)
            })?;
        }
        Ok(plan.is_done().then(|| plan.finish()))
    }

    /// Determines which branches run: that of this transaction, then those of the transactions nested in it,
    /// in order. Each transaction precedes the ones nested in it.
    fn path(&mut self, txn: &Txn, path: &mut Vec<bool>) -> Result<(), Refusal> {
        let mut holds = true;
        for compare in &txn.compares {
            if !self.compare(compare)? {
                holds = false;
                break;
            }
        }
        path.push(holds);
        for op in branch(txn, holds) {
            if let TxnOp::Txn(nested) = op {
                self.path(nested, path)?;
            }
        }
        Ok(())
    }

    fn check(&self, txn: &Txn, path: &mut impl Iterator<Item = bool>) -> Result<(), Refusal> {
        for op in branch(txn, path.next().unwrap_or_default()) {
            match op {
                TxnOp::Range(range) => self.state.check_range(range, self.newest)?,
                TxnOp::Put(put) => self.check_put(put)?,
                TxnOp::DeleteRange(_) => {}
                TxnOp::Txn(nested) => self.check(nested, path)?,
            }
        }
        Ok(())
    }

    /// Returns whether `compare` holds for every key of its range. If the range is empty, a compare of values
    /// is always false, and every other field counts as 0.
    fn compare(&mut self, compare: &Compare) -> Result<bool, Refusal> {
        let span = Span::new(&compare.key, &compare.range_end);
        let mut any = false;
        for (_, found) in self.state.index.range(span, self.newest) {
            any = true;
            if !self.compare_one(compare, found)? {
                return Ok(false);
            }
        }
        Ok(any || holds_without_keys(compare))
    }

    fn compare_one(&mut self, compare: &Compare, found: Found) -> Result<bool, Refusal> {
        let pair = if needs_record(compare) { self.read(found.modified)? } else { key_only(&[], &found) };
        Ok(holds_for(compare, &pair))
    }
}

/// Returns whether the condition holds for a range without keys.
pub fn holds_without_keys(compare: &Compare) -> bool {
    !matches!(compare.operand, Operand::Value(_)) && holds_for(compare, &KeyValue::default())
}

/// Returns whether the condition holds for one pair.
pub fn holds_for(compare: &Compare, pair: &KeyValue) -> bool {
    let ordering = match &compare.operand {
        Operand::Version(operand) => pair.version.cmp(operand),
        Operand::Create(operand) => pair.create_revision.cmp(operand),
        Operand::Mod(operand) => pair.mod_revision.cmp(operand),
        Operand::Value(operand) => pair.value.cmp(operand),
        Operand::Lease(operand) => pair.lease.cmp(operand),
    };
    holds(compare.result, ordering)
}

/// Returns whether the condition needs more of a pair than the index has.
fn needs_record(compare: &Compare) -> bool {
    matches!(compare.operand, Operand::Value(_) | Operand::Lease(_))
}

fn holds(result: CompareResult, ordering: std::cmp::Ordering) -> bool {
    match result {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::NotEqual => ordering.is_ne(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
    }
}

fn branch(txn: &Txn, succeeded: bool) -> &[TxnOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

/// Adds the writes of the branches that run.
fn add_writes<'a>(txn: &'a Txn, path: &mut impl Iterator<Item = bool>, effect: &mut NetEffect<'a>) {
    for op in branch(txn, path.next().unwrap_or_default()) {
        match op {
            TxnOp::Range(_) => {}
            TxnOp::Put(put) => effect.put(put),
            TxnOp::DeleteRange(delete) => effect.delete(delete),
            TxnOp::Txn(nested) => add_writes(nested, path, effect),
        }
    }
}

impl EntryRun<'_> {
    pub(crate) fn txn(&mut self, txn: &Txn) -> Result<TxnResult, Rejection> {
        let mut path = Vec::with_capacity(1);
        let mut view = self.view();
        view.path(txn, &mut path)?;
        view.check(txn, &mut path.iter().copied())?;
        if !self.state.limits().is_empty() {
            let mut effect = NetEffect::new(&self.state.index);
            add_writes(txn, &mut path.iter().copied(), &mut effect);
            effect.check()?;
        }
        let mut result = self.execute(txn, &mut path.iter().copied())?;
        set_revision(&mut result, self.newest());
        Ok(result)
    }

    fn execute(&mut self, txn: &Txn, path: &mut impl Iterator<Item = bool>) -> Result<TxnResult, Refusal> {
        let succeeded = path.next().unwrap_or_default();
        let ops = branch(txn, succeeded);
        let mut outcomes = Vec::with_capacity(ops.len());
        for op in ops {
            // The operations passed their checks, so a refusal means that the engine cannot be read.
            outcomes.push(match op {
                TxnOp::Range(range) => OperationResult::Range(self.answer(range)?),
                TxnOp::Put(put) => OperationResult::Put(self.put(put)?),
                TxnOp::DeleteRange(delete) => OperationResult::DeleteRange(self.delete_range(delete)?),
                TxnOp::Txn(nested) => OperationResult::Txn(self.execute(nested, path)?),
            });
            self.answering.place += usize::from(!matches!(op, TxnOp::Txn(_)));
        }
        Ok(TxnResult { succeeded, revision: 0, outcomes })
    }
}

/// Sets the revision of `result` and of all nested results: the one after the whole transaction.
fn set_revision(result: &mut TxnResult, revision: i64) {
    result.revision = revision;
    for outcome in &mut result.outcomes {
        if let OperationResult::Txn(nested) = outcome {
            set_revision(nested, revision);
        }
    }
}

impl State {
    /// Runs a read-only transaction without the log. Returns `None` if its pairs have more than `allowance` bytes.
    ///
    /// This reads everything at once. Physical compaction must not run meanwhile, because `history` must not
    /// lose records.
    pub fn read_txn_within(
        &self,
        history: &dyn History,
        txn: &Txn,
        mut allowance: usize,
    ) -> Result<Option<TxnResult>, Refusal> {
        self.check_readable()?;
        let history = self.area.of(history);
        let mut view = View::new(self, &history, &[], self.revision);
        let mut path = Vec::with_capacity(1);
        view.path(txn, &mut path)?;
        view.check(txn, &mut path.iter().copied())?;
        let succeeded = path.first().copied().unwrap_or_default();
        let mut outcomes = Vec::new();
        for op in branch(txn, succeeded) {
            if let TxnOp::Range(range) = op {
                let Some(result) = view.range_within(range, &mut allowance)? else { return Ok(None) };
                outcomes.push(OperationResult::Range(result));
            }
        }
        Ok(Some(TxnResult { succeeded, revision: self.revision, outcomes }))
    }

    /// Begins a read-only transaction of any size.
    pub fn scan_txn(&self, txn: &Txn) -> Result<TxnScans, Refusal> {
        self.check_readable()?;
        let keys = |compare: &Compare| {
            let (key, range_end) = (compare.key.clone(), compare.range_end.clone());
            self.scan_after(
                Range { key, range_end, keys_only: !needs_record(compare), ..Range::default() },
                0,
            )
        };
        let scans = |ops: &[TxnOp]| {
            let ranges =
                ops.iter().filter_map(|op| if let TxnOp::Range(range) = op { Some(range) } else { None });
            ranges
                .map(|range| {
                    self.check_range(range, self.revision).map(|()| self.scan_after(range.clone(), 0))
                })
                .collect()
        };
        let compares = txn.compares.iter().map(keys).collect();
        Ok(TxnScans { compares, success: scans(&txn.success), failure: scans(&txn.failure) })
    }

    /// Checks the revision of a range. Unlike outside of a transaction, etcd accepts no negative revision here.
    fn check_range(&self, range: &Range, newest: i64) -> Result<(), Refusal> {
        if range.revision < self.compacted.min(0) {
            return Err(Refusal::Compacted);
        }
        self.revision_of(range, newest).map(drop)
    }
}

/// The reads of a read-only transaction, all at one revision.
#[derive(Debug)]
pub struct TxnScans {
    /// The keys of each condition.
    pub compares: Vec<Scan>,
    /// The ranges of each branch, or why the transaction is refused if that branch runs.
    pub success: Result<Vec<Scan>, Refusal>,
    pub failure: Result<Vec<Scan>, Refusal>,
}
