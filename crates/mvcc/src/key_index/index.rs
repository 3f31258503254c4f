//! The key index: every key with its revisions, in memory. It is rebuilt from the history at start.

use std::ops::{Bound, RangeBounds};

use setstone_types::invariant;
use setstone_types::mvcc::prefix_end;

use super::blocks::Blocks;
use super::prefix_limits::{Amount, Limit, PrefixLimits};
use super::versions::{Found, Versions};
use crate::Revision;

type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Keys that a request addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Span<'a> {
    /// One key.
    One(&'a [u8]),
    /// Every key from this one on.
    From(&'a [u8]),
    /// Every key in `[from, to)`; `from < to`.
    Between(&'a [u8], &'a [u8]),
    /// No key. etcd accepts a range that is empty or inverted.
    Empty,
}

impl<'a> Span<'a> {
    /// Returns the span that etcd's `key` and `range_end` denote.
    pub(crate) fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end if key < end => Self::Between(key, end),
            _ => Self::Empty,
        }
    }

    /// Returns the lowest key; `None` if there is none.
    pub(crate) fn first(self) -> Option<&'a [u8]> {
        match self {
            Self::One(key) | Self::From(key) | Self::Between(key, _) => Some(key),
            Self::Empty => None,
        }
    }

    /// Returns the bounds of the keys; `None` if there is no key.
    pub(crate) fn bounds(self) -> Option<KeyBounds<'a>> {
        let end = match self {
            Self::One(key) => Bound::Included(key),
            Self::Between(_, to) => Bound::Excluded(to),
            Self::From(_) | Self::Empty => Bound::Unbounded,
        };
        Some((Bound::Included(self.first()?), end))
    }

    pub(crate) fn contains(self, key: &[u8]) -> bool {
        self.bounds().is_some_and(|bounds| RangeBounds::<[u8]>::contains(&bounds, key))
    }
}

/// The keys whose newest revision is not a tombstone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Live {
    keys: usize,
    /// Size of these keys and their raw values, in bytes.
    bytes: u64,
    /// Sum of [`Versions::live_memory`].
    memory: u64,
}

impl Live {
    /// Counts a change of `key` from a value of one size to one of another; `None` stands for no value.
    fn count_change(&mut self, key: &[u8], before: Option<usize>, after: Option<usize>) {
        if let Some(size) = after {
            self.keys += 1;
            self.bytes += (key.len() + size) as u64;
        }
        if let Some(size) = before {
            let is_counted = self.keys > 0 && self.bytes >= (key.len() + size) as u64;
            invariant!(is_counted, "the key index has not counted a key that it has");
            self.keys -= 1;
            self.bytes -= (key.len() + size) as u64;
        }
    }
}

/// Map from keys to their revisions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    map: Blocks<Versions>,
    live: Live,
    /// Sum of [`Versions::memory`].
    memory: u64,
    /// The limits of prefixes. Every change of a key is counted here, also while the state is loaded.
    limits: PrefixLimits,
}

impl Index {
    /// Returns the number of existing keys.
    pub(crate) fn live(&self) -> usize {
        self.live.keys
    }

    /// Returns the size of the existing keys and their raw values, in bytes.
    pub(crate) fn live_bytes(&self) -> u64 {
        self.live.bytes
    }

    /// Returns the part of [`Self::memory`] that earlier revisions and deleted keys take.
    pub(crate) fn history_memory(&self) -> u64 {
        self.memory.saturating_sub(self.live.memory)
    }

