//! The state engine: an ordered key-value store. It is a cache of the log and the snapshot, and can be
//! deleted and rebuilt at any time (docs/design/disk.md).
//!
//! The state machine adapter uses it and defines what keys and values mean. Nothing is guaranteed to be
//! durable except after a clean close, which [`state`] marks on disk. Calls block, briefly.
//!
//! * `pages`: the engine of the history; `sled`: that of everything else; `divided`: both as one
//! * `memory`: an engine without files
//! * `write_behind`: a write buffer in front of them, which makes large batches of small ones
//! * `state`: the engine's directory; `offline`: reads it, or a snapshot, without changing a file

mod divided;
mod memory;
pub mod offline;
mod pages;
mod sled;
pub mod state;
mod write_behind;

#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, ControlFlow};
use std::path::Path;

use bytes::Bytes;
use futures::future::BoxFuture;

pub use self::divided::{DividedEngine, SMALL_STATE};
pub use self::memory::MemoryEngine;
pub use self::pages::{PageStore, SharedPages, SoundPages};
pub use self::pages::{PagesWriter, received};
pub use self::sled::SledEngine;
pub use self::write_behind::WriteBehind;

/// A set of changes that are committed together. Each key occurs at most once.
///
/// The last put is the *seal*. Damage to the engine's files may cut off the newest writes, and so leave part
/// of a batch: some of its puts, or all puts and some deletes. If the seal is there, the whole batch is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// Keys with their new values. The last one, the seal, is written last.
    pub puts: Vec<(Bytes, Bytes)>,
    /// Keys to delete. Missing keys are ignored.
    pub deletes: Vec<Bytes>,
}

/// Error from an engine. After any error except `Closed`, rebuild the state from the snapshot and the log.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The engine was closed.
    #[error("the engine is closed")]
    Closed,
    /// The engine's files are damaged.
    #[error("the engine's files are damaged: {0}")]
    Damaged(String),
    /// The files hold only a part of a commit, as a kill may leave them.
    #[error("the engine's files are damaged: a part of the last changes is missing")]
    PartialCommit,
    /// The engine panicked, as sled does on some kinds of damage.
    #[error("the engine panicked: {0}")]
    Panicked(String),
    /// The operating system returned an error.
    #[error("cannot access the engine's files: {0}")]
    Io(#[from] io::Error),
}

impl EngineError {
    /// Returns a copy of the error, for the next caller.
    fn duplicate(&self) -> Self {
        match self {
            Self::Closed => Self::Closed,
            Self::Damaged(text) => Self::Damaged(text.clone()),
            Self::PartialCommit => Self::PartialCommit,
            Self::Panicked(text) => Self::Panicked(text.clone()),
            Self::Io(error) => Self::Io(io::Error::new(error.kind(), error.to_string())),
        }
    }
}

/// What an engine writes before it has given any space back, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundCost {
    /// The live pages of the fullest file.
    pub file: u64,
    /// Its tree, and a snapshot's list of pages and small state.
    pub lists: u64,
    /// The changes that it has not written yet.
    pub buffered: u64,
    /// The space in the files of the small state beyond its items. A start needs room in proportion to it, a round none.
    pub slack: u64,
}

impl RoundCost {
    /// Returns the free bytes that a flush needs.
    pub fn of_flush(self) -> u64 {
        self.buffered + self.lists
    }
}

/// Result of an engine call.
pub type Result<T> = std::result::Result<T, EngineError>;

/// Receives the first key of a page, and where the page is.
pub type Note<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// Keys with their values, in order.
pub type Pairs<'a> = dyn Iterator<Item = (Bytes, Bytes)> + 'a;

fn would_block() -> EngineError {
    EngineError::Io(io::ErrorKind::WouldBlock.into())
}

/// Returns whether a read failed because the medium has lost the data.
pub fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

