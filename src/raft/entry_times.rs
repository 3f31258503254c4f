//! How long a write waits for each stage of its log entry.
//!
//! The log, the state machine and the proposer note when an entry passes them. The proposer asks right after an
//! entry is applied, so the times of the last applied entry are those of its own.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::metrics::running::{self, Stage};

/// Number of syncs that are remembered. It is above the number of entries that a leader has on their way.
const SYNCS_KEPT: usize = 64;

/// Time that a write spent in each stage at the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteTimes {
    /// Behind the entry before.
    pub(crate) queue: Duration,
    /// Until the leader had the entry on its disk.
    pub(crate) disk: Duration,
    /// Until a majority had it too.
    pub(crate) quorum: Duration,
    /// Until it was applied.
    pub(crate) apply: Duration,
}

impl WriteTimes {
    pub(crate) fn sum(&self) -> Duration {
        self.queue + self.disk + self.quorum + self.apply
    }

    /// Notes the times for the request that this task serves.
    pub(crate) fn note(&self) {
        let Self { queue, disk, quorum, apply } = *self;
        for (stage, time) in
            [(Stage::Queue, queue), (Stage::Disk, disk), (Stage::Quorum, quorum), (Stage::Apply, apply)]
        {
            running::spent(stage, time);
        }
    }
}

/// When the newest entries passed each stage on this member. Cheap to clone; clones share their times.
#[derive(Clone, Debug)]
pub(crate) struct EntryTimes(Arc<Mutex<Newest>>);

#[derive(Debug)]
struct Newest {
    /// The last entry and the time of each recent sync, in ascending order.
    syncs: VecDeque<(u64, Instant)>,
    applied: Passed,
}

#[derive(Clone, Copy, Debug)]
struct Passed {
    /// This member had it on disk.
    synced: Instant,
    /// It was committed, and this member had it on disk.
    ready: Instant,
    applied: Instant,
}

impl Default for EntryTimes {
    fn default() -> Self {
        let now = Instant::now();
        let applied = Passed { synced: now, ready: now, applied: now };
        Self(Arc::new(Mutex::new(Newest { syncs: VecDeque::new(), applied })))
    }
}

impl EntryTimes {
    /// Notes that this member has the entries up to `index` on disk.
    pub(crate) fn synced(&self, index: u64) {
        let now = Instant::now();
        let syncs = &mut self.0.lock().syncs;
        // The log may have been truncated.
        while syncs.pop_back_if(|(last, _)| *last >= index).is_some() {}
        if syncs.len() == SYNCS_KEPT {
            syncs.pop_front();
        }
        syncs.push_back((index, now));
    }

    /// Notes that the entry `index` was applied from `ready` to `applied`.
    pub(crate) fn applied(&self, index: u64, ready: Instant, applied: Instant) {
        let mut newest = self.0.lock();
        while newest.syncs.pop_front_if(|(last, _)| *last < index).is_some() {}
        let synced = newest.syncs.front().map_or(ready, |(_, at)| *at);
        newest.applied = Passed { synced, ready, applied };
    }

    /// Returns the times of the entry that was proposed at `proposed` and has just been applied.
    pub(crate) fn since(&self, proposed: Instant) -> WriteTimes {
        self.0.lock().applied.since(proposed)
    }
}

impl Passed {
    fn since(self, proposed: Instant) -> WriteTimes {
        let synced = self.synced.clamp(proposed, self.ready.max(proposed));
        WriteTimes {
            queue: Duration::ZERO,
            disk: synced.saturating_duration_since(proposed),
            quorum: self.ready.saturating_duration_since(synced),
            apply: self.applied.saturating_duration_since(self.ready),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_entry_has_the_time_of_its_own_sync() {
        let (times, proposed, step) = (EntryTimes::default(), Instant::now(), Duration::from_millis(2));
        for last in [1, 3, 4] {
            tokio::time::advance(step).await;
            times.synced(last);
        }
        for (index, syncs) in [(1, 1), (2, 2), (3, 2), (4, 3)] {
            times.applied(index, proposed + 10 * step, proposed + 10 * step);
            assert_eq!(times.since(proposed).disk, syncs * step, "entry {index}");
        }
    }

    #[test]
    fn the_stages_of_an_entry_follow_each_other() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        for (what, (synced, ready, applied), expected) in [
            ("the disk is fast", (2, 9, 10), [2, 7, 1]),
            ("a majority of others is faster than the own disk", (9, 9, 10), [9, 0, 1]),
            ("the entry after it is on disk, too", (12, 9, 10), [9, 0, 1]),
        ] {
            let passed = Passed { synced: at(synced), ready: at(ready), applied: at(applied) };
            let times = passed.since(start);
            let [disk, quorum, apply] = expected.map(Duration::from_millis);
            assert_eq!(times, WriteTimes { queue: Duration::ZERO, disk, quorum, apply }, "{what}");
        }
    }
}
