//! Revisions of one key, grouped into generations. A generation begins when the key is created, and ends with
//! a tombstone.
//!
//! In a large store most keys were written once. That case takes two words and no allocation. The version and
//! the create revision follow from the position in the generation, so nothing is stored twice. The size of each raw
//! value fits into the padding, so limits and usage need no record.

mod copied;
mod memory;

use setstone_types::invariant;
use smallvec::SmallVec;
use thin_vec::ThinVec;

use super::block::Counted;
use crate::Revision;
use crate::limits::Threshold;

/// Version of a key at some revision, as known to the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub modified: Revision,
    pub create: i64,
    pub version: i64,
    /// Size of the raw value in bytes.
    pub size: u32,
}

/// A revision in 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slot {
    main: i64,
    sub: u32,
    /// Size of the raw value in bytes.
    size: u32,
}

impl Slot {
    fn new(revision: Revision, size: usize) -> Self {
        let sub = u32::try_from(revision.sub).unwrap_or(u32::MAX);
        Self { main: revision.main, sub, size: u32::try_from(size).unwrap_or(u32::MAX) }
    }

    /// Returns the slot of a [`Versions::Once`].
    fn of_once(main: i64, sub: u32, [low, middle, high]: [u8; 3]) -> Self {
        Self { main, sub, size: u32::from_le_bytes([low, middle, high, 0]) }
    }

    fn revision(self) -> Revision {
        Revision::new(self.main, i64::from(self.sub))
    }
}

/// One generation of a key. It always contains a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Generation {
    create: i64,
    /// Version of the first revision that compaction has kept.
    first_version: i64,
    /// Two lie in place, so a key that was created and deleted needs one allocation.
    revisions: SmallVec<Slot, 2>,
}

impl Generation {
    fn first_main(&self) -> i64 {
        self.revisions.first().map_or(i64::MAX, |slot| slot.main)
    }

    /// Returns the position of the last revision that is not above `revision`.
    fn position(&self, revision: i64) -> Option<usize> {
        // Fast path: nearly all reads are at the newest revision.
        if self.revisions.last().is_some_and(|last| last.main <= revision) {
            return self.revisions.len().checked_sub(1);
        }
        self.revisions.partition_point(|slot| slot.main <= revision).checked_sub(1)
    }

    /// Returns the version at a position, which is no tombstone.
    fn found(&self, position: usize) -> Option<Found> {
        let slot = self.revisions.get(position)?;
        let version = self.first_version + position as i64;
        Some(Found { modified: slot.revision(), create: self.create, version, size: slot.size })
    }

    fn is_last(&self, position: usize) -> bool {
        position + 1 == self.revisions.len()
    }

    /// Removes the revisions before `position`. `tombstone` says whether the one at `position` is a
    /// tombstone.
    fn cut(&mut self, position: usize, tombstone: bool) {
        self.revisions.drain(..position);
        self.first_version += position as i64;
        if tombstone {
            // Loading sets the same values, because it finds only the tombstone.
            (self.create, self.first_version) = (0, 0);
        }
        if self.revisions.capacity() > 4 * self.revisions.len() {
            self.revisions.shrink_to_fit();
        }
    }
}

/// Generations of a key that was written more than once, or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Generations {
    /// Earlier generations. Each ends with a tombstone.
    older: ThinVec<Generation>,
    current: Generation,
}

impl Generations {
    /// Returns the last revision up to `revision`, as its generation, its position there, and whether it is a
    /// tombstone. `ended` says whether the current generation has ended.
    fn last_at(&self, revision: i64, ended: bool) -> Option<(&Generation, usize, bool)> {
        let (generation, ended) = if self.current.first_main() <= revision {
            (&self.current, ended)
        } else {
            let following = self.older.partition_point(|generation| generation.first_main() <= revision);
            (self.older.get(following.checked_sub(1)?)?, true)
        };
        let position = generation.position(revision)?;
        Some((generation, position, ended && generation.is_last(position)))
    }
}

/// All revisions of one key that compaction has kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Versions {
    /// The key was created and never changed since, and its value has less than 16 MiB.
    Once { main: i64, sub: u32, size: [u8; 3] },
    /// The key has several revisions, or was deleted. `ended` says whether the current generation has ended.
    /// It is stored here so that counting keys follows no pointer.
    Many { ended: bool, generations: Box<Generations> },
}

impl Versions {
    /// Returns the versions of a key that was created at `create` and last written at `modified`. Revisions
    /// in between are unknown.
    pub(crate) fn live(modified: Revision, size: usize, create: i64, version: i64) -> Self {
        let slot = Slot::new(modified, size);
        Self::once(slot, create, version).unwrap_or_else(|| {
            Self::many(false, Generation { create, first_version: version, revisions: [slot].into() })
        })
    }

    /// Returns the short form of a key with one revision, if it has one.
    fn once(Slot { main, sub, size }: Slot, create: i64, version: i64) -> Option<Self> {
        let is_short =
            (create, version) == (main, 1) && !Threshold::ShortFormBytes.is_reached_by(size as usize);
        let [size @ .., _] = size.to_le_bytes();
        is_short.then_some(Self::Once { main, sub, size })
    }

