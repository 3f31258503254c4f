//! Backups and restores.
//!
//! * `backup_file`: encodes a state as a file that etcd's tools restore, in chunks
//! * `backup_offline`: a backup from the data directory of a stopped member
//! * `backup_online`: a backup from a held snapshot of a running member
//! * `backup_pinned`: the same from its state, if the volume has no room for a snapshot
//! * `feed`: the role, and all changes as a stream, for a standby; `positions`: how far the standbys have got
//! * `restore`: restores a backup into the running cluster; `root_keeper`: keeps authentication on meanwhile

pub(super) mod backup_file;
#[cfg_attr(not(feature = "cli"), allow(dead_code))]
pub mod backup_offline;
mod backup_online;
mod backup_pinned;
mod feed;
mod positions;
pub(super) mod restore;
mod root_keeper;
