//! Changes of volumes that wait until no pod uses the volume. Pure.
//!
//! A pod has its volume from its first start until it is gone, through every restart of its container. So a
//! volume never changes while a process uses it. Invariants: a volume has at most one pending change, which
//! bounds their number; a new pod starts only after the pending change of its volume. Called by `driver`.

use crate::identity::Ordinal;

/// Change of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Delete the volume.
    Delete(Ordinal),
    /// Replace the volume with the prepared copy.
    Restore(Ordinal),
    /// Swap two volumes.
    Swap(Ordinal, Ordinal),
}

impl Change {
    fn concerns(self, ordinal: Ordinal) -> bool {
        self.ordinals().any(|of| of == ordinal)
    }

    /// Returns the ordinal to name in an error.
    pub fn first(self) -> Ordinal {
        match self {
            Self::Delete(one) | Self::Restore(one) | Self::Swap(one, _) => one,
        }
    }

    /// Returns the ordinals of all affected volumes.
    pub fn ordinals(self) -> impl Iterator<Item = Ordinal> {
        let other = match self {
            Self::Delete(_) | Self::Restore(_) => None,
            Self::Swap(_, other) => Some(other),
        };
        std::iter::once(self.first()).chain(other)
    }
}

/// Pending changes.
#[derive(Clone, Debug, Default)]
pub struct Pending(Vec<Change>);

impl Pending {
    /// Adds a change. A change that is already pending is not added again.
    ///
    /// # Errors
    /// A volume waits for another change. Returns its ordinal.
    pub fn add(&mut self, change: Change) -> Result<(), Ordinal> {
        if self.0.contains(&change) {
            return Ok(());
        }
        if let Some(busy) = change.ordinals().find(|ordinal| self.holds(*ordinal)) {
            return Err(busy);
        }
        self.0.push(change);
        Ok(())
    }

    /// Returns whether the volume of this ordinal has a pending change.
    pub fn holds(&self, ordinal: Ordinal) -> bool {
        self.0.iter().any(|change| change.concerns(ordinal))
    }

    /// Removes and returns the changes whose volumes are not in use.
    pub fn due(&mut self, in_use: impl Fn(Ordinal) -> bool) -> Vec<Change> {
        self.0.extract_if(.., |change| !change.ordinals().any(&in_use)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_waits_until_none_of_its_volumes_is_in_use() {
        let mut pending = Pending::default();
        assert_eq!(pending.add(Change::Delete(0)), Ok(()));
        assert_eq!(pending.add(Change::Swap(1, 2)), Ok(()));
        assert_eq!(pending.add(Change::Swap(1, 2)), Ok(()), "asked twice");
        for (change, busy) in [(Change::Restore(0), 0), (Change::Swap(3, 2), 2), (Change::Delete(1), 1)] {
            assert_eq!(pending.add(change), Err(busy));
        }
        assert!([0, 1, 2].into_iter().all(|ordinal| pending.holds(ordinal)) && !pending.holds(3));
        assert_eq!(pending.due(|ordinal| ordinal < 2), []);
        assert_eq!(pending.due(|ordinal| ordinal == 2), [Change::Delete(0)]);
        assert_eq!(pending.due(|_| false), [Change::Swap(1, 2)]);
        assert!(!pending.holds(1));
    }
}
