//! Levels: what the members of a cluster can read, and therefore may write.

use std::fmt;

/// A set of log entries, snapshot fields and messages between members. Every level contains the one before.
///
/// A cluster starts at the highest level that all its founders read. Its leader raises it when every member reads a
/// higher one; only then do members write what the higher level adds. So any member can go back to the version before until the
/// level has risen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u32);

impl Level {
    /// The level of Setstone 0.1.
    pub const FIRST: Self = Self(1);
    /// The highest level that this version reads.
    pub const NEWEST: Self = Self(7);

    /// Returns the level that a message names. Members of Setstone 0.1 send none.
    pub const fn from_wire(number: u32) -> Self {
        if number == 0 { Self::FIRST } else { Self(number) }
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "level {}", self.0)
    }
}
