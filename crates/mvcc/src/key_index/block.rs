//! One block of [`super::blocks`]: up to 64 entries in the order of their keys.
//!
//! Most keys of Kubernetes are on the heap, so each step of a binary search would miss the processor's cache twice.
//! A block therefore has a tag for each key, one byte of its hash, and a lookup compares only the keys with its tag.

use setstone_types::invariant;

use super::key::Key;
use crate::limits::Threshold;

/// Maximum number of entries in a block.
const FULL: usize = Threshold::BlockKeys.real();

/// A value that may count or not. Each block knows how many of its values do.
pub(crate) trait Counted {
    /// Returns whether the value counts.
    fn counts(&self) -> bool;
    /// Returns a revision from which on [`Counted::counts`] has had its present result.
    fn since(&self) -> i64;
}

/// What is known about some values without a look at each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Number of values that count.
    pub(crate) counted: usize,
    /// No value has a higher [`Counted::since`].
    pub(crate) since: i64,
}

impl Summary {
    fn of(value: &impl Counted) -> Self {
        Self { counted: usize::from(value.counts()), since: value.since() }
    }

    /// Adds further values.
    pub(crate) fn add(&mut self, other: Self) {
        self.counted += other.counted;
        self.since = self.since.max(other.since);
    }
}

impl std::iter::Sum for Summary {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        let mut sum = Self::default();
        parts.for_each(|part| sum.add(part));
        sum
    }
}

/// Sorted entries. Callers add only as many as fit.
pub(crate) struct Block<V> {
    entries: Vec<(Key, V)>,
    /// Tag of the entry at each position. Those behind the last entry mean nothing.
    tags: [u8; FULL],
    summary: Summary,
}

impl<V: Counted> Block<V> {
    /// Returns a block with one entry.
    pub(crate) fn of(key: &[u8], value: V) -> Self {
        Self { summary: Summary::of(&value), tags: [tag(key); FULL], entries: vec![(key.into(), value)] }
    }

