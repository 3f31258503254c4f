//! The services about the cluster.
//!
//! * `auth`: users and roles
//! * `cluster`: members
//! * `alarm`, `maintenance`, `health`: alarms, etcd's Maintenance service, and `grpc.health.v1`
//! * `snapshot`, `restore`: the download and upload of backups
//! * `standby`: the calls about a primary and its standby

pub(super) mod alarm;
pub mod auth;
pub(super) mod cluster;
pub(super) mod health;
pub(super) mod maintenance;
pub(super) mod restore;
pub(super) mod snapshot;
pub(super) mod standby;
