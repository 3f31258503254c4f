//! Checksums of changes, from which the hashes of the history are made.

use std::collections::VecDeque;

use bytes::{BufMut, BytesMut};
use prost::encoding::encode_varint;
use setstone_types::crc;
pub use setstone_types::mvcc::KvHash;

use super::index::Index;
use crate::records::record::{Entry, Stored};

/// Number of compacted revisions whose hash is remembered, as in etcd.
const COMPACTION_HASHES: usize = 10;
/// Name of the bucket of etcd's backend that holds the history. Its hash begins with it.
const BUCKET: &[u8] = b"key";

/// The hashes of the last compacted revisions, each as it was before its compaction. Physical compaction reads
/// everything that such a hash covers, and computes it.
#[derive(Debug, Default)]
pub(crate) struct CompactionHashes {
    known: VecDeque<KvHash>,
    running: Option<EtcdSum>,
}

impl CompactionHashes {
    /// Returns the hash at a compacted revision, if it is known.
    pub(crate) fn at(&self, revision: i64) -> Option<KvHash> {
        self.known.iter().find(|known| known.hash_revision == revision).copied()
    }

    /// Notes that the store, compacted at `before` so far, is compacted at `now`. As in etcd, there will be no
    /// hash if physical compaction at `before` is not complete.
    pub(crate) fn compacted(&mut self, before: i64, now: i64, is_complete: bool) {
        if is_complete {
            self.running = Some(EtcdSum::new(before, now));
        }
    }

    /// Begins a pass of physical compaction at `target`.
    pub(crate) fn begin(&mut self, target: i64) {
        self.running = self.running.take().filter(|sum| sum.through == target);
    }

    /// Gives up the hash of the running pass, which cannot read everything.
    pub(crate) fn abandon(&mut self) {
        self.running = None;
    }

    /// Adds the next change that the pass reads, before the change is removed.
    pub(crate) fn add(&mut self, index: &Index, stored: &Stored) {
        if let Some(sum) = &mut self.running {
            sum.add(index, stored);
        }
    }

    /// Keeps the hash of the pass that has ended.
    pub(crate) fn end(&mut self) {
        let Some(sum) = self.running.take() else { return };
        if self.known.len() >= COMPACTION_HASHES {
            self.known.pop_front();
        }
        let EtcdSum { compacted: compact_revision, through: hash_revision, .. } = sum;
        self.known.push_back(KvHash { hash: sum.finish(), compact_revision, hash_revision });
    }
}

/// Hash over the records as etcd stores them, in progress.
///
/// Of the changes up to the compacted revision, etcd hashes only the pairs that exist at the hashed revision.
/// If no pair exists at that revision, it hashes everything that compaction has left. Which of the two
/// applies is known at the end, so both are computed until a pair was found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EtcdSum {
    compacted: i64,
    through: i64,
    existing: u32,
    all: u32,
    found: bool,
}

impl EtcdSum {
    /// Starts the hash at `through` of a store that was compacted at `compacted`.
    pub(crate) fn new(compacted: i64, through: i64) -> Self {
        let begin = crc::crc32c(BUCKET);
        Self { compacted, through, existing: begin, all: begin, found: false }
    }

    /// Adds the next change of the history.
    pub(crate) fn add(&mut self, index: &Index, stored: &Stored) {
        let Entry { revision, tombstone, key, .. } = &stored.entry;
        let is_old = revision.main <= self.compacted;
        // etcd up to 3.5.15 removed this tombstone, so no version hashes it.
        if revision.main > self.through || *tombstone && revision.main == self.compacted {
            return;
        }
        let exists = (is_old || !self.found) && index.last_at(key, self.through) == Some((*revision, false));
        self.found |= exists;
        if exists || !is_old {
            self.existing = add_stored(self.existing, stored);
        }
        if !self.found && index.is_kept(*revision, key, self.compacted) {
            self.all = add_stored(self.all, stored);
        }
    }

    pub(crate) fn finish(&self) -> u32 {
        if self.found { self.existing } else { self.all }
    }
}

/// Adds an entry as etcd stores it: the revision as the key, and the pair as a protobuf message.
fn add_stored(hash: u32, stored: &Stored) -> u32 {
    let Entry { revision, tombstone, create, version, lease, key, .. } = &stored.entry;
    let mut head = BytesMut::with_capacity(64 + key.len());
    head.put_i64(revision.main);
    head.put_u8(b'_');
    head.put_i64(revision.sub);
    if *tombstone {
        head.put_u8(b't');
    }
    let bytes = |out: &mut BytesMut, tag: u8, length: usize| {
        out.put_u8(tag);
        encode_varint(length as u64, out);
    };
    let number = |out: &mut BytesMut, tag: u8, number: i64| {
        if number != 0 {
            out.put_u8(tag);
            encode_varint(number as u64, out);
        }
    };
    bytes(&mut head, 0x0a, key.len());
    head.put_slice(key);
    if *tombstone {
        return crc::crc32c_append(hash, &head);
    }
    number(&mut head, 0x10, *create);
    number(&mut head, 0x18, revision.main);
    number(&mut head, 0x20, *version);
    if stored.value_length() > 0 {
        bytes(&mut head, 0x2a, stored.value_length());
    }
    let mut tail = BytesMut::new();
    number(&mut tail, 0x30, *lease);
    crc::crc32c_append(stored.add_value_to(crc::crc32c_append(hash, &head)), &tail)
}

/// Returns the hash after one more entry.
pub(crate) fn add_fields(hash: u32, stored: &Stored) -> u32 {
    let Entry { revision, tombstone, create, version, lease, key, .. } = &stored.entry;
    let numbers = [
        revision.main,
        revision.sub,
        i64::from(*tombstone),
        *create,
        *version,
        *lease,
        key.len() as i64,
        stored.value_length() as i64,
    ];
    let hash = crc::crc32c_append(hash, numbers.map(i64::to_le_bytes).as_flattened());
    stored.add_value_to(crc::crc32c_append(hash, key))
}
