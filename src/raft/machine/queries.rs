//! Reads of the applied state: ranges, read-only transactions, events and hashes. If a compaction or an
//! installed snapshot overtakes a read without a view, the read is repeated or fails.

use std::ops::{Bound, ControlFlow};
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::Machine;
use super::long_read::{self, LongRead};
use crate::budget::Share;
use crate::error::Error;
use crate::limits::Threshold;
use crate::mvcc::command::{OperationResult, Range, RangeResult, Refusal, Txn, TxnResult};
use crate::mvcc::{self, HashForm, History, HistoryError, Scan, State, WatchedKeys};
use crate::raft::machine::operations::Operations;
use crate::storage::Engine;

/// Number of records that a long range reads before it yields to other tasks.
const RANGE_STEP_RECORDS: usize = 512;

/// The records that an engine has in memory. Every other read fails, and so does that of a value in several records.
struct CachedHistory<'a>(&'a dyn Engine);

fn not_cached() -> HistoryError {
    HistoryError(String::new())
}

impl History for CachedHistory<'_> {
    fn get(&self, _: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        Err(not_cached())
    }

    fn floor(&self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        self.0.cached_floor(Bound::Included(key)).map_err(|_| not_cached())
    }

    fn scan(
        &self,
        _: &[u8],
        _: &[u8],
        _: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        Err(not_cached())
    }
}

impl Machine {
    /// Reads a range of one key without any wait. Returns `None` if the state is locked, if the value is not in memory, and
    /// in place of any error.
    pub(in crate::raft) fn get_cached(&self, range: &Range) -> Option<RangeResult> {
        let (mut plan, installs) = {
            let state = self.state.try_read()?;
            (state.plan_range(range).ok()?, self.readable().ok()?)
        };
        if !plan.step(&CachedHistory(&**self.engine()), 1).ok()? || self.readable().ok()? != installs {
            return None;
        }
        if let Some(metrics) = self.metrics() {
            metrics.store.ranges.inc();
        }
        Some(plan.finish())
    }

    /// Begins a read of a range of any size, or of the part that [`Scan::into_part`] describes.
    pub(crate) async fn list(&self, range: Range, part_bytes: Option<usize>) -> Result<LongRead, Error> {
        if let Some(metrics) = self.metrics() {
            metrics.store.ranges.inc();
        }
        self.wait_idle().await;
        let state = self.read_state();
        self.readable()?;
        let mut scan = state.scan(range)?;
        if let Some(bytes) = part_bytes {
            scan = scan.into_part(bytes);
        }
        Ok(LongRead::new(self.open_view(scan.revision()), [(0, scan)]))
    }

    /// Runs a read-only transaction of any size. If there is a reading, it has the ranges of the result.
    pub(in crate::raft) async fn list_txn(
        &self,
        txn: &Txn,
        share: &Share,
    ) -> Result<(TxnResult, Option<LongRead>), Error> {
        self.wait_idle().await;
        let most = Threshold::StepPairs.get();
        let is_short = |state: &State| state.keys_of_txn(txn, true, most) < most;
        if (!mvcc::has_spans(txn) || self.with_state(is_short))
            && let Some(result) = self.read_txn_within(txn, Threshold::StepBytes.get())?
        {
            return Ok((result, None));
        }
        let (scans, view, revision) = {
            let state = self.read_state();
            self.readable()?;
            let (scans, revision) = (state.scan_txn(txn)?, state.revision());
            let ranges = [&scans.success, &scans.failure].into_iter().flatten().flatten();
            let oldest = ranges.map(Scan::revision).fold(revision, i64::min);
            (scans, self.open_view(oldest), revision)
        };
        let mut succeeded = true;
        for compare in txn.compares.iter().zip(scans.compares) {
            succeeded = succeeded && long_read::holds(self, &view, compare, share).await?;
        }
        let ranges = if succeeded { scans.success } else { scans.failure }?;
        let outcomes = vec![OperationResult::Range(RangeResult::default()); ranges.len()];
        let result = TxnResult { succeeded, revision, outcomes };
        self.count_txn(txn, &result);
        Ok((result, Some(LongRead::new(view, ranges.into_iter().enumerate()))))
    }

    fn count_txn(&self, txn: &Txn, result: &TxnResult) {
        if let Some(metrics) = self.metrics() {
            Operations::of_txn(txn, result).count(&metrics.store);
        }
    }

    /// Reads a range of one key.
    pub(crate) async fn get(&self, range: &Range) -> Result<RangeResult, Error> {
        if let Some(metrics) = self.metrics() {
            metrics.store.ranges.inc();
        }
        loop {
            self.wait_idle().await;
            let (plan, compacted, installs) = {
                let state = self.read_state();
                let installs = self.readable()?;
                (state.plan_range(range)?, state.compacted(), installs)
            };
            let found = self.run_plan(plan).await;
            if self.installs.load(Ordering::Acquire) != installs {
                // The result mixes two states.
                continue;
            }
            match found {
                Err(Refusal::Compacted) if self.with_state(State::compacted) == compacted => {
                    return Err(self.mark_damaged());
                }
                // A compaction came between the plan and the read. The newest revision can be read again, a
                // named one is gone.
                Err(Refusal::Compacted) if range.revision <= 0 => {}
                Err(refusal) => return Err(self.refused(refusal)),
                Ok(result) => return Ok(result),
            }
        }
    }

