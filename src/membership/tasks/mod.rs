//! The tasks that change the membership of a running cluster.
//!
//! * `journal`: reports decisions to the event log
//! * `size`: follows the desired size
//! * `reconcile`: carries out the leader's plan
//! * `operator`: carries out the requests of clients

pub(super) mod journal;
pub(super) mod operator;
pub(super) mod reconcile;
pub(super) mod size;