    pub(crate) fn entries(&self) -> &[(Key, V)] {
        &self.entries
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn summary(&self) -> Summary {
        self.summary
    }

    /// Returns the position of `key`.
    fn find(&self, key: &[u8]) -> Option<usize> {
        let wanted = tag(key);
        self.tags
            .iter()
            .zip(&self.entries)
            .position(|(tag, (other, _))| *tag == wanted && other.as_slice() == key)
    }

    /// Returns the number of keys below `key`.
    pub(crate) fn below(&self, key: &[u8]) -> usize {
        self.entries.partition_point(|(other, _)| other.as_slice() < key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&V> {
        self.entries.get(self.find(key)?).map(|(_, value)| value)
    }

    /// Changes the value of `key`, if there is one, and returns what `change` returns.
    pub(crate) fn update<T>(&mut self, key: &[u8], change: impl FnOnce(&mut V) -> T) -> Option<T> {
        let place = self.find(key)?;
        let (_, value) = self.entries.get_mut(place)?;
        self.summary.counted -= usize::from(value.counts());
        let returned = change(value);
        self.summary.add(Summary::of(value));
        Some(returned)
    }

    /// Changes the values of the entries that [`Self::part`] returns, in order.
    pub(super) fn update_part(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        mut change: impl FnMut(&[u8], &mut V),
    ) {
        let places = self.places(from, to);
        for (key, value) in self.entries.get_mut(places).unwrap_or_default() {
            change(key.as_slice(), value);
        }
        self.summary = summary(&self.entries);
    }

    /// Adds a new key at its position, which [`Self::below`] returns.
    pub(crate) fn insert(&mut self, place: usize, key: &[u8], value: V) {
        self.summary.add(Summary::of(&value));
        self.entries.insert(place, (key.into(), value));
        if let Some(moved @ [_, ..]) = self.tags.get_mut(place..self.entries.len()) {
            moved.rotate_right(1);
        }
        self.set_tags(place, &[tag(key)]);
        self.check_around(place);
    }

    /// Removes `key` and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let place = self.find(key)?;
        self.tags.copy_within(place + 1.., place);
        let (_, value) = self.entries.remove(place);
        self.summary.counted -= usize::from(value.counts());
        Some(value)
    }

    /// Removes the entries from the position `place` on, and returns them as a block.
    pub(crate) fn split_off(&mut self, place: usize) -> Self {
        let (entries, mut tags) = (self.entries.split_off(place), self.tags);
        tags.rotate_left(place);
        let summary = summary(&entries);
        self.summary.counted -= summary.counted;
        Self { entries, tags, summary }
    }

    /// Adds the entries of a block whose keys are above all others.
    pub(crate) fn extend(&mut self, upper: Self) {
        let joint = self.entries.len();
        self.set_tags(joint, &upper.tags);
        self.entries.extend(upper.entries);
        self.summary.add(upper.summary);
        self.check_around(joint);
    }

    /// Checks that each entry has a tag, and that the one at `place` lies between its neighbours.
    fn check_around(&self, place: usize) {
        invariant!(self.len() <= FULL, "a block of the key index has {} keys", self.len());
        let near = self.entries.iter().skip(place.saturating_sub(1)).take(3);
        let is_sorted = near.is_sorted_by(|(one, _), (next, _)| one.as_slice() < next.as_slice());
        invariant!(is_sorted, "a block of the key index is out of order");
    }

    fn set_tags(&mut self, from: usize, tags: &[u8]) {
        self.tags.iter_mut().skip(from).zip(tags).for_each(|(old, new)| *old = *new);
    }

    /// Returns the entries from `from` up to but excluding `to`.
    pub(crate) fn part(&self, from: &[u8], to: Option<&[u8]>) -> &[(Key, V)] {
        self.entries.get(self.places(from, to)).unwrap_or_default()
    }

    /// Returns the number of values that count among the same entries.
    pub(crate) fn count(&self, from: &[u8], to: Option<&[u8]>) -> usize {
        let part = self.part(from, to);
        if part.len() == self.entries.len() {
            return self.summary.counted;
        }
        part.iter().filter(|(_, value)| value.counts()).count()
    }

    /// Returns the positions of the same entries. Most blocks of a long range lie in it completely.
    fn places(&self, from: &[u8], to: Option<&[u8]>) -> std::ops::Range<usize> {
        let begins = self.entries.first().is_some_and(|(key, _)| key.as_slice() >= from);
        let begin = if begins { 0 } else { self.below(from) };
        let end = match to {
            Some(to) if self.entries.last().is_some_and(|(key, _)| key.as_slice() >= to) => self.below(to),
            _ => self.entries.len(),
        };
        begin..end
    }
}

fn summary<V: Counted>(entries: &[(Key, V)]) -> Summary {
    entries.iter().map(|(_, value)| Summary::of(value)).sum()
}

/// Returns the tag of a key. Keys that a client chooses to have the same tag cost at most [`FULL`] comparisons.
fn tag(key: &[u8]) -> u8 {
    setstone_types::crc::crc32c(key) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_the_same_tag_keep_their_own_values() {
        let keys = (0..).map(|number| format!("{number:08}").into_bytes()).filter(|key| tag(key) == 0);
        let keys: Vec<_> = keys.take(FULL + 1).collect();
        let mut block = Block::of(&keys[0], 0_usize);
        for (value, key) in keys.iter().enumerate().take(FULL).skip(1).rev() {
            block.insert(block.below(key), key, value);
        }
        assert_eq!(block.remove(&keys[7]), Some(7));
        for (value, key) in keys.iter().enumerate() {
            assert_eq!(block.get(key), (value != 7 && value != FULL).then_some(&value));
        }
    }

    #[test]
    #[should_panic(expected = "broken invariant: a block of the key index is out of order")]
    fn a_key_at_a_wrong_place_is_seen() {
        Block::of(b"a", 0_usize).insert(0, b"b", 1);
    }

    #[test]
    #[should_panic(expected = "broken invariant: a block of the key index is out of order")]
    fn blocks_that_overlap_are_seen() {
        Block::of(b"a", 0_usize).extend(Block::of(b"a", 1));
    }

    #[test]
    #[should_panic(expected = "broken invariant: a block of the key index has 65 keys")]
    fn a_key_without_a_tag_is_seen() {
        let mut block = Block::of(&[0], 0_usize);
        for place in 1..=FULL {
            block.insert(place, &[place as u8], place);
        }
    }
}
