//! Calls of the clients and their results, in order. Values only.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::mvcc::KeyValue;

/// All pairs at one revision, by key.
pub type State = BTreeMap<Bytes, KeyValue>;

/// Request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write one key. No two writes of a history have the same value.
    Put(Bytes, Bytes),
    /// Write one key and attach it to a lease.
    PutOn(Bytes, Bytes, i64),
    /// Write several keys at once.
    PutAll(Vec<(Bytes, Bytes)>),
    /// Delete one key.
    Delete(Bytes),
    /// Write a key if its mod revision is this one.
    Swap {
        /// The key.
        key: Bytes,
        /// The mod revision that it must have; 0 if the key must not exist.
        expected: i64,
        /// The new value.
        value: Bytes,
    },
    /// Read all keys, linearizably.
    Read,
    /// Read all keys from the called member's own state.
    ReadLocal,
    /// Read all keys as they were at a revision.
    ReadAt(i64),
    /// Compact the store up to a revision.
    Compact(i64),
}

impl Action {
    /// Returns whether the call may see an older state than an earlier answer.
    pub(super) fn may_be_old(&self) -> bool {
        matches!(self, Self::ReadLocal | Self::ReadAt(_))
    }

    /// Returns whether the call changes keys.
    pub(super) fn writes(&self) -> bool {
        matches!(
            self,
            Self::Put(..) | Self::PutOn(..) | Self::PutAll(_) | Self::Delete(_) | Self::Swap { .. }
        )
    }
}

/// Outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The call was executed at `revision`.
    Done {
        /// Revision in the answer.
        revision: i64,
        /// The rest of the answer.
        answer: Answer,
    },
    /// The answer says that the call was not executed.
    Refused,
    /// The outcome is unknown, or the call is still running.
    Unknown,
}

/// Content of an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To a put or a delete: the pair before, if there was one.
    Previous(Option<KeyValue>),
    /// To [`Action::PutAll`].
    Written,
    /// To [`Action::Swap`].
    Swapped(bool),
    /// To a read.
    State(State),
    /// To a read at a revision that was compacted.
    Forgotten,
    /// To [`Action::Compact`].
    Compacted,
}

/// One call of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Names of the client and the called member, for the trace.
    pub caller: String,
    /// The request.
    pub action: Action,
    /// Position of the call in the trace.
    pub invoked: u64,
    /// Position of the answer in the trace; `None` if there was none.
    pub returned: Option<u64>,
    /// The outcome.
    pub outcome: Outcome,
}

impl Operation {
    /// Returns the keys that the call changes if it has an effect, with their new values; `None` stands for a
    /// deletion.
    pub(super) fn changes(&self) -> Vec<(Bytes, Option<Bytes>)> {
        match &self.action {
            Action::Put(key, value) | Action::PutOn(key, value, _) | Action::Swap { key, value, .. } => {
                vec![(key.clone(), Some(value.clone()))]
            }
            Action::PutAll(pairs) => {
                pairs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect()
            }
            Action::Delete(key) => vec![(key.clone(), None)],
            Action::Read | Action::ReadLocal | Action::ReadAt(_) | Action::Compact(_) => Vec::new(),
        }
    }

    /// Returns the revision of the answer, if the call was executed.
    #[must_use]
    pub fn revision(&self) -> Option<i64> {
        match self.outcome {
            Outcome::Done { revision, .. } => Some(revision),
            Outcome::Refused | Outcome::Unknown => None,
        }
    }

    /// Returns whether the call was executed and made a revision of its own.
    pub(super) fn made_revision(&self) -> bool {
        match (&self.outcome, &self.action) {
            (Outcome::Done { answer: Answer::Previous(previous), .. }, Action::Delete(_)) => {
                previous.is_some()
            }
            (Outcome::Done { answer: Answer::Swapped(swapped), .. }, _) => *swapped,
            (Outcome::Done { .. }, Action::Put(..) | Action::PutOn(..) | Action::PutAll(_)) => true,
            _ => false,
        }
    }
}
