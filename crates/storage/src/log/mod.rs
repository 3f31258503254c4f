//! The segmented write-ahead log: a member's durable record of its entries and votes (docs/design/disk.md).
//!
//! One stream of records holds entries, votes, truncations, purges and committed ids. One writer drains the
//! queue into one write and one fdatasync. Invariants that callers rely on:
//!
//! 1. A `done` callback receives `Ok` only when its record *and every earlier one* are durable. Callbacks run
//!    in the order of the calls.
//! 2. A write begins only after the fdatasync of the previous write has returned. So if a valid record of a
//!    later write follows a bad record, the bad one was durable once: the log is damaged. So is a last
//!    write that lacks no sector. Any other bad record is the torn tail and is cut.
//! 3. Everything that an open reports is durable, even if the previous process died between a write and its
//!    fdatasync, or after a failed fdatasync. To ensure this, an open writes and syncs the last write again.
//! 4. A failed write or sync is final: every later call returns its error. Damage is never repaired.
//! 5. Segments are removed oldest first, and only when the purge that makes them unnecessary is durable.
//!
//! `format` defines the bytes, `scan` reads a directory of segments without writing, `tail` tells a torn write
//! from a damaged one, `memory` holds the state of an open log, `writer` makes it durable, `remover` removes old segments,
//! and `times` measures the disk. The Raft log adapter uses the log; `storage::check` uses `scan` too.

mod error;
pub mod format;
mod memory;
mod offline;
mod remover;
mod scan;
mod tail;
mod times;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::sync::watch;

use crate::env::Env;
use crate::limits;

pub use error::OpenError;
pub(super) use scan::segment_files;

pub use super::Damage;
pub use scan::{Scan, ScannedSegment, Tail, is_unused, scan};

pub use times::DiskTimes;

use memory::{Core, Operation};

/// Term and index of an entry. Ordered by term, then by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogId {
    /// Term of the leader that made the entry.
    pub term: u64,
    /// Position in the log.
    pub index: u64,
}

impl fmt::Display for LogId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.term, self.index)
    }
}

/// The vote of a member: the candidate or leader that it supports in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Vote {
    /// Term.
    pub term: u64,
    /// Candidate or leader of the term.
    pub node: Option<u64>,
    /// Whether a quorum granted the vote, so that the node is the leader.
    pub committed: bool,
}

/// One log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Position of the entry.
    pub id: LogId,
    /// Content, opaque to the log. At most [`limits::LOG_ENTRY_BYTES`].
    pub payload: Bytes,
}

/// Callback for the result of a call. Runs once, in the order of the calls, when this call and all earlier
/// ones are durable or have failed. Must not block.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Sizes of a log.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Size of a segment file in bytes, from 4 KiB to 1 GiB. A larger entry gets a segment of its own size.
    pub segment_bytes: u64,
    /// Size of the cache of the newest entries, in bytes of payload.
    pub cache_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self { segment_bytes: limits::LOG_SEGMENT_BYTES, cache_bytes: limits::LOG_CACHE_BYTES }
    }
}

/// State of a log when it was opened. All of it is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// Newest vote.
    pub vote: Option<Vote>,
    /// Newest committed id that reached the disk, never beyond `last`. Later ids may have been committed.
    pub committed: Option<LogId>,
    /// Id up to which the log is purged.
    pub purged: Option<LogId>,
    /// The last entry, or `purged` if there is none.
    pub last: Option<LogId>,
    /// Bytes of live data on disk, as returned by [`Log::bytes`].
    pub bytes: u64,
    /// Bytes that were cut from a torn tail.
    pub cut: u64,
}

impl Recovered {
    fn of(scanned: &Scan) -> Self {
        Self {
            vote: scanned.state.vote,
            committed: scanned.state.committed.map(|id| match scanned.state.last {
                Some(last) if last.index < id.index => last,
                _ => id,
            }),
            purged: scanned.state.purged,
            last: scanned.state.last,
            bytes: 0,
            cut: scanned.tail.as_ref().map_or(0, |tail| tail.bytes),
        }
    }
}

/// Statistics of the writer since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Number of writes that were synced.
    pub flushes: u64,
    /// Bytes written, including sector padding and zeros written ahead.
    pub bytes: u64,
    /// Duration of the last write and its fdatasync.
    pub last_flush: Duration,
}

