//! An engine of two: pages for the records of the history, which are many, and another engine for everything else, the
//! small state.
//!
//! Both are found again as they were after one commit, however their process or machine ended, or not at all. The small
//! state holds the number of its last commit, and a digest of itself. An open computes the digest anew, and then opens
//! the pages as they were after that commit. What was never synced may be lost in part: then the digest is another one,
//! or the pages do not have the commit, or a page has a wrong checksum.

use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use parking_lot::Mutex;

use super::{Batch, Engine, EngineError, Note, PageStore, Pairs, Result, RoundCost};
use crate::Reserve;
use crate::env::Files;
use crate::sha256::Sha256;

/// Keys from this one on are few and change often. The others are history records.
pub const SMALL_STATE: &[u8] = b"r";
/// Key of the last commit and the digest, in the engine of the small state. No caller sees it.
const COMMIT: &[u8] = b"commit";

/// The engine. See the module.
#[derive(Debug)]
pub struct DividedEngine {
    records: PageStore,
    small: Arc<dyn Engine>,
    /// Digest of the small state. Held by each commit.
    digest: Mutex<Sum>,
    /// Size of the items of the small state in a snapshot, in bytes.
    small_bytes: AtomicU64,
    /// Makes room for the commits of the small state, if its engine cannot repeat a write.
    reserve: Option<Reserve>,
}

/// Digest of a set of items: the sum of theirs, so that a change of one item costs only that item.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum(u128);

impl Sum {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_add(Self::of(key, value));
    }

    fn remove(&mut self, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_sub(Self::of(key, value));
    }

    fn of(key: &[u8], value: &[u8]) -> u128 {
        let mut hash = Sha256::new();
        hash.update((key.len() as u64).to_le_bytes());
        hash.update(key);
        hash.update(value);
        hash.finalize().first_chunk().map_or(0, |half| u128::from_le_bytes(*half))
    }
}

/// Returns the size of an item in a snapshot, in bytes, with the lengths of its key and value.
fn listed_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len() + 2 * size_of::<u32>()) as u64
}

impl DividedEngine {
    /// Joins the pages in `directory` and an engine for the small state. `cache_bytes` is the size of the cache of
    /// pages.
    ///
    /// # Errors
    /// Returns [`EngineError::PartialCommit`] if the small state is not that of one commit, and [`EngineError::Damaged`] if
    /// the pages do not hold that commit.
    pub fn open(
        files: Arc<dyn Files>,
        directory: &Path,
        cache_bytes: u64,
        small: Arc<dyn Engine>,
    ) -> Result<Self> {
        Self::join(small, |commit| PageStore::open(files, directory, cache_bytes, commit))
    }

    /// Checks the small state, and joins it with the pages that `open` returns for its last commit.
    pub(super) fn join(small: Arc<dyn Engine>, open: impl FnOnce(u64) -> Result<PageStore>) -> Result<Self> {
        let (mut commit, mut expected, mut digest) = (0, Sum::default(), Sum::default());
        if let Some(mut last) = small.get(COMMIT)? {
            commit = last.try_get_u64_le().map_err(|_| EngineError::PartialCommit)?;
            expected = Sum(last.try_get_u128_le().map_err(|_| EngineError::PartialCommit)?);
        }
        let mut small_bytes = 0;
        small.scan(SMALL_STATE, b"", &mut |key, value| {
            digest.add(&key, &value);
            small_bytes += listed_bytes(&key, &value);
            ControlFlow::Continue(())
        })?;
        if digest != expected {
            return Err(EngineError::PartialCommit);
        }
        let parts = Self::of_parts(open(commit)?, small);
        Ok(Self { digest: Mutex::new(digest), small_bytes: small_bytes.into(), ..parts })
    }

    /// Joins two parts that are only read.
    pub(super) fn of_parts(records: PageStore, small: Arc<dyn Engine>) -> Self {
        Self { records, small, digest: Mutex::default(), small_bytes: AtomicU64::new(0), reserve: None }
    }

