//! The record of a load's calls, and its check. It has no clock and no client: the load makes the calls.
//!
//! Some rules are checked when a call ends. A linearizable read returns the store at or after every write that
//! was acknowledged before the read began. A write gets a higher revision than all of these. So the revisions
//! are the order of a linearization. Serializable reads of one member never go back.
//!
//! After the load, [`History::check`] compares the writes with the store, and [`Read::check`] compares a read
//! with the store at its revision. `tests/tour/checker.rs` tests both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// Maximum number of reads that are checked again at the end.
pub const READS_LOOKED_UP: usize = 300;

/// One key at one revision, with the fields of etcd's `KeyValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Pair {
    pub key: Bytes,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: Bytes,
    pub lease: i64,
}

/// Outcome of a write.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The write was acknowledged at this revision.
    Acknowledged(i64),
    /// The answer says that the write did not happen.
    Failed(String),
    /// The write may have happened.
    Unknown(String),
}

/// A put.
#[derive(Clone, Debug)]
pub struct Write {
    /// A key that only this load writes.
    pub key: Bytes,
    /// No two writes to one key have the same value.
    pub value: Bytes,
    /// What the store answered.
    pub outcome: Outcome,
}

/// An answered linearizable read of one key.
#[derive(Clone, Debug)]
pub struct Read {
    /// The key that was read.
    pub key: Bytes,
    /// Revision in the header of the answer.
    pub revision: i64,
    /// `None` if the key did not exist.
    pub found: Option<Pair>,
}

/// The ways in which a history can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Two writes were acknowledged at one revision.
    RepeatedRevision,
    /// A write has a lower revision than one that was acknowledged before it began.
    WriteOutOfOrder,
    /// A linearizable read lacks a write that was acknowledged before it began.
    StaleRead,
    /// A serializable read has a lower revision than the previous one of the same member.
    MemberWentBack,
    /// The store has neither an acknowledged write, nor a later write to its key.
    LostWrite,
    /// The store has a write that it reported as failed.
    FailedWriteStored,
    /// A read differs from the store at its revision.
    WrongRead,
    /// The load got an answer that its protocol does not have.
    UnexpectedAnswer,
}

/// A violated rule.
#[derive(Clone, Debug)]
pub struct Violation {
    /// Which rule it is.
    pub kind: Kind,
    /// The keys and revisions, for people.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.detail)
    }
}

/// The start of a call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// Highest revision that was acknowledged before the call began.
    acknowledged: i64,
}

/// The calls of one load, which all its tasks share.
#[derive(Default)]
pub struct History(Mutex<Calls>);

#[derive(Default)]
struct Calls {
    writes: Vec<Write>,
    reads: Vec<Read>,
    /// Revisions of the acknowledged writes.
    revisions: BTreeSet<i64>,
    /// Revision of the last serializable read, by member.
    local_revisions: BTreeMap<usize, i64>,
    violations: Vec<Violation>,
}

impl History {
    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a call. The load must do this before it sends the request.
    pub fn begin(&self) -> Call {
        Call { acknowledged: self.calls().revisions.last().copied().unwrap_or_default() }
    }

    /// Records a put.
    pub fn wrote(&self, call: Call, write: Write) {
        if let Outcome::Acknowledged(revision) = write.outcome {
            self.acknowledged(call, &format!("{:?}", write.key), revision);
        }
        self.calls().writes.push(write);
    }

    /// Records only the order of an acknowledged write. For the increment of a counter, `revision` is the sum.
    pub fn acknowledged(&self, call: Call, what: &str, revision: i64) {
        let before = call.acknowledged;
        let is_new = self.calls().revisions.insert(revision);
        if !is_new {
            self.violated(Kind::RepeatedRevision, format!("{what} is the second write at {revision}"));
        } else if revision <= before {
            self.violated(Kind::WriteOutOfOrder, format!("{what} is at {revision}, after {before}"));
        }
    }

