//! The times of revisions (`docs/design/revision-times.md`). They are for people, and decide nothing in the store.
//!
//! * `windows`: which times can be trusted
//! * `spans`: what a client learns, and the revision that a time selects
//! * `table`: what the store keeps

pub mod spans;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub mod windows;

use crate::identity::Level;

/// The level from which a store keeps times.
pub const TIMES_LEVEL: Level = Level(7);
