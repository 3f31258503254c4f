//! What a range means, in etcd's terms. [`super::range`] and [`super::scan`] read by these rules.
//!
//! Like etcd since 3.7, `keys_only` returns no lease, except when sorted by value, which reads the pairs.
//!
//! One quirk of etcd is kept: with `sort_order` NONE and a target other than the key, the limit applies in the order of
//! keys, and the remaining pairs are sorted.

use bytes::Bytes;

use super::ranking::Ranking;
use crate::command::{Range, SortOrder, SortTarget};
use crate::key_index::versions::Found;
use crate::refusal::Refusal;
use crate::{KeyValue, State};

impl State {
    /// Returns the revision at which a range reads. Inside a transaction, `newest` is ahead of the store's revision.
    pub(crate) fn revision_of(&self, range: &Range, newest: i64) -> Result<i64, Refusal> {
        match range.revision {
            ..=0 => Ok(newest),
            asked if asked > newest => Err(Refusal::FutureRevision),
            asked if asked < self.compacted => Err(Refusal::Compacted),
            asked => Ok(asked),
        }
    }
}

/// Returns the maximum number of pairs in the result.
pub(crate) fn limit(range: &Range) -> usize {
    usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

/// Returns the number of matching keys after which no more are needed. One beyond the limit shows that there are more.
pub(super) fn enough(range: &Range) -> usize {
    let filters = [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ];
    if range.count_only {
        0
    } else if !is_sorted(range) || (range.sort_order == SortOrder::None && filters == [0; 4]) {
        limit(range).saturating_add(1)
    } else {
        usize::MAX
    }
}

/// Returns whether the pairs are sorted by something other than their keys.
pub(super) fn is_sorted(range: &Range) -> bool {
    range.sort_target != SortTarget::Key
}

/// Returns whether the keys are visited from the last to the first.
pub(super) fn is_backward(range: &Range) -> bool {
    range.sort_target == SortTarget::Key && range.sort_order == SortOrder::Descend
}

/// Returns ascending `keys` in the order in which the range visits them.
pub(super) fn in_order<I: DoubleEndedIterator>(
    range: &Range,
    mut keys: I,
) -> impl Iterator<Item = I::Item> + use<I> {
    let is_backward = is_backward(range);
    std::iter::from_fn(move || if is_backward { keys.next_back() } else { keys.next() })
}

/// Returns an empty ranking for a sorted range.
pub(super) fn ranking(range: &Range) -> Option<Ranking> {
    let descending = range.sort_order == SortOrder::Descend;
    is_sorted(range).then(|| Ranking::new((range.sort_target, descending), limit(range)))
}

/// Returns whether a key passes the filters.
pub(super) fn passes(range: &Range, found: &Found) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(found.modified.main, range.min_mod_revision, range.max_mod_revision)
        && within(found.create, range.min_create_revision, range.max_create_revision)
}

/// Returns a pair that was read, as the result shows it.
pub(super) fn shown(range: &Range, pair: KeyValue) -> KeyValue {
    if !range.keys_only {
        return pair;
    }
    let lease = if range.sort_target == SortTarget::Value { pair.lease } else { 0 };
    // A slice would keep the record in memory.
    KeyValue { key: Bytes::copy_from_slice(&pair.key), value: Bytes::new(), lease, ..pair }
}

/// Returns what the index knows of a pair.
pub(crate) fn key_only(key: &[u8], found: &Found) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(key),
        create_revision: found.create,
        mod_revision: found.modified.main,
        version: found.version,
        ..KeyValue::default()
    }
}
