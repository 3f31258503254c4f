//! Ids of clusters and disks, and ordinals of pods.

use std::fmt;

use crate::random::Random;

/// Id of a cluster. Random; 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// Draws the id of a new cluster; never 0.
    pub fn draw(random: &dyn Random) -> Self {
        Self(random.next_u64().max(1))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The ordinal of a pod in its `StatefulSet`.
pub type Ordinal = u16;

/// The first ordinal of members that `MemberAdd` adds, outside a `StatefulSet`.
pub const FIRST_ADDED: Ordinal = 32_768;

/// Id of one incarnation of one disk: `ordinal << 48 | incarnation`. An id is never used again
/// (docs/design/identity.md).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl NodeId {
    /// Incarnation of the members of a fresh cluster.
    pub const FIRST_INCARNATION: u64 = 1;
    const INCARNATION_BITS: u32 = 48;

    /// Creates the id of an incarnation of an ordinal's disk. Keeps the low 48 bits of `incarnation`.
    pub const fn new(ordinal: Ordinal, incarnation: u64) -> Self {
        let mask = (1 << Self::INCARNATION_BITS) - 1;
        Self(((ordinal as u64) << Self::INCARNATION_BITS) | (incarnation & mask))
    }

    /// Returns the ordinal of the pod that the disk belongs to.
    pub const fn ordinal(self) -> Ordinal {
        (self.0 >> Self::INCARNATION_BITS) as Ordinal
    }

    /// Returns the incarnation: which of the ordinal's disks this is.
    pub const fn incarnation(self) -> u64 {
        self.0 & ((1 << Self::INCARNATION_BITS) - 1)
    }
}

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

/// As in `2#1841`. Callers that know the prefix of the pod's name put it in front.
impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.ordinal(), self.incarnation())
    }
}
