//! Writes a database file from sorted pairs, in one pass.
//!
//! Pages are written when they are full, leaves before the branches above them. A branch page keeps two
//! children back until it knows that more follow: bbolt stops at a deletion below a branch with one child.
//!
//! A leaf goes on into further pages until little of its last page is empty. Otherwise values of a little more than
//! half a page, or a whole one, would double the size of the file.

use std::collections::BTreeMap;

use super::super::BackupError;
use super::format::{self, ELEMENT, Element, KEY_BYTES, META_PAGES, Meta, PAGE_HEADER, PageHeader};
use crate::core::env::files::File;
use crate::core::limits;

type Result<T> = std::result::Result<T, BackupError>;

/// Size of a page in bytes. bbolt reads every size on every machine.
const PAGE: usize = 4_096;
/// Maximum size in bytes of a bucket that is stored within the tree of buckets, as in bbolt.
const INLINE: usize = PAGE / 4;
/// At most the size of a leaf divided by this is empty, except in the last leaf of a tree. So a leaf that has this
/// many pages always ends with its last page.
const EMPTY_SHARE: usize = 16;

/// A database file that is being written.
#[derive(Debug)]
pub struct Writer {
    out: Output,
    /// Name and tree of the present bucket.
    open: Option<(Vec<u8>, Tree)>,
    /// Roots of the complete buckets.
    buckets: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Writer {
    /// Starts a database in an empty file.
    pub fn new(file: Box<dyn File>) -> Result<Self> {
        let mut out = Output { file, pages: META_PAGES, buffer: Vec::new(), unsynced: 0 };
        out.page(format::FREE_PAGES, &[], &[])?;
        Ok(Self { out, open: None, buckets: BTreeMap::new() })
    }

    /// Returns the size of the file until now, in bytes.
    pub fn bytes(&self) -> u64 {
        self.out.pages * PAGE as u64
    }

    /// Starts a bucket, and completes the one before.
    ///
    /// # Errors
    /// Returns an error if there is a bucket of this name.
    pub fn bucket(&mut self, name: &[u8]) -> Result<()> {
        self.close()?;
        if self.buckets.contains_key(name) {
            return Err(invalid("a bucket is complete, and cannot be continued"));
        }
        self.open = Some((name.to_owned(), Tree::default()));
        Ok(())
    }

    fn close(&mut self) -> Result<()> {
        if let Some((name, tree)) = self.open.take() {
            let root = match tree.finish(&mut self.out, INLINE)? {
                Root::Page(id) => format::encode_bucket(id),
                Root::Small(Level { elements, data }) => {
                    let mut value = format::encode_bucket(0);
                    let count = elements.len() as u16;
                    let header = PageHeader { id: 0, flags: format::LEAF, count, overflow: 0 };
                    format::encode_page(header, &elements, &data, &mut value);
                    value
                }
            };
            self.buckets.insert(name, root);
        }
        Ok(())
    }

    /// Adds a pair to the present bucket.
    ///
    /// # Errors
    /// Returns an error if the key is not greater than the one before, or has a length that bbolt refuses.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let Some((_, tree)) = &mut self.open else { return Err(invalid("a pair needs a bucket")) };
        tree.put(&mut self.out, New { key, value, ..New::default() })
    }

    /// Completes the file, and returns it with its length in bytes. The file is not synced.
    pub fn finish(mut self) -> Result<(Box<dyn File>, u64)> {
        self.close()?;
        let mut tree = Tree::default();
        for (key, value) in std::mem::take(&mut self.buckets) {
            let bucket = New { key: &key, value: &value, flags: format::BUCKET, child: 0 };
            tree.put(&mut self.out, bucket)?;
        }
        let root = match tree.finish(&mut self.out, 0)? {
            Root::Page(id) => id,
            Root::Small(Level { elements, data }) => self.out.page(format::LEAF, &elements, &data)?,
        };
        self.out.flush()?;
        let page_size = PAGE as u32;
        for (id, transaction) in [(0, 2), (1, 1)] {
            let meta = Meta { page_size, root, free_pages: META_PAGES, pages: self.out.pages, transaction };
            self.out.file.write_at(&meta.encode(id), id * PAGE as u64)?;
        }
        let length = self.bytes();
        Ok((self.out.file, length))
    }
}

fn invalid(text: &str) -> BackupError {
    BackupError::Io(std::io::Error::new(std::io::ErrorKind::InvalidInput, text))
}

/// The pages of the file.
#[derive(Debug)]
struct Output {
    file: Box<dyn File>,
    /// Number of pages, including those in the buffer.
    pages: u64,
    /// Complete pages that are not in the file yet.
    buffer: Vec<u8>,
    /// Number of bytes since the last sync.
    unsynced: usize,
}

