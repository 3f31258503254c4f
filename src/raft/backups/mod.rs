//! [`Backups`]: backups, restores, and the feed for a standby.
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
mod restore;
mod root_keeper;

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::core::Core;
use super::log_keeper::LogKeeper;
use super::peers::Peers;
use super::quota::QuotaKeeper;
use super::reads::Reads;
use super::space::free_space::FreeSpace;
use super::writes::Writes;
use crate::limits;
use crate::supervisor::ShortDuty;

/// The ways in which the whole content leaves a member, and comes back.
pub(crate) struct Backups {
    core: Arc<Core>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    quota: Arc<QuotaKeeper>,
    writes: Arc<Writes>,
    log_keeper: Arc<LogKeeper>,
    free_space: Arc<FreeSpace>,
    /// One permit for each client that may fetch a snapshot at the same time.
    turns: Arc<Semaphore>,
}

impl Backups {
    /// Starts the duty that abandons idle restores.
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        reads: &Arc<Reads>,
        quota: &Arc<QuotaKeeper>,
        writes: &Arc<Writes>,
        log_keeper: &Arc<LogKeeper>,
        free_space: &Arc<FreeSpace>,
    ) -> Arc<Self> {
        let backups = Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            quota: quota.clone(),
            writes: writes.clone(),
            log_keeper: log_keeper.clone(),
            free_space: free_space.clone(),
            turns: Arc::new(Semaphore::new(limits::SNAPSHOT_CLIENTS)),
        });
        core.ticker().add(ShortDuty::IdleRestores, limits::RESTORE_LOOK_INTERVAL, |rounds| {
            restore::abandon_idle(backups.clone(), rounds)
        });
        backups
    }
}
