//! A write buffer in front of an engine for which every change is expensive, but cheaper in key order. A
//! value that is soon overwritten, such as the applied id in each batch, never reaches the engine.
//!
//! Commits go into the *active* table. When a table reaches the size limit it is *frozen*, and a thread
//! writes it as one batch. Reads look at the active table first, then at the frozen one, then at the engine.
//! Nothing is written before the limit is reached, unless [`Engine::flush`] or [`Engine::close`] is called.
//!
//! Invariants:
//! * A table consists of whole batches in commit order. It is written as one batch with the seal of the last
//!   one. If every batch is sealed with the applied id, the engine holds exactly one applied entry's state
//!   after each write.
//! * Readers see all of a batch or nothing, although the engine makes its changes one by one.
//! * A table stays readable until the engine has it. What a reader finds in no table, it finds in the engine.
//! * There is at most one frozen table. A commit that finds the active table full meanwhile waits, so memory is
//!   bounded by two tables and two batches. A caller that holds a lock asks [`Engine::has_room`] first.
//! * A failed write is final. Its table stays readable, and every later commit, flush and close returns the
//!   error. A full volume fails no write: the engine waits for space.
//!
//! While a table is written, compaction may fill only an eighth of the next one.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{Batch, Engine, EngineError, Note, Pairs, Result, RoundCost};
use crate::env::{Tasks, Work, workers};
use crate::limits::Threshold;

/// Estimated memory for each change besides its key and value: the map node and two allocations.
const CHANGE_BYTES: usize = 128;
/// While a table is written, commits that are not urgent may fill the next one up to its limit divided by this. A table
/// of compaction's deletes takes long to write, and entries must not wait for that.
const SPARE_SHARE: usize = 8;
/// Number of changes that a scan copies from the tables at a time: at first, and at most. The scan holds the
/// lock of the tables meanwhile, and most scans are short.
const SCAN_STEPS: (usize, usize) = (16, 256);

/// An engine with a write buffer. See the module.
#[derive(Debug)]
pub struct WriteBehind {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    engine: Box<dyn Engine>,
    /// Size in bytes at which a table is frozen.
    limit: usize,
    /// Whether the writer has a thread of its own.
    has_thread: bool,
    tables: Mutex<Tables>,
    /// Signalled when the frozen table has been written, or never will be.
    written: Condvar,
    /// The same signal, for tasks.
    room: Notify,
    /// Wakes the writer: there is a frozen table, or the engine is closing.
    wake: Notify,
}

#[derive(Debug, Default)]
struct Tables {
    active: Table,
    frozen: Option<Arc<Table>>,
    /// Number of tables that have been frozen. While it does not change, a view of the tables and a later
    /// view of the engine are consistent.
    freezes: u64,
    failure: Option<EngineError>,
    closed: bool,
}

/// The new value of a key; `None` deletes the key.
type Change = Option<Bytes>;

/// Buffered changes.
#[derive(Debug, Default)]
struct Table {
    changes: BTreeMap<Bytes, Change>,
    /// Key of the seal of the last batch.
    seal: Bytes,
    bytes: usize,
}

impl Table {
    fn add(&mut self, batch: Batch) {
        if let Some((seal, _)) = batch.puts.last() {
            self.seal = seal.clone();
        }
        let deletes = batch.deletes.into_iter().map(|key| (key, None));
        for (key, value) in deletes.chain(batch.puts.into_iter().map(|(key, value)| (key, Some(value)))) {
            let length = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
            let of_key = CHANGE_BYTES + key.len();
            self.bytes += of_key + length(&value);
            if let Some(before) = self.changes.insert(key, value) {
                self.bytes -= of_key + length(&before);
            }
        }
    }

    fn batch(&self) -> Batch {
        let mut batch = Batch::default();
        let mut seal = None;
        for (key, value) in &self.changes {
            match value {
                Some(value) if *key == self.seal => seal = Some((key.clone(), value.clone())),
                Some(value) => batch.puts.push((key.clone(), value.clone())),
                None => batch.deletes.push(key.clone()),
            }
        }
        batch.puts.extend(seal);
        batch
    }
}

impl Tables {
    /// Returns the tables, the newer one first.
    fn layers(&self) -> impl DoubleEndedIterator<Item = &Table> {
        std::iter::once(&self.active).chain(self.frozen.as_deref())
    }

    fn get(&self, key: &[u8]) -> Option<Change> {
        self.layers().find_map(|table| table.changes.get(key)).cloned()
    }

