//! An engine for many records that are mostly written in the order of their keys and seldom changed: the history.
//!
//! It is a B+ tree whose leaves are in files, and whose inner nodes are in memory. A leaf, the *page*, holds some
//! 4 KiB of records. Pages are only appended, to files that are written in large pieces. Only a snapshot or a
//! clean stop syncs them, because the log holds everything newer. A page that changes is written anew, and the old one is
//! dead space. Files of which half is dead are emptied step by step, and removed.
//!
//! So a value costs a look into the tree and one read of a page, which is often in the cache, and a record is
//! written once, or twice if its page was half full.
//!
//! * `page`: the form of a page; `files`: the files; `tree`: the first keys of the pages; `cache`: pages in memory;
//!   `ahead`: many pages with one read
//! * `merge`: puts changes into pages; `clean`: gives back dead space
//! * `share`: links the files into a snapshot, and reads them there; `adopt`: links them back; `received`: takes
//!   them from another member
//! * `damage`: finds and removes damaged pages; `sizes`: where files end
//! * `edits`: the tree on disk, with which a store is found again after any end of its process

mod adopt;
mod ahead;
mod cache;
mod clean;
mod damage;
mod edits;
mod files;
mod merge;
mod page;
pub mod received;
mod share;
mod sizes;
mod tree;

#[cfg(test)]
mod clean_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock};
use setstone_types::invariant;

use self::ahead::Ahead;
use self::cache::Cache;
use self::clean::Emptied;
use self::edits::EditsFile;
use self::files::{Appender, PageAddress};
use self::merge::Change;
use self::page::Page;
use self::tree::{Edits, First, Tree, Used};
use super::{Batch, Engine, EngineError, Note, Pairs, Result, RoundCost, is_bad_sector};
use crate::env::Files;
use crate::env::files::File;
use crate::limits::{self, Threshold};

pub use self::adopt::PagesWriter;
pub use self::share::SharedPages;

/// The engine. See the module.
#[derive(Debug)]
pub struct PageStore {
    files: Arc<dyn Files>,
    directory: PathBuf,
    tree: RwLock<Tree>,
    cache: Cache,
    ahead: Ahead,
    /// Held by each change; `None` if the files are only read.
    writer: Mutex<Option<Writer>>,
    /// Held by the running defragmentation, so that there is only one.
    turn: Mutex<()>,
    is_closed: AtomicBool,
    /// The pages that could not be read.
    damaged: Mutex<BTreeSet<First>>,
    /// Held during a sync, because Linux may report a failure to only one of two.
    sync_turn: Mutex<()>,
    has_failed_sync: AtomicBool,
}

/// Pages that were read and are sound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SoundPages {
    /// Their number.
    pub pages: u64,
    /// Their length in bytes.
    pub bytes: u64,
}

/// Reads every page that the newest tree in `directory` names, and changes nothing.
///
/// # Errors
/// Returns [`EngineError::Damaged`] for the first page that is missing or not as it was written.
pub fn verify(files: &dyn Files, directory: &Path) -> Result<SoundPages> {
    let (tree, _) = edits::read_until(files, directory, u64::MAX)?;
    let mut sound = SoundPages::default();
    for (first, place) in tree.pages() {
        read_page(directory, tree.file(place), first, place)?;
        sound.pages += 1;
        sound.bytes += u64::from(place.length);
    }
    Ok(sound)
}

/// Reads the page that begins with `first` from its file in `directory`.
fn read_page(
    directory: &Path,
    file: Option<Arc<dyn File>>,
    first: &[u8],
    place: PageAddress,
) -> Result<Page> {
    let missing = || files::damaged("a page is missing", &files::path(directory, place.file));
    let file = file.ok_or_else(missing)?;
    checked(directory, first, place, files::read_frame(&*file, place.offset, place.length)?)
}

/// Returns the page with the content that was found at `place`.
fn checked(directory: &Path, first: &[u8], place: PageAddress, content: Option<Bytes>) -> Result<Page> {
    let damaged = |what| files::damaged(what, &files::path(directory, place.file));
    let page = content.map(Page::new).ok_or_else(|| damaged("a page has a wrong checksum"))?;
    if page.begins_with(first) { Ok(page) } else { Err(damaged("another page is")) }
}

/// Removes the files of pages that the tree does not have.
fn remove_other_files(files: &dyn Files, directory: &Path, tree: &Tree) -> Result<()> {
    for number in files::numbers(files, directory)? {
        if !tree.files.contains_key(&number) {
            files.remove_file(&files::path(directory, number))?;
        }
    }
    Ok(())
}

