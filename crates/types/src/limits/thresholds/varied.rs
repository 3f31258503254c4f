//! The thresholds of one test or simulation. They hold for its thread; other threads have the real values.
#![allow(clippy::indexing_slicing)] // The table has a row for each threshold, in their order.

use std::cell::Cell;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{TABLE, Threshold};
use crate::hash::{digest, mix};

const COUNT: usize = TABLE.len();

/// Whether any thread has entered thresholds. The product never does.
static IS_VARIED: AtomicBool = AtomicBool::new(false);

/// Returns false in a release, whose thresholds are therefore constants.
#[inline]
fn is_varied() -> bool {
    crate::IS_TEST_BUILD && IS_VARIED.load(Ordering::Relaxed)
}

thread_local! {
    static TINY: [Cell<Option<usize>>; COUNT] = const { [const { Cell::new(None) }; COUNT] };
    static IS_CROSSED: [Cell<bool>; COUNT] = const { [const { Cell::new(false) }; COUNT] };
}

impl Threshold {
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|(threshold, ..)| *threshold)
    }

    pub fn name(self) -> &'static str {
        TABLE[self as usize].1
    }

    /// Returns the size on this thread.
    #[inline]
    pub fn get(self) -> usize {
        if is_varied() { self.varied() } else { self.real() }
    }

    #[cold]
    fn varied(self) -> usize {
        TINY.with(|tiny| tiny[self as usize].get()).unwrap_or(self.real())
    }

    /// Notes that the code takes the path beyond this size, if a condition holds. The product does not evaluate it.
    #[inline]
    pub fn note_crossed_if(self, is_crossed: impl FnOnce() -> bool) {
        if is_varied() && is_crossed() {
            IS_CROSSED.with(|all| all[self as usize].set(true));
        }
    }

    /// Returns whether this thread has crossed the size since [`Thresholds::enter`].
    pub fn was_crossed(self) -> bool {
        IS_CROSSED.with(|all| all[self as usize].get())
    }
}

/// A value for each threshold; `None` stands for the real one.
#[derive(Clone, PartialEq, Eq)]
pub struct Thresholds([Option<usize>; COUNT]);

impl Thresholds {
    pub const REAL: Self = Self([None; COUNT]);

    /// Makes four of five thresholds tiny. Each depends on the seed and its name, so a new one changes no other.
    pub fn drawn(seed: u64) -> Self {
        Self(std::array::from_fn(|row| {
            let (threshold, _, tiny) = TABLE[row];
            let number = mix(mix(seed) ^ digest(threshold.name().as_bytes()));
            let place = (number / 5).checked_rem(tiny.len() as u64)?;
            (!number.is_multiple_of(5)).then_some(tiny[place as usize])
        }))
    }

    pub fn set(&mut self, threshold: Threshold, value: usize) {
        self.0[threshold as usize] = Some(value);
    }

    /// Gives this thread the values, until the result is dropped.
    ///
    /// # Panics
    /// In an optimized build without the feature `simulation`, where it would have no effect.
    pub fn enter(&self) -> EnteredThresholds {
        IS_VARIED.store(true, Ordering::Relaxed);
        assert!(is_varied(), "thresholds vary only with debug assertions, or with the feature `simulation`");
        self.store();
        IS_CROSSED.with(|all| all.iter().for_each(|is_crossed| is_crossed.set(false)));
        EnteredThresholds
    }

    fn store(&self) {
        TINY.with(|tiny| tiny.iter().zip(self.0).for_each(|(place, value)| place.set(value)));
    }
}

impl fmt::Debug for Thresholds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tiny = Threshold::all().zip(self.0).filter_map(|(threshold, value)| Some((threshold, value?)));
        out.debug_map().entries(tiny).finish()
    }
}

/// Restores the real values when it is dropped.
#[must_use]
pub struct EnteredThresholds;

impl Drop for EnteredThresholds {
    fn drop(&mut self) {
        Thresholds::REAL.store();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seeds_draw_every_tiny_value_and_the_real_one() {
        let drawn: Vec<_> = (0..100).map(Thresholds::drawn).collect();
        for (threshold, _, tiny) in TABLE {
            let seen: BTreeSet<_> = drawn.iter().map(|drawn| drawn.0[*threshold as usize]).collect();
            assert_eq!(seen, tiny.iter().copied().map(Some).chain([None]).collect(), "{threshold:?}");
            assert!(tiny.iter().all(|value| *value < threshold.real()), "{threshold:?}");
        }
    }

    #[test]
    fn a_value_holds_while_it_is_entered_and_only_a_crossing_is_noted() {
        let (mut tiny, keys) = (Thresholds::REAL, Threshold::StepKeys);
        tiny.set(keys, 2);
        let entered = tiny.enter();
        assert!(!keys.is_reached_by(1) && !keys.is_exceeded_by(2) && !keys.was_crossed());
        assert!(keys.is_reached_by(2) && keys.was_crossed());
        drop(entered);
        assert_eq!(keys.get(), keys.real());
    }
}