/// A key-value store, ordered by the bytes of the keys.
pub trait Engine: Send + Sync + Debug {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;
    /// Returns the greatest key up to `end`, with its value.
    fn floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>>;
    /// Like [`Engine::floor`], but only from memory. Fails with [`io::ErrorKind::WouldBlock`] if it would read a file, or
    /// wait for a caller that does. That error says nothing about the state.
    fn cached_floor(&self, _end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        Err(would_block())
    }
    /// Calls `visit` for each key in `from..to`, in order, until it breaks. An empty `to` means no upper
    /// bound. The scan is not a snapshot: it may see any part of a batch that is committed meanwhile.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()>;
    /// Commits a batch.
    fn commit(&self, batch: Batch) -> Result<()>;
    /// Returns whether [`Engine::commit`] would return without waiting for the disk.
    fn has_room(&self) -> bool {
        true
    }
    /// Waits until [`Engine::has_room`].
    fn wait_for_room(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    /// Waits until a commit that is not urgent leaves most of the room to others.
    fn wait_for_spare_room(&self) -> BoxFuture<'_, ()> {
        self.wait_for_room()
    }
    /// Passes buffered data to the operating system. The data may still be lost in a power failure.
    fn flush(&self) -> Result<()>;
    /// Returns the size on disk in bytes, or in memory for an engine without files.
    fn size_on_disk(&self) -> Result<u64>;
    /// Returns how many bytes on disk records of `live` bytes occupy at most, before the engine reuses the
    /// space between them.
    fn occupied(&self, live: u64) -> u64 {
        live
    }
    /// Rewrites the files without dead data. Does nothing in an engine without files. Reads and commits
    /// continue meanwhile. Only one defragmentation runs at a time.
    fn defragment(&self) -> Result<()> {
        Ok(())
    }
    /// Returns what [`Engine::empty_one_file`] and the snapshot after it write at most.
    fn round_cost(&self) -> RoundCost {
        RoundCost::default()
    }
    /// Moves the live pages out of the file with the largest share of dead ones, if they take at most `room` bytes. Unless
    /// it `is_urgent`, a file with very few dead pages stays. Returns whether a file was emptied.
    fn empty_one_file(&self, _room: u64, _is_urgent: bool) -> Result<bool> {
        Ok(false)
    }
    /// Shares the records in `spans`, which are in order, with a snapshot in `directory`: durably links the files that
    /// hold them there. Passes the first key of each page, and where it is, to `note`, until that breaks.
    /// [`SharedPages`] reads them. The records must not change meanwhile, but there may be new ones. The pages that no
    /// earlier snapshot shares are read back.
    ///
    /// Returns false if the engine or the file system cannot do this.
    fn share(&self, _spans: &[(Bytes, Bytes)], _directory: &Path, _note: &mut Note<'_>) -> Result<bool> {
        Ok(false)
    }
    /// Replaces all records with those of the snapshot in `directory`, and links its files. `pages` are what
    /// [`Engine::share`] has noted. This is no commit: after a crash the engine may have the old records or the new ones.
    ///
    /// Returns false, and has taken none of `pages`, if the engine or the file system cannot do this.
    fn adopt(&self, _directory: &Path, _pages: &mut Pairs<'_>) -> Result<bool> {
        Ok(false)
    }
    /// Reads about `bytes` bytes of pages from their files, beginning with the page that holds `from`. Returns the key at
    /// which to continue; `None` after the last page, and in an engine without pages.
    ///
    /// # Errors
    /// Returns [`EngineError::Damaged`] for the first damaged page.
    fn verify_step(&self, _from: &[u8], _bytes: u64) -> Result<Option<Bytes>> {
        Ok(None)
    }
    /// Returns the span of the first damaged page with keys in `from..to`: its first key, and that of the next page.
    /// The last page ends at [`SMALL_STATE`].
    fn first_damaged(&self, _from: &[u8], _to: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        Ok(None)
    }
    /// Removes the page whose first key [`Engine::first_damaged`] has returned, with all its records. The removal
    /// becomes part of the next commit.
    fn remove_damaged(&self, _first: &[u8]) -> Result<()> {
        Err(io::Error::from(io::ErrorKind::Unsupported).into())
    }
    /// Returns what the bytes of a damaged page seem to hold, as far as they can be read and have the form of records.
    fn read_damaged(&self, _first: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        Ok(Vec::new())
    }
    /// Flushes and closes the engine. Its files are no longer in use when this returns. Scans in progress and
    /// later calls fail.
    fn close(&self) -> Result<()>;
}