/// Callback that runs after each flush. Must not block.
pub type Observer = Box<dyn Fn(Stats) + Send + Sync>;

/// Handle to an open log. Cheap to clone. The writer ends after [`close`](Self::close), or when the last
/// clone is dropped; it writes everything in its queue first.
#[derive(Clone, Debug)]
pub struct Log {
    handle: Arc<Handle>,
}

struct Handle {
    core: Arc<Core>,
    ended: Shared<BoxFuture<'static, ()>>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Log").field("directory", &self.core.directory).finish_non_exhaustive()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.core.close();
    }
}

impl Log {
    /// Creates an empty log durably, together with its directory. Replaces the remains of an interrupted
    /// creation. Blocks.
    ///
    /// # Errors
    /// Returns [`OpenError::Exists`] if the directory contains anything that was ever a log.
    pub fn create(env: &Env, directory: &Path, options: Options) -> Result<(), OpenError> {
        writer::create(&*env.files, directory, options, env.random.next_u64() as u32)
    }

    /// Opens the log, cuts its torn tail and starts the writer. Blocks.
    ///
    /// # Errors
    /// Returns [`OpenError::Missing`] if there is no log: a lost log must not be mistaken for a new one.
    /// Returns [`OpenError::Damaged`] or [`OpenError::Version`] with file and offset; nothing was changed
    /// then.
    pub fn open(env: &Env, directory: &Path, options: Options) -> Result<(Self, Recovered), OpenError> {
        let scanned = scan(&*env.files, directory)?;
        let recovered = Recovered::of(&scanned);
        let (core, writer) = writer::start(&env.files, directory, options, scanned)?;
        let remover = writer.remover();
        let written = env.tasks.drive("log", Box::new(writer));
        let removed = env.tasks.drive("log-remover", Box::new(remover));
        let ended = written.then(|()| removed).boxed().shared();
        let log = Self { handle: Arc::new(Handle { core, ended }) };
        let recovered = Recovered { bytes: log.bytes(), ..recovered };
        Ok((log, recovered))
    }

    /// Reports what a log holds. Blocks, starts no writer and writes nothing.
    ///
    /// # Errors
    /// The same as [`Log::open`].
    pub fn inspect(env: &Env, directory: &Path) -> Result<Recovered, OpenError> {
        scan(&*env.files, directory).map(|scanned| Recovered::of(&scanned))
    }

    fn core(&self) -> &Core {
        &self.handle.core
    }

    /// Appends entries. They must follow the last entry without a gap. They can be read at once; `done` is
    /// called when they are durable.
    ///
    /// # Errors
    /// `done` receives `InvalidInput` for a gap, a lower term or an entry that is too large, and
    /// `QuotaExceeded` if the queue is full. In both cases nothing was appended and the log remains usable.
    /// Any other error means that the log has failed.
    pub fn append(&self, entries: Vec<Entry>, done: Done) {
        self.core().append(entries, done);
    }

    /// Saves a vote. `done` is called only when the vote and every earlier write are durable.
    pub fn save_vote(&self, vote: Vote, done: Done) {
        self.core().submit(done, |memory| {
            memory.state.vote = Some(vote);
            Ok(Operation::Vote(vote))
        });
    }

    /// Calls `done` when every earlier write is durable. Writes nothing itself.
    pub fn barrier(&self, done: Done) {
        self.core().submit(done, |_| Ok(Operation::Barrier));
    }

    /// Writes and syncs a record that changes nothing, to measure the disk.
    pub fn probe(&self) {
        self.core().submit(Box::new(drop), |_| Ok(Operation::Probe));
    }

    /// Returns how long the disk takes for writes.
    pub fn disk_times(&self) -> DiskTimes {
        self.core().memory.lock().stopwatch.times()
    }

    /// Records how far the log is committed. The id is written with the next write and at close; it never
    /// causes a write.
    pub fn save_committed(&self, id: LogId) {
        self.core().memory.lock().state.committed = Some(id);
    }

    /// Removes the entries after `last`; all of them if it is `None`.
    ///
    /// # Errors
    /// `done` receives `InvalidInput` if the entry does not exist or is purged. Any other error means that
    /// the log has failed.
    pub fn truncate_after(&self, last: Option<LogId>, done: Done) {
        self.core().submit(done, |memory| memory.truncate_after(last));
    }

