//! Lays out the pages of a database from sorted pairs, in one pass.
//!
//! The layout depends only on lengths. So a pass that merely counts finds the [`Outline`] of the file, from which its
//! first pages follow, and a second pass can send the file in order.
//!
//! Pages are written when they are full, leaves before the branches above them. A branch page keeps two
//! children back until it knows that more follow: bbolt stops at a deletion below a branch with one child.
//!
//! A leaf goes on into further pages until little of its last page is empty. Otherwise values of a little more than
//! half a page, or a whole one, would double the size of the file.

use std::collections::BTreeMap;

use super::super::BackupError;
use super::format::{self, ELEMENT, Element, KEY_BYTES, META_PAGES, Meta, PAGE_HEADER, PageHeader};
use crate::mvcc::StoredValue;

type Result<T> = std::result::Result<T, BackupError>;

/// Size of a page in bytes. bbolt reads every size on every machine.
const PAGE: usize = 4_096;
/// Maximum size in bytes of a bucket that is stored within the tree of buckets, as in bbolt.
const INLINE: usize = PAGE / 4;
/// At most the size of a leaf divided by this is empty, except in the last leaf of a tree. So a leaf that has this
/// many pages always ends with its last page.
const EMPTY_SHARE: usize = 16;

/// What the meta pages say about a complete database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outline {
    root: u64,
    pages: u64,
}

impl Outline {
    /// Position of the first page after the meta pages.
    pub(super) const BODY: u64 = META_PAGES * PAGE as u64;

    /// Returns the length of the file in bytes.
    pub fn bytes(self) -> u64 {
        self.pages * PAGE as u64
    }

    /// Returns the meta pages, with which the file begins.
    pub fn first_pages(self) -> Vec<u8> {
        let (Self { root, pages }, mut bytes) = (self, Vec::new());
        for (id, transaction) in [(0, 2), (1, 1)] {
            let meta = Meta { page_size: PAGE as u32, root, free_pages: META_PAGES, pages, transaction };
            bytes.extend(meta.encode(id));
            bytes.resize(bytes.len().next_multiple_of(PAGE), 0);
        }
        bytes
    }
}

/// What a layout does with its pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Counts them, and decompresses nothing.
    Count,
    /// Encodes them.
    Encode,
}

/// The pages of a database after its meta pages.
#[derive(Debug)]
pub struct Layout {
    out: Output,
    /// Name and tree of the present bucket.
    open: Option<(Vec<u8>, Tree)>,
    /// Roots of the complete buckets.
    buckets: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Layout {
    /// Starts a database.
    pub fn new(pass: Pass) -> Result<Self> {
        let mut out = Output { pass, pages: META_PAGES, buffer: Vec::new() };
        out.page(format::FREE_PAGES, &mut Level::default(), 0)?;
        Ok(Self { out, open: None, buckets: BTreeMap::new() })
    }

    /// Returns the encoded pages that were not taken yet, if they have at least `bytes` bytes.
    pub fn take(&mut self, bytes: usize) -> Option<Vec<u8>> {
        // The last leaf goes beyond `bytes`.
        let next = || Vec::with_capacity(bytes + 2 * EMPTY_SHARE * PAGE);
        (self.out.buffer.len() >= bytes).then(|| std::mem::replace(&mut self.out.buffer, next()))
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
                Root::Small(leaf) => {
                    let mut value = format::encode_bucket(0);
                    let count = leaf.elements.len();
                    let header = PageHeader { id: 0, flags: format::LEAF, count: count as u16, overflow: 0 };
                    leaf.encode(header, count, &mut value)?;
                    value
                }
            };
            self.buckets.insert(name, root);
        }
        Ok(())
    }

    /// Adds a pair to the present bucket. Its value consists of `before`, `value` and `after`.
    ///
    /// # Errors
    /// Returns an error if the key is not greater than the one before or has a length that bbolt refuses, and
    /// [`BackupError::Damaged`] if a value cannot be decompressed.
    pub fn put(&mut self, key: &[u8], before: &[u8], value: StoredValue, after: &[u8]) -> Result<()> {
        let Some((_, tree)) = &mut self.open else { return Err(invalid("a pair needs a bucket")) };
        tree.put(&mut self.out, New { key, before, value, after, ..New::default() })
    }

    /// Completes the database. Returns the encoded pages that were not taken yet, and its outline.
    pub fn finish(mut self) -> Result<(Vec<u8>, Outline)> {
        self.close()?;
        let mut tree = Tree::default();
        for (key, value) in std::mem::take(&mut self.buckets) {
            let bucket = New { key: &key, before: &value, flags: format::BUCKET, ..New::default() };
            tree.put(&mut self.out, bucket)?;
        }
        let root = match tree.finish(&mut self.out, 0)? {
            Root::Page(id) => id,
            Root::Small(mut empty) => self.out.page(format::LEAF, &mut empty, 0)?,
        };
        Ok((self.out.buffer, Outline { root, pages: self.out.pages }))
    }
}