/// What only changes need.
#[derive(Debug)]
struct Writer {
    appender: Appender,
    emptied: Option<Emptied>,
    edits: EditsFile,
    /// Number of the last commit.
    commit: u64,
    /// The last commit that an open can name. Files that it needs stay.
    settled: u64,
    /// Files without pages, each with the first commit that does not need it.
    unused: Vec<(u64, u32)>,
    /// Damaged pages that the tree on disk loses with the next commit.
    removed: Vec<First>,
}

impl Writer {
    /// Removes the files that are not needed any more.
    fn remove_unused(&mut self, files: &dyn Files, directory: &Path) {
        let settled = self.settled;
        for (_, number) in self.unused.extract_if(.., |(commit, _)| *commit <= settled) {
            // If this fails, the next open removes the file.
            let _ = files.remove_file(&files::path(directory, number));
        }
    }
}

impl PageStore {
    /// Opens the files in `directory` as they were after `commit`, or creates them for commit 0. The cache holds
    /// `cache_bytes` bytes of pages.
    ///
    /// # Errors
    /// Returns [`EngineError::Damaged`] if the files do not hold that commit. Damage to a page is found when it is read.
    pub fn open(files: Arc<dyn Files>, directory: &Path, cache_bytes: u64, commit: u64) -> Result<Self> {
        files.create_dir_all(directory)?;
        let tree = edits::read(&*files, directory, commit)?;
        edits::check_files(directory, &tree)?;
        remove_other_files(&*files, directory, &tree)?;
        let last = tree.files.last_key_value().map_or(0, |(number, _)| *number);
        let appender = Appender::create(&*files, directory, last + 1)?;
        let edits = EditsFile::begin(&*files, directory, commit, &tree)?;
        let store = Self::of_tree(files, directory, cache_bytes, tree);
        store.register(&appender);
        let (unused, removed) = (Vec::new(), Vec::new());
        *store.writer.lock() =
            Some(Writer { appender, emptied: None, edits, commit, settled: commit, unused, removed });
        Ok(store)
    }

    /// Opens the files in `directory` as they were after `commit`, and never changes them. Commits fail.
    pub(super) fn open_read_only(files: Arc<dyn Files>, directory: &Path, commit: u64) -> Result<Self> {
        let tree = edits::read(&*files, directory, commit)?;
        Ok(Self::of_tree(files, directory, limits::ENGINE_CACHE_BYTES, tree))
    }

    /// Opens the pages that a snapshot in `directory` names, and never changes them. Commits fail.
    pub(super) fn open_shared(
        files: Arc<dyn Files>,
        directory: &Path,
        pages: &mut Pairs<'_>,
    ) -> Result<Self> {
        let tree = adopt::tree_of(&*files, directory, pages, Some)?;
        Ok(Self::of_tree(files, directory, limits::ENGINE_CACHE_BYTES, tree))
    }

    fn of_tree(files: Arc<dyn Files>, directory: &Path, cache_bytes: u64, tree: Tree) -> Self {
        Self {
            files,
            directory: directory.to_owned(),
            tree: RwLock::new(tree),
            cache: Cache::new(cache_bytes),
            ahead: Ahead::default(),
            writer: Mutex::default(),
            turn: Mutex::default(),
            is_closed: AtomicBool::new(false),
            damaged: Mutex::default(),
            sync_turn: Mutex::default(),
            has_failed_sync: AtomicBool::new(false),
        }
    }