    /// Makes each commit of the small state get its room from `reserve` first.
    pub(super) fn with_reserve(self, reserve: Option<Reserve>) -> Self {
        Self { reserve, ..self }
    }

    /// Commits a batch to the small state, whose digest is `digest` so far. Returns the new digest.
    fn commit_small(&self, mut batch: Batch, commit: u64, mut digest: Sum) -> Result<Sum> {
        let mut bytes = self.small_bytes.load(Ordering::Relaxed);
        for key in batch.puts.iter().map(|(key, _)| key).chain(&batch.deletes) {
            if let Some(before) = self.small.get(key)? {
                digest.remove(key, &before);
                bytes = bytes.saturating_sub(listed_bytes(key, &before));
            }
        }
        for (key, value) in &batch.puts {
            digest.add(key, value);
            bytes += listed_bytes(key, value);
        }
        self.small_bytes.store(bytes, Ordering::Relaxed);
        let mut last = BytesMut::new();
        last.put_u64_le(commit);
        last.put_u128_le(digest.0);
        batch.puts.push((Bytes::from_static(COMMIT), last.freeze()));
        self.small.commit(batch)?;
        self.small.flush().map(|()| digest)
    }

    fn of(&self, key: &[u8]) -> &dyn Engine {
        if key < SMALL_STATE { &self.records } else { &*self.small }
    }
}

