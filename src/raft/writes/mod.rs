//! Writes, from the caller to the reply (`docs/design/write.md`). On their way they wait in `proposals`.
//!
//! * `quota`: the check of free space, and the alarm NOSPACE
//! * `write`: sends a request to the leader's proposer, and returns the reply
//! * `waiting_write`: the stages in which a write waits

mod quota;
mod waiting_write;
pub(super) mod write;
