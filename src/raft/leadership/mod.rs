//! Who leads: elections, and when and how a leader hands over to another voter.
//!
//! * `timers`: heartbeats, pre-votes and elections
//! * `failover`: the early election after the leader's process has ended
//! * `hand_over`: the hand-over itself, also of a sick or quarantined leader
//! * `reach`: hands over when the followers cannot reach the leader
//! * `stall`: hands over when the leader commits nothing
//! * `disk_watch`: notices a sick disk
//! * `link_watch`: notices that this member is cut off from the leader

pub(super) mod disk_watch;
pub(super) mod failover;
pub(super) mod hand_over;
pub(super) mod link_watch;
pub(super) mod reach;
pub(super) mod stall;
pub(super) mod timers;
