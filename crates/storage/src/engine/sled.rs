//! sled behind the [`Engine`] trait. The only file that uses sled.
//!
//! sled's `flush` does not survive a power failure, and damaged files make sled panic. So it only serves as a cache, and
//! every call that reads from disk catches panics.
//!
//! sled also panics if the sync in its `Drop` fails. Even a caught panic runs the program's panic hook, so sled must not
//! make that sync. It does not for a "temporary" database. `state::close_state` syncs the files, and reports a failure.
//!
//! sled reclaims little of the space of deleted data. A defragmentation therefore copies all live data into a
//! second directory, in key order and step by step. Commits meanwhile go into both. Then the new files
//! replace the old ones, which are deleted after their last reader has finished. sled finds its files by their path, so
//! the second directory gets the name of the first only at the close, or at the next open. A marker file beside the
//! directory that does not count tells that open which one to keep. One rename moves it from the copy to the original.

use std::io;
use std::ops::{Bound, ControlFlow};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RecursiveRwLock, RwLock};
use sled::{Db, IVec};

use super::{Batch, Engine, EngineError, MemoryEngine, Result};
use crate::env::files::{Kind, Open};
use crate::env::real_files::RealFiles;
use crate::env::{Files, steps};
use crate::reserve::check_spare_room;

/// Pairs that are copied at a time. Commits wait meanwhile.
const COPY_STEP: usize = 256;
/// Steps between two checks of the free space: some megabytes of data.
const LOOK_STEPS: usize = 4;
/// Suffix of the second directory. Successive defragmentations alternate between the two.
const BESIDE: &str = ".beside";
/// Suffix of the marker of a directory that does not count.
const UNUSED: &str = ".unused";
/// Bytes of a file that are copied at a time.
const COPY_BYTES: usize = 1 << 20;
/// Free bytes that any write of sled needs: two of its segments.
const LEAST_ROOM_BYTES: u64 = 1 << 20;
/// Pause between two attempts at the lock of a database that was just closed.
const LOCK_PAUSE: Duration = Duration::from_millis(10);
/// Number of these pauses after which the lock counts as taken: 10 s, many flushes of a slow disk.
const LOCK_PAUSES: usize = 1_000;

/// Returns the free bytes that sled needs to commit a batch. Beside each change, it may write one node anew:
/// to consolidate, split or merge it, or to empty its segment (`link` in its `pagecache/mod.rs`).
pub(super) fn room_to_commit(batch: &Batch) -> u64 {
    const NODE_BYTES: u64 = 2 << 10;

    let puts: usize = batch.puts.iter().map(|(key, value)| key.len() + value.len()).sum();
    let changes = (batch.puts.len() + batch.deletes.len()) as u64;
    LEAST_ROOM_BYTES + 4 * puts as u64 + changes * NODE_BYTES
}

/// Returns the free bytes that sled needs to open `directory` and read all of it. It stores its table of nodes, and a read
/// completes the splits and merges that writes have left.
pub(super) fn room_to_open(directory: &Path) -> u64 {
    let stored = in_use(directory).and_then(|files| RealFiles.about(&files.join("db")));
    LEAST_ROOM_BYTES + stored.map_or(0, |about| about.bytes / 2)
}

/// An engine on one sled tree.
#[derive(Debug)]
pub struct SledEngine {
    /// Location of the files after a clean close.
    directory: PathBuf,
    cache_bytes: u64,
    current: RwLock<Option<Arc<Opened>>>,
    /// The copy that a defragmentation writes. Every commit locks it before `current`.
    copy: Mutex<Option<Arc<Opened>>>,
    /// Held by the running defragmentation, so that there is only one.
    turn: Mutex<()>,
    /// Set on close, to end scans in progress.
    is_closed: AtomicBool,
    /// Held shared by scans, which keep the files open for a long time. A visitor may scan too.
    scans: RecursiveRwLock<()>,
}

/// An open sled database.
#[derive(Debug)]
struct Opened {
    /// `None` only during the drop.
    database: Option<Db>,
    directory: PathBuf,
    /// Whether the files are deleted when the last user drops them.
    is_retired: Mutex<bool>,
}

