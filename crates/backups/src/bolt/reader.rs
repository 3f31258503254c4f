//! Reads a database file, which may be damaged or made to do harm.

use std::sync::Arc;

use bytes::Bytes;

use super::super::BackupError;
use super::format::{self, ELEMENT, KEY_BYTES, META_PAGES, Meta, PAGE_HEADER, PageHeader};
use crate::env::files::File;
use crate::limits;

/// Maximum number of buckets in a database of etcd that is read. etcd has ten. Each is read once, so this limits
/// the work that a file can cause.
const BACKUP_BUCKETS: usize = 64;

type Result<T> = std::result::Result<T, BackupError>;

/// Binary logarithms of the page sizes that are looked for. bbolt uses that of the operating system.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 10..=20;
/// Maximum depth of a tree. A page has at least two children, so a deeper tree exceeds every file.
const DEPTH: usize = 64;

fn damaged(text: impl Into<String>) -> BackupError {
    BackupError::Damaged(text.into())
}

/// A database file that is open for reading.
#[derive(Debug)]
pub struct Database {
    pages: Arc<Pages>,
    buckets: Vec<(Bytes, Bucket)>,
}

/// The pages of a file.
#[derive(Debug)]
struct Pages {
    file: Box<dyn File>,
    page_size: u64,
    count: u64,
}

/// Root of a bucket.
#[derive(Clone, Debug)]
enum Bucket {
    Page(u64),
    /// The only page, which is a part of the value in the tree above.
    Inline(Bytes),
}

impl Database {
    /// Opens a database that takes the first `length` bytes of a file. Reads the names of its buckets.
    ///
    /// # Errors
    /// Returns [`BackupError::Damaged`] if no meta page is sound, if the file is truncated, or if the tree of
    /// buckets is damaged.
    pub fn open(file: Box<dyn File>, length: u64) -> Result<Self> {
        let meta = newest_meta(&*file, length)?;
        let page_size = u64::from(meta.page_size);
        if meta.pages.checked_mul(page_size).is_none_or(|bytes| bytes > length) {
            let text = format!("it should have {} pages of {page_size} bytes, but ends earlier", meta.pages);
            return Err(damaged(text));
        }
        let pages = Arc::new(Pages { file, page_size, count: meta.pages });
        let mut root = Cursor::new(pages.clone(), &Bucket::Page(meta.root))?;
        let mut buckets = Vec::new();
        while let Some((key, value, flags)) = root.next_element()? {
            if flags != format::BUCKET {
                return Err(damaged("a pair stands outside of the buckets"));
            }
            if buckets.len() == BACKUP_BUCKETS {
                return Err(damaged(format!("it has more than {BACKUP_BUCKETS} buckets")));
            }
            let (page, inline) = format::bucket(&value).ok_or_else(|| damaged("a bucket has no root"))?;
            let root = if page == 0 { Bucket::Inline(value.slice_ref(inline)) } else { Bucket::Page(page) };
            buckets.push((key, root));
        }
        Ok(Self { pages, buckets })
    }

    /// Returns the size of the database in bytes.
    pub fn bytes(&self) -> u64 {
        self.pages.count * self.pages.page_size
    }

    /// Returns the names of the buckets, sorted.
    pub fn buckets(&self) -> impl Iterator<Item = &Bytes> {
        self.buckets.iter().map(|(name, _)| name)
    }

    /// Starts reading a bucket; `None` if there is none of this name.
    pub fn read(&self, bucket: &[u8]) -> Result<Option<Cursor>> {
        let found = self.buckets.iter().find(|(name, _)| name == bucket);
        found.map(|(_, root)| Cursor::new(self.pages.clone(), root)).transpose()
    }
}

