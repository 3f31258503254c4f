//! Ranges of keys with a limit and a direction, and what they mean in etcd's terms. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::txn::{bytes, modified};
use super::{Compare, KeyValue, Range, SortOrder, prefix_range};

/// The smallest key. As the end of a request, it means that the range has no end.
const ZERO: Bytes = Bytes::from_static(b"\0");

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Span {
    start: Bytes,
    end: Option<Bytes>,
}

/// Returns the smallest key after `key`.
fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

impl Span {
    pub(super) fn new(start: Bound<&[u8]>, end: Bound<&[u8]>) -> Self {
        let start = match start {
            Bound::Included(key) => bytes(key).max(ZERO),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => ZERO,
        };
        let end = match end {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some(bytes(key)),
            Bound::Unbounded => None,
        };
        Self { start, end }
    }

    pub(super) fn of_prefix(prefix: &[u8]) -> Self {
        let (start, end) = prefix_range(prefix);
        Self { start, end: Some(end).filter(|end| end[..] != [0]) }
    }

    pub(super) fn start(&self) -> &Bytes {
        &self.start
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        *key >= self.start && self.end.as_ref().is_none_or(|end| key < end)
    }

    /// Returns the condition that no key of the span was written after `revision`.
    pub(super) fn unwritten_after(&self, revision: i64) -> Compare {
        Compare { range_end: self.range_end(), ..modified(&self.start).below(revision + 1) }
    }

    fn range_end(&self) -> Bytes {
        self.end.clone().unwrap_or(ZERO)
    }

    /// Returns the keys that are also in `other`.
    fn within(self, other: Self) -> Self {
        Self { start: self.start.max(other.start), end: self.end.into_iter().chain(other.end).min() }
    }
}

/// What a caller wants to read.
#[derive(Clone, Debug)]
pub(super) struct Selection {
    pub(super) span: Span,
    pub(super) limit: usize,
    pub(super) is_descending: bool,
}

impl Selection {
    pub(super) fn all_of(span: Span) -> Self {
        Self { span, limit: usize::MAX, is_descending: false }
    }

    /// Returns the selection that continues after `key`, in its direction.
    pub(super) fn after(self, key: &[u8]) -> Self {
        let (key, open) = (Bound::Excluded(key), Bound::Unbounded);
        let rest = if self.is_descending { Span::new(open, key) } else { Span::new(key, open) };
        Self { span: self.span.within(rest), ..self }
    }

    /// Returns the request for the selected pairs and `spare` further ones, or `None` if nothing is selected. A request
    /// cannot say that: its limit 0 and its end `"\0"` both mean "all".
    pub(super) fn request(&self, spare: usize) -> Option<Range> {
        let Span { start, end } = &self.span;
        (self.limit > 0 && end.as_ref().is_none_or(|end| start < end)).then(|| Range {
            key: start.clone(),
            range_end: self.span.range_end(),
            // etcd adds 1 to the limit, so a huge one is sent as none.
            limit: i32::try_from(self.limit.saturating_add(spare)).map_or(0, i64::from),
            sort_order: if self.is_descending { SortOrder::Descend } else { SortOrder::None },
            ..Range::default()
        })
    }

    /// Applies the writes of a transaction to the stored pairs. Returns the selected pairs, and the keys on which they
    /// depend: a key beyond the limit changes nothing.
    pub(super) fn merge(
        &self,
        stored: &[KeyValue],
        mut written: BTreeMap<Bytes, Option<Bytes>>,
    ) -> (Vec<(Bytes, Bytes)>, Span) {
        for pair in stored {
            written.entry(pair.key.clone()).or_insert_with(|| Some(pair.value.clone()));
        }
        let all = written.into_iter().filter_map(|(key, value)| Some((key, value?)));
        let pairs: Vec<_> = if self.is_descending {
            all.rev().take(self.limit).collect()
        } else {
            all.take(self.limit).collect()
        };
        let last = pairs.last().filter(|_| pairs.len() == self.limit);
        let (last, open) =
            (last.map_or(Bound::Unbounded, |(key, _)| Bound::Included(&key[..])), Bound::Unbounded);
        let reached = if self.is_descending { Span::new(last, open) } else { Span::new(open, last) };
        (pairs, self.span.clone().within(reached))
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeBounds as _;

    use proptest::collection::{btree_map, btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    fn any_key(least: usize) -> impl Strategy<Value = Bytes> {
        vec(prop::sample::select(vec![0, 1, 0xff]), least..3).prop_map(Bytes::from)
    }

    fn any_bound() -> impl Strategy<Value = Bound<Bytes>> {
        prop_oneof![
            Just(Bound::Unbounded),
            any_key(0).prop_map(Bound::Included),
            any_key(0).prop_map(Bound::Excluded)
        ]
    }

    /// Answers a request as etcd does.
    fn answer(range: &Range, keys: impl Iterator<Item = Bytes>) -> Vec<KeyValue> {
        assert!(!range.key.is_empty() && !range.range_end.is_empty());
        let is_within =
            |key: &Bytes| *key >= range.key && (range.range_end == "\0" || *key < range.range_end);
        let mut found: Vec<_> =
            keys.filter(is_within).map(|key| KeyValue { key, ..KeyValue::default() }).collect();
        if range.sort_order == SortOrder::Descend {
            found.reverse();
        }
        found.truncate(if range.limit > 0 { range.limit as usize } else { usize::MAX });
        found
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn a_selection_reads_what_a_sorted_map_has(
            stored in btree_set(any_key(1), 0..9),
            mut written in btree_map(any_key(1), prop::option::of(Just(Bytes::from("new"))), 0..5),
            bounds in (any_bound(), any_bound()),
            limit in 0..6usize,
            is_descending: bool,
        ) {
            let mut map: BTreeMap<_, _> = stored.iter().map(|key| (key.clone(), Some(Bytes::new()))).collect();
            map.extend(written.clone());
            let live = map.into_iter().filter_map(|(key, value)| Some((key, value?)));
            let mut expected: Vec<_> = live.filter(|(key, _)| bounds.contains(key)).collect();
            if is_descending {
                expected.reverse();
            }
            expected.truncate(limit);

            let span = Span::new(bounds.0.as_ref().map(|key| &key[..]), bounds.1.as_ref().map(|key| &key[..]));
            let selection = Selection { span, limit, is_descending };
            written.retain(|key, _| selection.span.contains(key));
            let request = selection.request(written.values().filter(|value| value.is_none()).count());
            let found = request.map_or_else(Vec::new, |range| answer(&range, stored.into_iter()));
            let (pairs, seen) = selection.merge(&found, written);
            prop_assert!(pairs.iter().all(|(key, _)| seen.contains(key)));
            prop_assert_eq!(pairs, expected);
        }
    }
}
