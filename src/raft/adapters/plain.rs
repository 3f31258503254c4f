//! The runtime and the storages of openraft in a product build: tokio, `log_store` and `state_machine`.
//! [`crate::seams`] replaces this module in a build with the simulator.

use super::log_store::LogStore;
use super::state_machine::StateMachine;
use crate::config::Tuning;
use crate::identity::{Level, NodeId};

/// The runtime of openraft.
pub(crate) type Runtime = openraft_rt_tokio::TokioRuntime;
/// The applied state, as openraft gets it.
pub(crate) type StateStorage = StateMachine;

/// Returns the storages for openraft.
pub(crate) fn storages(_: NodeId, log: LogStore, state: StateMachine) -> (LogStore, StateStorage) {
    (log, state)
}

/// Returns the level of a new cluster whose founders all read `common`.
pub(crate) fn founding_level(common: Level, _: &Tuning) -> Level {
    common
}
