//! Sharing pages with a snapshot: their files get a second name in its directory. Pages are never changed, so the
//! snapshot stays as it is, whatever happens to the engine.
//!
//! A file that has a second name already is part of an earlier snapshot, which has synced and read it. So the cost of a
//! snapshot follows what is new.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::ahead::Ahead;
use super::files::{self, Appender, PageAddress};
use super::page::Page;
use super::tree::{First, Used};
use super::{PageStore, checked, page, read_page};
use crate::engine::{Note, Result};
use crate::env::Files;
use crate::env::files::{File, Open};
use crate::limits::Threshold;

/// Pages with their first keys.
type Pages = Vec<(First, PageAddress)>;

/// What a snapshot gets.
struct Shared<'a> {
    directory: &'a Path,
    /// Numbers of the linked files.
    linked: BTreeSet<u32>,
    /// Those of them that no earlier snapshot has.
    new_files: BTreeSet<u32>,
    /// The pages in these files, and the copies.
    new_pages: Pages,
    /// Pages that are copied, because not all of their records belong to the snapshot, or because they have moved.
    copies: Appender,
}

impl PageStore {
    /// See [`Engine::share`](super::Engine::share).
    pub(super) fn share_pages(
        &self,
        spans: &[(Bytes, Bytes)],
        directory: &Path,
        note: &mut Note<'_>,
    ) -> Result<bool> {
        let Some(mut shared) = self.link_files(directory)? else { return Ok(false) };
        for (from, to) in spans {
            let mut next = Some(Bytes::clone(from));
            while let Some(from) = next {
                let pages;
                (pages, next) = self.next_pages(&from, to, &mut shared)?;
                for (first, place) in pages {
                    if note(&first, &place.encode()).is_break() {
                        return Ok(true);
                    }
                }
            }
        }
        shared.copies.write()?;
        self.syncing(|| self.sync(&shared))?;
        let saved = SharedPages::open(&*self.files, directory)?;
        for (first, place) in &shared.new_pages {
            self.check_open()?;
            saved.page(first, *place)?;
        }
        Ok(true)
    }

    /// Links all files that have pages. Later pages go into a new one. Returns `None` if the file system cannot do this.
    fn link_files<'a>(&self, directory: &'a Path) -> Result<Option<Shared<'a>>> {
        let mut writer = self.writer()?;
        self.begin_file(&mut writer)?;
        let linked: BTreeSet<u32> = self.tree.read().older_files(|file| file.live > 0).into_iter().collect();
        let mut new_files = BTreeSet::new();
        for number in &linked {
            let (file, link) = (files::path(&self.directory, *number), files::path(directory, *number));
            if !self.files.is_linked(&file).unwrap_or(false) {
                new_files.insert(*number);
            }
            if let Err(error) = self.files.hard_link(&file, &link) {
                tracing::debug!(%error, "the volume does not support hard links; a snapshot copies the history");
                return Ok(None);
            }
        }
        let copies = Appender::create(&*self.files, directory, writer.appender.number)?;
        // Also those that only a later snapshot will name.
        let tree = self.tree.read();
        let new_pages = tree.pages().filter(|(_, place)| new_files.contains(&place.file));
        let new_pages = new_pages.map(|(first, place)| (first.clone(), place)).collect();
        Ok(Some(Shared { directory, linked, new_files, new_pages, copies }))
    }

    /// Returns the next pages with records in `from..to`, and the key at which to continue.
    fn next_pages(&self, from: &[u8], to: &[u8], shared: &mut Shared<'_>) -> Result<(Pages, Option<Bytes>)> {
        let tree = self.tree.read();
        let mut pages = Vec::new();
        let mut rest = tree.pages_from(from).peekable();
        while let Some((first, place)) = rest.next_if(|(first, _)| &first[..] < to) {
            if Threshold::ShareStepPages.is_reached_by(pages.len()) {
                return Ok((pages, Some(Bytes::copy_from_slice(first))));
            }
            let is_whole = &first[..] >= from && rest.peek().is_some_and(|(after, _)| &after[..] <= to);
            if is_whole && shared.linked.contains(&place.file) {
                pages.push((first.clone(), place));
            } else {
                let whole = self.read(tree.file(place), first, place)?;
                let mut part = Vec::new();
                let mut records = whole.records().filter(|(key, _)| *key >= from && *key < to).peekable();
                let first = records.peek().map(|(key, _)| First::from(*key));
                records.for_each(|(key, value)| page::push(&mut part, key, value));
                if let Some(first) = first {
                    let place = shared.copies.append(&part)?;
                    shared.new_pages.push((first.clone(), place));
                    pages.push((first, place));
                }
            }
        }
        Ok((pages, None))
    }

    fn sync(&self, shared: &Shared<'_>) -> Result<()> {
        for number in shared.new_files.iter().chain([&shared.copies.number]) {
            self.files.open(&files::path(shared.directory, *number), Open::Write)?.sync_data()?;
        }
        Ok(())
    }
}

/// The pages in the directory of a snapshot.
#[derive(Debug)]
pub struct SharedPages {
    directory: PathBuf,
    files: BTreeMap<u32, Used>,
    ahead: Box<Ahead>,
}

impl SharedPages {
    /// Opens the files. They stay readable if they are removed.
    pub fn open(files: &dyn Files, directory: &Path) -> Result<Self> {
        let mut opened = BTreeMap::new();
        for number in files::numbers(files, directory)? {
            let file: Arc<dyn File> = Arc::from(files.open(&files::path(directory, number), Open::Read)?);
            opened.insert(number, Used { total: file.length()?, live: 0, file });
        }
        Ok(Self { directory: directory.to_owned(), files: opened, ahead: Box::default() })
    }

    /// Returns the records of the page that begins with `first`. `place` is what [`Engine::share`](super::Engine::share)
    /// has noted.
    ///
    /// # Errors
    /// Returns `EngineError::Damaged` if the page is missing or not as it was written.
    pub fn records(&self, first: &[u8], place: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        let read = self.page(first, PageAddress::decode(place)?)?;
        Ok(read.records().map(|(key, value)| page::copy(key, value)).collect())
    }

    fn page(&self, first: &[u8], place: PageAddress) -> Result<Page> {
        let used = self.files.get(&place.file);
        // If reading ahead fails, a neighbour may be the cause. The read of this page alone tells.
        match used.map(|used| self.ahead.frame(used, place)) {
            Some(Ok(Some(frame))) => checked(&self.directory, first, place, files::content(frame)),
            _ => read_page(&self.directory, used.map(|used| used.file.clone()), first, place),
        }
    }

    /// Appends the page at `place` to `out` as it is stored, with its checksum. Verifies nothing.
    pub fn read_stored(&self, place: &[u8], out: &mut BytesMut) -> Result<()> {
        let (place, start) = (PageAddress::decode(place)?, out.len());
        let missing = || files::damaged("a page is missing", &files::path(&self.directory, place.file));
        let used = self.files.get(&place.file).ok_or_else(missing)?;
        if let Ok(Some(frame)) = self.ahead.frame(used, place) {
            out.extend_from_slice(&frame);
            return Ok(());
        }
        out.resize(start + place.frame() as usize, 0);
        let count = used.file.read_at(out.get_mut(start..).unwrap_or_default(), place.offset)?;
        if count as u64 == place.frame() { Ok(()) } else { Err(missing()) }
    }
}
