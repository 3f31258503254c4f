//! The timeline: names the part of the store's history that one leader uploads (`docs/design/changes.md`).
//!
//! It is replicated, so a copy of the volumes takes it along, and the folder of backups learns where the copy began.

use crate::identity::ClusterId;

/// Number of ids for each generation of timelines. It is above every term, so that an id sorts after all terms.
pub const GENERATION: u64 = 1_000_000_000;

/// A timeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    pub cluster: ClusterId,
    /// Its generation, followed by nine random digits.
    pub id: u64,
    /// The timeline that it continues. 0 stands for all that the cluster uploaded before its first one.
    pub parent: u64,
    /// Term of its leader.
    pub term: u64,
    /// Revision after which changes are its own.
    pub start: i64,
    /// Highest revision of the parent that belongs to its history.
    pub fork: i64,
    /// [`crate::State::users_version`] at its start.
    pub users: u64,
}

impl Timeline {
    /// Returns an id for a timeline that continues `parent`.
    pub fn id_after(parent: u64, random: u64) -> u64 {
        (parent / GENERATION + 1).saturating_mul(GENERATION).saturating_add(random % GENERATION)
    }
}
