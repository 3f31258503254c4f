//! Copy of the key index at one revision, as items that a file can hold. With it, [`State::load_after`] reads only the
//! history after that revision.
//!
//! The first item has an empty key, and names the area of the content and the form of the copy. The others are the keys in order, each with its
//! lease (a varint) and its revisions ([`crate::key_index::versions`]).
//!
//! Compaction removes deletions from the history. Once it has removed changes after the revision of a copy, the copy
//! may name keys that do not exist any more, and cannot be used.

use bytes::{Bytes, BytesMut};
use prost::encoding::encode_varint;

use crate::key_index::index::Span;
use crate::key_index::versions::Versions;
use crate::lease::KeyLeases;
use crate::records::record::take_varint;
use crate::state::{Progress, ToLoad};
use crate::{Area, State};

/// A copy of the key index, with what else is known about the state.
pub struct IndexCopy<'a> {
    /// Revision of the copy.
    pub revision: i64,
    /// Size of the history of the state that is loaded ([`State::history_bytes`]).
    pub history_bytes: u64,
    /// The items in order.
    pub items: &'a mut dyn Iterator<Item = (Bytes, Bytes)>,
}

/// Some items of a copy.
#[derive(Debug, Default)]
pub struct CopiedItems {
    /// The items in order.
    pub items: Vec<(Bytes, Bytes)>,
    /// Where the copy continues; `None` at its end.
    pub next: Option<Bytes>,
}

/// Form of the items. Copies without it lack the sizes of values. A version reads the whole history instead of a copy
/// in another form.
const FORM: u8 = 2;
/// Usual size of the value of an item, in bytes.
const VALUE_BYTES: usize = 16;

/// Returns the first item of a copy of the content in `area`.
fn head(area: Area) -> (Bytes, Bytes) {
    (Bytes::new(), [&area.0.to_be_bytes()[..], &[FORM]].concat().into())
}

impl State {
    /// Returns the next items of a copy at `revision`, which is not above that of the state, for up to `count` keys. A
    /// copy begins with an empty `from`. In the meantime, the area must stay the same and compaction must wait.
    pub fn copy_index(&self, from: &[u8], revision: i64, count: usize) -> CopiedItems {
        let mut copied = CopiedItems::default();
        if from.is_empty() {
            copied.items.push(head(self.area));
        }
        let mut entries = self.index.entries(Span::From(from));
        let (keys, versions): (Vec<_>, Vec<_>) = entries.by_ref().take(count).unzip();
        copied.next = entries.next().map(|(key, _)| Bytes::copy_from_slice(key));
        // Each key misses the processor's cache. In a loop that only copies them, these misses overlap.
        let mut joined = Bytes::from(keys.concat());
        let mut value = BytesMut::with_capacity(keys.len() * VALUE_BYTES);
        for (key, versions) in keys.into_iter().zip(versions) {
            let key = joined.split_to(key.len());
            encode_varint(self.leases.of_key(&key) as u64, &mut value);
            if versions.encode(revision, &mut value) {
                copied.items.push((key, value.split().freeze()));
            }
            value.clear();
        }
        copied
    }

    /// Returns whether a start could use a copy that has this area and revision.
    pub fn can_use_copy(&self, (area, revision): (Area, i64)) -> bool {
        area == self.area && self.removed_through() <= revision
    }

    /// Returns what a start has to read from the history, with the newest copy, which has this area and revision, or
    /// without one.
    pub fn to_load(&self, copy: Option<(Area, i64)>) -> ToLoad {
        if copy.is_some_and(|copy| self.can_use_copy(copy)) {
            return self.uncopied;
        }
        ToLoad { changes: self.history_tally.count, bytes: self.stored_bytes() }
    }

    /// Returns what a copy that begins now adds to the newest one.
    pub fn uncopied(&self) -> ToLoad {
        self.uncopied
    }

    /// Notes that a copy is complete. `copied` is what [`Self::uncopied`] returned before it began.
    pub fn note_copied(&mut self, copied: ToLoad) {
        let ToLoad { changes, bytes } = &mut self.uncopied;
        (*changes, *bytes) = (changes.saturating_sub(copied.changes), bytes.saturating_sub(copied.bytes));
    }

    /// Returns the revision up to which compaction may have removed changes from the engine.
    fn removed_through(&self) -> i64 {
        let Progress { done, target, cursor } = self.progress;
        if target > done { done.max(cursor.main) } else { done }
    }

    /// Fills the empty index of a state that is being loaded. Returns `None` if the copy cannot be used.
    pub(super) fn restore_index(&mut self, copy: IndexCopy<'_>, key_leases: &mut KeyLeases) -> Option<()> {
        if copy.items.next() != Some(head(self.area)) || self.removed_through() > copy.revision {
            return None;
        }
        for (key, value) in copy.items {
            let mut rest = &value[..];
            let lease = take_varint(&mut rest).ok()? as i64;
            let mut versions = Versions::decode(rest)?;
            // The store may have been compacted since.
            if !versions.trim(self.compacted) {
                continue;
            }
            if !self.index.append(&key, versions) {
                return None;
            }
            key_leases.set(&key, lease);
        }
        Some(())
    }
}
