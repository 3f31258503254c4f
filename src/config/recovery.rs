//! Settings of uploads, retention and seeds.

use std::time::Duration;

use crate::core::backups::folder::Wanted;
pub(crate) use crate::core::backups::folder::parse_cluster;

/// What the members do in the folder of backups, beside making one now and then.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Keeping {
    /// Whether the leader uploads the changes between full backups.
    pub(crate) changes: bool,
    /// Time that stays reachable.
    pub(crate) keep_for: Option<Duration>,
}

/// How a new cluster starts from its seed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Seeding {
    pub(crate) wanted: Wanted,
    /// Whether a folder without backups founds an empty cluster.
    pub(crate) may_be_empty: bool,
    /// Whether the revision jumps ahead. With `None`, it does after an automatic backup.
    pub(crate) jumps: Option<bool>,
}
