//! The queues and tables that `Consensus` holds. `writes` and `leases` work with them.
//!
//! * `room`: free space for requests that make the store grow
//! * `headroom`: the writes that wait for a compaction near the quota
//! * `proposer`: group commit on the leader; `pace`: when it makes the next entry
//! * `forward`: requests that a follower forwards to the leader
//! * `lease_queue`: questions that wait for the keeper of the leases
//! * `lease_book`: the timers of the leases; decides when a lease expires

pub(super) mod forward;
pub(super) mod headroom;
pub(super) mod lease_book;
pub(super) mod lease_queue;
mod pace;
pub(super) mod proposer;
pub(super) mod room;
