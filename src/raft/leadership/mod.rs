//! Who leads: elections, and when and how a leader hands over to another voter.
//!
//! * `timers`: heartbeats, pre-votes and elections
//! * `failover`: the early election after the leader's process has ended
//! * `hand_over`: the hand-over itself
//! * `reach`: notices that the followers cannot reach the leader
//! * `stall`: notices that the leader commits nothing
//! * `disk_watch`: notices a sick disk
//! * `link_watch`: notices that this member is cut off from the leader
//! * `fitness_watch`: runs these four probes, and acts on the verdict of the judge

mod disk_watch;
pub(super) mod failover;
pub(super) mod fitness_watch;
mod hand_over;
mod link_watch;
pub(super) mod reach;
mod stall;
pub(super) mod timers;