    /// Returns the greatest key up to `end` that has a value, with the value, and the deleted keys after it
    /// in descending order. Returns no value if it finds `most` deleted keys first.
    fn floor(&self, end: Bound<&[u8]>, most: usize) -> (Option<(Bytes, Bytes)>, Vec<Bytes>) {
        let mut deleted: Vec<Bytes> = Vec::new();
        while deleted.len() < most {
            let end = deleted.last().map_or(end, |key| Bound::Excluded(&key[..]));
            let last = |table: &'_ Table| {
                let found = table.changes.range::<[u8], _>((Bound::Unbounded, end)).next_back();
                found.map(|(key, value)| (key.clone(), value.clone()))
            };
            // `reduce` keeps the first of two changes to the same key, which is the newer one.
            let greater =
                |newer: (Bytes, _), older: (Bytes, _)| if older.0 > newer.0 { older } else { newer };
            match self.layers().filter_map(last).reduce(greater) {
                None => break,
                Some((key, Some(value))) => return (Some((key, value)), deleted),
                Some((key, None)) => deleted.push(key),
            }
            #[cfg(test)]
            tests::DELETED_KEYS_SEEN.with(|seen| seen.set(seen.get() + 1));
        }
        (None, deleted)
    }

    /// Returns the first `count` changes in a range.
    fn range(&self, range: (Bound<&[u8]>, Bound<&[u8]>), count: usize) -> BTreeMap<Bytes, Change> {
        let mut found = BTreeMap::new();
        for table in self.layers().rev() {
            let changes = table.changes.range::<[u8], _>(range).take(count);
            found.extend(changes.map(|(key, value)| (key.clone(), value.clone())));
        }
        while found.len() > count {
            found.pop_last();
        }
        found
    }

    fn usable(&self) -> Result<()> {
        match &self.failure {
            Some(failure) => Err(failure.duplicate()),
            None if self.closed => Err(EngineError::Closed),
            None => Ok(()),
        }
    }

    /// Returns whether the active table has less than `bytes` bytes, or need not wait for the frozen one.
    fn is_below(&self, bytes: usize) -> bool {
        self.active.bytes < bytes || !self.is_writing()
    }

    /// Returns whether the frozen table is still being written.
    fn is_writing(&self) -> bool {
        self.frozen.is_some() && self.failure.is_none()
    }
}

impl Shared {
    fn freeze(&self, tables: &mut Tables) {
        tables.frozen = Some(Arc::new(std::mem::take(&mut tables.active)));
        tables.freezes += 1;
        self.wake.notify_one();
    }

    fn write_frozen(&self) {
        let tables = self.tables.lock();
        let Some(frozen) = tables.frozen.clone().filter(|_| tables.is_writing()) else { return };
        drop(tables);
        let done = self.engine.commit(frozen.batch());
        let mut tables = self.tables.lock();
        match done {
            Ok(()) => tables.frozen = None,
            Err(error) => tables.failure = Some(error),
        }
        self.freeze_if_full(&mut tables);
        self.notify_written();
    }

    fn notify_written(&self) {
        self.written.notify_all();
        self.room.notify_waiters();
    }

    fn freeze_if_full(&self, tables: &mut Tables) {
        if tables.active.bytes >= self.limit && tables.frozen.is_none() {
            Threshold::EngineWriteBytes.note_crossed();
            self.freeze(tables);
        }
    }

    /// Waits while a table is written and the active one has `bytes` bytes or more.
    async fn wait_below(&self, bytes: usize) {
        loop {
            let written = self.room.notified();
            if self.tables.lock().is_below(bytes) {
                return;
            }
            written.await;
        }
    }

    /// Waits until the writer has ended a step. If the writer has no thread, the caller does the step.
    fn wait_for_writer(&self, tables: &mut MutexGuard<'_, Tables>) {
        if self.has_thread {
            workers::may_block(|| self.written.wait(tables));
        } else {
            MutexGuard::unlocked(tables, || self.write_frozen());
        }
    }

    /// Waits until the engine has the first `count` tables.
    fn wait_written(&self, tables: &mut MutexGuard<'_, Tables>, count: u64) -> Result<()> {
        while tables.is_writing() && tables.freezes <= count {
            self.wait_for_writer(tables);
        }
        tables.usable()
    }

    /// Waits until the engine has all changes that were committed before. Later commits do not prolong the wait.
    fn drain(&self, tables: &mut MutexGuard<'_, Tables>) -> Result<()> {
        let frozen = tables.freezes;
        let all = frozen + u64::from(!tables.active.changes.is_empty());
        self.wait_written(tables, frozen)?;
        if tables.freezes < all {
            self.freeze(tables);
        }
        self.wait_written(tables, all)
    }
}

