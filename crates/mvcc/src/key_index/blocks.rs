//! Sorted map below the key index: entries in blocks of 64 ([`super::block`]), each block one allocation.
//!
//! A `BTreeMap` alone takes two thirds more memory for each key, because keys that arrive in order leave its
//! nodes 6/11 full. Here a block that fills up at its end stays full.
//!
//! Every block is stored under a lower bound of its keys, which is above all keys of the block
//! before it. The first block begins with the empty key as its bound, but it is removed like any other. So a key may
//! be below all bounds.
//!
//! What a range counts is known for whole sections of blocks ([`super::sections`]).

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;

use super::block::{Block, Counted};
use super::key::BlockBound;
use super::sections::{Section, Sections};
use crate::limits::Threshold;

/// A map from keys to `V`, ordered by key.
pub(crate) struct Blocks<V> {
    blocks: BTreeMap<BlockBound, Block<V>>,
    sections: Sections,
}

impl<V> Default for Blocks<V> {
    fn default() -> Self {
        Self { blocks: BTreeMap::new(), sections: Sections::default() }
    }
}

impl<V: Counted + fmt::Debug> fmt::Debug for Blocks<V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self.iter()).finish()
    }
}

/// Compares the entries only, not how they are distributed over blocks.
impl<V: Counted + PartialEq> PartialEq for Blocks<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: Counted + Eq> Eq for Blocks<V> {}