    /// Returns the versions of a key of which only the deletion is known.
    pub(crate) fn deleted(at: Revision) -> Self {
        Self::many(true, Generation { create: 0, first_version: 0, revisions: [Slot::new(at, 0)].into() })
    }

    fn many(ended: bool, current: Generation) -> Self {
        Self::Many { ended, generations: Box::new(Generations { older: ThinVec::new(), current }) }
    }

    /// Returns whether the key exists now.
    pub(super) fn is_live(&self) -> bool {
        !matches!(self, Self::Many { ended: true, .. })
    }

    /// Returns the size of the present value in bytes; `None` if the key does not exist.
    pub(crate) fn live_size(&self) -> Option<usize> {
        let slot = match self {
            Self::Once { main, sub, size } => Slot::of_once(*main, *sub, *size),
            Self::Many { ended, generations } => *generations.current.revisions.last().filter(|_| !ended)?,
        };
        Some(slot.size as usize)
    }

    /// Returns the size of the value of each change above `compacted`, and of the value at that revision. The result does
    /// not depend on the progress of physical compaction.
    pub(crate) fn kept_sizes(&self, compacted: i64) -> impl Iterator<Item = usize> {
        let first = self.at(compacted).map_or(Revision::new(compacted + 1, 0), |found| found.modified);
        self.slots_from(first.main)
            .skip_while(move |slot| slot.revision() < first)
            .map(|slot| slot.size as usize)
    }

    /// Returns the version of the key at `revision`, or `None` if the key did not exist then.
    pub(crate) fn at(&self, revision: i64) -> Option<Found> {
        match self {
            Self::Once { main, sub, size } => {
                let slot = Slot::of_once(*main, *sub, *size);
                let found = Found { modified: slot.revision(), create: *main, version: 1, size: slot.size };
                (*main <= revision).then_some(found)
            }
            Self::Many { ended, generations } => {
                let (generation, position, tombstone) = generations.last_at(revision, *ended)?;
                generation.found(position).filter(|_| !tombstone)
            }
        }
    }

    /// Returns the version of the key just before the change `bound`, which may be in the middle of a transaction.
    pub(crate) fn before(&self, bound: Revision) -> Option<Found> {
        let generations = match self {
            Self::Many { generations, .. } if bound.sub > 0 => generations,
            Self::Many { .. } => return self.at(bound.main - 1),
            Self::Once { .. } => return self.at(bound.main).filter(|found| found.modified < bound),
        };
        let is_before = |slot: &Slot| slot.revision() < bound;
        let has_begun = |generation: &Generation| generation.revisions.first().is_some_and(is_before);
        let (generation, ended) = if has_begun(&generations.current) {
            (&generations.current, !self.is_live())
        } else {
            (generations.older.get(generations.older.partition_point(has_begun).checked_sub(1)?)?, true)
        };
        let position = generation.revisions.partition_point(is_before).checked_sub(1)?;
        generation.found(position).filter(|_| !(ended && generation.is_last(position)))
    }

    /// Returns the last revision of the key up to `revision`, and whether it is a tombstone.
    pub(crate) fn last_at(&self, revision: i64) -> Option<(Revision, bool)> {
        match self {
            Self::Once { .. } => self.at(revision).map(|found| (found.modified, false)),
            Self::Many { ended, generations } => {
                let (generation, position, tombstone) = generations.last_at(revision, *ended)?;
                Some((generation.revisions.get(position)?.revision(), tombstone))
            }
        }
    }

    /// Returns all revisions of the key in order.
    pub(crate) fn revisions(&self) -> impl Iterator<Item = Revision> {
        self.revisions_from(0)
    }

    /// Returns the revisions of the key from the main revision `from` on, in order.
    pub(crate) fn revisions_from(&self, from: i64) -> impl Iterator<Item = Revision> {
        self.slots_from(from).map(Slot::revision)
    }

    fn slots_from(&self, from: i64) -> impl Iterator<Item = Slot> {
        let (once, generations) = match self {
            Self::Once { main, sub, size } => {
                ((*main >= from).then(|| Slot::of_once(*main, *sub, *size)), None)
            }
            Self::Many { generations, .. } => (None, Some(generations)),
        };
        let is_earlier = move |slot: &Slot| slot.main < from;
        let generations = generations.into_iter().flat_map(move |all| {
            let ended = all.older.partition_point(|one| one.revisions.last().is_some_and(is_earlier));
            all.older.iter().skip(ended).chain([&all.current])
        });
        let slots = generations.flat_map(move |one| {
            one.revisions.iter().skip(one.revisions.partition_point(is_earlier)).copied()
        });
        once.into_iter().chain(slots)
    }

    fn newest(&self) -> Option<Revision> {
        match self {
            Self::Once { main, sub, size } => Some(Slot::of_once(*main, *sub, *size).revision()),
            Self::Many { generations, .. } => {
                generations.current.revisions.last().map(|slot| slot.revision())
            }
        }
    }

