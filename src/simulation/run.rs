//! What the wrappers under openraft must know of the simulation on this thread. openraft creates its runtime without
//! arguments, so no value can carry it.

use std::cell::Cell;

use setstone_types::hash::mix;

use super::bugs::Bug;
use crate::env::observer::{Observing, Seen};

thread_local! {
    static BUG: Cell<Option<Bug>> = const { Cell::new(None) };
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
    static SPOILED: Cell<Option<u16>> = const { Cell::new(None) };
}

/// Returns whether this bug is injected in the simulation on this thread.
pub fn planted(bug: Bug) -> bool {
    BUG.get() == Some(bug)
}

/// Makes the member of this ordinal apply altered commands from now on.
pub fn spoil(ordinal: Option<u16>) {
    SPOILED.set(ordinal);
}

/// Returns whether the member of this ordinal applies altered commands.
pub fn is_spoiled(ordinal: u16) -> bool {
    SPOILED.get() == Some(ordinal)
}

/// Returns a random number for consensus: from the simulation's seed, or from the operating system
/// outside a simulation.
#[allow(clippy::disallowed_methods)] // As in production, where no simulation runs.
pub fn random() -> u64 {
    match SEED.get() {
        None => rand::random(),
        Some(seed) => {
            SEED.set(Some(seed.wrapping_add(0x9e37_79b9_7f4a_7c15)));
            mix(seed)
        }
    }
}

/// A running simulation on this thread. Dropping it ends the simulation.
#[derive(Debug)]
pub struct Simulating {
    _observing: Observing,
}

impl Simulating {
    /// Starts a simulation on this thread. Events go to `sink`, random numbers come from `seed`, and
    /// `bug` is injected.
    pub fn begin(seed: u64, bug: Option<Bug>, sink: Box<dyn Fn(Seen)>) -> Self {
        SEED.set(Some(seed));
        BUG.set(bug);
        Self { _observing: Observing::begin(sink) }
    }
}

impl Drop for Simulating {
    fn drop(&mut self) {
        SEED.set(None);
        BUG.set(None);
        SPOILED.set(None);
    }
}
