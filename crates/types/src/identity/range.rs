//! The desired pods of a `StatefulSet`.

use std::fmt;

use super::Ordinal;

/// A range of `size` pods that begins at ordinal `start`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OrdinalRange {
    /// Ordinal of the first pod.
    pub start: Ordinal,
    /// Number of pods; 0 if the set is paused.
    pub size: u16,
}

impl OrdinalRange {
    /// Iterates over the ordinals in ascending order. Omits those above the maximum of an ordinal.
    pub fn ordinals(self) -> impl Iterator<Item = Ordinal> {
        let start = u32::from(self.start);
        (start..start + u32::from(self.size)).map_while(|ordinal| Ordinal::try_from(ordinal).ok())
    }

    /// Returns whether the range contains this ordinal.
    pub fn contains(self, ordinal: Ordinal) -> bool {
        ordinal >= self.start && u32::from(ordinal) < u32::from(self.start) + u32::from(self.size)
    }
}

impl fmt::Display for OrdinalRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.size {
            0 => write!(f, "no pods"),
            1 => write!(f, "the pod {}", self.start),
            size => write!(f, "the {size} pods from {} on", self.start),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_contains_its_ordinals_and_no_others() {
        for (start, size, last) in [(0, 0, None), (0, 3, Some(2)), (5, 1, Some(5)), (65_534, 9, Some(65_535))]
        {
            let range = OrdinalRange { start, size };
            assert_eq!(range.ordinals().last(), last);
            let all: Vec<_> = (0..=Ordinal::MAX).filter(|ordinal| range.contains(*ordinal)).collect();
            assert_eq!(all, range.ordinals().collect::<Vec<_>>());
        }
    }
}
