//! Runtime and storages of openraft in a simulation: a seeded runtime, and the product's two storages in
//! wrappers that report what they do.

use super::watched_log::WatchedLog;
use super::watched_state::WatchedState;
use crate::config::Tuning;
use crate::core::env::simulated;
use crate::core::identity::{Level, NodeId};
use crate::core::raft::adapters::log_store::LogStore;
use crate::core::raft::adapters::state_machine::StateMachine;

/// Runtime of openraft.
pub(crate) type Runtime = super::runtime::Seeded;
/// State machine of openraft.
pub(crate) type StateStorage = WatchedState;

/// Wraps the log and the state for openraft.
pub(crate) fn storages(node: NodeId, log: LogStore, state: StateMachine) -> (WatchedLog, StateStorage) {
    let state = WatchedState::new(node, log.log.clone(), state);
    (WatchedLog::new(node, log), state)
}

/// Returns the level of a new cluster whose founders all read `common`. A simulated cluster whose plan delays the level
/// by a second or more begins as if the first version had founded it, so that its level rises during the faults.
pub(crate) fn founding_level(common: Level, tuning: &Tuning) -> Level {
    if simulated::is_running() && tuning.level_delay.as_secs() > 0 { Level::FIRST } else { common }
}
