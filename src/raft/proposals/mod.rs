//! The way of a write into a log entry. `Writes` owns these queues.
//!
//! * `forward`: requests that a follower forwards to the leader
//! * `proposer`: group commit on the leader; `pace`: when it makes the next entry

pub(super) mod forward;
pub(super) mod pace;
pub(super) mod proposer;