    /// Adds a write at a revision above all others. Returns the create revision and the version.
    pub(crate) fn put(&mut self, revision: Revision, size: usize) -> (i64, i64) {
        invariant!(
            self.newest() < Some(revision),
            "a key has a later write than that of revision {}",
            revision.main
        );
        let slot = Slot::new(revision, size);
        match self {
            Self::Once { main, sub, size } => {
                let create = *main;
                let revisions = [Slot::of_once(create, *sub, *size), slot].into();
                *self = Self::many(false, Generation { create, first_version: 1, revisions });
                (create, 2)
            }
            Self::Many { ended, generations } if *ended => {
                let create = revision.main;
                let new = Generation { create, first_version: 1, revisions: [slot].into() };
                let old = std::mem::replace(&mut generations.current, new);
                generations.older.push(old);
                *ended = false;
                (create, 1)
            }
            Self::Many { generations, .. } => {
                let current = &mut generations.current;
                current.revisions.push(slot);
                (current.create, current.first_version + current.revisions.len() as i64 - 1)
            }
        }
    }

    /// Adds a deletion at a revision above all others. Returns the size of the value; `None` if the key did not exist.
    pub(crate) fn delete(&mut self, revision: Revision) -> Option<usize> {
        let size = self.live_size()?;
        self.put(revision, 0);
        if let Self::Many { ended, .. } = self {
            *ended = true;
        }
        Some(size)
    }

    /// Removes the revisions that are dead after compaction at `compacted` (see [`crate::space::compaction`]).
    /// Returns `false` if none is left.
    pub(crate) fn trim(&mut self, compacted: i64) -> bool {
        let Self::Many { ended, generations } = self else { return true };
        let ended = *ended;
        let Generations { older, current } = &mut **generations;
        let dead = older.partition_point(|generation| generation.first_main() <= compacted);
        let in_current = current.first_main() <= compacted;
        // The last generation that begins at or before `compacted` loses its beginning. Those before it are
        // dead.
        older.drain(..if in_current { dead } else { dead.saturating_sub(1) });
        let cut = if in_current { Some(&mut *current) } else { older.first_mut() };
        let mut gone = false;
        if let Some(generation) = cut
            && let Some(position) = generation.position(compacted)
        {
            let tombstone = (ended || !in_current) && generation.is_last(position);
            let main = generation.revisions.get(position).map_or(0, |slot| slot.main);
            gone = tombstone && main != compacted;
            generation.cut(position, tombstone);
        }
        match (gone, in_current) {
            (true, true) => return false,
            (true, false) => drop(older.remove(0)),
            (false, _) => {}
        }
        older.shrink_to_fit();
        self.simplify();
        true
    }

    /// Stores a key that was written once in its short form.
    fn simplify(&mut self) {
        if let Self::Many { ended: false, generations } = self
            && let Generations { older, current } = &**generations
            && let (true, [slot]) = (older.is_empty(), current.revisions.as_slice())
            && let Some(once) = Self::once(*slot, current.create, current.first_version)
        {
            *self = once;
        }
    }
}

impl Counted for Versions {
    fn counts(&self) -> bool {
        self.is_live()
    }

    fn since(&self) -> i64 {
        match self {
            Self::Once { main, .. } => *main,
            Self::Many { ended: false, generations } => generations.current.first_main(),
            Self::Many { ended: true, generations } => {
                generations.current.revisions.last().map_or(i64::MAX, |tombstone| tombstone.main)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_was_written_once_takes_two_words() {
        assert_eq!((size_of::<Versions>(), size_of::<Slot>()), (16, 16));
    }

    #[test]
    fn a_key_that_was_created_and_deleted_takes_one_small_allocation() {
        let mut versions = Versions::live(Revision::new(2, 0), 9, 2, 1);
        versions.delete(Revision::new(3, 0));
        let Versions::Many { generations, .. } = versions else { panic!("{versions:?}") };
        assert!(!generations.current.revisions.spilled() && generations.older.capacity() == 0);
        assert_eq!(size_of_val(&*generations), 64);
    }

    #[test]
    fn sizes_on_both_sides_of_the_short_form_survive_a_copy_and_a_write() {
        for size in [0, (1 << 24) - 1, 1 << 24, 64 << 20] {
            let mut copy = bytes::BytesMut::new();
            assert!(Versions::live(Revision::new(2, 7), size, 2, 1).encode(2, &mut copy));
            let mut versions = Versions::decode(&copy).unwrap();
            assert_eq!(versions.live_size(), Some(size));
            versions.put(Revision::new(3, 0), 5);
            assert!(versions.kept_sizes(2).eq([size, 5]));
        }
    }

    #[test]
    #[should_panic(expected = "broken invariant: a key has a later write")]
    fn a_write_at_a_revision_that_the_key_has_is_seen() {
        Versions::live(Revision::new(2, 0), 9, 2, 1).put(Revision::new(2, 0), 9);
    }
}