/// The task that writes frozen tables.
struct Writer(Arc<Shared>);

impl Work for Writer {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            loop {
                let woken = self.0.wake.notified();
                {
                    let tables = self.0.tables.lock();
                    if tables.is_writing() {
                        return true;
                    }
                    if tables.closed || tables.failure.is_some() {
                        return false;
                    }
                }
                woken.await;
            }
        })
    }

    fn step(&mut self) {
        self.0.write_frozen();
    }
}

impl Drop for Writer {
    /// Wakes all waiting callers, because nothing will be written any more.
    fn drop(&mut self) {
        let mut tables = self.0.tables.lock();
        if !tables.closed && tables.failure.is_none() {
            tables.failure = Some(io::Error::other("the writer of the state engine has stopped").into());
        }
        self.0.notify_written();
    }
}

impl WriteBehind {
    /// Creates a write buffer in front of `engine`. A thread of `tasks` writes tables of `limit` bytes. It
    /// ends at [`Engine::close`] or when the buffer is dropped. Dropping the buffer without closing it loses
    /// the changes that are not written yet.
    pub fn new(engine: Box<dyn Engine>, limit: usize, tasks: &dyn Tasks) -> Self {
        let shared = Arc::new(Shared {
            engine,
            // An empty table is never full.
            limit: limit.max(1),
            has_thread: tasks.has_threads(),
            tables: Mutex::default(),
            written: Condvar::new(),
            room: Notify::new(),
            wake: Notify::new(),
        });
        // The future reports the end of the writer. Close need not wait for it, because the last write is
        // done by then.
        drop(tasks.drive("engine", Box::new(Writer(shared.clone()))));
        Self { shared }
    }

    /// Writes the buffered changes.
    fn drain(&self) -> Result<()> {
        self.shared.drain(&mut self.shared.tables.lock())
    }

    fn open_tables(&self) -> Result<MutexGuard<'_, Tables>> {
        let tables = self.shared.tables.lock();
        if tables.closed { Err(EngineError::Closed) } else { Ok(tables) }
    }

    /// Returns the greatest key up to `end` with its value, of the tables and of the engine, which `floor` reads.
    fn floor_over(
        &self,
        end: Bound<&[u8]>,
        floor: impl Fn(Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>>,
    ) -> Result<Option<(Bytes, Bytes)>> {
        // A compaction leaves thousands of deleted keys in a table, and nearly always one of them is enough to look at.
        let mut most = 1;
        loop {
            let (freezes, (above, deleted)) = {
                let tables = self.open_tables()?;
                (tables.freezes, tables.floor(end, most))
            };
            if above.as_ref().is_some_and(|(key, _)| end == Bound::Included(&key[..])) {
                return Ok(above);
            }
            let mut beneath = floor(end)?;
            while let Some((key, _)) = &beneath
                && deleted.binary_search_by(|deleted| key.cmp(deleted)).is_ok()
            {
                beneath = floor(Bound::Excluded(key))?;
            }
            if deleted.len() == most && beneath.as_ref().map(|(key, _)| key) < deleted.last() {
                most *= 4;
                continue;
            }
            // If a table was frozen meanwhile, the engine may be newer than the view of the tables.
            if self.open_tables()?.freezes == freezes {
                return Ok(match (above, beneath) {
                    (Some(above), Some(beneath)) if beneath.0 <= above.0 => Some(above),
                    (above, None) => above,
                    (_, beneath) => beneath,
                });
            }
        }
    }

    /// Stops the writer and closes the engine.
    fn end(&self) -> Result<()> {
        self.shared.tables.lock().closed = true;
        self.shared.wake.notify_one();
        self.shared.engine.close()
    }
}

impl Drop for WriteBehind {
    fn drop(&mut self) {
        // The error does not matter: the files of an engine that was not closed are never trusted.
        let _ = self.end();
    }
}

