//! The one place where a member with the feature `simulation` runs other code than the product, beside the probes of
//! `env::observer`.
//!
//! `consensus` has the runtime and the storages that openraft is started with. The simulator wraps both storages to watch
//! them and to plant bugs.

#[cfg(not(feature = "simulation"))]
pub(crate) use crate::raft::adapters::plain as consensus;
#[cfg(feature = "simulation")]
pub(crate) use crate::simulation::consensus;
