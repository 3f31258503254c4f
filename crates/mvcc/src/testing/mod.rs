//! A state with an engine in memory, and the naive `model` of both, for the tests of this and of higher parts.
//! `harness/fakes` includes these files, so they use only public items.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::missing_panics_doc)]

pub mod model;
pub mod values;

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use crate::command::{
    Command, Compact, DeleteRange, LogPosition, Outcome, Put, Range, RangeResult, Refusal, Rejection, Reply,
    Request, TxnOp,
};
use crate::compression::{Codec, compress};
use crate::restore::RestoreCommand;
use crate::{Changes, EntryResult, Frames, History, HistoryError, State};

/// Log position of all entries in these tests, unless it matters.
pub const AT: LogPosition = LogPosition { term: 1, index: 1 };

/// An engine in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory(pub BTreeMap<Bytes, Bytes>);

impl Memory {
    pub fn write(&mut self, changes: &Changes) {
        for key in &changes.deletes {
            assert!(self.0.remove(key).is_some(), "deletes what is there");
        }
        for (key, value) in &changes.puts {
            assert!(!changes.deletes.contains(key), "no key twice in a batch");
            assert!(value.len() <= crate::limits::RECORD_BYTES);
            self.0.insert(key.clone(), value.clone());
        }
    }
}

impl History for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, HistoryError> {
        Ok(self.0.get(key).cloned())
    }

    fn floor(&self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        let below = (Bound::Unbounded, Bound::Included(key));
        let found = self.0.range::<[u8], _>(below).next_back();
        Ok(found.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        for (key, value) in self.0.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to))) {
            if visit(key.clone(), value.clone()).is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// A state and its engine.
#[derive(Default)]
pub struct Store {
    pub state: State,
    pub engine: Memory,
    /// Number of applied entries, which is also the index of the last one.
    pub entries: u64,
    /// Whether values arrive compressed, as far as a member would compress them.
    pub compresses: bool,
}

impl Store {
    pub fn apply(&mut self, commands: impl IntoIterator<Item = Command>) -> EntryResult {
        let requests: Vec<_> = commands.into_iter().map(Request::anonymous).collect();
        self.entries += 1;
        let at = LogPosition { index: self.entries, ..AT };
        let frames = if self.compresses { frames_of(&requests) } else { Frames::default() };
        let applied = self.state.apply_entry(&self.engine, at, &requests, &[], &frames);
        self.engine.write(&applied.changes);
        applied
    }

    pub fn one(&mut self, command: Command) -> Result<Reply, Refusal> {
        let mut applied = self.apply([command]);
        assert_eq!(applied.replies.len(), 1);
        applied.replies.remove(0).map_err(refusal)
    }

    /// Puts a key, and returns the revision after it.
    pub fn put(&mut self, key: &str, value: &str) -> i64 {
        self.one(put(key, value)).unwrap().revision
    }

    pub fn delete(&mut self, key: &str, range_end: &str) -> i64 {
        match self.one(delete(key, range_end)).unwrap().outcome {
            Outcome::DeleteRange(deleted) => deleted.deleted,
            other => panic!("{other:?}"),
        }
    }

    pub fn compact(&mut self, revision: i64) -> Result<Reply, Refusal> {
        self.one(Command::Compact(Compact { revision, physical: false }))
    }

    pub fn range(&self, range: &Range) -> Result<RangeResult, Refusal> {
        let mut plan = self.state.plan_range(range)?;
        while !plan.step(&self.engine, 2)? {}
        Ok(plan.finish())
    }

    /// Completes physical compaction, and returns the number of steps.
    pub fn clean(&mut self) -> usize {
        let mut steps = 0;
        while self.step(3) {
            steps += 1;
        }
        steps
    }

    /// Runs one step of physical compaction. Returns whether there was one.
    pub fn step(&mut self, records: usize) -> bool {
        let changes = self.state.compaction_step(&self.engine, records).unwrap();
        changes.map(|changes| self.engine.write(&changes)).is_some()
    }

    pub fn reload(&mut self) {
        let kept_up = self.state.digest();
        self.state = State::load(&self.engine).unwrap();
        assert_eq!(self.state.digest(), kept_up);
    }
}

/// Compresses the values of puts, of portions, and of the first level of transactions.
fn frames_of(requests: &[Request]) -> Frames {
    let of_operation = |op: &TxnOp| if let TxnOp::Put(put) = op { Some(put.value.clone()) } else { None };
    let values = requests.iter().flat_map(|request| match &request.command {
        Command::Put(put) => vec![put.value.clone()],
        Command::Txn(txn) => txn.success.iter().chain(&txn.failure).filter_map(of_operation).collect(),
        Command::Restore(RestoreCommand::Portion(portion)) => {
            portion.repeat.changes.iter().map(|change| change.value.clone()).collect()
        }
        _ => Vec::new(),
    });
    let mut frames = Frames::default();
    for value in values {
        let codec = if value.len() % 2 == 0 { Codec::Lz4 } else { Codec::Zstd };
        if let Some(frame) = compress(codec, &value) {
            frames.add(value, frame);
        }
    }
    frames
}

/// Returns the reason of a request that was refused.
#[allow(clippy::needless_pass_by_value)] // For `map_err`.
pub fn refusal(rejection: Rejection) -> Refusal {
    let Rejection::Refused(refusal) = rejection else { panic!("{rejection:?}") };
    refusal
}

pub fn put(key: &str, value: &str) -> Command {
    Command::Put(Put { key: text(key), value: text(value), ..Put::default() })
}

pub fn delete(key: &str, range_end: &str) -> Command {
    Command::DeleteRange(DeleteRange { key: text(key), range_end: text(range_end), prev_kv: false })
}

pub fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}