    /// Reads some of the events of the revisions `from` to `to` on `wanted` keys, as [`mvcc::read_events`]
    /// describes.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] if `from` is below the compacted revision; [`Error::NotServing`] while a
    /// snapshot is installed.
    pub fn events(
        &self,
        from: i64,
        to: i64,
        wanted: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<mvcc::EventsRead, Error> {
        let installs = self.readable()?;
        let history = self.with_state(State::area).of(&self.history);
        let read = mvcc::read_events(&history, from, to, Threshold::WatchStepBytes.get(), wanted);
        self.checked_events(from, installs, read)
    }

    /// Reads some events of `keys` by the key index. Returns `None` if reading the history is quicker.
    pub(crate) fn events_of(
        &self,
        from: i64,
        to: i64,
        keys: &[&WatchedKeys],
    ) -> Option<Result<mvcc::EventsRead, Error>> {
        let installs = self.readable().ok()?;
        let plan = self.with_state(|state| state.plan_events((from, to), keys))?;
        Some(self.checked_events(from, installs, plan.read(&self.history, Threshold::WatchStepBytes.get())))
    }

    fn checked_events(
        &self,
        from: i64,
        installs: u64,
        read: Result<mvcc::EventsRead, Refusal>,
    ) -> Result<mvcc::EventsRead, Error> {
        if self.readable()? != installs {
            return Err(Error::NotServing("a snapshot was installed during the read; try again".into()));
        }
        // Checked after the read, because a compaction during the read may have removed events.
        if from < self.with_state(State::compacted) {
            return Err(Refusal::Compacted.into());
        }
        read.map_err(|_| self.mark_damaged())
    }

    /// Returns the pair of `key` before its change at `revision`, as [`State::previous`] describes.
    ///
    /// # Errors
    /// [`Error::NotServing`] while a snapshot is installed.
    pub fn previous(&self, key: &[u8], revision: i64) -> Result<Option<mvcc::KeyValue>, Error> {
        let state = self.read_state();
        let installs = self.readable()?;
        let found = state.previous(&self.history, key, revision);
        if self.readable()? != installs {
            return Err(Error::NotServing("a snapshot was installed during the read; try again".into()));
        }
        found.map_err(|_| self.mark_damaged())
    }

    /// Returns `installs`, or an error while a snapshot is installed.
    pub(super) fn readable(&self) -> Result<u64, Error> {
        let installs = self.installs.load(Ordering::Acquire);
        if installs % 2 == 1 {
            return Err(Error::NotServing("a snapshot is being installed".into()));
        }
        Ok(installs)
    }

    /// Runs a read-only transaction under one read lock, which delays apply and compaction. Returns `None` if the pairs
    /// have more than `allowance` bytes.
    pub(crate) fn read_txn_within(&self, txn: &Txn, allowance: usize) -> Result<Option<TxnResult>, Error> {
        let state = self.read_state();
        let installs = self.readable()?;
        let result = state.read_txn_within(&self.history, txn, allowance);
        if self.readable()? != installs {
            return Err(Error::NotServing("a snapshot was installed during the read; try again".into()));
        }
        let result = result.map_err(|refusal| self.refused(refusal))?;
        Ok(result.inspect(|result| self.count_txn(txn, result)))
    }

    async fn run_plan(&self, mut plan: mvcc::RangePlan) -> Result<RangeResult, Refusal> {
        while !plan.step(&self.history, RANGE_STEP_RECORDS)? {
            tokio::task::yield_now().await;
        }
        Ok(plan.finish())
    }

    /// Hashes the state at a revision; 0 means the newest. Yields to other tasks between two steps.
    pub async fn hash(&self, revision: i64, form: HashForm) -> Result<mvcc::KvHash, Error> {
        let begin = || -> Result<_, Error> {
            let state = self.read_state();
            Ok((self.readable()?, state.plan_hash(revision, form)?))
        };
        let (mut installs, mut plan) = begin()?;
        loop {
            let step = self.hash_step(&mut plan);
            if self.installs.load(Ordering::Acquire) != installs {
                (installs, plan) = begin()?;
                continue;
            }
            match step {
                Ok(true) => return Ok(plan.finish()),
                Ok(false) => tokio::task::yield_now().await,
                // A compaction came in between. The hash of the newest revision can start again, a named one
                // may be gone.
                Err(Refusal::Compacted) if revision <= 0 => (installs, plan) = begin()?,
                // Members are asked for their hashes together, so none may stop at once.
                Err(Refusal::Unreadable) => {
                    self.suspect_damage();
                    return Err(super::damaged_store(super::MachineError::Unreadable));
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }

    /// Converts a refusal of a read. If the engine could not be read, this member must stop.
    fn refused(&self, refusal: Refusal) -> Error {
        if refusal == Refusal::Unreadable {
            self.mark_damaged();
        }
        refusal.into()
    }

    fn hash_step(&self, plan: &mut mvcc::HashPlan) -> Result<bool, Refusal> {
        self.read_state().hash_step(&self.history, plan, RANGE_STEP_RECORDS)
    }
}