    /// Takes the right to change the files.
    fn writer(&self) -> Result<MappedMutexGuard<'_, Writer>> {
        let writer = self.writer.lock();
        self.check_open()?;
        self.check_synced()?;
        MutexGuard::try_map(writer, Option::as_mut)
            .map_err(|_| EngineError::Io(std::io::ErrorKind::ReadOnlyFilesystem.into()))
    }

    /// Adds the file of `appender` to the tree.
    fn register(&self, appender: &Appender) {
        let used = Used { file: appender.file.clone(), total: appender.end, live: 0 };
        self.tree.write().files.insert(appender.number, used);
    }

    fn check_open(&self) -> Result<()> {
        if self.is_closed.load(Ordering::Acquire) { Err(EngineError::Closed) } else { Ok(()) }
    }

    fn check_synced(&self) -> Result<()> {
        if self.has_failed_sync.load(Ordering::Acquire) {
            return Err(std::io::Error::other("the history could not be synced").into());
        }
        Ok(())
    }

    /// Runs `sync` on files of pages. After a failure they are never trusted again: Linux may have dropped what it could
    /// not write, and reports the next sync as a success.
    fn syncing(&self, sync: impl FnOnce() -> Result<()>) -> Result<()> {
        let turn = self.sync_turn.lock();
        self.check_open()?;
        self.check_synced()?;
        let Err(error) = sync() else { return Ok(()) };
        self.has_failed_sync.store(true, Ordering::Release);
        drop(turn);
        // A running commit may write the tree anew.
        let _writer = self.writer.lock();
        let _ = edits::forget(&*self.files, &self.directory);
        Err(std::io::Error::other(format!("the history could not be synced: {error}")).into())
    }

    /// Reads a page from its file, and notes damage.
    fn read(&self, file: Option<Arc<dyn File>>, first: &[u8], place: PageAddress) -> Result<Page> {
        self.noted(first, place, read_page(&self.directory, file, first, place))
    }

    fn noted(&self, first: &[u8], place: PageAddress, page: Result<Page>) -> Result<Page> {
        let page = page.map_err(|error| match error {
            EngineError::Io(error) if is_bad_sector(&error) => {
                files::damaged("the disk cannot read a page", &files::path(&self.directory, place.file))
            }
            error => error,
        });
        if matches!(page, Err(EngineError::Damaged(_))) {
            self.damaged.lock().insert(first.into());
        }
        page
    }

    /// Returns the page that `find` finds in the tree, with what it says about it.
    fn page<T>(
        &self,
        find: impl FnOnce(&Tree) -> Option<((&First, PageAddress), T)>,
    ) -> Result<Option<(Page, T)>> {
        self.check_open()?;
        let tree = self.tree.read();
        let Some(((first, place), about)) = find(&tree) else { return Ok(None) };
        if let Some(page) = self.cache.get(place) {
            return Ok(Some((page, about)));
        }
        // With the file in hand it does not matter if the page is moved now.
        let (first, used) = (first.clone(), tree.files.get(&place.file).cloned());
        drop(tree);
        // If reading ahead fails, a neighbour may be the cause. The read of this page alone tells.
        if let Some(Ok(Some(frame))) = used.as_ref().map(|used| self.ahead.frame(used, place)) {
            // It is not kept: the cache would keep its neighbours, too.
            let page = checked(&self.directory, &first, place, files::content(frame));
            return Ok(Some((self.noted(&first, place, page)?, about)));
        }
        let page = self.read(used.map(|used| used.file), &first, place)?;
        self.cache.put(place, &page);
        Ok(Some((page, about)))
    }

    /// Makes changes to the tree, on disk first.
    fn apply(&self, writer: &mut Writer, edits: Edits) -> Result<()> {
        writer.edits.append(writer.commit, &edits)?;
        let Appender { number, end, .. } = writer.appender;
        let mut tree = self.tree.write();
        if let Some(used) = tree.files.get_mut(&number) {
            used.total = end;
        }
        let unused = tree.edit(edits);
        drop(tree);
        writer.unused.extend(unused.into_iter().map(|number| (writer.commit, number)));
        writer.remove_unused(&*self.files, &self.directory);
        Ok(())
    }

    /// Begins a new file.
    fn begin_file(&self, writer: &mut Writer) -> Result<()> {
        writer.appender = Appender::create(&*self.files, &self.directory, writer.appender.number + 1)?;
        self.register(&writer.appender);
        Ok(())
    }

    fn begin_file_if_full(&self, writer: &mut Writer) -> Result<()> {
        if writer.appender.end >= sizes::file_bytes(self.tree.read().size()) {
            Threshold::PageFileBytes.note_crossed();
            self.begin_file(writer)?;
        }
        Ok(())
    }

    /// Commits a batch. Returns the number of the commit.
    pub fn write(&self, batch: Batch) -> Result<u64> {
        let deletes = batch.deletes.into_iter().map(|key| (key, None));
        let puts = batch.puts.into_iter().map(|(key, value)| (key, Some(value)));
        let mut changes: Vec<Change> = deletes.chain(puts).collect();
        changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let mut writer = self.writer()?;
        if writer.edits.is_long() && writer.settled == writer.commit && writer.removed.is_empty() {
            writer.edits = EditsFile::begin(&*self.files, &self.directory, writer.commit, &self.tree.read())?;
        }
        writer.commit += 1;
        self.change(&mut writer, &changes)?;
        Ok(writer.commit)
    }

    /// Notes that from now on an open names `commit`, or a later one.
    pub fn settle(&self, commit: u64) {
        if let Some(writer) = &mut *self.writer.lock() {
            invariant!(commit <= writer.commit, "the pages settle at commit {commit} of {}", writer.commit);
            writer.settled = commit;
            writer.remove_unused(&*self.files, &self.directory);
        }
    }

    /// Makes changes, which are in the order of their keys.
    fn change(&self, writer: &mut Writer, changes: &[Change]) -> Result<()> {
        self.begin_file_if_full(writer)?;
        let mut edits = {
            let tree = self.tree.read();
            // The cache may have a page from before its damage. The caller has read that one.
            let read = |first: &[u8], place| {
                self.cache.get(place).map_or_else(|| self.read(tree.file(place), first, place), Ok)
            };
            merge::merge(&tree, &read, changes, &mut writer.appender)?
        };
        invariant!(edits.added.is_sorted_by(|(one, _), (next, _)| one < next), "new pages are out of order");
        edits.removed.append(&mut writer.removed);
        let changed = self.tree.read().files_of(&edits.removed);
        self.apply(writer, edits)?;
        self.clean_step(writer, &changed)
    }
}

