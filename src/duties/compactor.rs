//! Automatic compaction, with etcd's modes and intervals. [`Periodic`] decides what to compact and when; it is pure.
//! Only the leader compacts. Every member records revisions, so that a new leader knows those of the past.

use std::sync::Arc;
use std::time::Duration;

use super::progress::{Progress, between};
use crate::config::AutoCompaction;
use crate::env::observer::{self, Seen};
use crate::error::Error;
use crate::limits;
use crate::mvcc::command::{Command, Compact, Refusal, Request};
use crate::proto::disks::{RevisionSample, Timers};
use crate::raft::{Core, Peers, Writes};
use crate::supervisor::Task;

/// Maximum number of revisions that are recorded within the retention. Up to 17 days, that is etcd's ten in an hour.
const REVISION_SAMPLES: u32 = 4_096;
/// Maximum time between two checks whether periodic compaction is due, so that a short term of a leader has one.
const AUTO_COMPACTION_CHECK: Duration = Duration::from_secs(10);
/// Number of revisions that are recorded in each period, or in each hour if the period is longer.
const SAMPLES: u32 = 10;
/// Maximum interval between two compactions. A longer period is compacted every hour.
const HOUR: Duration = Duration::from_hours(1);

/// Periodic mode: keeps the revisions that are younger than a period.
#[derive(Clone, Copy, Debug)]
struct Periodic(Duration);

impl Periodic {
    /// Returns the minimum interval between two recorded revisions.
    fn interval(self) -> Duration {
        (self.0.min(HOUR) / SAMPLES).max(self.0 / REVISION_SAMPLES)
    }

    /// Records the revision of the store. Of the samples that are as old as the period, only the newest one stays.
    fn record(self, timers: &mut Timers, content: u64, revision: i64) {
        let (now, samples) = (timers.now, &mut timers.samples);
        // Another content, or a volume that was rolled back, may use the same revisions again.
        samples.retain(|sample| timers.content == content && sample.revision <= revision);
        timers.content = content;
        if samples
            .last()
            .is_none_or(|last| last.revision < revision && between(last.time, now) >= self.interval())
        {
            samples.push(RevisionSample { time: now, revision });
        }
        let old = samples.partition_point(|sample| between(sample.time, now) >= self.0);
        samples.drain(..old.saturating_sub(1));
    }

    /// Returns the newest revision that is known to be as old as the period.
    fn expired(self, timers: &Timers) -> Option<i64> {
        let old = timers.samples.first().filter(|sample| between(sample.time, timers.now) >= self.0);
        old.map(|sample| sample.revision)
    }

    /// Returns the revision to compact now, if compaction is due. The store is `compacted` up to a revision.
    fn due(self, timers: &Timers, compacted: i64) -> Option<i64> {
        let has_rested = between(timers.compacted, timers.now) >= self.0.min(HOUR);
        self.expired(timers).filter(|revision| *revision > compacted && has_rested)
    }
}

/// Returns the highest revision at which a compaction removes nothing that `retention` covers. History of an unknown age
/// counts as covered.
pub(super) fn uncovered(core: &Core, peers: &Peers, retention: Option<AutoCompaction>) -> i64 {
    let (content, revision) = core.machine().with_state(|state| (state.restored(), state.revision()));
    match retention {
        None => revision,
        Some(AutoCompaction::Revision(kept)) => revision.saturating_sub(kept),
        Some(AutoCompaction::Periodic(period)) => {
            let (periodic, mut timers) = (Periodic(period), peers.offered_timers());
            // This drops the samples of another history.
            periodic.record(&mut timers, content, revision);
            periodic.expired(&timers).unwrap_or(0)
        }
    }
}

