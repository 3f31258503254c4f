//! The outside world on virtual time. `CONTRIBUTING.md` shows how a test uses it.
//!
//! The simulator and the library's tests share these parts, and the files of `setstone-fakes`:
//!
//! * `dice`: random numbers
//! * `tasks`: blocking work, and the time that a disk takes
//! * `objects`: an object store that loses and delays answers
//! * `journal`: an engine that takes the place of sled
//! * `os_clock`: the clocks of the operating system, for the dependencies that read them
//!
//! Where the simulator has turmoil, with a runtime for each process, a test has one runtime:
//!
//! * `stage`: runs a test as a story, on a paused clock and with a seed
//! * `network`, `connection`: links, and the connections in memory that run over them
//! * `hosts`: machines, and the faults that a story gives them

// The lists in clippy.toml and the rules against panics are for the product.
#![allow(clippy::disallowed_methods, clippy::missing_panics_doc, missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod connection;
mod dice;
mod hosts;
pub mod journal;
mod network;
mod objects;
pub mod os_clock;
mod stage;
mod tasks;

pub use connection::{Link, Reach};
pub use dice::Dice;
pub use harness::waiting::soon;
pub use hosts::{Host, PEER_PORTS, World};
pub use macro_rules_attribute::apply;
pub use objects::{Mishap, Objects};
pub use stage::{MOMENT, PATIENCE, advance, assert_took, dice, parse_seeds, run, run_seed, seeds, wait_for};
pub use tasks::{STEP_MICROS, SimulatedTasks};

/// Wall-clock time at which every simulation begins: 2026-01-01, in milliseconds since the Unix epoch.
pub const BEGIN_UNIX_MILLIS: u64 = 1_767_225_600_000;