impl<V: Counted> Blocks<V> {
    /// Returns the value of `key`.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&V> {
        let (_, block) = self.blocks.range::<[u8], _>(up_to(key)).next_back()?;
        block.get(key)
    }

    /// Changes the value of `key`, if there is one, and returns what `change` returns.
    pub(crate) fn update<T>(&mut self, key: &[u8], change: impl FnOnce(&mut V) -> T) -> Option<T> {
        let (bound, block) = self.blocks.range_mut::<[u8], _>(up_to(key)).next_back()?;
        let before = block.summary();
        let returned = block.update(key, change);
        self.sections.change(bound, before, block.summary());
        returned
    }

    /// Changes the values of the entries that [`Self::range`] returns, in order.
    pub(super) fn update_range(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        mut change: impl FnMut(&[u8], &mut V),
    ) {
        let first = BlockBound::from(self.first_bound(from));
        let is_below_end = |bound: &BlockBound| to.is_none_or(|to| bound.as_slice() < to);
        for (bound, block) in self.blocks.range_mut(first..).take_while(|(bound, _)| is_below_end(bound)) {
            let before = block.summary();
            block.update_part(from, to, &mut change);
            self.sections.change(bound, before, block.summary());
        }
    }

    /// Sets the value of `key` and returns the previous one.
    pub(crate) fn insert(&mut self, key: &[u8], value: V) -> Option<V> {
        let Some((bound, block)) = self.blocks.range_mut::<[u8], _>(up_to(key)).next_back() else {
            self.add(&[], Block::of(key, value));
            return None;
        };
        if block.get(key).is_some() {
            return self.update(key, |old| std::mem::replace(old, value));
        }
        let (before, place) = (block.summary(), block.below(key));
        if !Threshold::BlockKeys.is_reached_by(block.len()) {
            block.insert(place, key, value);
            self.sections.change(bound, before, block.summary());
            return None;
        }
        let mut upper = block.split_off(if place == block.len() { place } else { block.len() / 2 });
        match place.checked_sub(block.len()) {
            Some(place) => upper.insert(place, key, value),
            None => block.insert(place, key, value),
        }
        self.sections.change(bound, before, block.summary());
        if let Some(first) = upper.entries().first().map(|(first, _)| first.clone()) {
            self.add(first.as_slice(), upper);
        }
        None
    }

    /// Adds a block.
    fn add(&mut self, bound: &[u8], block: Block<V>) {
        let bound = BlockBound::from(bound);
        let long = self.sections.add(&bound, block.summary());
        self.blocks.insert(bound, block);
        let Some((first, stay, blocks)) = long else { return };
        let mut last = self.blocks.range(first..).skip(stay).take(blocks).peekable();
        if let Some(bound) = last.peek().map(|(bound, _)| (*bound).clone()) {
            let summary = last.map(|(_, block)| block.summary()).sum();
            self.sections.divide(bound, Section { blocks, summary });
        }
    }

    /// Adds a key above all others, quicker than [`Self::insert`]. Returns false if there is a higher one.
    pub(crate) fn append(&mut self, key: &[u8], value: V) -> bool {
        let mut bound = &[][..];
        if let Some(mut last) = self.blocks.last_entry() {
            let block = last.get_mut();
            if block.entries().last().is_some_and(|(last, _)| last.as_slice() >= key) {
                return false;
            }
            if !Threshold::BlockKeys.is_reached_by(block.len()) {
                let before = block.summary();
                block.insert(block.len(), key, value);
                let now = block.summary();
                self.sections.change(last.key(), before, now);
                return true;
            }
            bound = key;
        }
        self.add(bound, Block::of(key, value));
        true
    }

    /// Removes `key` and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let (bound, block) = self.blocks.range_mut::<[u8], _>(up_to(key)).next_back()?;
        let before = block.summary();
        let value = block.remove(key)?;
        self.sections.change(bound, before, block.summary());
        if block.len() < Threshold::FewBlockKeys.get() {
            let bound = bound.clone();
            self.join(&bound);
        }
        Some(value)
    }

    /// Merges the block at `bound` into the one before it, if both fit. An empty block is removed.
    fn join(&mut self, bound: &BlockBound) {
        let few = self.blocks.get(bound).map_or(0, Block::len);
        let before = self.blocks.range::<BlockBound, _>(..bound).next_back();
        let most = Threshold::BlockKeys.get().saturating_sub(Threshold::FewBlockKeys.get());
        if few == 0 || before.is_some_and(|(_, before)| before.len() + few <= most) {
            Threshold::FewBlockKeys.note_crossed_if(|| few > 0);
            let Some(moved) = self.blocks.remove(bound) else { return };
            let next = self.blocks.range::<BlockBound, _>(bound..).next().map(|(next, _)| next);
            self.sections.remove(bound, moved.summary().counted, next);
            if let Some((bound, block)) = self.blocks.range_mut::<BlockBound, _>(..bound).next_back() {
                let before = block.summary();
                block.extend(moved);
                self.sections.change(bound, before, block.summary());
            }
        }
    }

    /// Returns all entries in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &V)> {
        self.range(&[], None)
    }

    /// Returns the entries from `from` up to but excluding `to`, in order. Without `to` the range has no end.
    /// `from` must not be above `to`.
    pub(crate) fn range<'a>(
        &'a self,
        from: &'a [u8],
        to: Option<&'a [u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a V)> {
        let parts = self.touched(from, to).flat_map(move |block| block.part(from, to));
        parts.map(|(key, value)| (key.as_slice(), value))
    }

    /// Returns the number of values that count in the same range. Only the sections at its ends are looked through.
    pub(crate) fn count(&self, from: &[u8], to: Option<&[u8]>) -> usize {
        let Some((first, last, within)) = self.sections.within(from, to) else {
            return self.count_blocks(from, to);
        };
        let end = last.map_or(0, |last| self.count_blocks(last.as_slice(), to));
        self.count_blocks(from, Some(first.as_slice())) + within + end
    }

    /// Returns the entries of the same range whose [`Counted::since`] is above `revision`, and their neighbours in their
    /// blocks.
    pub(crate) fn changed_after<'a>(
        &'a self,
        from: &'a [u8],
        to: Option<&'a [u8]>,
        revision: i64,
    ) -> impl Iterator<Item = (&'a [u8], &'a V)> {
        let first = self.first_bound(from);
        let is_below_end = move |bound: &BlockBound| to.is_none_or(|to| bound.as_slice() < to);
        let sections = self.sections.starting_with(first).take_while(move |(bound, _)| is_below_end(bound));
        let blocks = sections
            .filter(move |(_, section)| section.summary.since > revision)
            .flat_map(|(bound, section)| self.blocks.range::<BlockBound, _>(bound..).take(section.blocks))
            .filter(move |(_, block)| block.summary().since > revision);
        blocks.flat_map(move |(_, block)| block.part(from, to)).map(|(key, value)| (key.as_slice(), value))
    }

    /// Counts as [`Self::count`] does, and looks at each block.
    fn count_blocks(&self, from: &[u8], to: Option<&[u8]>) -> usize {
        self.touched(from, to).map(|block| block.count(from, to)).sum()
    }

    /// Returns the lowest bound of a block that may hold keys from `from` on.
    fn first_bound(&self, from: &[u8]) -> &[u8] {
        self.blocks.range::<[u8], _>(up_to(from)).next_back().map_or(&[][..], |(key, _)| key.as_slice())
    }

    /// Returns the blocks that may hold keys of a range.
    fn touched<'a>(
        &'a self,
        from: &[u8],
        to: Option<&'a [u8]>,
    ) -> impl DoubleEndedIterator<Item = &'a Block<V>> + use<'a, V> {
        let first = self.first_bound(from);
        let end = to.map_or(Bound::Unbounded, Bound::Excluded);
        // A range that ends at the empty key is empty, and `BTreeMap::range` has no notation for it.
        let blocks =
            (to != Some(&[][..])).then(|| self.blocks.range::<[u8], _>((Bound::Included(first), end)));
        blocks.into_iter().flatten().map(|(_, block)| block)
    }
}

