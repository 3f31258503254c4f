//! What follows a failure of a job. Pure.

use std::time::Duration;

use super::layout::{Entry, Place, Ticket};
use crate::limits::QUEUE_BACKOFF;

/// The settings of one handle.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    /// The first and the longest delay.
    pub(super) backoff: (Duration, Duration),
    pub(super) max_attempts: Option<u32>,
    pub(super) time_limit: Option<Duration>,
    /// Time for which a failed job is kept.
    pub(super) retention: Option<Duration>,
    /// Time for which a worker keeps its job after its member has begun to shut down.
    pub(super) drain: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            backoff: QUEUE_BACKOFF,
            max_attempts: None,
            time_limit: None,
            retention: None,
            drain: Duration::ZERO,
        }
    }
}

impl Policy {
    /// Returns where a job goes whose attempt has failed. `failed` has the place from which it was claimed. A `delay`
    /// replaces the backoff.
    pub(super) fn after_failure(self, failed: Entry, delay: Option<Duration>, now: i64) -> Entry {
        if self.is_last_attempt(failed.ticket) {
            return Entry::failed(failed.ticket, now);
        }
        let delay = delay.or_else(|| self.backoff(failed.ticket));
        Entry { place: delay.map_or(failed.place, |delay| Place::Delayed(due(now, delay))), ..failed }
    }

    /// Returns whether the job of a claimed ticket is set aside if this attempt fails.
    pub(super) fn is_last_attempt(self, claimed: Ticket) -> bool {
        self.max_attempts.is_some_and(|most| claimed.failures() >= most)
    }

    fn backoff(self, ticket: Ticket) -> Option<Duration> {
        let ((first, longest), failures) = (self.backoff, ticket.failures());
        let full = first.saturating_mul(2_u32.saturating_pow(failures.checked_sub(2)?)).min(longest);
        // The random bits of the ID spread the jobs that have failed together, by up to a quarter.
        (!full.is_zero()).then(|| full.saturating_add(full / 1_024 * u32::from(ticket.serial as u8)))
    }
}

/// Returns the due time after a delay. It is below `i64::MAX`, which stands for no job.
pub(super) fn due(now: i64, delay: Duration) -> i64 {
    let millis = i64::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX);
    // `now` is rounded down.
    now.saturating_add(millis).saturating_add(i64::from(millis > 0)).min(i64::MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_backs_off_from_its_second_failure_until_its_limit() {
        let usual = Policy::default();
        let limited = Policy { max_attempts: Some(3), ..usual };
        let with = |delay| Policy { backoff: (delay, delay), ..usual };
        for (policy, attempts, released, delay, place) in [
            (usual, 1, 0, None, Place::Waiting),
            (usual, 2, 0, None, Place::Delayed(1_001)),
            (usual, 4, 0, None, Place::Delayed(4_001)),
            (usual, u32::MAX, 0, None, Place::Delayed(900_001)),
            (usual, 1, 0, Some(Duration::ZERO), Place::Delayed(0)),
            (with(Duration::ZERO), 9, 0, None, Place::Waiting),
            (with(Duration::MAX), 9, 0, None, Place::Delayed(i64::MAX - 1)),
            (limited, 9, 8, None, Place::Waiting),
            (limited, 3, 0, Some(Duration::ZERO), Place::Failed),
        ] {
            let failed = Entry {
                place: Place::Waiting,
                ticket: Ticket { revision: 1, serial: 0, attempts, released, date: None },
            };
            assert_eq!(policy.after_failure(failed, delay, 0).place, place, "{policy:?} {failed:?}");
        }
    }
}
