//! Ranges of keys with a limit and a direction, and what they mean in etcd's terms. Pure.

use std::collections::BTreeMap;
use std::ops::{self, Bound, RangeBounds};

use bytes::Bytes;

use crate::client::txn::{bytes, modified};
use crate::client::{Compare, DeleteRange, KeyValue, Range, SortOrder, prefix_range};

/// The smallest key. As the end of a request, it means that the range has no end.
const ZERO: Bytes = Bytes::from_static(b"\0");

/// Prefix of the keys that this library stores in a keyspace: those of queues and single tasks.
const RESERVED: &[u8] = b".setstone/";

/// A range of keys. Every Rust range of keys converts to it: `"a".."m"`, `first..=last`, `key..`, `..` and a pair of
/// [`Bound`]s. A range that ends before it starts is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange(pub(crate) Span);

macro_rules! from_ranges {
    ($($range:ty),*) => {
        $(impl<K: AsRef<[u8]>> From<$range> for KeyRange {
            fn from(keys: $range) -> Self {
                let (start, end) = (RangeBounds::<K>::start_bound(&keys), RangeBounds::<K>::end_bound(&keys));
                Self(Span::new(start.map(K::as_ref), end.map(K::as_ref)))
            }
        })*
    };
}

from_ranges!(ops::Range<K>, ops::RangeInclusive<K>, ops::RangeFrom<K>, ops::RangeTo<K>);
from_ranges!(ops::RangeToInclusive<K>, (Bound<K>, Bound<K>));

impl From<ops::RangeFull> for KeyRange {
    fn from(_: ops::RangeFull) -> Self {
        Self(Span::of_prefix(b""))
    }
}

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    start: Bytes,
    end: Option<Bytes>,
}

/// Returns the smallest key after `key`.
fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

fn is_below_reserved(key: &Bytes) -> bool {
    key.starts_with(RESERVED)
}

