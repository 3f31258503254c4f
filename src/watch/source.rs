//! Queries of the hub and its sessions to the applied state.

use std::sync::Arc;

use crate::mvcc::{EventsRead, KeyValue, WatchedKeys};

/// Reason why the history could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFailure {
    /// The requested revision is compacted.
    #[error("the revision has been compacted")]
    Compacted,
    /// A snapshot is being installed. The caller tries again later.
    #[error("a snapshot is being installed")]
    Busy,
    /// The member is stopping.
    #[error("the member is stopping")]
    Stopped,
    /// The state of this member is lost.
    #[error("{0}")]
    Lost(String),
}

/// The applied state. It contains everything that was published.
pub trait Source: Send + Sync + 'static {
    /// Returns the store's revision. It may be ahead of the published one while events are being published.
    fn revision(&self) -> i64;

    /// Returns the compacted revision. Events below it are gone.
    fn compacted(&self) -> i64;

    /// Reads the events of revisions `from` to `to` on `wanted` keys, in one bounded step. At least one
    /// revision is read.
    ///
    /// # Errors
    /// [`ReadFailure::Compacted`] if `from` is below the compacted revision.
    fn events(
        &self,
        from: i64,
        to: i64,
        wanted: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<EventsRead, ReadFailure>;

    /// Like [`Source::events`], for the events of `keys`, which an index finds. Returns `None` if that is not quicker.
    fn events_of(
        &self,
        from: i64,
        to: i64,
        keys: &[&WatchedKeys],
    ) -> Option<Result<EventsRead, ReadFailure>> {
        let _ = (from, to, keys);
        None
    }

    /// Keeps the state at `revision` readable for some time, also if it is compacted meanwhile. Returns `None` if it
    /// cannot be read now.
    fn hold(&self, revision: i64) -> Option<Arc<dyn Earlier>> {
        let _ = revision;
        None
    }

    /// Returns the pair of `key` before its change at `revision`. Returns `None` if there was none, or if it
    /// is compacted.
    ///
    /// # Errors
    /// [`ReadFailure::Busy`] and [`ReadFailure::Lost`].
    fn previous(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, ReadFailure>;
}

/// The state at an earlier revision.
pub trait Earlier: std::fmt::Debug + Send + Sync {
    /// Returns the pair of `key`.
    ///
    /// # Errors
    /// If the state is no longer there.
    fn pair(&self, key: &[u8]) -> Result<Option<KeyValue>, ReadFailure>;
}