impl Drop for Opened {
    fn drop(&mut self) {
        // sled flushes once more. Only files that were closed without an error are trusted.
        let _ = guarded(|| {
            drop(self.database.take());
            Ok(())
        });
        if *self.is_retired.get_mut() {
            // If this fails, the files are deleted at the next open, or before the next defragmentation.
            let _ = remove(&self.directory);
        }
    }
}

impl Opened {
    fn open(directory: PathBuf, cache_bytes: u64) -> Result<Arc<Self>> {
        wait_for_lock(&directory)?;
        let config = sled::Config::new()
            .path(&directory)
            .cache_capacity(cache_bytes)
            .mode(sled::Mode::HighThroughput)
            .flush_every_ms(None)
            .temporary(true);
        keep_files(&config);
        let database = guarded(|| config.open())?;
        // sled runs on a copy of the settings if it has reduced the cache.
        keep_files(&database.context);
        Ok(Arc::new(Self { database: Some(database), directory, is_retired: Mutex::new(false) }))
    }

    fn database(&self) -> Result<&Db> {
        self.database.as_ref().ok_or(EngineError::Closed)
    }

    fn retire(&self) {
        *self.is_retired.lock() = true;
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        let database = self.database()?;
        let (seal, puts) = batch.puts.split_last().map_or((None, &[][..]), |(seal, puts)| (Some(seal), puts));
        guarded(|| {
            for (key, value) in puts {
                database.insert(&key[..], &value[..])?;
            }
            for key in &batch.deletes {
                database.remove(&key[..])?;
            }
            if let Some((key, value)) = seal {
                database.insert(&key[..], &value[..])?;
            }
            Ok(())
        })
    }
}

/// Waits until the lock of the database in `directory` is free.
///
/// A thread of sled's pool keeps the locked file for a moment after the drop, and sled cannot be asked to wait for it
/// (`maybe_seal_and_write_iobuf` in its `pagecache/iobuf.rs`). A restart in the same process would meet that lock.
#[allow(clippy::disallowed_methods)] // sled's threads are real, and it never runs in a simulation.
fn wait_for_lock(directory: &Path) -> io::Result<()> {
    let path = directory.join("db");
    if RealFiles.exists(&path)? {
        for _ in 0..LOCK_PAUSES {
            match RealFiles.lock(&path) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::sleep(LOCK_PAUSE),
                // sled takes the lock itself, and reports what keeps it from that.
                _ => break,
            }
        }
    }
    Ok(())
}

/// Keeps sled from deleting a temporary database, which it does when the last reference to its settings is dropped. Leaks
/// these few hundred bytes, but no file and no lock.
fn keep_files(config: &sled::Config) {
    std::mem::forget(config.clone());
}

fn with_suffix(directory: &Path, suffix: &str) -> PathBuf {
    let mut name = directory.to_owned().into_os_string();
    name.push(suffix);
    name.into()
}

/// Removes a directory, and then its marker.
fn remove(directory: &Path) -> io::Result<()> {
    if RealFiles.exists(directory)? {
        RealFiles.remove_dir_all(directory)?;
    }
    let marker = with_suffix(directory, UNUSED);
    if RealFiles.exists(&marker)? { RealFiles.remove_file(&marker) } else { Ok(()) }
}

/// Returns where the files of the engine in `directory` are, after any end of its process.
fn in_use(directory: &Path) -> io::Result<PathBuf> {
    let counts = |directory: &Path| -> io::Result<bool> {
        Ok(RealFiles.exists(directory)? && !RealFiles.exists(&with_suffix(directory, UNUSED))?)
    };
    let beside = with_suffix(directory, BESIDE);
    Ok(if !counts(directory)? && counts(&beside)? { beside } else { directory.to_owned() })
}

/// Moves the files that count to `directory`, and removes the others. The engine must be closed.
fn tidy(directory: &Path) -> io::Result<()> {
    let files = in_use(directory)?;
    if files != directory {
        remove(directory)?;
        RealFiles.rename(&files, directory)?;
    }
    remove(&with_suffix(directory, BESIDE))
}

