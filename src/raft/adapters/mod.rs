//! The log and the state in the form that openraft requires.
//!
//! * `log_store`: the write-ahead log
//! * `state_machine`: the applied state
//! * `stop_switch`: ends its changes at a stop
//! * `plain`: log and state, with tokio as the runtime, in a build without the simulator

pub(crate) mod log_store;
#[cfg(not(feature = "simulation"))]
pub(crate) mod plain;
pub(crate) mod state_machine;
pub(crate) mod stop_switch;
