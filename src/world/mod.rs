//! The outside world on virtual time. `CONTRIBUTING.md` shows how a test uses it.
//!
//! The simulator and the library's tests share these parts, and the files of `env::simulated_files`:
//!
//! * `dice`: random numbers
//! * `tasks`: blocking work, and the time that a disk takes
//! * `objects`: an object store that loses and delays answers
//! * `os_clock`: the clocks of the operating system, for the dependencies that read them
//!
//! Where the simulator has turmoil, with a runtime for each process, a test has one runtime:
//!
//! * `stage`: runs a test as a story, on a paused clock and with a seed
//! * `network`, `connection`: links, and the connections in memory that run over them
//! * `hosts`: machines, and the faults that a story gives them

#[cfg(test)]
mod connection;
#[cfg_attr(not(feature = "simulation"), allow(dead_code))]
mod dice;
#[cfg(test)]
mod hosts;
#[cfg(test)]
mod network;
#[cfg(feature = "clouds")]
#[cfg_attr(not(test), allow(dead_code))]
mod objects;
pub mod os_clock;
#[cfg(test)]
mod stage;
mod tasks;
#[cfg(test)]
mod tests;

pub use dice::Dice;
#[cfg(all(test, feature = "clouds"))]
pub(crate) use objects::Mishap;
#[cfg(feature = "clouds")]
pub(crate) use objects::Objects;
#[cfg(feature = "simulation")]
pub use tasks::{STEP_MICROS, SimulatedTasks};
#[cfg(test)]
pub(crate) use {
    connection::{Link, Reach},
    harness::waiting::soon,
    hosts::{Host, PEER_PORTS, World},
    macro_rules_attribute::apply,
    stage::{MOMENT, PATIENCE, advance, assert_took, dice, run, run_seed, seeds, story, wait_for},
};

/// Wall-clock time at which every simulation begins: 2026-01-01, in milliseconds since the Unix epoch.
pub const BEGIN_UNIX_MILLIS: u64 = 1_767_225_600_000;
