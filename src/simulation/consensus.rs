//! Runtime and storages of openraft in a simulation: a seeded runtime, and the product's two storages in
//! wrappers that report what they do.

use super::watched_log::WatchedLog;
use super::watched_state::WatchedState;
use crate::config::Tuning;
use crate::env::simulated;
use crate::identity::{Level, NodeId};
use crate::raft::adapters::log_store::LogStore;
use crate::raft::adapters::state_machine::StateMachine;

/// Runtime of openraft.
pub(crate) type Runtime = super::runtime::Seeded;
/// State machine of openraft.
pub(crate) type StateStorage = WatchedState;

/// Wraps the log and the state for openraft.
pub(crate) fn storages(node: NodeId, log: LogStore, state: StateMachine) -> (WatchedLog, StateStorage) {
    let state = WatchedState::new(node, log.log.clone(), state);
    (WatchedLog::new(node, log), state)
}

/// Returns the level of a new cluster whose founders all read `common`. In a simulation, the delay of the plan
/// decides which release seems to have founded it (`later::level_delay`).
pub(crate) fn founding_level(common: Level, tuning: &Tuning) -> Level {
    if simulated::is_running() { super::later::founded_at(tuning.level_delay) } else { common }
}
