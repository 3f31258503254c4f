//! A member's disk as a whole: its first state, opening it, and the ways back from damage or loss.
//!
//! * `open`: opens the log and the state, so that they fit together
//! * `seed`: the first state of a cluster
//! * `rebuild`: the state from the newest sound snapshot on this disk
//! * `repair`: the state from another member
//! * `recovery`: the log entries of `setstone recover`

pub(super) mod open;
pub(super) mod rebuild;
pub(super) mod recovery;
pub(super) mod repair;
pub(crate) mod seed;
