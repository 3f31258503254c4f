//! Decides what a pod does at its start. Pure.
//!
//! * `marks`: detects rolled-back disks
//! * `evidence`: which peers a pod must ask, and what their answers prove
//! * `recovery`: recovery after the loss of a majority of the disks
//! * `resume`: when a member's disk may take part in consensus again
//! * `wait`: what a pod waits for, and which command helps
//! * `start`: the start table
//! * `claims`: volume claims that forbid a first bootstrap
//! * `objections`: all that the lowest founder objects to, as one message

pub(super) mod claims;
pub(super) mod evidence;
pub(super) mod marks;
pub(super) mod objections;
pub(super) mod recovery;
pub(super) mod resume;
pub(super) mod start;
pub(super) mod wait;
