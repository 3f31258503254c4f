//! The row of a periodic task. The task must keep proving its success; a row that gets no report becomes late.
//!
//! A round without work makes the duty due later, but is no success. A step without reports, such as a
//! snapshot, gets another second for each 16 MiB of the store.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::shortened;
use crate::status::DutyStatus;

/// Number of failed rounds in a row after which progress counts only in a round that gets further. Each round may fail at
/// its last step.
const DUTY_FAILED_ROUNDS: u32 = 2;

/// Handle with which a task reports its rounds. Clones share the row. A new duty is due at once.
#[derive(Clone, Debug)]
pub(crate) struct Duty {
    created: Instant,
    row: Arc<Mutex<Row>>,
}

/// Its times count from the creation of the duty, because a configured period may overflow an `Instant`.
#[derive(Debug, Default)]
struct Row {
    succeeded: Option<Duration>,
    due: Duration,
    /// Time until which the present round is known to work.
    works_until: Duration,
    /// Time of the present round's first step.
    began: Option<Duration>,
    /// Length of the longest round since the last success.
    longest_failure: Duration,
    /// Number of failed rounds in a row.
    failures: u32,
    error: Option<String>,
}

impl Default for Duty {
    fn default() -> Self {
        Self { created: Instant::now(), row: Arc::default() }
    }
}

impl Duty {
    /// Reports a round that has done its work.
    pub(crate) fn succeeded(&self, next_in: Duration) {
        let now = self.created.elapsed();
        *self.row.lock() = Row { succeeded: Some(now), due: now.saturating_add(next_in), ..Row::default() };
    }

    /// Reports that there is nothing to do, as on a follower.
    pub(crate) fn rests(&self, next_in: Duration) {
        let (due, mut row) = (self.created.elapsed().saturating_add(next_in), self.row.lock());
        *row = Row { succeeded: row.succeeded, due, ..Row::default() };
    }

    /// Reports a step of a long round.
    pub(crate) fn progressed(&self) {
        self.begins_step(Duration::ZERO);
    }

    /// Announces a step that reports no progress, and may take this long.
    pub(crate) fn begins_step(&self, longest: Duration) {
        let (now, mut row) = (self.created.elapsed(), self.row.lock());
        // A round may begin early.
        row.due = row.due.min(now);
        let took = now.saturating_sub(*row.began.get_or_insert(now));
        if row.failures < DUTY_FAILED_ROUNDS || took > 2 * row.longest_failure {
            row.works_until = now.saturating_add(longest);
        }
    }

    /// Reports a failed round. The duty stays due.
    pub(crate) fn failed(&self, error: &dyn Display) {
        let (error, mut row) = (shortened(&error.to_string()), self.row.lock());
        let now = self.created.elapsed();
        let took = now.saturating_sub(row.began.take().unwrap_or(now));
        (row.works_until, row.longest_failure) = (row.works_until.min(now), row.longest_failure.max(took));
        (row.failures, row.error) = (row.failures.saturating_add(1), Some(error));
    }

    /// Reports the result of a round.
    pub(crate) fn ended<T>(&self, result: &Result<T, impl Display>, next_in: Duration) {
        match result {
            Ok(_) => self.succeeded(next_in),
            Err(error) => self.failed(error),
        }
    }

    /// Lets the lateness count from now on.
    pub(super) fn excuse(&self) {
        let mut row = self.row.lock();
        row.works_until = row.works_until.max(self.created.elapsed());
    }

    pub(super) fn status(&self, name: &str, patience: Duration) -> DutyStatus {
        let (row, now) = (self.row.lock(), self.created.elapsed());
        DutyStatus {
            name: name.into(),
            seconds_since_success: row.succeeded.map(|at| now.saturating_sub(at).as_secs()),
            due_in_seconds: row.due.saturating_sub(now).as_secs(),
            late_seconds: now.saturating_sub(row.due.max(row.works_until)).as_secs(),
            patience_seconds: patience.as_secs(),
            last_error: row.error.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    async fn late_after(duty: &Duty, minutes: u32) -> u64 {
        tokio::time::advance(minutes * MINUTE).await;
        duty.status("any", MINUTE).late_seconds / 60
    }

    #[tokio::test(start_paused = true)]
    async fn only_success_rest_and_progress_keep_a_duty_on_time() {
        let duty = Duty::default();
        assert_eq!(late_after(&duty, 1).await, 1);
        duty.succeeded(10 * MINUTE);
        assert_eq!(late_after(&duty, 12).await, 2);
        duty.failed(&"no");
        assert_eq!(late_after(&duty, 1).await, 3);
        duty.begins_step(60 * MINUTE);
        assert_eq!(late_after(&duty, 61).await, 1);
        duty.rests(Duration::MAX);
        assert_eq!(late_after(&duty, 26).await, 0);
        let status = duty.status("any", MINUTE);
        assert_eq!((status.seconds_since_success, status.last_error), (Some(6_000), None));
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_that_progress_and_then_fail_become_late() {
        let duty = Duty::default();
        for expected in [1, 1, 2, 3] {
            duty.begins_step(60 * MINUTE);
            duty.failed(&"at the last step");
            assert_eq!(late_after(&duty, 1).await, expected);
        }
        // This round gets further than those.
        for expected in [4, 1, 1] {
            duty.progressed();
            assert_eq!(late_after(&duty, 1).await, expected);
        }
    }
}