    /// Records a linearizable read, which `server` has answered.
    pub fn read(&self, call: Call, server: &str, read: Read) {
        let Read { key, revision, .. } = &read;
        let before = call.acknowledged;
        if *revision < before {
            self.violated(Kind::StaleRead, format!("{server} read {key:?} at {revision}, after {before}"));
        }
        self.calls().reads.push(read);
    }

    /// Records the revision of a serializable read. The reads of one member must not overlap.
    pub fn read_locally(&self, member: usize, revision: i64) {
        let last = self.calls().local_revisions.insert(member, revision).unwrap_or_default();
        if revision < last {
            self.violated(Kind::MemberWentBack, format!("member {member} had {last}, then {revision}"));
        }
    }

    /// Records a violation.
    pub fn violated(&self, kind: Kind, detail: String) {
        self.calls().violations.push(Violation { kind, detail });
    }

    /// Returns the violations that the calls have shown by themselves.
    pub fn violations(&self) -> Vec<Violation> {
        self.calls().violations.clone()
    }

    /// Returns all puts, in the order in which they ended.
    pub fn writes(&self) -> Vec<Write> {
        self.calls().writes.clone()
    }

    /// Returns the number of answered linearizable reads.
    pub fn read_count(&self) -> usize {
        self.calls().reads.len()
    }

    /// Returns up to [`READS_LOOKED_UP`] evenly spread reads, for [`Read::check`].
    pub fn sampled_reads(&self) -> Vec<Read> {
        let reads = &self.calls().reads;
        let step = reads.len().div_ceil(READS_LOOKED_UP).max(1);
        reads.iter().step_by(step).cloned().collect()
    }

    /// Returns [`Self::violations`], and those of the writes. `pairs` is the store after the last call.
    pub fn check(&self, pairs: &[Pair]) -> Vec<Violation> {
        let calls = self.calls();
        let stored: BTreeMap<&Bytes, &Pair> = pairs.iter().map(|pair| (&pair.key, pair)).collect();
        let written: Written<'_> = calls.writes.iter().map(|write| (&write.key, &write.value)).collect();
        let found =
            calls.writes.iter().filter_map(|write| write.check(stored.get(&write.key).copied(), &written));
        calls.violations.iter().cloned().chain(found).collect()
    }
}

/// Keys and values of all writes.
type Written<'a> = BTreeSet<(&'a Bytes, &'a Bytes)>;

impl Write {
    /// Compares the outcome with `stored`, the last pair of the key.
    fn check(&self, stored: Option<&Pair>, written: &Written<'_>) -> Option<Violation> {
        let key = &self.key;
        let has_value = stored.is_some_and(|pair| pair.value == self.value);
        match &self.outcome {
            Outcome::Acknowledged(revision) => {
                let is_kept = stored.is_some_and(|pair| {
                    if has_value {
                        pair.mod_revision == *revision
                    } else {
                        // Only a later write of this load may have replaced it.
                        pair.mod_revision > *revision && written.contains(&(key, &pair.value))
                    }
                });
                (!is_kept).then(|| Violation {
                    kind: Kind::LostWrite,
                    detail: format!("{key:?} at {revision}; the store has {stored:?}"),
                })
            }
            Outcome::Failed(why) => has_value.then(|| Violation {
                kind: Kind::FailedWriteStored,
                detail: format!("the store has {stored:?}, but answered: {why}"),
            }),
            Outcome::Unknown(_) => None,
        }
    }
}

impl Read {
    /// Compares the answer with `held`, which the store now returns for the same key and revision.
    pub fn check(&self, held: Option<&Pair>) -> Option<Violation> {
        let Self { key, revision, found } = self;
        (held != found.as_ref()).then(|| Violation {
            kind: Kind::WrongRead,
            detail: format!("{key:?} at {revision} was {found:?}, and is {held:?}"),
        })
    }
}