/// Returns the sound meta page with the highest transaction.
fn newest_meta(file: &dyn File, length: u64) -> Result<Meta> {
    let read = |offset: u32| -> Result<Option<Meta>> {
        let mut page = [0; PAGE_HEADER + format::META];
        let offset = u64::from(offset);
        if offset + page.len() as u64 > length || file.read_at(&mut page, offset)? < page.len() {
            return Ok(None);
        }
        let is_possible = |size: u32| size.is_power_of_two() && PAGE_SIZES.contains(&size.ilog2());
        Ok(Meta::decode(&page).filter(|meta| is_possible(meta.page_size)))
    };
    let mut found = Vec::from_iter(read(0)?);
    // The second page follows the first one, whose size is unknown if it is damaged.
    let sizes = found
        .first()
        .map_or_else(|| PAGE_SIZES.map(|size| 1 << size).collect(), |first| vec![first.page_size]);
    for size in sizes {
        found.extend(read(size)?.filter(|second| second.page_size == size));
    }
    found
        .into_iter()
        .max_by_key(|meta| meta.transaction)
        .ok_or_else(|| damaged("neither of its two meta pages is sound"))
}

impl Pages {
    /// Reads exactly `length` bytes.
    fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        let mut bytes = vec![0; length];
        if self.file.read_at(&mut bytes, offset)? < length {
            return Err(damaged("it ends early"));
        }
        Ok(bytes.into())
    }

    /// Reads the start of a page. Returns it with the number of pages that it takes.
    fn page(&self, id: u64) -> Result<(Page, u64)> {
        if !(META_PAGES..self.count).contains(&id) {
            return Err(damaged(format!("page {id} does not exist")));
        }
        let offset = id * self.page_size;
        let start = self.read(offset, self.page_size as usize)?;
        let header = PageHeader::decode(&start).filter(|header| header.id == id);
        let header = header.ok_or_else(|| damaged(format!("page {id} is not where it belongs")))?;
        let taken = 1 + u64::from(header.overflow);
        if id + taken > self.count {
            return Err(damaged(format!("page {id} exceeds the file")));
        }
        let length = taken * self.page_size;
        let table = PAGE_HEADER + ELEMENT * usize::from(header.count);
        let start =
            if table > start.len() && table as u64 <= length { self.read(offset, table)? } else { start };
        Ok((Page::new(start, header, offset, length)?, taken))
    }
}

/// A page that is being read, element by element.
#[derive(Debug)]
struct Page {
    /// The first bytes, which include the table of elements.
    start: Bytes,
    offset: u64,
    length: u64,
    is_leaf: bool,
    count: usize,
    /// Number of elements that were read.
    read: usize,
    /// End of the data of these elements. Data never overlaps, which bounds the work.
    data_end: u64,
}

impl Page {
    fn new(start: Bytes, header: PageHeader, offset: u64, length: u64) -> Result<Self> {
        let is_leaf = match header.flags {
            format::LEAF => true,
            format::BRANCH => false,
            flags => return Err(damaged(format!("page {} has the unexpected type {flags}", header.id))),
        };
        let count = usize::from(header.count);
        let table = PAGE_HEADER + ELEMENT * count;
        if table > start.len() {
            return Err(damaged(format!("page {} has no room for its {count} elements", header.id)));
        }
        Ok(Self { start, offset, length, is_leaf, count, read: 0, data_end: table as u64 })
    }

    fn inline(bytes: Bytes) -> Result<Self> {
        let header = PageHeader::decode(&bytes).filter(|header| header.flags == format::LEAF);
        let header = header.ok_or_else(|| damaged("a small bucket is not a page"))?;
        let length = bytes.len() as u64;
        Self::new(bytes, header, 0, length)
    }

    /// Returns the position of the next element; `None` after the last one.
    fn next(&mut self) -> Option<usize> {
        let next = (self.read < self.count).then(|| PAGE_HEADER + ELEMENT * self.read);
        self.read += 1;
        next
    }

