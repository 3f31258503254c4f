//! The messages between members, as values. `peers` sends them, and `service` receives them.
//!
//! * `boots`: envelopes, and the check of the sender's boot
//! * `wire`: the codec of the messages
//! * `peer_levels`: the highest level that each peer reads

pub mod boots;
pub(super) mod peer_levels;
pub(crate) mod wire;