impl Output {
    /// Appends a page, and returns its id.
    fn page(&mut self, flags: u16, elements: &[Element], data: &[u8]) -> Result<u64> {
        let id = self.pages;
        let length = PAGE_HEADER + ELEMENT * elements.len() + data.len();
        let taken = length.div_ceil(PAGE);
        let count = elements.len() as u16;
        let header = PageHeader { id, flags, count, overflow: taken as u32 - 1 };
        format::encode_page(header, elements, data, &mut self.buffer);
        self.buffer.resize(self.buffer.len().next_multiple_of(PAGE), 0);
        self.pages += taken as u64;
        if self.buffer.len() >= limits::SNAPSHOT_CHUNK_BYTES {
            self.flush()?;
        }
        Ok(id)
    }

    fn flush(&mut self) -> Result<()> {
        let length = self.buffer.len();
        self.file.write_at(&self.buffer, self.pages * PAGE as u64 - length as u64)?;
        self.buffer.clear();
        self.unsynced += length;
        if self.unsynced >= limits::SNAPSHOT_SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

/// An element that is added to a tree.
#[derive(Clone, Copy, Debug, Default)]
struct New<'a> {
    flags: u32,
    child: u64,
    key: &'a [u8],
    value: &'a [u8],
}

/// A B+ tree that is being written.
#[derive(Debug, Default)]
struct Tree {
    /// From the leaves up. A level exists once the one below has written a page.
    levels: Vec<Level>,
    last: Vec<u8>,
}

/// Elements of one level that are not in a page yet.
#[derive(Debug, Default)]
struct Level {
    elements: Vec<Element>,
    /// Their keys and values, in one buffer: allocations of many sizes, made while a store is read, fragment
    /// the memory of a member.
    data: Vec<u8>,
}

enum Root {
    Page(u64),
    /// The only leaf, which was not written.
    Small(Level),
}

impl Level {
    fn push(&mut self, new: New<'_>) {
        let New { flags, child, key, value } = new;
        self.elements.push(Element { flags, child, key: key.len(), value: value.len() });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    /// Returns the size of a page with all elements.
    fn page_bytes(&self) -> usize {
        PAGE_HEADER + ELEMENT * self.elements.len() + self.data.len()
    }

    /// Writes the first `count` elements as a page. Returns its first key and its id.
    fn write(&mut self, out: &mut Output, depth: usize, count: usize) -> Result<(Vec<u8>, u64)> {
        let flags = if depth == 0 { format::LEAF } else { format::BRANCH };
        let elements: Vec<Element> = self.elements.drain(..count).collect();
        let bytes: usize = elements.iter().map(|element| element.key + element.value).sum();
        let data = self.data.get(..bytes).unwrap_or_default();
        let id = out.page(flags, &elements, data)?;
        let first = elements.first().and_then(|first| data.get(..first.key)).unwrap_or_default().to_vec();
        self.data.drain(..bytes);
        Ok((first, id))
    }
}

impl Tree {
    fn put(&mut self, out: &mut Output, new: New<'_>) -> Result<()> {
        if new.key.is_empty() || new.key.len() > KEY_BYTES {
            return Err(invalid("a key has no length that bbolt accepts"));
        }
        if new.key <= &self.last[..] {
            return Err(invalid("a key is not greater than the one before"));
        }
        self.last.clear();
        self.last.extend_from_slice(new.key);
        self.add(out, 0, new)
    }

    fn add(&mut self, out: &mut Output, depth: usize, new: New<'_>) -> Result<()> {
        if self.levels.len() == depth {
            self.levels.push(Level::default());
        }
        let Some(level) = self.levels.get_mut(depth) else { return Ok(()) };
        let before = level.page_bytes();
        level.push(new);
        let (kept, is_full) = if depth == 0 {
            let taken = before.next_multiple_of(PAGE);
            (1, level.page_bytes() > taken && taken - before <= taken / EMPTY_SHARE)
        } else {
            (2, level.page_bytes() > PAGE)
        };
        let count = level.elements.len();
        if !is_full || count < 2 * kept {
            return Ok(());
        }
        self.write(out, depth, count - kept)
    }

    /// Writes the first elements of a level as a page, and adds the page to the level above.
    fn write(&mut self, out: &mut Output, depth: usize, count: usize) -> Result<()> {
        let Some(level) = self.levels.get_mut(depth) else { return Ok(()) };
        let (key, child) = level.write(out, depth, count)?;
        self.add(out, depth + 1, New { child, key: &key, ..New::default() })
    }

    /// Writes the rest of the tree. A tree of at most `small` bytes is returned instead.
    fn finish(mut self, out: &mut Output, small: usize) -> Result<Root> {
        let mut depth = 0;
        // Writing a level may add one at the top.
        while depth + 1 < self.levels.len() {
            let count = self.levels.get(depth).map_or(0, |level| level.elements.len());
            self.write(out, depth, count)?;
            depth += 1;
        }
        let mut top = self.levels.pop().unwrap_or_default();
        let count = top.elements.len();
        if depth == 0 && (count == 0 || top.page_bytes() <= small) {
            return Ok(Root::Small(top));
        }
        let (_, id) = top.write(out, depth, count)?;
        Ok(Root::Page(id))
    }
}
