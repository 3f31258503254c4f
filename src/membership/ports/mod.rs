//! How the tasks reach their own pod and its peers.
//!
//! * `local`: traits for the pod's disk and consensus
//! * `backups`: the folder of backups, before a first bootstrap
//! * `wire`: values to and from protobuf
//! * `leader_client`: a client of the leader's membership service

pub(super) mod backups;
pub(super) mod leader_client;
pub(super) mod local;
pub(super) mod wire;
