//! The room below the quota, for requests that make the store grow. Alarms refuse requests in addition
//! ([`crate::mvcc::alarm`]).
//!
//! As in etcd, the quota applies to the size of this member's store. The stores of the members differ a
//! little, and the member that receives the write raises the alarm for all of them. The engine is asked for
//! the size a few times a second at most. What the history has grown since then is added to it, and
//! [`Headroom`] counts the writes that have no answer yet.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::headroom::Headroom;
use crate::backups;
use crate::error::Error;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::Command;

/// Maximum age of the store size that is compared with the quota. Determining the size costs a few system
/// calls.
const QUOTA_SIZE_AGE: Duration = Duration::from_millis(250);

/// The room of a member's store below its quota.
#[derive(Debug)]
pub(crate) struct Room {
    /// In bytes; `None` without a quota.
    pub(in crate::raft) quota: Option<u64>,
    /// The last answer of the engine.
    size: Mutex<Option<KnownSize>>,
    pub(crate) headroom: Headroom,
    /// Time since which each check has found this standby without room below its quota.
    pub(in crate::raft) full_since: Mutex<Option<Instant>>,
}

/// The sizes of the store and of its history at one time, in bytes.
#[derive(Clone, Copy, Debug)]
struct KnownSize {
    at: Instant,
    store: u64,
    history: u64,
}

impl Room {
    /// `quota` is in bytes; a negative number means none.
    pub(in crate::raft) fn new(quota: i64) -> Self {
        Self {
            quota: u64::try_from(quota).ok(),
            size: Mutex::new(None),
            headroom: Headroom::default(),
            full_since: Mutex::default(),
        }
    }

    /// Returns the size of the store in bytes. `history` is the present size of its history, and `size` asks the engine.
    pub(in crate::raft) fn used(&self, history: u64, size: impl FnOnce() -> u64) -> u64 {
        let mut known = self.size.lock();
        let known = match *known {
            Some(known) if known.at.elapsed() < QUOTA_SIZE_AGE => known,
            _ => *known.insert(KnownSize { store: size(), at: Instant::now(), history }),
        };
        known.store.saturating_add(history.saturating_sub(known.history))
    }

    /// Refuses a content that is too large for the quota, as [`backups::check_quota`] does.
    pub(in crate::raft) fn check_quota(&self, bytes: u64) -> Result<(), Error> {
        self.quota.map_or(Ok(()), |quota| backups::check_quota(bytes, quota).map_err(Error::Invalid))
    }

    /// Forgets the size of the store, so that the engine is asked again.
    pub(in crate::raft) fn forget_size(&self) {
        *self.size.lock() = None;
    }
}

/// The effect of a request on free space. When space gets scarce, many requests may be waiting, and must not
/// fill the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Growth {
    /// The store grows. A waiting request is refused when space gets scarce.
    Grows,
    /// The store does not grow; the request may even free space.
    Stays,
    /// The request raises or disarms an alarm, and goes before all others.
    Alarm,
}

impl Growth {
    /// The effect of a command.
    pub(crate) fn of(command: &Command) -> Self {
        if matches!(command, Command::Cluster(ClusterCommand::Alarm(_))) {
            Self::Alarm
        } else if command.cost() > 0 {
            Self::Grows
        } else {
            Self::Stays
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_growth_of_the_history_counts_until_the_size_is_asked_for_again() {
        let room = Room::new(1_000);
        assert_eq!(room.used(100, || 300), 300);
        assert_eq!(room.used(700, || 0), 900, "also what other members have admitted");
        assert_eq!(room.used(50, || 0), 300, "a compaction makes no file smaller at once");
        tokio::time::advance(QUOTA_SIZE_AGE).await;
        assert_eq!(room.used(700, || 800), 800);
        room.forget_size();
        assert_eq!(room.used(700, || 750), 750);
    }

    #[test]
    fn without_a_quota_everything_fits() {
        assert_eq!(Room::new(-1).check_quota(u64::MAX), Ok(()));
        assert!(Room::new(0).check_quota(1).is_err());
    }
}