impl Span {
    pub(crate) fn new(start: Bound<&[u8]>, end: Bound<&[u8]>) -> Self {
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

    pub(crate) fn of_prefix(prefix: &[u8]) -> Self {
        let (start, end) = prefix_range(prefix);
        Self { start, end: Some(end).filter(|end| end[..] != [0]) }
    }

    pub(crate) fn of_key(key: &[u8]) -> Self {
        Self::new(Bound::Included(key), Bound::Included(key))
    }

    pub(crate) fn start(&self) -> &Bytes {
        &self.start
    }

    pub(crate) fn contains(&self, key: &Bytes) -> bool {
        *key >= self.start && self.end.as_ref().is_none_or(|end| key < end)
    }

    /// Returns the library's own keys, unless a bound of this span names them.
    pub(crate) fn reserved(&self) -> Option<Self> {
        let is_folder = RESERVED.strip_suffix(b"/") == Some(&self.start[..]);
        let is_named = is_folder || [&self.start].into_iter().chain(&self.end).any(is_below_reserved);
        (!is_named).then(|| Self::of_prefix(RESERVED))
    }

    /// Returns the parts that a deletion of this span removes. Only one of all keys includes the [reserved](Self::reserved) ones.
    pub(crate) fn deletable(&self) -> Vec<Self> {
        let is_everything = *self == Self::of_prefix(b"");
        self.without(self.reserved().filter(|_| !is_everything).as_slice())
    }

    /// Returns the condition that no key of the span was written after `revision`.
    pub(crate) fn unwritten_after(&self, revision: i64) -> Compare {
        Compare { range_end: self.range_end(), ..modified(&self.start).below(revision + 1) }
    }

    /// Returns the deletion of the keys, or `None` if the span is empty.
    pub(crate) fn deletion(&self) -> Option<DeleteRange> {
        let (key, range_end) = (self.start.clone(), self.range_end());
        (!self.is_empty()).then(|| DeleteRange { key, range_end, ..DeleteRange::default() })
    }

    /// Returns the parts that are in none of the `holes`, in key order. None of them is empty.
    pub(crate) fn without(&self, holes: &[Self]) -> Vec<Self> {
        let mut parts = vec![self.clone()];
        for hole in holes.iter().filter(|hole| !hole.is_empty()) {
            let before = Self { start: ZERO, end: Some(hole.start.clone()) };
            let after = hole.end.clone().map(|start| Self { start, end: None });
            let sides: Vec<_> = [before].into_iter().chain(after).collect();
            let split =
                parts.iter().flat_map(|part| sides.iter().map(|side| part.clone().within(side.clone())));
            parts = split.filter(|part| !part.is_empty()).collect();
        }
        parts.retain(|part| !part.is_empty());
        parts
    }

    fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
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
pub(crate) struct Selection {
    pub(crate) span: Span,
    pub(crate) limit: usize,
    pub(crate) is_descending: bool,
    /// Keys of the span that the read skips.
    pub(crate) skipped: Option<Span>,
}

impl Selection {
    pub(crate) fn all_of(span: Span) -> Self {
        Self { span, limit: usize::MAX, is_descending: false, skipped: None }
    }

    /// Returns the selection without the [reserved](Span::reserved) keys, which hold no values of the caller's type.
    pub(crate) fn typed(self) -> Self {
        Self { skipped: self.span.reserved(), ..self }
    }

    /// Returns the selection that continues after `key`, in its direction.
    pub(crate) fn after(self, key: &[u8]) -> Self {
        let (key, open) = (Bound::Excluded(key), Bound::Unbounded);
        let rest = if self.is_descending { Span::new(open, key) } else { Span::new(key, open) };
        Self { span: self.span.within(rest), ..self }
    }

    /// Returns the selections of the keys that are neither `deleted` nor skipped, in the direction of the read.
    pub(crate) fn without(&self, deleted: &[Span]) -> Vec<Self> {
        let spans = self.span.without(&[deleted, self.skipped.as_slice()].concat());
        let mut parts: Vec<_> = spans.into_iter().map(|span| Self { span, skipped: None, ..*self }).collect();
        if self.is_descending {
            parts.reverse();
        }
        parts
    }

    /// Returns the request for the selected pairs and `spare` further ones, or `None` if nothing is selected. A request
    /// cannot say that: its limit 0 and its end `"\0"` both mean "all".
    pub(crate) fn request(&self, spare: usize) -> Option<Range> {
        (self.limit > 0 && !self.span.is_empty()).then(|| Range {
            key: self.span.start.clone(),
            range_end: self.span.range_end(),
            // etcd adds 1 to the limit, so a huge one is sent as none.
            limit: i32::try_from(self.limit.saturating_add(spare)).map_or(0, i64::from),
            sort_order: if self.is_descending { SortOrder::Descend } else { SortOrder::None },
            ..Range::default()
        })
    }

    /// Applies the writes of a transaction to the stored pairs. Returns the selected pairs, and the keys on which they
    /// depend: a key beyond the limit changes nothing.
    pub(crate) fn merge(
        &self,
        stored: &[KeyValue],
        mut written: BTreeMap<Bytes, Option<Bytes>>,
    ) -> (Vec<(Bytes, Bytes)>, Vec<Span>) {
        written.retain(|key, _| self.skipped.as_ref().is_none_or(|skipped| !skipped.contains(key)));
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
        (pairs, self.span.clone().within(reached).without(self.skipped.as_slice()))
    }
}

#[cfg(test)]
mod tests {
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

    #[test]
    fn a_range_spares_the_reserved_keys_unless_it_names_them_or_deletes_everything() {
        let (job, prefix) =
            (Bytes::from(".setstone/queues/q/jobs/1"), |text: &str| Span::of_prefix(text.as_bytes()));
        for (span, is_deleted, is_listed) in [
            (KeyRange::from(.."2027").0, false, false),
            (KeyRange::from("#"..).0, false, false),
            (KeyRange::from(".setstone-old".."z").0, false, false),
            (prefix("."), false, false),
            (prefix(""), true, false),
            (KeyRange::from(""..).0, true, false),
            (prefix(".setstone"), true, true),
            (prefix(".setstone/"), true, true),
            (prefix(".setstone/queues/q/"), true, true),
            (KeyRange::from(..".setstone/tasks/").0, true, true),
        ] {
            assert_eq!(span.deletable().iter().any(|part| part.contains(&job)), is_deleted, "{span:?}");
            let parts = Selection::all_of(span.clone()).typed().without(&[]);
            assert_eq!(parts.iter().any(|part| part.span.contains(&job)), is_listed, "{span:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]

        #[test]
        fn the_parts_of_a_span_have_each_key_once_that_is_in_no_hole(
            bounds in vec((any_bound(), any_bound()), 1..5),
            key in any_key(1),
        ) {
            let spans: Vec<_> = bounds
                .iter()
                .map(|(start, end)| Span::new(start.as_ref().map(|key| &key[..]), end.as_ref().map(|key| &key[..])))
                .collect();
            let parts = spans[0].without(&spans[1..]);
            let is_left = bounds[0].contains(&key) && !bounds[1..].iter().any(|hole| hole.contains(&key));
            prop_assert_eq!(parts.iter().filter(|part| part.contains(&key)).count(), usize::from(is_left));
            prop_assert!(parts.is_sorted_by_key(Span::start) && parts.iter().all(|part| part.deletion().is_some()));
        }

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
            let selection = Selection { span, limit, is_descending, skipped: None };
            written.retain(|key, _| selection.span.contains(key));
            let request = selection.request(written.values().filter(|value| value.is_none()).count());
            let found = request.map_or_else(Vec::new, |range| answer(&range, stored.into_iter()));
            let (pairs, seen) = selection.merge(&found, written);
            prop_assert!(pairs.iter().all(|(key, _)| seen.iter().any(|span| span.contains(key))));
            prop_assert_eq!(pairs, expected);
        }
    }
}
