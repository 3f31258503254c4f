//! An estimate of the memory that the key index takes, in bytes. It depends only on keys and revisions, so all members get
//! the same. The sizes include the allocator's headers, the usual spare capacity of blocks and vectors, and the gaps that
//! compaction leaves in the heap.

use super::{Generation, Versions};
use crate::Revision;

/// An entry of 40 bytes, in a block that is two thirds full.
const ENTRY: u64 = 64;
/// Length of the longest key that lies in its entry.
const INLINE: usize = 22;
/// A generation without its revisions.
const GENERATION: u64 = 88;
/// A revision of 16 bytes, in a vector that doubles.
const REVISION: u64 = 24;

fn of_key(key: &[u8]) -> u64 {
    ENTRY + if key.len() > INLINE { (key.len() as u64 + 8).next_multiple_of(16) } else { 0 }
}

impl Versions {
    /// Returns the memory of `key` with these revisions.
    pub(crate) fn memory(&self, key: &[u8]) -> u64 {
        self.memory_up_to(key, i64::MAX)
    }

    /// The same without the earlier generations that begin above `revision`. A key may have millions, and a compaction
    /// at that revision changes none of them.
    pub(crate) fn memory_up_to(&self, key: &[u8], revision: i64) -> u64 {
        let Self::Many { generations, .. } = self else { return of_key(key) };
        let older = generations.older.iter().take_while(|generation| generation.first_main() <= revision);
        let size = |generation: &Generation| GENERATION + REVISION * generation.revisions.len() as u64;
        of_key(key) + older.chain([&generations.current]).map(size).sum::<u64>()
    }

    /// Returns the memory of `key` that no compaction frees. Only the first version of a key needs no generation.
    pub(crate) fn live_memory(&self, key: &[u8]) -> u64 {
        let of_version = |version| if version > 1 { GENERATION + REVISION } else { 0 };
        self.at(i64::MAX).map_or(0, |found| of_key(key) + of_version(found.version))
    }

    /// Returns the memory that the next change adds.
    pub(crate) fn memory_of_next(&self) -> u64 {
        match self {
            Self::Once { .. } => GENERATION + 2 * REVISION,
            Self::Many { ended: true, .. } => GENERATION + REVISION,
            Self::Many { ended: false, .. } => REVISION,
        }
    }

    /// Returns the memory that the removal of a change frees, after those before it.
    pub(crate) fn memory_of_change(&self, key: &[u8], revision: Revision, is_tombstone: bool) -> u64 {
        if !is_tombstone {
            return REVISION;
        }
        let is_last = self.last_at(i64::MAX) == Some((revision, true));
        REVISION + GENERATION + if is_last { of_key(key) } else { 0 }
    }
}