    /// Returns an estimate of its memory in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.memory
    }

    /// Takes out all keys, and leaves the sums as they are.
    pub(crate) fn take_keys(&mut self) -> Blocks<Versions> {
        std::mem::take(&mut self.map)
    }

    pub(crate) fn limits(&self) -> &PrefixLimits {
        &self.limits
    }

    /// Sets a limit that passes [`PrefixLimits::check_new`]. Counts the keys of a prefix that had none.
    pub(crate) fn set_limit(&mut self, limit: Limit) {
        let end = prefix_end(&limit.prefix);
        let used = self.limits.remove(&limit.prefix).unwrap_or_else(|| {
            let entries = self.entries(Span::new(&limit.prefix, &end));
            entries.map(|(key, versions)| Amount::of(key, versions.live_size())).sum()
        });
        self.limits.insert(limit, used);
    }

    /// Removes the limit of a prefix. Returns whether there was one.
    pub(crate) fn remove_limit(&mut self, prefix: &[u8]) -> bool {
        self.limits.remove(prefix).is_some()
    }

    /// Returns the size of the present value of `key` in bytes; `None` if the key does not exist.
    pub(crate) fn live_size(&self, key: &[u8]) -> Option<usize> {
        self.map.get(key)?.live_size()
    }

    /// Returns the version of `key` at `revision`.
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<Found> {
        self.map.get(key)?.at(revision)
    }

    /// Returns the last revision of `key` up to `revision`, and whether it is a tombstone.
    pub(crate) fn last_at(&self, key: &[u8], revision: i64) -> Option<(Revision, bool)> {
        self.map.get(key)?.last_at(revision)
    }

    /// Returns whether a compaction at `compacted` keeps this revision of `key`.
    pub(crate) fn is_kept(&self, revision: Revision, key: &[u8], compacted: i64) -> bool {
        if revision.main > compacted {
            return true;
        }
        self.last_at(key, compacted)
            .is_some_and(|(last, tombstone)| last == revision && (!tombstone || revision.main == compacted))
    }

    /// Returns the keys of `span` that existed at `revision`, in order.
    pub(crate) fn range<'a>(
        &'a self,
        span: Span<'a>,
        revision: i64,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], Found)> {
        self.entries(span).filter_map(move |(key, versions)| Some((key, versions.at(revision)?)))
    }

    /// Returns the number of existing keys of `span`.
    pub(crate) fn count(&self, span: Span<'_>) -> usize {
        match span {
            Span::One(key) => usize::from(self.map.get(key).is_some_and(Versions::is_live)),
            Span::From(key) => self.map.count(key, None),
            Span::Between(from, to) => self.map.count(from, Some(to)),
            Span::Empty => 0,
        }
    }

    /// Returns the number of keys of `span` that existed at `revision`. It visits only the blocks in which a key was
    /// created or deleted since. After `most` keys it stops, and also returns the first key that it has not counted.
    pub(crate) fn count_at<'a>(
        &'a self,
        span: Span<'a>,
        revision: i64,
        most: usize,
    ) -> (usize, Option<&'a [u8]>) {
        let (from, to) = match span {
            Span::One(key) => return (usize::from(self.at(key, revision).is_some()), None),
            Span::From(from) => (from, None),
            Span::Between(from, to) => (from, Some(to)),
            Span::Empty => return (0, None),
        };
        let mut changed = self.map.changed_after(from, to, revision);
        let (mut existed, mut exist) = (0, 0);
        for (_, versions) in changed.by_ref().take(most) {
            existed += usize::from(versions.at(revision).is_some());
            exist += usize::from(versions.is_live());
        }
        let rest = changed.next().map(|(key, _)| key);
        (self.map.count(from, rest.or(to)) + existed - exist, rest)
    }

    /// Returns all keys of `span` in the index, in order, including deleted ones.
    pub(crate) fn entries<'a>(
        &'a self,
        span: Span<'a>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a Versions)> {
        let one = match span {
            Span::One(key) => self.map.get(key).map(|versions| (key, versions)),
            _ => None,
        };
        let many = match span {
            Span::From(key) => Some((key, None)),
            Span::Between(from, to) => Some((from, Some(to))),
            Span::One(_) | Span::Empty => None,
        };
        one.into_iter().chain(many.into_iter().flat_map(|(from, to)| self.map.range(from, to)))
    }

    /// Records a write of `key` at a revision above all that it has. Returns its create revision and version.
    pub(crate) fn put(&mut self, key: &[u8], revision: Revision, size: usize) -> (i64, i64) {
        let updated = self.map.update(key, |versions| {
            self.memory += versions.memory_of_next();
            self.live.memory -= versions.live_memory(key);
            let changed = (versions.live_size(), versions.put(revision, size));
            self.live.memory += versions.live_memory(key);
            changed
        });
        let (before, written) = updated.unwrap_or_else(|| {
            let versions = Versions::live(revision, size, revision.main, 1);
            self.memory += versions.memory(key);
            self.live.memory += versions.live_memory(key);
            self.map.insert(key, versions);
            (None, (revision.main, 1))
        });
        self.count_change(key, before, Some(size));
        written
    }

    /// Counts a change of `key` from a value of one size to one of another; `None` stands for no value.
    fn count_change(&mut self, key: &[u8], before: Option<usize>, after: Option<usize>) {
        self.live.count_change(key, before, after);
        self.limits.count_change(key, before, after);
    }

    /// Records a deletion of `key` at a revision above all that it has. Returns whether the key existed; if
    /// not, nothing changes.
    pub(crate) fn delete(&mut self, key: &[u8], revision: Revision) -> bool {
        let delete = |versions: &mut Versions| {
            let added = versions.memory_of_next();
            self.live.memory -= versions.live_memory(key);
            versions.delete(revision).inspect(|_| self.memory += added)
        };
        let before = self.map.update(key, delete).flatten();
        self.count_change(key, before, None);
        before.is_some()
    }

    /// Records the deletion of all keys of `span` that exist, in order. `deleted` returns the revision of each.
    pub(crate) fn delete_all(&mut self, span: Span<'_>, mut deleted: impl FnMut(&[u8]) -> Revision) {
        let mut delete = |key: &[u8], versions: &mut Versions| {
            if versions.is_live() {
                self.memory += versions.memory_of_next();
                self.live.memory -= versions.live_memory(key);
                let before = versions.delete(deleted(key));
                self.limits.count_change(key, before, None);
                self.live.count_change(key, before, None);
            }
        };
        match span {
            Span::One(key) => self.map.update(key, |versions| delete(key, versions)).unwrap_or_default(),
            Span::From(from) => self.map.update_range(from, None, delete),
            Span::Between(from, to) => self.map.update_range(from, Some(to), delete),
            Span::Empty => {}
        }
    }

    /// Replaces everything that is known of `key`; `None` removes the key. Used while loading.
    pub(crate) fn set(&mut self, key: &[u8], versions: Option<Versions>) {
        let now = versions.as_ref().and_then(Versions::live_size);
        self.memory += versions.as_ref().map_or(0, |versions| versions.memory(key));
        self.live.memory += versions.as_ref().map_or(0, |versions| versions.live_memory(key));
        let before = match versions {
            Some(versions) => self.map.insert(key, versions),
            None => self.map.remove(key),
        };
        self.memory -= before.as_ref().map_or(0, |versions| versions.memory(key));
        self.live.memory -= before.as_ref().map_or(0, |versions| versions.live_memory(key));
        self.count_change(key, before.as_ref().and_then(Versions::live_size), now);
    }

    /// Adds a key above all others. Returns false if there is a higher one.
    pub(crate) fn append(&mut self, key: &[u8], versions: Versions) -> bool {
        self.count_change(key, None, versions.live_size());
        self.memory += versions.memory(key);
        self.live.memory += versions.live_memory(key);
        self.map.append(key, versions)
    }

    /// Removes the revisions of `key` that are dead after compaction at `compacted`.
    pub(crate) fn trim(&mut self, key: &[u8], compacted: i64) {
        let trim = |versions: &mut Versions| {
            self.memory -= versions.memory_up_to(key, compacted);
            let remains = versions.trim(compacted);
            self.memory += if remains { versions.memory_up_to(key, compacted) } else { 0 };
            remains
        };
        if self.map.update(key, trim) == Some(false) {
            self.map.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "broken invariant: the key index has not counted")]
    fn a_key_that_the_sums_lack_is_seen() {
        let mut index = Index::default();
        index.map.insert(b"k", Versions::live(Revision::new(2, 0), 9, 2, 1));
        index.live.memory = u64::MAX;
        index.delete(b"k", Revision::new(3, 0));
    }
}