impl Engine for PageStore {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let found = self.floor(Bound::Included(key))?;
        Ok(found.filter(|(found, _)| *found == key).map(|(_, value)| value))
    }

    fn floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        let found = self.page(|tree| tree.floor(end).map(|page| (page, ())))?;
        Ok(found.and_then(|(page, ())| page.floor(end)))
    }

    fn cached_floor(&self, end: Bound<&[u8]>) -> Result<Option<(Bytes, Bytes)>> {
        self.check_open()?;
        // A commit reads pages under this lock, and a writer may wait for it.
        let tree = self.tree.try_read().ok_or_else(super::would_block)?;
        let Some((first, place)) = tree.floor(end) else { return Ok(None) };
        // Gets in the order of the writes look like a scan, whose pages are not cached.
        let read_ahead = || {
            let page = checked(&self.directory, first, place, files::content(self.ahead.copy_of(place)?));
            page.ok().inspect(|page| self.cache.put(place, page))
        };
        let page = self.cache.get(place).or_else(read_ahead).ok_or_else(super::would_block)?;
        drop(tree);
        Ok(page.floor(end))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(Bytes, Bytes) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut from = from.to_vec();
        let is_before_end = |key: &[u8]| to.is_empty() || key < to;
        while is_before_end(&from) {
            let found = self.page(|tree| {
                // The first page may lie behind the span. Its damage must not fail the scan.
                let mut pages = tree.pages_from(&from);
                let page = pages.next().filter(|(first, _)| is_before_end(first))?;
                Some((page, pages.next().map(|(next, _)| next.to_vec())))
            })?;
            let Some((page, next)) = found else { break };
            for (key, value) in page.records().skip_while(|(key, _)| *key < &from[..]) {
                if !is_before_end(key) {
                    return Ok(());
                }
                let (key, value) = page.owned(key, value);
                if visit(key, value).is_break() {
                    return Ok(());
                }
            }
            let Some(next) = next else { break };
            from = next;
        }
        self.check_open()
    }

    fn commit(&self, batch: Batch) -> Result<()> {
        self.settle(self.write(batch)?);
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        self.check_open()
    }

    fn size_on_disk(&self) -> Result<u64> {
        self.check_open()?;
        Ok(self.tree.read().size())
    }

    /// Files are emptied when half of them is dead.
    fn occupied(&self, live: u64) -> u64 {
        live.saturating_mul(2)
    }

    /// Empties every file with dead space. Commits go on between the steps.
    fn defragment(&self) -> Result<()> {
        self.empty_all_files()
    }

    fn round_cost(&self) -> RoundCost {
        self.cost_of_round()
    }

    fn empty_one_file(&self, room: u64, is_urgent: bool) -> Result<bool> {
        self.empty_deadest_file(room, is_urgent)
    }

    fn share(&self, spans: &[(Bytes, Bytes)], directory: &Path, note: &mut Note<'_>) -> Result<bool> {
        self.share_pages(spans, directory, note)
    }

    fn adopt(&self, directory: &Path, pages: &mut Pairs<'_>) -> Result<bool> {
        self.adopt_pages(directory, pages)
    }

    fn verify_step(&self, from: &[u8], bytes: u64) -> Result<Option<Bytes>> {
        self.verify_pages(from, bytes)
    }

    fn first_damaged(&self, from: &[u8], to: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        self.first_damaged_page(from, to)
    }

    fn read_damaged(&self, first: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        self.read_damaged_page(first)
    }

    fn remove_damaged(&self, first: &[u8]) -> Result<()> {
        self.remove_damaged_page(first)
    }

    /// Fails if a page could not be read, so that the caller does not trust the files.
    fn close(&self) -> Result<()> {
        let _turns = (self.writer.lock(), self.sync_turn.lock());
        if self.is_closed.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        let tree = std::mem::take(&mut *self.tree.write());
        self.cache.clear();
        self.ahead.clear();
        if self.damaged.lock().iter().any(|first| tree.get(first).is_some()) {
            return Err(EngineError::Damaged("a page could not be read".into()));
        }
        self.check_synced()
    }
}
