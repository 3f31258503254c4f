//! What a pod knows besides its disk and the answers of its peers. Values only.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::identity::{Ordinal, OrdinalRange, Recovery};
use crate::limits;

/// Desired size of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Desired {
    /// There is no desired size.
    #[default]
    NotUsed,
    /// The source of the desired size cannot be read; the reason.
    Unknown(String),
    /// The desired pods.
    Known(OrdinalRange),
}

impl Desired {
    /// Returns the desired pods, if they are known.
    pub fn range(&self) -> Option<OrdinalRange> {
        match self {
            Self::Known(range) => Some(*range),
            Self::NotUsed | Self::Unknown(_) => None,
        }
    }

    /// Returns whether the pod with this ordinal should leave. No pod should while the size is 0 (the whole
    /// set is paused) or unknown.
    pub fn excludes(&self, ordinal: Ordinal) -> bool {
        self.range().is_some_and(|range| range.size > 0 && !range.contains(ordinal))
    }
}

/// Inputs of the start table besides the disk and the answers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Ordinal of this pod.
    pub ordinal: Ordinal,
    /// Name of this pod, in the form under which peers are asked.
    pub name: String,
    /// Number of pods at the first install. It may be raised, never lowered. 0 if it is not known, and then no
    /// cluster is founded.
    pub expected: u16,
    /// The desired size.
    pub desired: Desired,
    /// The pods that the `StatefulSet` requests now, as the API server reports it. `None` if it cannot be read.
    /// [`Facts::desired`] is then the last recorded size, which can be as old as the disk.
    pub requested: Option<OrdinalRange>,
    /// Whether this pod may found a cluster alone. Its volume can be the replacement of a lost one, so it may
    /// do so only if Kubernetes shows that the volume is new, or after `setstone bootstrap`.
    pub may_found_alone: bool,
    /// Request of an administrator that this disk continues alone, because a majority of its cluster's disks
    /// is lost for good.
    pub recovery: Option<Recovery>,
    /// Whether this process already takes part in consensus, because it was released or initialised a
    /// cluster.
    pub takes_part: bool,
    /// Ordinals of peers that the configuration of this process names.
    pub named: BTreeSet<Ordinal>,
    /// Time since this pod was first ready, or first found a pod absent that it cannot do without. Where readiness
    /// does not control the creation of pods, time since this pod began to ask its peers.
    pub ready_for: Option<Duration>,
}

impl Facts {
    /// Returns the ordinals of `expected`, of the desired range and of `named`. They can include this pod's.
    fn ordinals(&self) -> BTreeSet<Ordinal> {
        let desired = self.desired.range().unwrap_or_default();
        let expected = OrdinalRange { size: self.expected, ..desired };
        let named = self.named.iter().copied();
        expected.ordinals().chain(desired.ordinals()).chain(named).take(limits::PEERS).collect()
    }

    /// Returns [`Facts::ordinals`] without this pod's.
    pub(in crate::membership) fn peers(&self) -> BTreeSet<Ordinal> {
        let mut others = self.ordinals();
        others.remove(&self.ordinal);
        others
    }
}
