//! The bytes of a database file. Pure functions that convert between bytes and values.
//!
//! ```text
//! file     =  two meta pages, other pages
//! page     =  id u64, flags u16, count u16, overflow u32, content; takes 1 + overflow times the page size
//! meta     =  magic u32, version u32, page size u32, flags u32, root page u64, sequence u64, page of free pages u64,
//!             number of pages u64, transaction u64, FNV-1a u64 of all that precedes
//! leaf     =  (flags u32, position u32, key length u32, value length u32) × count, then keys with their values
//! branch   =  (position u32, key length u32, page u64) × count, then keys
//! bucket   =  root page u64, sequence u64; if the root page is 0, a leaf page follows
//! ```
//!
//! Numbers are little-endian. Positions count from the start of their element. A branch holds the first key
//! of each page below it. A bucket is the value of a leaf element with the flag 1.

/// Size of a page's header in bytes.
pub(super) const PAGE_HEADER: usize = 16;
/// Size of an element in the table of a leaf or branch page, in bytes.
pub(super) const ELEMENT: usize = 16;
/// Size of the header of a bucket, in bytes.
pub(super) const BUCKET_HEADER: usize = 16;
/// Size of a meta record in bytes, without the header of its page.
pub(super) const META: usize = 64;
/// Maximum size of a key in bytes.
pub(super) const KEY_BYTES: usize = 32_768;
/// Number of pages before those of the trees in a new file: the meta pages.
pub(super) const META_PAGES: u64 = 2;

pub(super) const BRANCH: u16 = 1;
pub(super) const LEAF: u16 = 2;
const META_PAGE: u16 = 4;
pub(super) const FREE_PAGES: u16 = 16;
/// Flag of a leaf element whose value is a bucket.
pub(super) const BUCKET: u32 = 1;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// Header of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PageHeader {
    pub(super) id: u64,
    pub(super) flags: u16,
    pub(super) count: u16,
    pub(super) overflow: u32,
}

/// What a meta page says about the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Meta {
    pub(super) page_size: u32,
    pub(super) root: u64,
    pub(super) free_pages: u64,
    pub(super) pages: u64,
    pub(super) transaction: u64,
}

/// An element of a leaf page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeafElement {
    pub(super) flags: u32,
    pub(super) position: u32,
    pub(super) key: u32,
    pub(super) value: u32,
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

impl PageHeader {
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        Some(Self {
            id: u64_at(page, 0)?,
            flags: u16_at(page, 8)?,
            count: u16_at(page, 10)?,
            overflow: u32_at(page, 12)?,
        })
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.flags.to_le_bytes());
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.overflow.to_le_bytes());
    }
}

/// Returns whether a page has the marks of a meta page, whether or not its checksum is correct.
pub(super) fn is_meta(page: &[u8]) -> bool {
    u32_at(page, PAGE_HEADER) == Some(MAGIC)
}

impl Meta {
    /// Decodes a meta page; `None` if its checksum or version is not the expected one.
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let record = page.get(PAGE_HEADER..PAGE_HEADER + META)?;
        let (covered, checksum) = record.split_last_chunk::<8>()?;
        let sound = u32_at(record, 0)? == MAGIC
            && u32_at(record, 4)? == VERSION
            && (cfg!(fuzzing) || fnv(covered) == u64::from_le_bytes(*checksum));
        sound.then_some(Self {
            page_size: u32_at(record, 8)?,
            root: u64_at(record, 16)?,
            free_pages: u64_at(record, 32)?,
            pages: u64_at(record, 40)?,
            transaction: u64_at(record, 48)?,
        })
    }

    /// Returns the meta page with this id, without the zeros at its end.
    pub(super) fn encode(self, id: u64) -> Vec<u8> {
        let mut out = Vec::with_capacity(PAGE_HEADER + META);
        PageHeader { id, flags: META_PAGE, count: 0, overflow: 0 }.encode(&mut out);
        for number in [MAGIC, VERSION, self.page_size, 0] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        for number in [self.root, 0, self.free_pages, self.pages, self.transaction] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        let checksum = fnv(out.get(PAGE_HEADER..).unwrap_or_default());
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }
}

/// FNV-1a with 64 bits.
fn fnv(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Decodes the element of a leaf page that begins at `at`.
pub(super) fn leaf_element(page: &[u8], at: usize) -> Option<LeafElement> {
    Some(LeafElement {
        flags: u32_at(page, at)?,
        position: u32_at(page, at + 4)?,
        key: u32_at(page, at + 8)?,
        value: u32_at(page, at + 12)?,
    })
}

/// Decodes the id of the child in the element of a branch page that begins at `at`.
pub(super) fn child(page: &[u8], at: usize) -> Option<u64> {
    u64_at(page, at + 8)
}

/// Splits the value of a bucket's element into the id of the root page, and the page that follows if that id
/// is 0.
pub(super) fn bucket(value: &[u8]) -> Option<(u64, &[u8])> {
    Some((u64_at(value, 0)?, value.get(BUCKET_HEADER..)?))
}

/// Encodes the header of a bucket.
pub(super) fn encode_bucket(root: u64) -> Vec<u8> {
    [root.to_le_bytes(), [0; 8]].concat()
}

/// An element of a page that is being written. `child` is used on branch pages, `flags` and `value` on leaf
/// pages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Element {
    pub(super) flags: u32,
    pub(super) child: u64,
    /// Length of the key in bytes.
    pub(super) key: usize,
    /// Length of the value in bytes.
    pub(super) value: usize,
}

/// Appends the beginning of a leaf or branch page to `out`. The keys and values of the elements must follow.
pub(super) fn encode_table(
    header: PageHeader,
    elements: impl ExactSizeIterator<Item = Element>,
    out: &mut Vec<u8>,
) {
    header.encode(out);
    let mut end = ELEMENT * elements.len();
    for (number, element) in elements.enumerate() {
        let position = (end - ELEMENT * number) as u32;
        let key = element.key as u32;
        if header.flags == BRANCH {
            for number in [position, key] {
                out.extend_from_slice(&number.to_le_bytes());
            }
            out.extend_from_slice(&element.child.to_le_bytes());
        } else {
            for number in [element.flags, position, key, element.value as u32] {
                out.extend_from_slice(&number.to_le_bytes());
            }
        }
        end += element.key + element.value;
    }
}
