//! Test tools. Only `crate::core::seams`, `lib.rs` and tests name them, so no folder of the product depends on them.
//!
//! * `testing`: a cluster in one process, for tests of programs that use Setstone
//! * `world`: hosts, links and disks on virtual time
//! * `stories`: tests of whole members in that world
//! * `playground`: a StatefulSet on one machine (feature `playground`)
//! * `simulation`: whole clusters in one thread, with faults that a seed decides (feature `simulation`)
//! * `fuzzing`: what the fuzzers in `tests/fuzz` call (feature `simulation`)
//! * `commands`: the subcommands `playground` and `simulate`

#[cfg(all(feature = "cli", feature = "playground"))]
pub(crate) mod commands;
#[cfg(feature = "simulation")]
pub mod fuzzing;
#[cfg(feature = "playground")]
pub mod playground;
#[cfg(feature = "simulation")]
pub mod simulation;
#[cfg(test)]
pub(crate) mod stories;
pub mod testing;
#[cfg(any(test, feature = "simulation"))]
pub(crate) mod world;