/// Returns all pairs of the engine in `directory`, and changes none of its files. Creates and removes `scratch`.
pub(super) fn read_copy(directory: &Path, scratch: &Path) -> Result<MemoryEngine> {
    let read = || {
        copy_files(&in_use(directory)?, scratch)?;
        let (copy, mut puts) = (SledEngine::open(scratch, COPY_BYTES as u64)?, Vec::new());
        copy.scan(b"", b"", &mut |key, value| {
            puts.push((key, value));
            ControlFlow::Continue(())
        })?;
        copy.close()?;
        let pairs = MemoryEngine::new();
        pairs.commit(Batch { puts, deletes: Vec::new() })?;
        Ok(pairs)
    };
    let pairs = read();
    remove(scratch)?;
    pairs
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    if RealFiles.about(from)?.kind == Kind::Directory {
        RealFiles.create_dir_all(to)?;
        return RealFiles
            .list(from)?
            .iter()
            .try_for_each(|name| copy_files(&from.join(name), &to.join(name)));
    }
    let (file, copy) = (RealFiles.open(from, Open::Read)?, RealFiles.open(to, Open::Create)?);
    let mut buffer = vec![0; COPY_BYTES];
    for offset in (0..file.length()?).step_by(COPY_BYTES) {
        let count = file.read_at(&mut buffer, offset)?;
        copy.write_at(buffer.get(..count).unwrap_or_default(), offset)?;
    }
    Ok(())
}

/// Runs a call to sled and converts a panic into an error.
fn guarded<T>(call: impl FnOnce() -> sled::Result<T>) -> Result<T> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(done) => done.map_err(|error| match error {
            sled::Error::Io(error) => EngineError::Io(error),
            other => EngineError::Damaged(other.to_string()),
        }),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Err(EngineError::Panicked(text.unwrap_or_default()))
        }
    }
}

/// Converts sled's buffer without copying it.
fn bytes(from: IVec) -> Bytes {
    Bytes::from_owner(from)
}

impl SledEngine {
    /// Opens the files in `directory`, or creates them. `cache_bytes` limits the memory of sled's page cache.
    ///
    /// sled's periodic flush is off: the files only have to be complete after a clean close.
    pub fn open(directory: &Path, cache_bytes: u64) -> Result<Self> {
        tidy(directory)?;
        let opened = Opened::open(directory.to_owned(), cache_bytes)?;
        Ok(Self {
            directory: directory.to_owned(),
            cache_bytes,
            current: RwLock::new(Some(opened)),
            copy: Mutex::new(None),
            turn: Mutex::new(()),
            is_closed: AtomicBool::new(false),
            scans: RecursiveRwLock::new(()),
        })
    }

    /// Returns the files in use. Because this is a counted reference, a visitor of a scan may call the
    /// engine, and replaced files stay until they are no longer read.
    fn current(&self) -> Result<Arc<Opened>> {
        self.current.read().clone().ok_or(EngineError::Closed)
    }

    fn with<T>(&self, call: impl FnOnce(&Db) -> sled::Result<T>) -> Result<T> {
        let current = self.current.read();
        let database = current.as_ref().ok_or(EngineError::Closed)?.database()?;
        guarded(|| call(database))
    }

    /// Returns an empty directory for the next copy, marked as unused. Removes what an interrupted defragmentation left
    /// there.
    fn free_directory(&self, current: &Opened) -> Result<PathBuf> {
        let beside = with_suffix(&self.directory, BESIDE);
        let next = if current.directory == beside { self.directory.clone() } else { beside };
        remove(&next)?;
        RealFiles.open(&with_suffix(&next, UNUSED), Open::Create)?;
        Ok(next)
    }

    /// Copies all pairs, and switches to the copy when it is complete.
    fn fill(&self, old: &Arc<Opened>, next: &Path) -> Result<()> {
        let mut from: Vec<u8> = Vec::new();
        for step in 0_usize.. {
            if step.is_multiple_of(LOOK_STEPS) {
                check_spare_room(&RealFiles, next, 0)?;
            }
            let last = steps::step(self.copy.lock(), |copy| self.fill_step(copy, old, next, &from))?;
            let Some(last) = last else { break };
            // Continue at the smallest key that is greater than the last one.
            from = [&last[..], &[0]].concat();
        }
        Ok(())
    }

