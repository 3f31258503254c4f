//! Automatic compaction, with etcd's modes and intervals. [`Periodic`] and [`ByRevision`] decide what to
//! compact and when; both are pure. Only the leader compacts. Every member records revisions, so that a new
//! leader knows those of the past.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::AutoCompaction;
use crate::core::env::simulated::{self, Seen};
use crate::core::error::Error;
use crate::core::limits;
use crate::core::mvcc::State;
use crate::core::mvcc::command::{Command, Compact, Refusal, Request};
use crate::core::raft::Consensus;

/// Number of revisions that are recorded in each period, or in each hour if the period is longer.
const SAMPLES: u32 = 10;
/// Maximum interval between two compactions. A longer period is compacted every hour.
const HOUR: Duration = Duration::from_hours(1);

/// Periodic mode: keeps the revisions that are younger than a period.
#[derive(Debug)]
struct Periodic {
    period: Duration,
    /// Recorded revisions, oldest first. Once the list is full, the first is as old as the period.
    revisions: VecDeque<i64>,
    compacted: i64,
    last: Instant,
    /// Whether nothing was compacted yet. The first compaction waits for a whole period.
    is_first: bool,
}

impl Periodic {
    fn new(period: Duration, now: Instant) -> Self {
        Self { period, revisions: VecDeque::new(), compacted: 0, last: now, is_first: true }
    }

    /// Returns the interval between two recorded revisions.
    fn interval(&self) -> Duration {
        self.period.min(HOUR) / SAMPLES
    }

    /// Returns the number of recorded revisions that span a period.
    fn samples(&self) -> usize {
        (self.period.as_nanos() / self.interval().as_nanos().max(1)) as usize + 1
    }

    fn record(&mut self, revision: i64) {
        self.revisions.push_back(revision);
        while self.revisions.len() > self.samples() {
            self.revisions.pop_front();
        }
    }

    /// Returns the revision to compact now, if compaction is due.
    fn due(&mut self, now: Instant) -> Option<i64> {
        let revision = *self.revisions.front()?;
        let wait = if self.is_first { self.period } else { self.period.min(HOUR) };
        if now.saturating_duration_since(self.last) < wait || revision == self.compacted {
            return None;
        }
        self.is_first = false;
        Some(revision)
    }

    fn done(&mut self, revision: i64, now: Instant) {
        self.compacted = revision;
        self.last = now;
    }
}

/// Revision mode: keeps the newest `kept` revisions.
#[derive(Debug)]
struct ByRevision {
    kept: i64,
    compacted: i64,
}

impl ByRevision {
    fn due(&self, revision: i64) -> Option<i64> {
        let to = revision.saturating_sub(self.kept);
        (to > 0 && to != self.compacted).then_some(to)
    }
}

/// Compacts periodically until consensus ends.
pub(super) async fn run(consensus: Consensus, mode: AutoCompaction) {
    let revision = || consensus.machine().with_state(State::revision);
    match mode {
        AutoCompaction::Periodic(period) => {
            let mut periodic = Periodic::new(period, Instant::now());
            loop {
                periodic.record(revision());
                // Revisions are recorded on a schedule, as in etcd; no event replaces the clock.
                tokio::time::sleep(periodic.interval()).await;
                if !consensus.is_leader() || consensus.machine().follows() {
                    continue;
                }
                if let Some(to) = periodic.due(Instant::now()) {
                    simulated::tell(|| Seen::Compacts { revision: to, kept: period.as_millis() as u64 });
                    if compact(&consensus, to).await {
                        periodic.done(to, Instant::now());
                    }
                }
            }
        }
        AutoCompaction::Revision(kept) => {
            let mut by_revision = ByRevision { kept, compacted: 0 };
            loop {
                // The same schedule as etcd's.
                tokio::time::sleep(limits::AUTO_COMPACTION_REVISION_INTERVAL).await;
                if !consensus.is_leader() || consensus.machine().follows() {
                    continue;
                }
                if let Some(to) = by_revision.due(revision())
                    && compact(&consensus, to).await
                {
                    by_revision.compacted = to;
                }
            }
        }
    }
}

/// Compacts the store at `revision`. Returns whether it is compacted there.
async fn compact(consensus: &Consensus, revision: i64) -> bool {
    let command = Command::Compact(Compact { revision, physical: false });
    match consensus.propose(Request::anonymous(command)).await {
        Ok(_) | Err(Error::Refused(Refusal::Compacted)) => {
            tracing::info!(revision, "automatic compaction is done");
            true
        }
        Err(error) => {
            tracing::warn!(%error, revision, "automatic compaction failed; it will be retried");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the compacted revisions, with the time of each in seconds, if one revision is written per
    /// second.
    fn compactions(period: Duration, seconds: u64) -> Vec<(u64, i64)> {
        let start = Instant::now();
        let mut periodic = Periodic::new(period, start);
        let mut now = start;
        let mut compacted = Vec::new();
        while now.duration_since(start) <= Duration::from_secs(seconds) {
            periodic.record(1 + now.duration_since(start).as_secs() as i64);
            now += periodic.interval();
            if let Some(to) = periodic.due(now) {
                periodic.done(to, now);
                compacted.push((now.duration_since(start).as_secs(), to));
            }
        }
        compacted
    }

    #[test]
    fn a_short_period_is_compacted_once_per_period() {
        let found = compactions(Duration::from_secs(100), 350);
        // The oldest recorded revision is one interval older than the period, as in etcd.
        assert_eq!(found, [(100, 1), (200, 91), (300, 191)]);
    }

    #[test]
    fn a_long_period_is_compacted_once_per_hour_after_the_first() {
        let hours = |count: u64| count * 3_600;
        let found = compactions(Duration::from_hours(3), hours(5));
        assert_eq!(found, [(hours(3), 1), (hours(4), 3_241), (hours(5), 6_841)]);
    }

    #[test]
    fn nothing_is_compacted_twice_or_without_a_note() {
        let start = Instant::now();
        let mut periodic = Periodic::new(Duration::from_secs(10), start);
        let later = start + Duration::from_secs(100);
        assert_eq!(periodic.due(later), None);
        periodic.record(7);
        assert_eq!(periodic.due(later), Some(7));
        // The compaction failed, so it is due again at the next check.
        assert_eq!(periodic.due(later), Some(7));
        periodic.done(7, later);
        assert_eq!(periodic.due(later + Duration::from_secs(100)), None, "nothing was written since");
    }

    #[test]
    fn the_notes_are_bounded() {
        let mut periodic = Periodic::new(limits::AUTO_COMPACTION_LONGEST, Instant::now());
        for revision in 0..200_000 {
            periodic.record(revision);
        }
        assert_eq!(periodic.revisions.len(), 10 * 24 * 366 + 1);
        assert_eq!(periodic.revisions.back(), Some(&199_999));
    }

    #[test]
    fn by_revision_the_newest_are_kept() {
        let mut kept = ByRevision { kept: 100, compacted: 0 };
        assert_eq!(kept.due(100), None);
        assert_eq!(kept.due(101), Some(1));
        assert_eq!(kept.due(350), Some(250));
        kept.compacted = 250;
        assert_eq!(kept.due(350), None);
        assert_eq!(kept.due(351), Some(251));
    }
}