impl Engine for DividedEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.of(key).get(key)
    }

    fn floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        let is_small = match end {
            Bound::Included(key) => key >= SMALL_STATE,
            Bound::Excluded(key) => key > SMALL_STATE,
            Bound::Unbounded => true,
        };
        let small = if is_small { self.small.floor(end)? } else { None };
        let small = small.filter(|(key, _)| &key[..] >= SMALL_STATE);
        if small.is_some() { Ok(small) } else { self.records.floor(end) }
    }

    fn cached_floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        let is_record = matches!(end, Bound::Included(key) if key < SMALL_STATE);
        if is_record { self.records.cached_floor(end) } else { Err(super::would_block()) }
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        let has_small = to.is_empty() || to > SMALL_STATE;
        let mut shown = ControlFlow::Continue(());
        if from < SMALL_STATE {
            let end = if has_small { SMALL_STATE } else { to };
            self.records.scan(from, end, &mut |key, value| {
                shown = visit(key, value);
                shown
            })?;
        }
        if has_small && shown.is_continue() {
            self.small.scan(from.max(SMALL_STATE), to, visit)?;
        }
        Ok(())
    }

    /// Commits the records first. The commit counts when the small state has it.
    fn commit(&self, batch: Batch) -> Result<()> {
        let is_record = |key: &Bytes| &key[..] < SMALL_STATE;
        let (puts, small_puts): (_, Vec<_>) = batch.puts.into_iter().partition(|(key, _)| is_record(key));
        let (deletes, small_deletes): (_, Vec<_>) = batch.deletes.into_iter().partition(is_record);
        let mut digest = self.digest.lock();
        let commit = self.records.write(Batch { puts, deletes })?;
        let small = Batch { puts: small_puts, deletes: small_deletes };
        *digest = match &self.reserve {
            // Also sled's reads may write.
            Some(reserve) => {
                let room = super::sled::room_to_commit(&small);
                reserve.with_room(room, || self.commit_small(small, commit, *digest))??
            }
            None => self.commit_small(small, commit, *digest)?,
        };
        self.records.settle(commit);
        Ok(())
    }

    /// Each commit has flushed the small state. Another flush could write what its reads have left, without room for that.
    fn flush(&self) -> Result<()> {
        self.records.flush()
    }

    fn size_on_disk(&self) -> Result<u64> {
        Ok(self.records.size_on_disk()? + self.small.size_on_disk()?)
    }

    fn occupied(&self, live: u64) -> u64 {
        self.records.occupied(live)
    }

    fn defragment(&self) -> Result<()> {
        self.records.defragment()?;
        self.small.defragment()
    }

    fn round_cost(&self) -> RoundCost {
        let cost = self.records.round_cost();
        let items = self.small_bytes.load(Ordering::Relaxed);
        let slack = self.small.size_on_disk().unwrap_or(0).saturating_sub(items);
        RoundCost { lists: cost.lists + items, slack, ..cost }
    }

    fn empty_one_file(&self, room: u64, is_urgent: bool) -> Result<bool> {
        self.records.empty_one_file(room, is_urgent)
    }

    fn share(&self, spans: &[(Bytes, Bytes)], directory: &Path, note: &mut Note<'_>) -> Result<bool> {
        self.records.share(spans, directory, note)
    }

    fn adopt(&self, directory: &Path, pages: &mut Pairs<'_>) -> Result<bool> {
        // Waits for a commit that has only one of its parts.
        let _digest = self.digest.lock();
        self.records.adopt(directory, pages)
    }

    fn verify_step(&self, from: &[u8], bytes: u64) -> Result<Option<Bytes>> {
        self.records.verify_step(from, bytes)
    }

    fn first_damaged(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        self.records.first_damaged(from, to)
    }

    fn read_damaged(&self, first: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        self.records.read_damaged(first)
    }

    fn remove_damaged(&self, first: &[u8]) -> Result<()> {
        self.records.remove_damaged(first)
    }

    fn close(&self) -> Result<()> {
        let closed = self.records.close();
        self.small.close()?;
        closed
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use setstone_fakes::simulated_files::SimulatedFiles;

    use super::*;
    use crate::MemoryEngine;

    fn open(files: &SimulatedFiles, small: MemoryEngine) -> Result<(DividedEngine, Arc<MemoryEngine>)> {
        let small = Arc::new(small);
        let engine = DividedEngine::open(Arc::new(files.clone()), Path::new("/pages"), 0, small.clone())?;
        Ok((engine, small))
    }

    fn put(number: u8) -> Batch {
        let value = Bytes::from(vec![number; 9]);
        Batch { puts: vec![("h1".into(), value.clone()), ("s1".into(), value)], deletes: Vec::new() }
    }

    fn values(engine: &DividedEngine) -> Vec<Option<u8>> {
        let first = |key: &[u8]| engine.get(key).unwrap().map(|value| value[0]);
        vec![first(b"h1"), first(b"s1")]
    }

    #[test]
    fn both_parts_come_back_as_one_commit_left_them() {
        let files = SimulatedFiles::new(1);
        let (engine, small) = open(&files, MemoryEngine::new()).unwrap();
        engine.commit(put(1)).unwrap();
        let earlier = small.fork();
        engine.commit(put(2)).unwrap();
        files.kill();
        let (engine, small) = open(&files, small.fork()).unwrap();
        assert_eq!(values(&engine), [Some(2), Some(2)]);
        assert_eq!(engine.floor(Bound::Excluded(b"s1")).unwrap().unwrap().0, "h1", "the commit is not shown");

        // The small state lacks a part of a commit, or has a part of the next one.
        for (key, value) in [("s1", Some("x")), ("s2", Some("x")), ("s1", None)] {
            let torn = small.fork();
            let puts = value.map(|value| (key.into(), value.into())).into_iter().collect();
            let deletes = if value.is_none() { vec![key.into()] } else { Vec::new() };
            torn.commit(Batch { puts, deletes }).unwrap();
            files.kill();
            assert!(matches!(open(&files, torn), Err(EngineError::PartialCommit)), "{key} {value:?}");
        }
        // The small state is from before the pages that are left, or there is none.
        for old in [earlier, MemoryEngine::new()] {
            files.kill();
            assert!(open(&files, old).map(|(engine, _)| values(&engine)).is_err());
        }
    }
}