    /// Reads key, value and flags of the leaf element at this position.
    fn pair(&mut self, pages: &Pages, at: usize) -> Result<(Bytes, Bytes, u32)> {
        let element =
            format::leaf_element(&self.start, at).ok_or_else(|| damaged("an element is missing"))?;
        let (key, value) = (element.key as usize, element.value as usize);
        let from = at as u64 + u64::from(element.position);
        let end = from + (key + value) as u64;
        if from < self.data_end || end > self.length {
            return Err(damaged("a key or value lies outside of its place"));
        }
        if key == 0 || key > KEY_BYTES {
            return Err(damaged(format!("a key has {key} bytes")));
        }
        if value > limits::LARGE_ENTRY_BYTES {
            let limit = limits::LARGE_ENTRY_BYTES;
            return Err(BackupError::Unknown(format!("a value has {value} bytes; the limit is {limit}")));
        }
        self.data_end = end;
        let mut pair = if end <= self.start.len() as u64 {
            self.start.slice(from as usize..end as usize)
        } else {
            pages.read(self.offset + from, key + value)?
        };
        let value = pair.split_off(key);
        Ok((pair, value, element.flags))
    }
}

/// Reads the pairs of one bucket in order.
#[derive(Debug)]
pub struct Cursor {
    pages: Arc<Pages>,
    /// From the root to the present leaf.
    path: Vec<Page>,
    /// Number of pages until now. No page belongs to two places, so it cannot exceed the file.
    visited: u64,
    last: Option<Bytes>,
}

impl Cursor {
    fn new(pages: Arc<Pages>, bucket: &Bucket) -> Result<Self> {
        let mut cursor = Self { pages, path: Vec::new(), visited: 0, last: None };
        match bucket {
            Bucket::Page(id) => cursor.descend(*id)?,
            Bucket::Inline(page) => cursor.path.push(Page::inline(page.clone())?),
        }
        Ok(cursor)
    }

    fn descend(&mut self, id: u64) -> Result<()> {
        let (page, taken) = self.pages.page(id)?;
        self.visited += taken;
        if self.visited > self.pages.count || self.path.len() == DEPTH {
            return Err(damaged("its pages form a circle"));
        }
        if page.count == 0 && !(page.is_leaf && self.path.is_empty()) {
            return Err(damaged(format!("page {id} is empty")));
        }
        self.path.push(page);
        Ok(())
    }

    /// Returns the next key and value; `None` after the last pair.
    ///
    /// # Errors
    /// Returns [`BackupError::Damaged`] if the tree is damaged, or [`BackupError::Unknown`] if it contains
    /// something that etcd does not write.
    pub fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let Some((key, value, flags)) = self.next_element()? else { return Ok(None) };
        if flags != 0 {
            return Err(BackupError::Unknown("a bucket contains another one".into()));
        }
        Ok(Some((key, value)))
    }

    fn next_element(&mut self) -> Result<Option<(Bytes, Bytes, u32)>> {
        while let Some(page) = self.path.last_mut() {
            let Some(at) = page.next() else {
                self.path.pop();
                continue;
            };
            if !page.is_leaf {
                let child = format::child(&page.start, at).ok_or_else(|| damaged("an element is missing"))?;
                self.descend(child)?;
                continue;
            }
            let (key, value, flags) = page.pair(&self.pages, at)?;
            if self.last.as_ref().is_some_and(|last| *last >= key) {
                return Err(damaged("its keys are not in order"));
            }
            self.last = Some(key.clone());
            return Ok(Some((key, value, flags)));
        }
        Ok(None)
    }

    /// Returns the last pair, after a descent along the last page of each level.
    pub fn last(mut self) -> Result<Option<(Bytes, Bytes)>> {
        while let Some(page) = self.path.last_mut() {
            page.read = page.count.saturating_sub(1);
            if page.is_leaf {
                return self.next_pair();
            }
            let Some(at) = page.next() else { break };
            let child = format::child(&page.start, at).ok_or_else(|| damaged("an element is missing"))?;
            self.descend(child)?;
        }
        Ok(None)
    }
}
