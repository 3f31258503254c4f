//! How the tasks reach their own pod and its peers.
//!
//! * `local`: traits for the pod's disk and consensus
//! * `founding`: the settings, the backups and the seed, before a first bootstrap
//! * `wire`: values to and from protobuf
//! * `leader_client`: a client of the leader's membership service

pub(super) mod founding;
pub(super) mod leader_client;
pub(super) mod local;
pub(super) mod wire;
