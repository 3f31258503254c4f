//! Answers to the probes. Pure.
//!
//! * `needed`: the missing pods that a pod without a leader waits for
//! * `ready`: liveness and readiness

pub(super) mod needed;
pub mod ready;