fn invalid(text: &str) -> BackupError {
    BackupError::Io(std::io::Error::new(std::io::ErrorKind::InvalidInput, text))
}

/// The pages of the file.
#[derive(Debug)]
struct Output {
    pass: Pass,
    /// Number of pages, including those in the buffer.
    pages: u64,
    /// Complete pages that were not taken yet.
    buffer: Vec<u8>,
}

impl Output {
    /// Moves the first `count` elements of a level to a page, and returns its id.
    fn page(&mut self, flags: u16, level: &mut Level, count: usize) -> Result<u64> {
        let (id, before) = (self.pages, level.page_bytes());
        let length = PAGE_HEADER + level.elements.iter().take(count).map(Waiting::bytes).sum::<usize>();
        let taken = length.div_ceil(PAGE);
        if self.pass == Pass::Encode {
            let header = PageHeader { id, flags, count: count as u16, overflow: taken as u32 - 1 };
            level.encode(header, count, &mut self.buffer)?;
            self.buffer.resize(self.buffer.len().next_multiple_of(PAGE), 0);
        }
        let copied: usize = level.elements.drain(..count).map(|waiting| waiting.before + waiting.after).sum();
        level.data.drain(..copied);
        level.bytes = before - length;
        self.pages += taken as u64;
        Ok(id)
    }
}

/// An element that is added to a tree.
#[derive(Debug, Default)]
struct New<'a> {
    flags: u32,
    child: u64,
    key: &'a [u8],
    before: &'a [u8],
    value: StoredValue,
    after: &'a [u8],
}

/// An element that is not in a page yet.
#[derive(Debug)]
struct Waiting {
    element: Element,
    /// Number of its bytes in [`Level::data`] that precede `value`, with the key.
    before: usize,
    /// It is decompressed straight into its page.
    value: StoredValue,
    /// Number of its bytes there that follow `value`.
    after: usize,
}

impl Waiting {
    /// Returns its size in a page.
    fn bytes(&self) -> usize {
        ELEMENT + self.element.key + self.element.value
    }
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
    elements: Vec<Waiting>,
    /// Their keys and the bytes around their values, in one buffer: allocations of many sizes, made while a store is
    /// read, fragment the memory of a member.
    data: Vec<u8>,
    /// Their size in a page.
    bytes: usize,
}

enum Root {
    Page(u64),
    /// The only leaf, which was not written.
    Small(Level),
}

impl Level {
    fn push(&mut self, new: New<'_>) {
        let New { flags, child, key, before, value, after } = new;
        let element =
            Element { flags, child, key: key.len(), value: before.len() + value.length() + after.len() };
        let waiting = Waiting { element, before: key.len() + before.len(), value, after: after.len() };
        self.bytes += waiting.bytes();
        self.elements.push(waiting);
        for part in [key, before, after] {
            self.data.extend_from_slice(part);
        }
    }

    /// Returns the size of a page with all elements.
    fn page_bytes(&self) -> usize {
        PAGE_HEADER + self.bytes
    }

    /// Appends a page with the first `count` elements to `out`, without the zeros at its end.
    fn encode(&self, header: PageHeader, count: usize, out: &mut Vec<u8>) -> Result<()> {
        let elements = self.elements.iter().take(count);
        format::encode_table(header, elements.clone().map(|waiting| waiting.element), out);
        let mut at = 0;
        for Waiting { before, value, after, .. } in elements {
            let (middle, end) = (at + before, at + before + after);
            out.extend_from_slice(self.data.get(at..middle).unwrap_or_default());
            value.append_to(out).map_err(|damage| BackupError::Damaged(damage.to_string()))?;
            out.extend_from_slice(self.data.get(middle..end).unwrap_or_default());
            at = end;
        }
        Ok(())
    }

    /// Writes the first `count` elements as a page. Returns its first key and its id.
    fn write(&mut self, out: &mut Output, depth: usize, count: usize) -> Result<(Vec<u8>, u64)> {
        let flags = if depth == 0 { format::LEAF } else { format::BRANCH };
        let first = self.elements.first().and_then(|first| self.data.get(..first.element.key));
        let first = first.unwrap_or_default().to_vec();
        Ok((first, out.page(flags, self, count)?))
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
