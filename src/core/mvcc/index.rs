//! The key index: every key with its revisions, in memory. It is rebuilt from the history at start.

use super::Revision;
use super::blocks::Blocks;
use super::versions::{Found, Versions};

/// Keys that a request addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Span<'a> {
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
    pub(super) fn new(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end if key < end => Self::Between(key, end),
            _ => Self::Empty,
        }
    }
}

/// Map from keys to their revisions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    map: Blocks<Versions>,
    /// Number of keys whose newest revision is not a tombstone.
    live: usize,
}

impl Index {
    /// Returns the number of existing keys.
    pub(super) fn live(&self) -> usize {
        self.live
    }

    /// Returns the version of `key` at `revision`.
    pub(super) fn at(&self, key: &[u8], revision: i64) -> Option<Found> {
        self.map.get(key)?.at(revision)
    }

    /// Returns the last revision of `key` up to `revision`, and whether it is a tombstone.
    pub(super) fn last_at(&self, key: &[u8], revision: i64) -> Option<(Revision, bool)> {
        self.map.get(key)?.last_at(revision)
    }

    /// Returns whether a compaction at `compacted` keeps this revision of `key`.
    pub(super) fn is_kept(&self, revision: Revision, key: &[u8], compacted: i64) -> bool {
        if revision.main > compacted {
            return true;
        }
        self.last_at(key, compacted)
            .is_some_and(|(last, tombstone)| last == revision && (!tombstone || revision.main == compacted))
    }

    /// Returns the keys of `span` that existed at `revision`, in order.
    pub(super) fn range<'a>(
        &'a self,
        span: Span<'a>,
        revision: i64,
    ) -> impl Iterator<Item = (&'a [u8], Found)> {
        self.entries(span).filter_map(move |(key, versions)| Some((key, versions.at(revision)?)))
    }

    /// Returns the number of existing keys of `span`.
    pub(super) fn count(&self, span: Span<'_>) -> usize {
        match span {
            Span::One(key) => usize::from(self.map.get(key).is_some_and(Versions::is_live)),
            Span::From(key) => self.map.count(key, None),
            Span::Between(from, to) => self.map.count(from, Some(to)),
            Span::Empty => 0,
        }
    }

    /// Returns all keys of `span` in the index, in order, including deleted ones.
    pub(super) fn entries<'a>(&'a self, span: Span<'a>) -> impl Iterator<Item = (&'a [u8], &'a Versions)> {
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
    pub(super) fn put(&mut self, key: &[u8], revision: Revision) -> (i64, i64) {
        if let Some((create, version, was_there)) = self.map.update(key, |versions| versions.put(revision)) {
            self.live += usize::from(!was_there);
            return (create, version);
        }
        self.map.insert(key, Versions::live(revision, revision.main, 1));
        self.live += 1;
        (revision.main, 1)
    }

    /// Records a deletion of `key` at a revision above all that it has. Returns whether the key existed; if
    /// not, nothing changes.
    pub(super) fn delete(&mut self, key: &[u8], revision: Revision) -> bool {
        let was_there = self.map.update(key, |versions| versions.delete(revision)).unwrap_or(false);
        self.live -= usize::from(was_there);
        was_there
    }

    /// Records the deletion of all keys of `span` that exist, in order. `deleted` returns the revision of each.
    pub(super) fn delete_all(&mut self, span: Span<'_>, mut deleted: impl FnMut(&[u8]) -> Revision) {
        let mut delete = |key: &[u8], versions: &mut Versions| {
            if versions.is_live() {
                versions.delete(deleted(key));
                self.live -= 1;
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
    pub(super) fn set(&mut self, key: &[u8], versions: Option<Versions>) {
        let now = versions.as_ref().is_some_and(Versions::is_live);
        let before = match versions {
            Some(versions) => self.map.insert(key, versions),
            None => self.map.remove(key),
        };
        self.live += usize::from(now);
        self.live -= usize::from(before.as_ref().is_some_and(Versions::is_live));
    }

    /// Adds a key above all others. Returns false if there is a higher one.
    pub(super) fn append(&mut self, key: &[u8], versions: Versions) -> bool {
        self.live += usize::from(versions.is_live());
        self.map.append(key, versions)
    }

    /// Removes the revisions of `key` that are dead after compaction at `compacted`.
    pub(super) fn trim(&mut self, key: &[u8], compacted: i64) {
        if self.map.update(key, |versions| versions.trim(compacted)) == Some(false) {
            self.map.remove(key);
        }
    }
}