    /// Copies the next pairs, and returns the last key. If none is left, switches to the copy.
    fn fill_step(
        &self,
        copy: &mut Option<Arc<Opened>>,
        old: &Opened,
        next: &Path,
        from: &[u8],
    ) -> Result<Option<IVec>> {
        let new = copy.clone().filter(|_| self.current.read().is_some()).ok_or(EngineError::Closed)?;
        let mut last = None;
        let mut pairs = old.database()?.range::<&[u8], _>(from..);
        for _ in 0..COPY_STEP {
            let Some((key, value)) = guarded(|| pairs.next().transpose())? else { break };
            guarded(|| new.database.as_ref().map(|database| database.insert(&key, value)).transpose())?;
            last = Some(key);
        }
        if last.is_none() {
            let database = new.database()?;
            guarded(|| database.flush())?;
            let mut current = self.current.write();
            // If the engine was closed meanwhile, it must stay closed.
            if current.is_none() {
                return Err(EngineError::Closed);
            }
            RealFiles.rename(&with_suffix(next, UNUSED), &with_suffix(&old.directory, UNUSED))?;
            *current = copy.take();
        }
        Ok(last)
    }
}

impl Engine for SledEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.with(|database| Ok(database.get(key)?.map(bytes)))
    }

    fn floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        self.with(|database| {
            let found = database.range::<&[u8], _>((Bound::Unbounded, end)).next_back().transpose()?;
            Ok(found.map(|(key, value)| (bytes(key), bytes(value))))
        })
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        if !to.is_empty() && from >= to {
            return Ok(());
        }
        let end = if to.is_empty() { Bound::Unbounded } else { Bound::Excluded(to) };
        let _scans = self.scans.read();
        let current = self.current()?;
        let mut pairs = current.database()?.range::<&[u8], _>((Bound::Included(from), end));
        while let Some((key, value)) = guarded(|| pairs.next().transpose())? {
            if self.is_closed.load(Ordering::Relaxed) {
                return Err(EngineError::Closed);
            }
            if visit(bytes(key), bytes(value)).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Commits the changes one by one. sled's own batch is a hash map and writes in random order. Measured
    /// with 60 MB of small records in batches of 1 MiB: sled's batch costs 245 MB of memory and 23 µs for
    /// each record, this loop 49 MB and 17 µs.
    fn commit(&self, batch: Batch) -> Result<()> {
        let mut copy = self.copy.lock();
        self.current()?.write(&batch)?;
        if let Some(new) = copy.as_ref()
            && new.write(&batch).is_err()
        {
            // The files in use have the batch. The defragmentation ends when it finds that its copy is gone.
            new.retire();
            *copy = None;
        }
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        self.with(|database| database.flush().map(|_| ()))
    }

    fn size_on_disk(&self) -> Result<u64> {
        self.with(Db::size_on_disk)
    }

    fn defragment(&self) -> Result<()> {
        let _turn = self.turn.lock();
        let old = self.current()?;
        let next = self.free_directory(&old)?;
        let new = Opened::open(next.clone(), self.cache_bytes)?;
        *self.copy.lock() = Some(new);
        match self.fill(&old, &next) {
            Ok(()) => {
                old.retire();
                Ok(())
            }
            Err(error) => {
                if let Some(new) = self.copy.lock().take() {
                    new.retire();
                }
                Err(error)
            }
        }
    }

    fn close(&self) -> Result<()> {
        self.is_closed.store(true, Ordering::Relaxed);
        if let Some(new) = self.copy.lock().take() {
            new.retire();
        }
        let Some(current) = self.current.write().take() else { return Ok(()) };
        // A defragmentation in progress ends at its next step, a scan at its next pair.
        let _turn = self.turn.lock();
        drop(self.scans.write());
        let database = current.database()?.clone();
        guarded(|| {
            database.flush()?;
            drop(database);
            Ok(())
        })?;
        drop(current);
        Ok(tidy(&self.directory)?)
    }
}
