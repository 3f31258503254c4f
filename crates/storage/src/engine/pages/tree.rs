//! The tree in memory: the first key of each page, and where the page is.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use setstone_types::invariant;

use super::files::PageAddress;
use super::sizes::file_bytes;
use crate::env::files::File;

/// The first key of a page.
pub(super) type First = Box<[u8]>;

/// A file of pages.
#[derive(Clone, Debug)]
pub(super) struct Used {
    pub(super) file: Arc<dyn File>,
    /// Its length in bytes.
    pub(super) total: u64,
    /// Bytes of the pages in it that the tree names.
    pub(super) live: u64,
}

impl Used {
    /// Returns whether the file is so small that its pages should move to another one.
    pub(super) fn is_small(&self) -> bool {
        self.total < file_bytes(0)
    }
}

/// Pages and files. A page holds the keys from its first one up to that of the next page.
#[derive(Debug, Default)]
pub(super) struct Tree {
    pages: BTreeMap<First, PageAddress>,
    pub(super) files: BTreeMap<u32, Used>,
    /// For each file that is being emptied, the bytes of the pages that were moved to another one.
    pub(super) moved: BTreeMap<u32, u64>,
}

/// Changes of a tree.
#[derive(Debug, Default)]
pub(super) struct Edits {
    pub(super) removed: Vec<First>,
    pub(super) added: Vec<(First, PageAddress)>,
}

impl Tree {
    /// Returns the tree of these pages. `open` is called once for each file that has some, and returns `None` if the
    /// file is missing.
    pub(super) fn of_pages(
        pages: BTreeMap<First, PageAddress>,
        open: impl Fn(u32) -> io::Result<Option<Arc<dyn File>>>,
    ) -> io::Result<Self> {
        let (mut live, mut files) = (BTreeMap::<u32, u64>::new(), BTreeMap::new());
        for place in pages.values() {
            *live.entry(place.file).or_default() += place.frame();
        }
        for (number, live) in live {
            if let Some(file) = open(number)? {
                files.insert(number, Used { total: file.length()?, file, live });
            }
        }
        Ok(Self { pages, files, moved: BTreeMap::new() })
    }

    /// Returns the page that holds a key if it exists: the last one that begins up to `end`.
    pub(super) fn floor(&self, end: Bound<&[u8]>) -> Option<(&First, PageAddress)> {
        let found = self.pages.range::<[u8], _>((Bound::Unbounded, end)).next_back();
        found.map(|(first, place)| (first, *place))
    }

    /// Returns the page to which `key` belongs. Lower keys than that of the first page belong to it.
    pub(super) fn holding(&self, key: &[u8]) -> Option<(&First, PageAddress)> {
        self.floor(Bound::Included(key))
            .or_else(|| self.pages.first_key_value().map(|(first, place)| (first, *place)))
    }

    /// Returns the page to which `key` belongs, and those after it. That takes one search if a page begins with `key`.
    pub(super) fn pages_from(&self, key: &[u8]) -> impl Iterator<Item = (&First, PageAddress)> {
        let later = self.pages.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        let mut later = later.map(|(first, place)| (first, *place)).peekable();
        let begins_page = later.peek().is_some_and(|(first, _)| &first[..] == key);
        let within = if begins_page { None } else { self.floor(Bound::Excluded(key)) };
        within.into_iter().chain(later)
    }

    /// Returns the page after the one that begins with `first`.
    pub(super) fn after(&self, first: &[u8]) -> Option<(&First, PageAddress)> {
        let range = (Bound::Excluded(first), Bound::Unbounded);
        self.pages.range::<[u8], _>(range).next().map(|(first, place)| (first, *place))
    }

    /// Returns where the page is that begins with `first`.
    pub(super) fn get(&self, first: &[u8]) -> Option<PageAddress> {
        self.pages.get(first).copied()
    }

    /// Returns all pages in order.
    pub(super) fn pages(&self) -> impl DoubleEndedIterator<Item = (&First, PageAddress)> {
        self.pages.iter().map(|(first, place)| (first, *place))
    }

    /// Adds a page, or moves it.
    fn add(&mut self, first: First, place: PageAddress) {
        let file = self.files.get_mut(&place.file);
        let is_inside = file.as_ref().is_some_and(|file| place.offset + place.frame() <= file.total);
        invariant!(is_inside, "a new page lies outside of the file {}", place.file);
        if let Some(file) = file {
            file.live += place.frame();
        }
        if let Some(before) = self.pages.insert(first, place) {
            self.leave(before);
        }
    }

    fn leave(&mut self, place: PageAddress) {
        if let Some(file) = self.files.get_mut(&place.file) {
            invariant!(place.frame() <= file.live, "the file {} has not counted its page", place.file);
            file.live = file.live.saturating_sub(place.frame());
        }
    }

    /// Makes changes. Returns the numbers of the older files that hold no page any more.
    pub(super) fn edit(&mut self, edits: Edits) -> Vec<u32> {
        for first in edits.removed {
            if let Some(place) = self.pages.remove(&first) {
                self.leave(place);
            }
        }
        for (first, place) in edits.added {
            self.add(first, place);
        }
        let unused = self.older_files(|file| file.live == 0);
        for number in &unused {
            self.files.remove(number);
            self.moved.remove(number);
        }
        unused
    }

    /// Returns the file with the page at `place`.
    pub(super) fn file(&self, place: PageAddress) -> Option<Arc<dyn File>> {
        self.files.get(&place.file).map(|used| used.file.clone())
    }

    /// Returns the numbers of the files that have the pages with these first keys.
    pub(super) fn files_of(&self, pages: &[First]) -> BTreeSet<u32> {
        pages.iter().filter_map(|first| self.get(first)).map(|place| place.file).collect()
    }

    /// Returns the number of pages.
    pub(super) fn page_count(&self) -> usize {
        self.pages.len()
    }

    /// Returns the numbers of all files but the newest that `is_meant` chooses.
    pub(super) fn older_files(&self, is_meant: impl Fn(&Used) -> bool) -> Vec<u32> {
        let newest = self.files.last_key_value().map(|(number, _)| *number);
        let older = self.files.iter().filter(|(number, used)| Some(**number) != newest && is_meant(used));
        older.map(|(number, _)| *number).collect()
    }

    /// Returns the length of all files in bytes. A page that is being moved counts once, so that giving space back never
    /// takes a store over its quota.
    pub(super) fn size(&self) -> u64 {
        self.files.values().map(|file| file.total).sum::<u64>().saturating_sub(self.moved.values().sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::files::{Files as _, Open};
    use crate::env::memory_files::MemoryFiles;

    fn with_file() -> Tree {
        let file = MemoryFiles::default().open("/1".as_ref(), Open::Create).unwrap();
        let used = Used { file: file.into(), total: 100, live: 0 };
        Tree { files: [(1, used)].into(), ..Tree::default() }
    }

    #[test]
    #[should_panic(expected = "broken invariant: a new page lies outside")]
    fn a_page_behind_the_end_of_its_file_is_seen() {
        with_file().add([1].into(), PageAddress { offset: 90, file: 1, length: 10 });
    }

    #[test]
    #[should_panic(expected = "broken invariant: the file 1 has not counted")]
    fn a_page_that_leaves_twice_is_seen() {
        let mut tree = with_file();
        let place = PageAddress { offset: 0, file: 1, length: 10 };
        tree.add([1].into(), place);
        tree.leave(place);
        tree.leave(place);
    }
}
