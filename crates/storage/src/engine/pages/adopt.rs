//! The way from a snapshot into the engine: the engine links the snapshot's files of pages, and copies nothing.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;

use super::edits::{self, EditsFile};
use super::files::{self, Appender, PageAddress};
use super::merge::Pages;
use super::sizes::file_bytes;
use super::tree::{First, Tree};
use super::{PageStore, Writer};
use crate::engine::{Pairs, Result};
use crate::env::Files;
use crate::limits;

impl PageStore {
    /// See [`Engine::adopt`](super::Engine::adopt).
    pub(super) fn adopt_pages(&self, directory: &Path, pages: &mut Pairs<'_>) -> Result<bool> {
        let mut writer = self.writer()?;
        let Some(numbers) = self.link_from(directory, &writer)? else { return Ok(false) };
        let tree = tree_of(&*self.files, &self.directory, pages, |number| numbers.get(&number).copied())?;
        edits::check_files(&self.directory, &tree)?;
        let last = numbers.values().copied().max().unwrap_or(writer.appender.number);
        writer.appender = Appender::create(&*self.files, &self.directory, last + 1)?;
        writer.edits = EditsFile::begin(&*self.files, &self.directory, writer.commit, &tree)?;
        (writer.emptied, writer.unused, writer.removed) = (None, Vec::new(), Vec::new());
        *self.tree.write() = tree;
        self.register(&writer.appender);
        self.damaged.lock().clear();
        super::remove_other_files(&*self.files, &self.directory, &self.tree.read())?;
        Ok(true)
    }

    /// Links the files of pages in `directory` under new numbers, because the cache knows pages by their place. Returns
    /// the new number for each old one; `None` if the file system has no hard links.
    fn link_from(&self, directory: &Path, writer: &Writer) -> Result<Option<BTreeMap<u32, u32>>> {
        let old = files::numbers(&*self.files, directory)?;
        let numbers: BTreeMap<u32, u32> = old.into_iter().zip(writer.appender.number + 1..).collect();
        for (count, (old, new)) in numbers.iter().enumerate() {
            let (file, link) = (files::path(directory, *old), files::path(&self.directory, *new));
            if let Err(error) = self.files.hard_link(&file, &link) {
                tracing::debug!(%error, "the volume does not support hard links; the state copies the history");
                for linked in numbers.values().take(count) {
                    self.files.remove_file(&files::path(&self.directory, *linked))?;
                }
                return Ok(None);
            }
        }
        Ok(Some(numbers))
    }
}

/// Returns the tree of the pages that a snapshot names, and opens their files in `directory`. `number_of` translates the
/// snapshot's number of a file.
pub(super) fn tree_of(
    files: &dyn Files,
    directory: &Path,
    pages: &mut Pairs<'_>,
    number_of: impl Fn(u32) -> Option<u32>,
) -> Result<Tree> {
    let page = |(first, place): (Bytes, Bytes)| {
        let place = PageAddress::decode(&place)?;
        let file = number_of(place.file).ok_or_else(|| files::damaged("a page is missing", directory))?;
        Ok((First::from(&first[..]), PageAddress { file, ..place }))
    };
    edits::open_tree(files, directory, pages.map(page).collect::<Result<_>>()?)
}

/// Writes records to files of pages in the directory of a snapshot.
#[derive(Debug)]
pub struct PagesWriter<'a> {
    files: &'a dyn Files,
    directory: &'a Path,
    file_bytes: u64,
    appender: Appender,
    /// Length of the present file at its last sync.
    synced: u64,
}

impl<'a> PagesWriter<'a> {
    /// Begins the first file. `total` is the expected length of all records in bytes.
    pub fn begin(files: &'a dyn Files, directory: &'a Path, total: u64) -> Result<Self> {
        let appender = Appender::create(files, directory, 1)?;
        Ok(Self { files, directory, file_bytes: file_bytes(total), appender, synced: 0 })
    }

    /// Writes the next records, which are in order. Returns the first key of each new page, and its place.
    pub fn write(&mut self, records: &[(Bytes, Bytes)]) -> Result<Vec<(First, [u8; 16])>> {
        if self.appender.end >= self.file_bytes {
            self.sync()?;
            self.appender = Appender::create(self.files, self.directory, self.appender.number + 1)?;
            self.synced = 0;
        } else if self.appender.end - self.synced >= limits::SNAPSHOT_SYNC_BYTES as u64 {
            self.sync()?;
        }
        let mut pages = Pages::new(&mut self.appender);
        records.iter().try_for_each(|(key, value)| pages.push(key, value))?;
        pages.finish()?;
        Ok(pages.edits.added.into_iter().map(|(first, place)| (first, place.encode())).collect())
    }

    /// Makes all pages durable.
    pub fn sync(&mut self) -> Result<()> {
        self.appender.write()?;
        self.synced = self.appender.end;
        Ok(self.appender.file.sync_data()?)
    }
}
