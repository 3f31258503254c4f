//! Settings for disk space, compaction, consistency checks and backups.

use std::time::Duration;

use super::Backups;
use crate::limits;

/// Settings for disk space, compaction, consistency checks and backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Maintenance {
    /// Size of the store, in bytes, above which a write that grows the store raises the alarm NOSPACE: etcd's
    /// `--quota-backend-bytes`. 0 selects etcd's default of 2 GiB. A negative value disables the quota.
    pub quota_bytes: i64,
    /// Free space on the volume to reserve, in bytes, in addition to the needs of the log and one copy of
    /// the store. On a small volume, at most an eighth of its size is reserved. Below it, the member is short.
    /// Writes that grow the store are refused while no majority has room. 0 disables the check.
    pub disk_reserve_bytes: u64,
    /// Automatic compaction by the leader. `None` disables it.
    pub auto_compaction: Option<AutoCompaction>,
    /// Whether a starting member compares its store with those of the other members.
    pub corrupt_check_at_start: bool,
    /// Interval at which the leader compares the members' stores. `None` disables the comparison, which is
    /// also etcd's default.
    pub corrupt_check_interval: Option<Duration>,
    /// Backups that the members make by themselves. `None` disables them.
    pub backups: Option<Backups>,
}

/// Retention of automatic compaction: etcd's `--auto-compaction-mode` and `--auto-compaction-retention`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Keeps the revisions of this period. Compaction runs once per period, but at least once per hour.
    Periodic(Duration),
    /// Keeps this number of the newest revisions. Compaction runs every five minutes.
    Revision(i64),
}

impl Default for Maintenance {
    fn default() -> Self {
        Self {
            quota_bytes: limits::QUOTA_BYTES,
            disk_reserve_bytes: limits::DISK_RESERVE_BYTES,
            auto_compaction: None,
            corrupt_check_at_start: false,
            corrupt_check_interval: None,
            backups: None,
        }
    }
}

impl Maintenance {
    /// Returns the effective quota in bytes, or a negative value if there is none.
    pub fn quota(&self) -> i64 {
        if self.quota_bytes == 0 { limits::QUOTA_BYTES } else { self.quota_bytes }
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        let longest = limits::AUTO_COMPACTION_LONGEST;
        match self.auto_compaction {
            Some(AutoCompaction::Periodic(time)) if time < Duration::from_secs(1) || time > longest => {
                return Err(format!(
                    "automatic compaction cannot keep the last {time:?}; use 1s to {longest:?}"
                ));
            }
            Some(AutoCompaction::Revision(count)) if count < 1 => {
                return Err(format!(
                    "automatic compaction cannot keep the newest {count} revisions; use at least 1"
                ));
            }
            _ => {}
        }
        let least = limits::CORRUPT_CHECK_INTERVAL_MIN;
        if let Some(interval) = self.corrupt_check_interval.filter(|interval| *interval < least) {
            return Err(format!(
                "the interval of {interval:?} for comparing stores is too short; use at least {least:?}"
            ));
        }
        self.backups.as_ref().map_or(Ok(()), Backups::validate)
    }
}
