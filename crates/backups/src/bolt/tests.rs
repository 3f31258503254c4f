//! Databases that were written are read, and damaged ones are refused quickly.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use proptest::prelude::*;
use setstone_fakes::simulated_files::SimulatedFiles;

use super::format::{self, ELEMENT, Meta, PAGE_HEADER, PageHeader};
use super::*;
use crate::BackupError;
use crate::env::Files;
use crate::env::files::{File, Open};

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;
type Buckets = BTreeMap<Vec<u8>, Pairs>;

const PAGE: usize = 4_096;

/// A file in memory that counts what is read.
#[derive(Debug)]
struct Counted {
    bytes: Arc<Vec<u8>>,
    read: Arc<AtomicU64>,
}

impl File for Counted {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> std::io::Result<usize> {
        let rest = self.bytes.get(offset as usize..).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        self.read.fetch_add(buffer.len() as u64, Ordering::Relaxed);
        Ok(count)
    }

    fn write_at(&self, _: &[u8], _: u64) -> std::io::Result<()> {
        unreachable!("only read")
    }

    fn sync_data(&self) -> std::io::Result<()> {
        unreachable!("only read")
    }

    fn allocate(&self, _: u64) -> std::io::Result<()> {
        unreachable!("only read")
    }

    fn set_length(&self, _: u64) -> std::io::Result<()> {
        unreachable!("only read")
    }

    fn length(&self) -> std::io::Result<u64> {
        Ok(self.bytes.len() as u64)
    }
}

fn written(buckets: &Buckets) -> Vec<u8> {
    let files = SimulatedFiles::new(1);
    let open = |how| files.open(Path::new("/db"), how).unwrap();
    let mut writer = Writer::new(open(Open::Create)).unwrap();
    for (name, pairs) in buckets {
        writer.bucket(name).unwrap();
        for (key, value) in pairs {
            writer.put(key, value).unwrap();
        }
    }
    let (file, length) = writer.finish().unwrap();
    assert_eq!(file.length().unwrap(), length);
    let mut bytes = vec![0; length as usize];
    assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
    bytes
}

/// Reads everything. No file may cost more than reading it once for each bucket, and for finding the buckets.
fn read(bytes: Vec<u8>) -> Result<Buckets, BackupError> {
    let length = bytes.len() as u64;
    let count = Arc::new(AtomicU64::new(0));
    let file = Counted { bytes: Arc::new(bytes), read: count.clone() };
    let mut found = Buckets::new();
    let result = (|| {
        let database = Database::open(Box::new(file), length)?;
        for name in database.buckets() {
            let mut pairs = Pairs::new();
            let mut cursor = database.read(name)?.unwrap();
            let last = database.read(name)?.unwrap().last();
            while let Some((key, value)) = cursor.next_pair()? {
                pairs.insert(key.to_vec(), value.to_vec());
            }
            let last = last?.map(|(key, value)| (key.to_vec(), value.to_vec()));
            assert_eq!(last, pairs.last_key_value().map(|(key, value)| (key.clone(), value.clone())));
            found.insert(name.to_vec(), pairs);
        }
        assert!(database.read(b"another").unwrap().is_none());
        Ok(())
    })();
    // A large page is read twice: its first bytes, and its keys and values.
    let most = 3 * length * (2 + found.len() as u64) + (1 << 20);
    assert!(count.load(Ordering::Relaxed) <= most, "{count:?} bytes of {length} were read");
    result.map(|()| found)
}

fn pages(bytes: &[u8]) -> Vec<PageHeader> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let header = PageHeader::decode(&bytes[at..]).unwrap();
        assert_eq!(header.id, (at / PAGE) as u64);
        at += PAGE * (1 + header.overflow as usize);
        found.push(header);
    }
    found
}