/// Returns the range of all bounds that are not above `key`.
fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::block::Summary;
    use super::*;

    /// Every third value does not count.
    impl Counted for usize {
        fn counts(&self) -> bool {
            !self.is_multiple_of(3)
        }

        fn since(&self) -> i64 {
            *self as i64
        }
    }

    #[derive(Clone, Debug)]
    enum Step {
        Insert(u16),
        Remove(u16),
        Range(u16, Option<u16>),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        // Ascending and descending runs, so that blocks fill, split and empty.
        let run =
            (0u16..600, 1u16..200, any::<bool>(), any::<bool>()).prop_map(|(start, count, up, insert)| {
                (0..count)
                    .map(|step| {
                        let key = if up { start.saturating_add(step) } else { start.saturating_sub(step) };
                        if insert { Step::Insert(key) } else { Step::Remove(key) }
                    })
                    .collect::<Vec<_>>()
            });
        let range = (0u16..600, proptest::option::of(0u16..200))
            .prop_map(|(from, length)| vec![Step::Range(from, length.map(|length| from + length))]);
        let single = (0u16..600, any::<bool>())
            .prop_map(|(key, insert)| vec![if insert { Step::Insert(key) } else { Step::Remove(key) }]);
        proptest::collection::vec(prop_oneof![2 => run, 2 => range, 1 => single], 1..30)
            .prop_map(|parts| parts.concat())
    }

    fn bytes(key: u16) -> Vec<u8> {
        // Blocks of any size get as many keys as fill about twenty of them.
        let key = usize::from(key) / (32 / Threshold::BlockKeys.get()).max(1);
        // The first key is the empty one, which is also the bound of the first block.
        if key == 0 { Vec::new() } else { format!("{key:05}").into_bytes() }
    }

    fn well_formed<V: Counted>(blocks: &Blocks<V>) {
        let bounds: Vec<_> = blocks.blocks.keys().cloned().collect();
        for (at, (bound, block)) in blocks.blocks.iter().enumerate() {
            let entries = block.entries();
            assert!(!entries.is_empty() && entries.len() <= Threshold::BlockKeys.get());
            assert!(entries.first().unwrap().0.as_slice() >= bound.as_slice());
            let last = entries.last().unwrap().0.as_slice();
            assert!(bounds.get(at + 1).is_none_or(|next| last < next.as_slice()));
            assert_eq!(block.summary().counted, entries.iter().filter(|(_, value)| value.counts()).count());
        }
        let sections: Vec<_> = blocks.sections.iter().collect();
        for (at, (bound, section)) in sections.iter().enumerate() {
            let next = sections.get(at + 1).map_or(Bound::Unbounded, |(next, _)| Bound::Excluded(*next));
            let inner = || {
                blocks.blocks.range::<BlockBound, _>((Bound::Included(*bound), next)).map(|(_, block)| block)
            };
            let Summary { counted, since } = inner().map(Block::summary).sum();
            assert_eq!((section.blocks, section.summary.counted), (inner().count(), counted));
            assert!(section.summary.since >= since);
            assert!(section.blocks > 0 && blocks.blocks.contains_key(*bound));
        }
        let in_sections: usize = sections.iter().map(|(_, section)| section.blocks).sum();
        assert_eq!(in_sections, blocks.blocks.len());
    }

    proptest! {
        #[test]
        fn it_is_a_sorted_map(thresholds in crate::tests::any_thresholds(), steps in steps()) {
            let _entered = thresholds.enter();
            let (mut blocks, mut model) = (Blocks::default(), BTreeMap::new());
            for (value, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Insert(key) => {
                        prop_assert_eq!(blocks.insert(&bytes(key), value), model.insert(bytes(key), value));
                        prop_assert_eq!(blocks.get(&bytes(key)), Some(&value));
                    }
                    Step::Remove(key) => {
                        prop_assert_eq!(blocks.remove(&bytes(key)), model.remove(&bytes(key)));
                        prop_assert_eq!(blocks.update(&bytes(key), |_| ()), None);
                    }
                    Step::Range(from, to) => {
                        let (from, to) = (bytes(from), to.map(bytes));
                        let expected: Vec<_> = model
                            .range(from.clone()..)
                            .take_while(|(key, _)| to.as_ref().is_none_or(|to| *key < to))
                            .map(|(key, value)| (key.as_slice(), value))
                            .collect();
                        let found: Vec<_> = blocks.range(&from, to.as_deref()).collect();
                        prop_assert_eq!(blocks.count(&from, to.as_deref()), expected.iter().filter(|(_, value)| value.counts()).count());
                        prop_assert_eq!(&found, &expected);
                        let is_recent = |(_, written): &(&[u8], &usize)| **written > value * 9 / 10;
                        let changed = blocks.changed_after(&from, to.as_deref(), (value * 9 / 10) as i64);
                        prop_assert!(changed.filter(is_recent).eq(expected.iter().copied().filter(is_recent)));
                        let mut updated = Vec::new();
                        blocks.update_range(&from, to.as_deref(), |_, value| updated.push(*value));
                        prop_assert!(updated.iter().eq(expected.iter().map(|(_, value)| *value)));
                    }
                }
                well_formed(&blocks);
            }
            // Splits and merges have moved the tags with their keys.
            prop_assert!(model.iter().all(|(key, value)| blocks.get(key) == Some(value)));
            prop_assert!(blocks.iter().eq(model.iter().map(|(key, value)| (key.as_slice(), value))));
        }
    }

    #[test]
    fn keys_that_arrive_in_order_leave_full_blocks() {
        let (mut blocks, mut appended) = (Blocks::default(), Blocks::default());
        for key in 0..6_400 {
            blocks.insert(format!("{key:05}").as_bytes(), key);
            assert!(appended.append(format!("{key:05}").as_bytes(), key));
        }
        assert!(!appended.append(b"06399", 0) && !appended.append(b"", 0), "not above all others");
        assert_eq!(appended, blocks);
        for blocks in [blocks, appended] {
            well_formed(&blocks);
            assert!(blocks.blocks.values().all(|block| block.len() == Threshold::BlockKeys.get()));
        }
    }
}
