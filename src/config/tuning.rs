//! Settings of storage, consensus and watchers that rarely need a change.

use std::time::Duration;

use super::Maintenance;
use crate::limits;

/// Number of entries before a snapshot that stay in the log, for a peer that is slow but healthy. They take
/// no more space than the entries after the snapshot may.
const LOG_ENTRIES_KEPT: u64 = 1_000;

/// Settings that rarely need a change.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Size of the cache of the storage engine, in bytes.
    pub engine_cache_bytes: u64,
    /// Size of a log segment, in bytes.
    pub log_segment_bytes: u64,
    /// Size of the newest log entries that are kept in memory, in bytes.
    pub log_cache_bytes: usize,
    /// Minimum size of the log after the last snapshot, in bytes, before the node makes another one and
    /// truncates the log. The log must also be larger than the last snapshot.
    pub log_bytes_before_snapshot: u64,
    /// Number of entries before a snapshot that stay in the log for slow followers. They take no more space
    /// than the entries after the snapshot may.
    pub log_entries_kept: u64,
    /// Interval of heartbeats.
    pub heartbeat: Duration,
    /// Minimum election timeout. At least three heartbeats.
    pub election_min: Duration,
    /// Maximum election timeout.
    pub election_max: Duration,
    /// Time for which all members must support a higher level before the cluster's level rises. Until then,
    /// each member can return to the previous version.
    pub level_delay: Duration,
    /// Interval at which the leader records the remaining time of long leases, so that a new leader does not
    /// renew them in full. `None` disables this, like etcd without its experimental `LeaseCheckpoint`.
    pub lease_checkpoint: Option<Duration>,
    /// Interval of progress notifications to an idle watcher. Each stream adds up to a tenth, so that they do
    /// not coincide.
    pub watch_progress_interval: Duration,
    /// Maximum size of the events that wait for one stream of watchers, in bytes. A stream above it reads the
    /// events from the history instead.
    pub watch_queue_bytes: usize,
    /// Whether writes are synced to the disk before they are acknowledged. `false` is for tests only: a power
    /// failure then loses acknowledged writes, and may damage the data.
    pub fsync: bool,
    /// Settings for disk space, compaction and consistency checks.
    pub maintenance: Maintenance,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            engine_cache_bytes: limits::ENGINE_CACHE_BYTES,
            log_segment_bytes: limits::LOG_SEGMENT_BYTES,
            log_cache_bytes: limits::LOG_CACHE_BYTES,
            log_bytes_before_snapshot: limits::LOG_BYTES_BEFORE_SNAPSHOT,
            log_entries_kept: LOG_ENTRIES_KEPT,
            heartbeat: limits::HEARTBEAT,
            election_min: limits::ELECTION_MIN,
            election_max: limits::ELECTION_MAX,
            level_delay: limits::LEVEL_DELAY,
            lease_checkpoint: None,
            watch_progress_interval: limits::WATCH_PROGRESS_INTERVAL,
            watch_queue_bytes: limits::WATCH_QUEUE_BYTES,
            fsync: true,
            maintenance: Maintenance::default(),
        }
    }
}

impl Tuning {
    /// Checks the intervals. A leader must be able to miss some heartbeats, and election timeouts must differ
    /// so that elections end.
    pub(super) fn validate(&self) -> Result<(), String> {
        if self.heartbeat < Duration::from_millis(1) {
            return Err(format!(
                "the heartbeat interval of {:?} is too short; use at least 1ms",
                self.heartbeat
            ));
        }
        if self.watch_progress_interval < limits::WATCH_PROGRESS_INTERVAL_MIN {
            return Err(format!(
                "the interval of {:?} for progress notifications is too short; use at least {:?}",
                self.watch_progress_interval,
                limits::WATCH_PROGRESS_INTERVAL_MIN
            ));
        }
        if self.election_min < self.heartbeat * 3 {
            return Err(format!(
                "the minimum election timeout of {:?} is too short; use at least three heartbeats of {:?}",
                self.election_min, self.heartbeat
            ));
        }
        if self.election_max <= self.election_min {
            return Err(format!(
                "the maximum election timeout of {:?} is too short; use more than the minimum of {:?}",
                self.election_max, self.election_min
            ));
        }
        if let Some(interval) = self.lease_checkpoint.filter(|interval| *interval < Duration::from_secs(1)) {
            return Err(format!(
                "the interval of {interval:?} for lease checkpoints is too short; use at least 1s"
            ));
        }
        self.maintenance.validate()?;
        if self.log_segment_bytes < limits::LOG_SEGMENT_MIN_BYTES as u64 {
            return Err(format!(
                "a log segment of {} bytes is too small; use at least {}",
                self.log_segment_bytes,
                limits::LOG_SEGMENT_MIN_BYTES
            ));
        }
        Ok(())
    }
}
