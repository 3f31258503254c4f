//! What a member sends to its peers, and what it knows about them.
//!
//! * `connections`: the connections, and the calls that openraft does not make
//! * `network`: openraft's messages
//! * `dialogue`: the streams of heartbeats, read indexes and terms
//! * `commits`: the commits that a follower learns from the leader's answers
//! * `pipeline`: the appends that are on their way to a peer
//! * `peer_state`: what a leader learns from its peers' answers
//! * `leader`: what a member knows about its leader
//! * `evidence`: whether the leader's process has ended
//! * `route`: the leader that gets the requests of clients
//! * `liveness`: whether leader and peers are alive, by timeouts that follow measurements
//! * `statement`: the members without which a leader has a majority
//! * `majority`: whether some members are a majority of the voters

pub(super) mod commits;
pub(super) mod connections;
pub(super) mod dialogue;
pub(super) mod evidence;
pub(super) mod leader;
pub(super) mod liveness;
pub(super) mod majority;
pub mod network;
pub(super) mod peer_state;
mod pipeline;
pub(super) mod route;
pub(super) mod statement;