impl Engine for WriteBehind {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let changed = self.open_tables()?.get(key);
        changed.map_or_else(|| self.shared.engine.get(key), Ok)
    }

    fn floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        self.floor_over(end, |end| self.shared.engine.floor(end))
    }

    fn cached_floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        self.floor_over(end, |end| self.shared.engine.cached_floor(end))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut from = from.to_vec();
        let (mut count, most) = SCAN_STEPS;
        while to.is_empty() || &from[..] < to {
            let end = if to.is_empty() { Bound::Unbounded } else { Bound::Excluded(to) };
            let above = self.open_tables()?.range((Bound::Included(&from), end), count);
            // A full step may not be the end of the range, so it ends at its last key. That key is not empty,
            // because it is the last of several.
            let last = above.last_key_value().filter(|_| above.len() == count).map(|(key, _)| key.clone());
            let shown = self.scan_step((&from, last.as_deref().unwrap_or(to)), above, visit)?;
            let (Some(last), ControlFlow::Continue(())) = (last, shown) else { break };
            // Continue at the smallest key that is greater than the last one.
            from = [&last[..], &[0]].concat();
            count = most.min(2 * count);
        }
        Ok(())
    }

    fn commit(&self, batch: Batch) -> Result<()> {
        let shared = &*self.shared;
        let mut tables = shared.tables.lock();
        while !tables.is_below(shared.limit) {
            shared.wait_for_writer(&mut tables);
        }
        tables.usable()?;
        tables.active.add(batch);
        shared.freeze_if_full(&mut tables);
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.shared.tables.lock().is_below(self.shared.limit)
    }

    fn wait_for_room(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.wait_below(self.shared.limit))
    }

    fn wait_for_spare_room(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.wait_below(self.shared.limit.div_ceil(SPARE_SHARE)))
    }

    fn flush(&self) -> Result<()> {
        self.drain()?;
        self.shared.engine.flush()
    }

    fn size_on_disk(&self) -> Result<u64> {
        let waiting: usize = self.open_tables()?.layers().map(|table| table.bytes).sum();
        Ok(self.shared.engine.size_on_disk()? + waiting as u64)
    }

    fn occupied(&self, live: u64) -> u64 {
        self.shared.engine.occupied(live)
    }

    fn defragment(&self) -> Result<()> {
        self.drain()?;
        self.shared.engine.defragment()
    }

    fn round_cost(&self) -> RoundCost {
        let buffered = self.shared.tables.lock().layers().map(|table| table.bytes as u64).sum();
        RoundCost { buffered, ..self.shared.engine.round_cost() }
    }

    fn empty_one_file(&self, room: u64, is_urgent: bool) -> Result<bool> {
        self.shared.engine.empty_one_file(room, is_urgent)
    }

    fn share(&self, spans: &[(Bytes, Bytes)], directory: &Path, note: &mut Note<'_>) -> Result<bool> {
        self.drain()?;
        self.shared.engine.share(spans, directory, note)
    }

    fn adopt(&self, directory: &Path, pages: &mut Pairs<'_>) -> Result<bool> {
        self.drain()?;
        // A crash must not leave the new records beside an earlier commit.
        self.shared.engine.flush()?;
        self.shared.engine.adopt(directory, pages)
    }

    fn verify_step(&self, from: &[u8], bytes: u64) -> Result<Option<Bytes>> {
        self.shared.engine.verify_step(from, bytes)
    }

    fn first_damaged(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        self.shared.engine.first_damaged(from, to)
    }

    fn read_damaged(&self, first: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        self.shared.engine.read_damaged(first)
    }

    fn remove_damaged(&self, first: &[u8]) -> Result<()> {
        // The removal must reach the files together with the caller's next batch, and not with an earlier table.
        let mut tables = self.shared.tables.lock();
        self.shared.wait_written(&mut tables, u64::MAX)?;
        self.shared.engine.remove_damaged(first)
    }

    fn close(&self) -> Result<()> {
        let mut tables = self.shared.tables.lock();
        let mut drained = self.shared.drain(&mut tables);
        while drained.is_ok() && tables.layers().any(|table| !table.changes.is_empty()) {
            drained = self.shared.drain(&mut tables);
        }
        drop(tables);
        if matches!(drained, Err(EngineError::Closed)) { self.end() } else { drained.and(self.end()) }
    }
}

impl WriteBehind {
    /// Visits the buffered changes in `above`, and the pairs of the engine in `[from, to)` that they do not
    /// hide.
    fn scan_step(
        &self,
        (from, to): (&[u8], &[u8]),
        above: BTreeMap<Bytes, Change>,
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>> {
        let mut show = |key, change: Change| match change {
            Some(value) => visit(key, value),
            None => ControlFlow::Continue(()),
        };
        let mut above = above.into_iter().peekable();
        let mut shown = ControlFlow::Continue(());
        self.shared.engine.scan(from, to, &mut |key, value| {
            while let Some((changed, change)) = above.next_if(|(changed, _)| *changed < key) {
                shown = show(changed, change);
                if shown.is_break() {
                    return shown;
                }
            }
            let change = above.next_if(|(changed, _)| *changed == key);
            shown = show(key, change.map_or(Some(value), |(_, change)| change));
            shown
        })?;
        if shown.is_continue() {
            shown = above.try_for_each(|(key, value)| show(key, value));
        }
        Ok(shown)
    }
}

#[cfg(test)]
mod tests;
