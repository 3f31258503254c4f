//! Revisions of one key, grouped into generations. A generation begins when the key is created, and ends with
//! a tombstone.
//!
//! In a large store most keys were written once. That case takes two words and no allocation. The version and
//! the create revision follow from the position in the generation, so nothing is stored twice.

mod copied;

use super::Revision;
use super::block::Counted;

/// Version of a key at some revision, as known to the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub modified: Revision,
    pub create: i64,
    pub version: i64,
}

/// A revision in 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slot {
    main: i64,
    sub: u32,
}

impl Slot {
    fn new(revision: Revision) -> Self {
        Self { main: revision.main, sub: u32::try_from(revision.sub).unwrap_or(u32::MAX) }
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
    revisions: Vec<Slot>,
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
pub(super) struct Generations {
    /// Earlier generations. Each ends with a tombstone.
    older: Vec<Generation>,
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
pub(super) enum Versions {
    /// The key was created and never changed since.
    Once { main: i64, sub: u32 },
    /// The key has several revisions, or was deleted. `ended` says whether the current generation has ended.
    /// It is stored here so that counting keys follows no pointer.
    Many { ended: bool, generations: Box<Generations> },
}

impl Versions {
    /// Returns the versions of a key that was created at `create` and last written at `modified`. Revisions
    /// in between are unknown.
    pub(super) fn live(modified: Revision, create: i64, version: i64) -> Self {
        let slot = Slot::new(modified);
        if (create, version) == (slot.main, 1) {
            return Self::Once { main: slot.main, sub: slot.sub };
        }
        Self::many(false, Generation { create, first_version: version, revisions: vec![slot] })
    }

    /// Returns the versions of a key of which only the deletion is known.
    pub(super) fn deleted(at: Revision) -> Self {
        Self::many(true, Generation { create: 0, first_version: 0, revisions: vec![Slot::new(at)] })
    }

    fn many(ended: bool, current: Generation) -> Self {
        Self::Many { ended, generations: Box::new(Generations { older: Vec::new(), current }) }
    }

    /// Returns whether the key exists now.
    pub(super) fn is_live(&self) -> bool {
        !matches!(self, Self::Many { ended: true, .. })
    }

    /// Returns the version of the key at `revision`, or `None` if the key did not exist then.
    pub(super) fn at(&self, revision: i64) -> Option<Found> {
        match self {
            Self::Once { main, sub } => (*main <= revision).then_some(Found {
                modified: Revision::new(*main, i64::from(*sub)),
                create: *main,
                version: 1,
            }),
            Self::Many { ended, generations } => {
                let (generation, position, tombstone) = generations.last_at(revision, *ended)?;
                if tombstone {
                    return None;
                }
                Some(Found {
                    modified: generation.revisions.get(position)?.revision(),
                    create: generation.create,
                    version: generation.first_version + position as i64,
                })
            }
        }
    }

    /// Returns the version of the key just before the change `bound`, which may be in the middle of a transaction.
    pub(super) fn before(&self, bound: Revision) -> Option<Found> {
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
        let modified = generation.revisions.get(position)?.revision();
        let version = generation.first_version + position as i64;
        (!(ended && generation.is_last(position))).then_some(Found {
            modified,
            create: generation.create,
            version,
        })
    }

    /// Returns the last revision of the key up to `revision`, and whether it is a tombstone.
    pub(super) fn last_at(&self, revision: i64) -> Option<(Revision, bool)> {
        match self {
            Self::Once { .. } => self.at(revision).map(|found| (found.modified, false)),
            Self::Many { ended, generations } => {
                let (generation, position, tombstone) = generations.last_at(revision, *ended)?;
                Some((generation.revisions.get(position)?.revision(), tombstone))
            }
        }
    }

    /// Returns all revisions of the key in order.
    pub(super) fn revisions(&self) -> impl Iterator<Item = Revision> {
        self.revisions_from(0)
    }

    /// Returns the revisions of the key from the main revision `from` on, in order.
    pub(super) fn revisions_from(&self, from: i64) -> impl Iterator<Item = Revision> {
        let (once, generations) = match self {
            Self::Once { main, sub } => ((*main >= from).then_some(Slot { main: *main, sub: *sub }), None),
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
        once.into_iter().chain(slots).map(Slot::revision)
    }

    /// Adds a write at a revision above all others. Returns the create revision, the version, and whether the
    /// key existed before.
    pub(super) fn put(&mut self, revision: Revision) -> (i64, i64, bool) {
        let slot = Slot::new(revision);
        match self {
            Self::Once { main, sub } => {
                let create = *main;
                let revisions = vec![Slot { main: create, sub: *sub }, slot];
                *self = Self::many(false, Generation { create, first_version: 1, revisions });
                (create, 2, true)
            }
            Self::Many { ended, generations } if *ended => {
                let create = revision.main;
                let new = Generation { create, first_version: 1, revisions: vec![slot] };
                let old = std::mem::replace(&mut generations.current, new);
                generations.older.push(old);
                *ended = false;
                (create, 1, false)
            }
            Self::Many { generations, .. } => {
                let current = &mut generations.current;
                current.revisions.push(slot);
                (current.create, current.first_version + current.revisions.len() as i64 - 1, true)
            }
        }
    }

    /// Adds a deletion at a revision above all others. Returns whether the key existed.
    pub(super) fn delete(&mut self, revision: Revision) -> bool {
        if !self.is_live() {
            return false;
        }
        self.put(revision);
        if let Self::Many { ended, .. } = self {
            *ended = true;
        }
        true
    }

    /// Removes the revisions that are dead after compaction at `compacted` (see [`super::compaction`]).
    /// Returns `false` if none is left.
    pub(super) fn trim(&mut self, compacted: i64) -> bool {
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
            && (current.create, current.first_version) == (slot.main, 1)
        {
            *self = Self::Once { main: slot.main, sub: slot.sub };
        }
    }
}

impl Counted for Versions {
    fn counts(&self) -> bool {
        self.is_live()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_was_written_once_takes_two_words() {
        assert_eq!(size_of::<Versions>(), 16);
    }
}
