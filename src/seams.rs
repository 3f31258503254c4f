//! The one place where a build with the simulator differs from the product. No other product file names the simulator.
//!
//! `consensus` has the runtime and the storages that openraft is started with. The simulator wraps both storages to watch
//! them and to plant bugs.

#[cfg(not(feature = "simulation"))]
pub(crate) use crate::raft::adapters::plain as consensus;
#[cfg(feature = "simulation")]
pub(crate) use crate::simulation::consensus;
