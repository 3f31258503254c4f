//! Port through which the state machine reads the engine.
//!
//! It is synchronous, because apply, reads and compaction each run between two awaits of their caller. `raft`
//! implements it over the storage engine. It shows committed content only: the changes of an
//! [`EntryResult`](crate::EntryResult) are visible once they are written.

use std::ops::ControlFlow;

use bytes::Bytes;

/// Read access to ordered keys and values.
pub trait History: Send + Sync {
    /// Returns the value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, HistoryError>;

    /// Returns the greatest key that is not above `key`, with its value.
    fn floor(&self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError>;

    /// Passes every pair in `[from, to)` to `visit`, in ascending order of keys, until `visit` breaks.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<(), HistoryError>;

    /// Returns the keys `[first, next)` of the first damaged page that overlaps `[from, to)`. Scans that do not overlap
    /// the page still succeed. An engine without pages has none.
    fn first_damaged(&self, _from: &[u8], _to: &[u8]) -> Result<Option<(Bytes, Bytes)>, HistoryError> {
        Ok(None)
    }
}

/// The engine could not be read. The state of this member is lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state engine could not be read: {0}")]
pub struct HistoryError(
    /// Error text of the engine.
    pub String,
);

/// Changes to write to the engine in one atomic batch. No key occurs twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Keys and values to write.
    pub puts: Vec<(Bytes, Bytes)>,
    /// Keys to remove.
    pub deletes: Vec<Bytes>,
}

impl Changes {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.deletes.is_empty()
    }

    /// Returns the total size of the keys and values to write, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.puts.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }
}
