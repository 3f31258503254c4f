//! Counts for whole sections of [`super::blocks`], so that counting a long range does not look at each of its blocks.
//!
//! A section is a row of blocks. It is stored under the bound of its first one.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::key::BlockBound;
use crate::core::limits::Threshold;

/// The sections.
#[derive(Default)]
pub(in crate::core::mvcc) struct Sections(BTreeMap<BlockBound, Section>);

/// A section.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::core::mvcc) struct Section {
    pub(in crate::core::mvcc) blocks: usize,
    /// Number of values that count.
    pub(in crate::core::mvcc) counted: usize,
}

impl Sections {
    /// Returns the section with the block at `bound`.
    fn of(&mut self, bound: &BlockBound) -> Option<(&BlockBound, &mut Section)> {
        self.0.range_mut::<BlockBound, _>(..=bound).next_back()
    }

    /// Notes that the block at `bound` had `before` values that count, and has `now`.
    pub(in crate::core::mvcc) fn change(&mut self, bound: &BlockBound, before: usize, now: usize) {
        if before != now
            && let Some((_, section)) = self.of(bound)
        {
            section.counted = section.counted + now - before;
        }
    }

    /// Adds a block. If the section is too long then, returns its bound, the number of blocks that stay, and the number of
    /// those after them, for which the caller calls [`Self::divide`].
    pub(in crate::core::mvcc) fn add(
        &mut self,
        bound: &BlockBound,
        counted: usize,
    ) -> Option<(BlockBound, usize, usize)> {
        let Some((first, section)) = self.of(bound) else {
            self.0.insert(bound.clone(), Section { blocks: 1, counted });
            return None;
        };
        section.blocks += 1;
        section.counted += counted;
        let stay = Threshold::SectionBlocks.get();
        let rest = section.blocks.saturating_sub(stay);
        Threshold::SectionBlocks.is_exceeded_by(rest).then(|| (first.clone(), stay, rest))
    }

    /// Makes the last blocks of a section, from `bound` on, one of their own.
    pub(super) fn divide(&mut self, bound: BlockBound, last: Section) {
        if let Some((_, section)) = self.of(&bound) {
            section.blocks -= last.blocks;
            section.counted -= last.counted;
            self.0.insert(bound, last);
        }
    }

    /// Removes the block at `bound`, in which `counted` values counted. `next` is the bound of the block after it.
    pub(in crate::core::mvcc) fn remove(
        &mut self,
        bound: &BlockBound,
        counted: usize,
        next: Option<&BlockBound>,
    ) {
        let Some((first, section)) = self.of(bound) else { return };
        section.blocks -= 1;
        section.counted -= counted;
        let (first, section) = (first.clone(), *section);
        let before = self.0.range_mut::<BlockBound, _>(..&first).next_back().map(|(_, before)| before);
        let joined = before.filter(|before| before.blocks + section.blocks <= Threshold::SectionBlocks.get());
        if let Some(before) = joined {
            before.blocks += section.blocks;
            before.counted += section.counted;
            self.0.remove(&first);
        } else if first == *bound {
            self.0.remove(&first);
            if let Some(next) = next.filter(|_| section.blocks > 0) {
                self.0.insert(next.clone(), section);
            }
        }
    }

    /// Returns where the first and the last section begin that begin in a range, and what the sections between the two
    /// points count. Without `to` the range has no end, and there is no last point. Returns `None` if none begins in it.
    pub(in crate::core::mvcc) fn within(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Option<(&BlockBound, Option<&BlockBound>, usize)> {
        let end = to.map_or(Bound::Unbounded, Bound::Included);
        let mut inner = self.0.range::<[u8], _>((Bound::Excluded(from), end));
        let first = inner.clone().next()?.0;
        // The range may end in the last one.
        let last = if to.is_some() { inner.next_back().map(|(last, _)| last) } else { None };
        Some((first, last, inner.map(|(_, section)| section.counted).sum()))
    }

    /// Returns all sections in order.
    #[cfg(test)]
    pub(in crate::core::mvcc) fn iter(&self) -> impl Iterator<Item = (&BlockBound, &Section)> {
        self.0.iter()
    }
}
