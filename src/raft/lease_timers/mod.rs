//! What the leader knows about leases beyond the replicated state. `Leases` owns it.
//!
//! * `lease_book`: the timers of the leases; decides when a lease expires
//! * `lease_queue`: questions that wait for the keeper of the leases

pub(super) mod lease_book;
pub(super) mod lease_queue;
