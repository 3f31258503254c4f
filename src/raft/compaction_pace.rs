//! When physical compaction pauses for writes (`docs/design/isolation.md`). Pure.
//!
//! A pass reads the whole history, and all members begin it at the same entry. At full speed it holds the lock of the
//! state and a worker nearly all the time, so a write waits for it at each of its stages.
//!
//! A pass stops pausing from three quarters of the quota, or when the volume has no room for a restore. A
//! client's defragmentation ends the pauses too, and waits up to 2 s for the pass.
//!
//! From about 400 writes a second, a pass gets about an eighth of the time. A repair or the next compaction also ends
//! the pauses.

use std::time::Duration;

/// Work after which compaction may pause. One step over pods takes about as long.
const SLICE: Duration = Duration::from_micros(300);
/// Number of steps after which it may pause, however short they were.
const SLICE_STEPS: u32 = 8;
/// Length of a pause. The timer rounds it up, so compaction keeps about an eighth of the time.
pub(super) const PAUSE: Duration = Duration::from_millis(2);
/// Maximum number of pauses that writes can earn in advance. Writes arrive in batches, which lie far apart under overload.
const MOST_EARNED: i64 = 64;
/// Maximum number of pauses in a pass: about a minute. Members compare no digests meanwhile, and that duty is overdue after two.
const MOST_PAUSES: u32 = 20_000;

/// Pace of one pass. Each write earns one pause, so few writes hardly slow the pass down.
#[derive(Debug)]
pub(super) struct CompactionPace {
    /// Revision of the store after the last step.
    revision: i64,
    earned: i64,
    pauses: u32,
    /// Time and number of the steps since the last pause.
    worked: Duration,
    steps: u32,
}

impl CompactionPace {
    /// Counts the writes after `revision`.
    pub(super) fn new(revision: i64) -> Self {
        Self { revision, earned: 0, pauses: 0, worked: Duration::ZERO, steps: 0 }
    }

    /// Notes a step that `took` so long, after which the store has `revision`. Returns whether a pause is due.
    pub(super) fn note_step(&mut self, took: Duration, revision: i64) -> bool {
        let writes = revision - std::mem::replace(&mut self.revision, revision);
        self.earned = self.earned.saturating_add(writes).clamp(0, MOST_EARNED);
        (self.worked, self.steps) = (self.worked + took, self.steps.saturating_add(1));
        let has_worked = self.worked >= SLICE || self.steps >= SLICE_STEPS;
        let is_due = has_worked && self.earned > 0 && self.pauses < MOST_PAUSES;
        if is_due {
            (self.earned, self.pauses) = (self.earned - 1, self.pauses + 1);
            (self.worked, self.steps) = (Duration::ZERO, 0);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of pauses in 1,000 steps. `revision` gives the store's revision after a step.
    fn pauses(step: Duration, revision: impl Fn(i64) -> i64) -> usize {
        let mut pace = CompactionPace::new(0);
        (1..=1_000).filter(|number| pace.note_step(step, revision(*number))).count()
    }

    #[test]
    fn each_write_earns_one_pause_after_a_slice_of_work() {
        assert_eq!(pauses(SLICE, |_| 0), 0, "no writes");
        assert_eq!(pauses(SLICE, |step| step / 100), 10, "few writes");
        assert_eq!(pauses(SLICE, |step| step * 100), 1_000, "many writes");
        assert_eq!(pauses(SLICE / 4, |step| step * 100), 250, "short steps");
        assert_eq!(pauses(Duration::ZERO, |step| step * 100), 125, "steps without a measurable time");
    }

    #[test]
    fn the_pauses_of_a_pass_have_an_end() {
        let mut pace = CompactionPace::new(0);
        assert_eq!(
            (1..100_000).filter(|revision| pace.note_step(SLICE, *revision)).count(),
            MOST_PAUSES as usize
        );
    }

    #[test]
    fn a_burst_of_writes_or_a_restore_earns_few_pauses() {
        assert_eq!(pauses(SLICE, |_| i64::MAX), MOST_EARNED as usize);
        assert_eq!(pauses(SLICE, |step| -step), 0);
    }
}
