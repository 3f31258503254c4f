//! The way of a write into a log entry. `Consensus` holds these queues, and `writes` and `leases` fill them.
//!
//! * `forward`: requests that a follower forwards to the leader
//! * `proposer`: group commit on the leader; `pace`: when it makes the next entry

pub(super) mod forward;
pub(super) mod pace;
pub(super) mod proposer;
