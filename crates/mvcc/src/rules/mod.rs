//! Decides whether a command may run.
//!
//! * `check`: its validation before it is proposed
//! * `cost`, `net_effect`: how much it grows the store, and each prefix that has a limit
//! * `permit`: permissions, alarms and the cluster's role

pub mod check;
pub(super) mod cost;
pub(super) mod net_effect;
pub(super) mod permit;
