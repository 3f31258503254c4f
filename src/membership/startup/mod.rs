//! Carries out the start of a pod.
//!
//! * `asking`: the questions to peers
//! * `founding`, `joining`: one attempt to found a cluster, or to be admitted
//! * `original`: whether this disk is a copy whose original still runs
//! * `start_state`: what the starter reports
//! * `starter`: asks, decides and acts

pub(super) mod asking;
pub(super) mod founding;
pub(super) mod joining;
mod original;
pub(super) mod start_state;
pub(super) mod starter;