/// Buckets without a pair, in the tree of buckets, with one page, and with several levels.
fn example() -> Vec<u8> {
    static EXAMPLE: OnceLock<Vec<u8>> = OnceLock::new();
    let make = || {
        let key = |number: u16, bytes: usize| [&number.to_be_bytes()[..], &vec![b'k'; bytes]].concat();
        let pairs = |count, bytes| (0..count).map(|number| (key(number, bytes), vec![7; 10])).collect();
        let large =
            BTreeMap::from([(vec![1], vec![1; 20_000]), (vec![2], vec![2; 100]), (vec![3], vec![3; 9_000])]);
        let buckets = [
            (b"empty".to_vec(), Pairs::new()),
            (b"large".to_vec(), large),
            (b"many".to_vec(), pairs(700, 400)),
            (b"one".to_vec(), pairs(40, 30)),
            (b"small".to_vec(), pairs(3, 1)),
        ];
        let bytes = written(&buckets.clone().into());
        assert_eq!(read(bytes.clone()).unwrap(), buckets.into());
        bytes
    };
    EXAMPLE.get_or_init(make).clone()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "slow"]
    fn what_was_written_is_read(
        small in prop::collection::btree_map(
            prop::collection::vec(any::<u8>(), 1..30), prop::collection::vec(any::<u8>(), 0..60), 0..600),
        large in prop::collection::btree_map(
            prop::collection::vec(any::<u8>(), 1..3_000), prop::collection::vec(any::<u8>(), 0..9_000), 0..40),
        keys in prop::collection::btree_map(
            prop::collection::vec(any::<u8>(), 2_000..5_000), prop::collection::vec(any::<u8>(), 0..10), 0..60),
    ) {
        let buckets = Buckets::from([(vec![1], small), (vec![2], large), (vec![3], keys)]);
        let bytes = written(&buckets);
        for page in pages(&bytes) {
            // bbolt stops at a deletion below a branch with one child.
            prop_assert!(page.flags != format::BRANCH || page.count > 1, "{:?}", page);
        }
        prop_assert_eq!(read(bytes).unwrap(), buckets);
    }
}

#[test]
fn no_damage_does_harm_on_any_page() {
    let sound = example();
    for (number, page) in pages(&sound).iter().enumerate() {
        let at = page.id as usize * PAGE;
        // Each byte of the header and the first element of some pages, and a few bytes of the others.
        let step = if number % 13 < 2 { 1 } else { 11 };
        for offset in (0..PAGE_HEADER + ELEMENT).step_by(step) {
            let mut bytes = sound.clone();
            bytes[at + offset] ^= 1 << (offset % 8);
            // Damage in a place that is not used, or in a key, cannot be noticed here.
            let _ = read(bytes);
        }
    }
}

#[test]
fn no_size_of_values_leaves_much_of_the_file_empty() {
    for size in [200, 1_400, 2_100, 3_000, 4_200, 8_300, 70_000] {
        let count = 1_000_000 / size;
        let pairs: Pairs =
            (0..count).map(|number: usize| (number.to_be_bytes().into(), vec![7; size])).collect();
        let buckets = Buckets::from([(vec![1], pairs)]);
        let (bytes, used) = (written(&buckets), count * (ELEMENT + 8 + size));
        assert!(bytes.len() <= used + used / 12 + 6 * PAGE, "{size}: {} bytes for {used}", bytes.len());
        assert!(pages(&bytes).iter().all(|page| page.overflow as usize * PAGE < 16 * PAGE + 2 * size));
        assert!(read(bytes).unwrap() == buckets, "{size}");
    }
}

#[test]
fn a_truncated_file_is_refused() {
    let sound = example();
    for cut in [0, 1, 79, 80, PAGE, PAGE + 79, 2 * PAGE, sound.len() / 2, sound.len() - PAGE, sound.len() - 1]
    {
        assert!(matches!(read(sound[..cut].to_vec()), Err(BackupError::Damaged(_))), "{cut} bytes");
    }
    assert!(read([&sound[..], &[7; 5_000]].concat()).is_ok(), "etcd enlarges its file in steps");
}

