//! The values that rules and tasks share.
//!
//! * `text`: helpers for messages to people
//! * `disk`, `answers`, `facts`: what a pod knows from its disk, from its peers, and from elsewhere
//! * `own`: how a pod presents itself to its peers
//! * `action`: what a pod does at its start
//! * `objection`: why the founders of a cluster wait
//! * `leading`, `requested_change`: the leader's view and changes; the changes that clients request

pub(super) mod action;
pub(super) mod answers;
pub(super) mod disk;
pub(super) mod facts;
pub(super) mod leading;
pub(super) mod objection;
pub(super) mod own;
pub(super) mod requested_change;
pub(super) mod text;
