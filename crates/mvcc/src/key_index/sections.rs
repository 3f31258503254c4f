//! Counts for whole sections of [`super::blocks`], so that counting a long range does not look at each of its blocks.
//!
//! A section is a row of blocks. It is stored under the bound of its first one.
//!
//! Each block and section knows the last revision that created or deleted one of its keys. So a count at an
//! earlier revision visits only the blocks that have changed since.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::block::Summary;
use super::key::BlockBound;
use crate::limits::Threshold;

/// The sections.
#[derive(Default)]
pub(crate) struct Sections(BTreeMap<BlockBound, Section>);

/// A section.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Section {
    pub(crate) blocks: usize,
    pub(crate) summary: Summary,
}

impl Sections {
    /// Returns the section with the block at `bound`.
    fn of(&mut self, bound: &BlockBound) -> Option<(&BlockBound, &mut Section)> {
        self.0.range_mut::<BlockBound, _>(..=bound).next_back()
    }

    /// Notes that the block at `bound` has changed from `before` to `now`.
    pub(crate) fn change(&mut self, bound: &BlockBound, before: Summary, now: Summary) {
        if before != now
            && let Some((_, section)) = self.of(bound)
        {
            section.summary.add(now);
            section.summary.counted -= before.counted;
        }
    }

    /// Adds a block. If the section is too long then, returns its bound, the number of blocks that stay, and the number of
    /// those after them, for which the caller calls [`Self::divide`].
    pub(crate) fn add(&mut self, bound: &BlockBound, summary: Summary) -> Option<(BlockBound, usize, usize)> {
        let Some((first, section)) = self.of(bound) else {
            self.0.insert(bound.clone(), Section { blocks: 1, summary });
            return None;
        };
        section.blocks += 1;
        section.summary.add(summary);
        let stay = Threshold::SectionBlocks.get();
        let rest = section.blocks.saturating_sub(stay);
        Threshold::SectionBlocks.is_exceeded_by(rest).then(|| (first.clone(), stay, rest))
    }

    /// Makes the last blocks of a section, from `bound` on, one of their own.
    pub(super) fn divide(&mut self, bound: BlockBound, last: Section) {
        if let Some((_, section)) = self.of(&bound) {
            section.blocks -= last.blocks;
            section.summary.counted -= last.summary.counted;
            self.0.insert(bound, last);
        }
    }

    /// Removes the block at `bound`, in which `counted` values counted. `next` is the bound of the block after it.
    pub(crate) fn remove(&mut self, bound: &BlockBound, counted: usize, next: Option<&BlockBound>) {
        let Some((first, section)) = self.of(bound) else { return };
        section.blocks -= 1;
        section.summary.counted -= counted;
        let (first, section) = (first.clone(), *section);
        let before = self.0.range_mut::<BlockBound, _>(..&first).next_back().map(|(_, before)| before);
        let joined = before.filter(|before| before.blocks + section.blocks <= Threshold::SectionBlocks.get());
        if let Some(before) = joined {
            before.blocks += section.blocks;
            before.summary.add(section.summary);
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
    pub(crate) fn within(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Option<(&BlockBound, Option<&BlockBound>, usize)> {
        let end = to.map_or(Bound::Unbounded, Bound::Included);
        let mut inner = self.0.range::<[u8], _>((Bound::Excluded(from), end));
        let first = inner.clone().next()?.0;
        // The range may end in the last one.
        let last = if to.is_some() { inner.next_back().map(|(last, _)| last) } else { None };
        Some((first, last, inner.map(|(_, section)| section.summary.counted).sum()))
    }

    /// Returns the sections in order, from the one with the block at `bound` on.
    pub(crate) fn starting_with<'a>(
        &'a self,
        bound: &[u8],
    ) -> impl Iterator<Item = (&'a BlockBound, &'a Section)> + use<'a> {
        let own = self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(bound))).next_back();
        own.into_iter().chain(self.0.range::<[u8], _>((Bound::Excluded(bound), Bound::Unbounded)))
    }

    /// Returns all sections in order.
    #[cfg(test)]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BlockBound, &Section)> {
        self.0.iter()
    }
}
