//! Leases: grants, renewals and expiry. Their timers are in `lease_timers::lease_book`.
//!
//! * `lease`: grants, renewals, and questions about the remaining time
//! * `lease_keeper`: the task on the leader that renews and expires leases

mod lease;
pub(super) mod lease_keeper;
