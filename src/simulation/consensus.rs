//! Runtime and storages of openraft in a simulation: a seeded runtime, and the product's two storages in
//! wrappers that report what they do.

use std::time::Duration;

use super::watched_log::WatchedLog;
use super::watched_state::WatchedState;
use crate::config::Tuning;
use crate::env::observer;
use crate::identity::{FLOOR_LEVEL, Level, NodeId};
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
/// decides which release seems to have founded it.
pub(crate) fn founding_level(common: Level, tuning: &Tuning) -> Level {
    if observer::is_active() { founded_at(tuning.level_delay) } else { common }
}

/// The delays of the plans whose cluster begins at the first level, in milliseconds.
pub const DELAYS_OF_OLD_STORES: std::ops::Range<u64> = 3_000..4_000;

/// Returns the level at which the cluster of a plan with this delay is founded. With a delay of a second or
/// more it is an older one, so that the level rises during the faults.
pub fn founded_at(delay: Duration) -> Level {
    if u64::try_from(delay.as_millis()).is_ok_and(|millis| DELAYS_OF_OLD_STORES.contains(&millis)) {
        Level::FIRST
    } else if delay.as_secs() > 0 {
        FLOOR_LEVEL
    } else {
        Level::NEWEST
    }
}