/// Compacts periodically until consensus ends.
pub(super) async fn run(core: Arc<Core>, writes: Arc<Writes>, mode: AutoCompaction, progress: Progress) {
    let (machine, duty) = (core.machine(), core.duty(Task::AutoCompaction));
    let may_compact = || core.is_leader() && !machine.follows();
    match mode {
        AutoCompaction::Periodic(period) => loop {
            let periodic = Periodic(period);
            let (content, revision, compacted) =
                machine.with_state(|state| (state.restored(), state.revision(), state.compacted()));
            periodic.record(&mut progress.timers(), content, revision);
            let due = periodic.due(&progress.timers(), compacted);
            let pause = periodic.interval().min(AUTO_COMPACTION_CHECK);
            if let Some(to) = due.filter(|_| may_compact()) {
                observer::tell(|| Seen::Compacts { revision: to, kept: period.as_millis() as u64 });
                let compacted = compact(&writes, to).await;
                duty.ended(&compacted, pause);
                if compacted.is_ok() {
                    let mut timers = progress.timers();
                    timers.compacted = timers.now;
                }
            } else {
                duty.rests(pause);
            }
            // Revisions are recorded on a schedule, as in etcd; no event replaces the clock.
            tokio::time::sleep(pause).await;
        },
        AutoCompaction::Revision(kept) => {
            let keep_newest = || async {
                let figures = machine.figures();
                let to = figures.revision.saturating_sub(kept);
                let is_due = may_compact() && to > figures.compacted.max(0);
                if is_due {
                    compact(&writes, to).await?;
                }
                Ok(is_due)
            };
            let interval = limits::AUTO_COMPACTION_REVISION_INTERVAL;
            progress.every(interval, |timers| &mut timers.compacted, &duty, keep_newest).await;
        }
    }
}

/// Compacts the store at `revision`.
async fn compact(writes: &Arc<Writes>, revision: i64) -> Result<(), String> {
    let command = Command::Compact(Compact { revision, physical: false });
    match writes.propose(Request::anonymous(command)).await {
        Ok(_) | Err(Error::Refused(Refusal::Compacted)) => {
            tracing::info!(revision, "automatic compaction is done");
            Ok(())
        }
        Err(error) => {
            tracing::warn!(%error, revision, "automatic compaction failed; it will be retried");
            Err(error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Returns the compacted revisions, with the time of each in seconds, if one revision is written per
    /// second.
    fn compactions(period: Duration, seconds: u64) -> Vec<(u64, i64)> {
        let (periodic, mut timers, mut compacted) = (Periodic(period), Timers::default(), Vec::new());
        for second in (0..=seconds).step_by(10) {
            timers.now = second * SECOND;
            periodic.record(&mut timers, 0, 1 + second as i64);
            if let Some(to) = periodic.due(&timers, 0) {
                timers.compacted = timers.now;
                compacted.push((second, to));
            }
        }
        compacted
    }

    #[test]
    fn a_short_period_is_compacted_once_per_period() {
        let found = compactions(Duration::from_secs(100), 350);
        assert_eq!(found, [(100, 1), (200, 101), (300, 201)]);
    }

    #[test]
    fn a_long_period_is_compacted_once_per_hour_after_the_first() {
        let hours = |count: u64| count * 3_600;
        let found = compactions(Duration::from_hours(3), hours(5));
        assert_eq!(found, [(hours(3), 1), (hours(4), 3_601), (hours(5), 7_201)]);
    }

    #[test]
    fn nothing_is_compacted_twice_or_by_the_samples_of_another_history() {
        let periodic = Periodic(Duration::from_secs(10));
        for (content, revision, compacted, due) in
            [(1, 9, 6, Some(7)), (1, 9, 7, None), (2, 9, 0, None), (1, 6, 0, None)]
        {
            let mut timers = Timers::default();
            periodic.record(&mut timers, 1, 7);
            timers.now = 100 * SECOND;
            periodic.record(&mut timers, content, revision);
            assert_eq!(periodic.due(&timers, compacted), due);
        }
    }

    #[test]
    fn the_samples_are_bounded() {
        let mut timers = Timers::default();
        for hour in 0..10_000 {
            timers.now = hour * 3_600 * SECOND;
            Periodic(limits::AUTO_COMPACTION_LONGEST).record(&mut timers, 0, hour as i64);
        }
        assert!(timers.samples.len() <= REVISION_SAMPLES as usize);
    }
}
