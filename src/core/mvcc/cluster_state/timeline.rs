//! The timeline: names the part of the store's history that one leader uploads (`docs/design/changes.md`).
//!
//! It is replicated, so a copy of the volumes takes it along, and the folder of backups learns where the copy began.

use crate::core::identity::{ClusterId, Level};

/// The first level with timelines.
pub(crate) const TIMELINE_LEVEL: Level = Level(4);
/// Number of ids for each generation of timelines. It is above every term, so that an id sorts after all terms.
pub(crate) const GENERATION: u64 = 1_000_000_000;

/// A timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timeline {
    pub(crate) cluster: ClusterId,
    /// Its generation, followed by nine random digits.
    pub(crate) id: u64,
    /// The timeline that it continues. 0 stands for all that the cluster uploaded before its first one.
    pub(crate) parent: u64,
    /// Term of its leader.
    pub(crate) term: u64,
    /// Revision after which changes are its own.
    pub(crate) start: i64,
    /// Highest revision of the parent that belongs to its history.
    pub(crate) fork: i64,
    /// [`crate::core::mvcc::State::users_version`] at its start.
    pub(crate) users: u64,
}

impl Timeline {
    /// Returns an id for a timeline that continues `parent`.
    pub(crate) fn id_after(parent: u64, random: u64) -> u64 {
        (parent / GENERATION + 1).saturating_mul(GENERATION).saturating_add(random % GENERATION)
    }
}
