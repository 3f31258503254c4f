//! The two places where a build with the test tools of `lab` differs from the product. No other product file names `lab`.
//!
//! * `consensus`: the runtime and the storages that openraft is started with. The simulator wraps both storages to watch them
//!   and to plant bugs.
//! * `TOOLS`: subcommands beside the product's own: the playground and the simulator.

#[cfg(not(feature = "simulation"))]
pub(crate) use crate::core::raft::adapters::plain as consensus;
#[cfg(feature = "simulation")]
pub(crate) use crate::lab::simulation::consensus;

#[cfg(all(feature = "cli", feature = "playground"))]
pub(crate) use crate::lab::commands::TOOLS;
/// A build without test tools.
#[cfg(all(feature = "cli", not(feature = "playground")))]
pub(crate) const TOOLS: &[crate::cli::Tool] = &[];