    /// Purges the entries up to this one. The id may be beyond the last entry, after the installation of a
    /// snapshot; the log then continues after it. Whole segments are removed once the purge is durable.
    pub fn purge(&self, upto: LogId, done: Done) {
        self.core().submit(done, |memory| Ok(memory.purge(upto)));
    }

    /// Reads the entries of `range` from its start: as many as exist and fit into `max_bytes` of payload, and
    /// at least one if the first exists. Blocks unless the entries are in the cache (see
    /// [`read_cached`](Self::read_cached)).
    ///
    /// # Errors
    /// Returns `InvalidData` with file and offset if the disk returns other bytes than were written. Any
    /// other error means that the log has failed.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        self.core().read(range, max_bytes)
    }

    /// Like [`read`](Self::read), but never blocks: returns `None` if the entries must be read from disk.
    pub fn read_cached(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Option<Vec<Entry>>> {
        self.core().read_cached(range, max_bytes)
    }

    /// Returns the indexes of the first and the last entry; `None` if the log is empty.
    pub fn first_last(&self) -> Option<(u64, u64)> {
        self.core().memory.lock().first_last()
    }

    /// Returns the id of the last entry, or of the last purged one if the log is empty.
    pub fn last(&self) -> Option<LogId> {
        self.core().memory.lock().state.last
    }

    /// Returns the id up to which the log is purged.
    pub fn purged(&self) -> Option<LogId> {
        self.core().memory.lock().state.purged
    }

    /// Returns the newest vote, durable or not.
    pub fn vote(&self) -> Option<Vote> {
        self.core().memory.lock().state.vote
    }

    /// Returns the newest vote and the last entry (or the last purged one) on disk: what would survive a
    /// crash.
    pub fn on_disk(&self) -> (Option<Vote>, Option<LogId>) {
        let written = self.core().memory.lock().written;
        (written.vote, written.last.or(written.purged))
    }

    /// Returns the newest committed id, durable or not.
    pub fn committed(&self) -> Option<LogId> {
        self.core().memory.lock().state.committed
    }

    /// Returns the term of the entry at `index`, or of the last purged entry; `None` if neither exists.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.core().memory.lock().term_at(index)
    }

    /// Subscribes to the highest index up to which every entry is durable here or purged; 0 if none is. A
    /// truncation lowers it.
    pub fn durable(&self) -> watch::Receiver<u64> {
        self.core().durable.subscribe()
    }

    /// Returns the bytes on disk from the first entry on, which a new snapshot would free.
    pub fn bytes(&self) -> u64 {
        self.bytes_from(0)
    }

    /// Returns the bytes on disk from the entry at `index` on. For a snapshot that ends before `index`, this
    /// is the part of the log that it does not cover.
    pub fn bytes_from(&self, index: u64) -> u64 {
        self.core().memory.lock().bytes_from(index)
    }

    /// Returns the bytes in use in the segment that is being written.
    pub fn newest_segment_bytes(&self) -> u64 {
        self.core().memory.lock().segments.last_key_value().map_or(0, |(_, segment)| segment.used)
    }

    /// Returns the last entry to purge so that the entries up to `upto` use at most `bytes` on disk; `None`
    /// if nothing needs to be purged.
    pub fn excess(&self, upto: u64, bytes: u64) -> Option<u64> {
        self.core().memory.lock().excess(upto, bytes)
    }

    /// Returns the error that ended the log, if there is one.
    pub fn failed(&self) -> Option<String> {
        self.core().memory.lock().failed.as_ref().map(|failure| failure.text.clone())
    }

    /// Writes everything in the queue and ends the writer. Later calls fail. Can be called repeatedly.
    pub async fn close(&self) {
        self.core().close();
        self.handle.ended.clone().await;
    }

    /// Returns the statistics of the writer.
    pub fn stats(&self) -> Stats {
        self.core().memory.lock().stats
    }

    /// Registers a callback that runs after every flush, for metrics. Only the first one is kept.
    pub fn observe(&self, observer: Observer) {
        let _ = self.core().observer.set(observer);
    }
}
