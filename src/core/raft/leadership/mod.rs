//! Who leads: elections, and when and how a leader hands over to another voter.
//!
//! * `timers`: heartbeats, pre-votes and elections
//! * `hand_over`: the hand-over itself
//! * `reach`: hands over when the followers cannot reach the leader
//! * `stall`: hands over when the leader commits nothing
//! * `disk_watch`: hands over when the leader's disk is sick

pub(super) mod disk_watch;
mod hand_over;
pub(super) mod reach;
pub(super) mod stall;
pub(super) mod timers;
