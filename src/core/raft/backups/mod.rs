//! Backups and restores. A client's request for a backup arrives in `maintenance`.
//!
//! * `backup_file`: writes a pinned state as a file that etcd's tools restore
//! * `backup_offline`: a backup from the data directory of a stopped member
//! * `backup_room`: lets a backup wait for room on the volume
//! * `restore`: restores a backup into the running cluster

pub(super) mod backup_file;
#[cfg_attr(not(feature = "cli"), allow(dead_code))]
pub(crate) mod backup_offline;
mod backup_room;
pub(super) mod restore;