#[test]
fn the_newest_sound_meta_page_counts() {
    let mut bytes = example();
    let expected = read(bytes.clone()).unwrap();
    bytes[40] ^= 1;
    assert_eq!(read(bytes.clone()).unwrap(), expected, "the first is damaged");
    let older = Meta { root: 2, transaction: 0, ..Meta::decode(&bytes[PAGE..]).unwrap() };
    bytes[..PAGE_HEADER + format::META].copy_from_slice(&older.encode(0));
    assert_eq!(read(bytes.clone()).unwrap(), expected, "the first is older");
    bytes[PAGE + 40] ^= 1;
    assert!(matches!(read(bytes), Err(BackupError::Damaged(_))), "the root is no tree");
}

/// Changes a page of the example, and returns the text of the error.
fn refusal(flags: u16, change: impl FnOnce(&mut [u8], &PageHeader)) -> String {
    let mut bytes = example();
    // The page with the most elements belongs to the bucket with several levels.
    let page =
        pages(&bytes).into_iter().filter(|page| page.flags == flags).max_by_key(|page| page.count).unwrap();
    change(&mut bytes[page.id as usize * PAGE..], &page);
    read(bytes).unwrap_err().to_string()
}

#[test]
fn each_lie_of_a_page_is_named() {
    let set = |at: usize, value: u64| {
        move |page: &mut [u8], _: &PageHeader| page[at..at + 8].copy_from_slice(&value.to_le_bytes())
    };
    let child = PAGE_HEADER + 8;
    let cases = [
        (refusal(format::BRANCH, set(child, 1)), "page 1 does not exist"),
        (refusal(format::BRANCH, set(child, u64::MAX)), "does not exist"),
        (refusal(format::BRANCH, set(child, 2)), "unexpected type 16"),
        (
            refusal(format::BRANCH, |page, header| {
                page[child..child + 8].copy_from_slice(&header.id.to_le_bytes());
            }),
            "circle",
        ),
        (
            refusal(format::BRANCH, |page, _| page.copy_within(child..child + 8, child + ELEMENT)),
            "not in order",
        ),
        (refusal(format::LEAF, set(0, 3)), "not where it belongs"),
        (refusal(format::LEAF, |page, _| page[12..16].fill(0xff)), "exceeds the file"),
        (refusal(format::LEAF, |page, _| page[10..12].fill(0xff)), "no room for its 65535 elements"),
        (refusal(format::LEAF, |page, _| page[PAGE_HEADER] = 1), "contains another one"),
        (refusal(format::LEAF, |page, _| page[PAGE_HEADER + 4] = 0), "outside of its place"),
        (refusal(format::LEAF, |page, _| page[PAGE_HEADER + 7] = 0xff), "outside of its place"),
        (refusal(format::LEAF, |page, _| page[PAGE_HEADER + 15] = 0xff), "outside of its place"),
        (refusal(format::LEAF, |page, _| page[PAGE_HEADER + 8] = 0), "a key has 0 bytes"),
    ];
    for (found, expected) in cases {
        assert!(found.contains(expected), "{found:?} instead of {expected:?}");
    }
}

#[test]
fn a_writer_refuses_what_no_reader_accepts() {
    let files = SimulatedFiles::new(1);
    let mut writer = Writer::new(files.open(Path::new("/db"), Open::Create).unwrap()).unwrap();
    assert!(writer.put(b"a", b"").is_err(), "no bucket");
    writer.bucket(b"one").unwrap();
    writer.put(b"b", b"").unwrap();
    for key in [&b""[..], b"a", b"b", &vec![b'c'; format::KEY_BYTES + 1]] {
        assert!(writer.put(key, b"").is_err(), "{} bytes", key.len());
    }
    assert!(is_database(&example()[..RECOGNIZED_BYTES]));
    assert!(!is_database(b"SETSNAP"));
}
