//! The backups that stay for their day, week or month (`docs/design/changes.md`). Pure.
//!
//! All lists of times are in seconds, and in the order of the history with the newest backup first. They are never
//! sorted by time, and the present time plays no part.
//!
//! If N days, weeks or months are kept, the last backup of one goes only if its age reaches into the Nth period after
//! its own, and N + 1 later periods have a backup, because a jump of the clock splits one period in two. If a period
//! between them is empty, N + 2 are needed.

use std::collections::BTreeSet;

use chrono::{DateTime, Datelike as _};

const DAY: u64 = 86_400;

/// Numbers of days, weeks and months whose last backup stays. Periods without a backup do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Calendar {
    pub days: u16,
    pub weeks: u16,
    pub months: u16,
}

impl Calendar {
    /// Returns the positions of the backups that stay.
    pub(super) fn kept(self, seconds: &[u64]) -> BTreeSet<usize> {
        let rules = self.rules().into_iter().filter(|(_, count)| *count > 0);
        rules.flat_map(|(period, count)| period.kept(count, seconds)).collect()
    }

    pub(super) fn rules(self) -> [(Period, u64); 3] {
        [(Period::Day, self.days), (Period::Week, self.weeks), (Period::Month, self.months)]
            .map(|(period, count)| (period, count.into()))
    }
}

/// A unit of the calendar, in UTC.
#[derive(Clone, Copy, Debug)]
pub(super) enum Period {
    Day,
    /// From Monday to Sunday.
    Week,
    Month,
}

impl Period {
    /// Returns the number of the period that has this time. Consecutive periods have consecutive numbers.
    pub(super) fn number(self, seconds: u64) -> u64 {
        match self {
            Self::Day => seconds / DAY,
            // 1970 began on a Thursday.
            Self::Week => (seconds / DAY + 3) / 7,
            Self::Month => {
                let time =
                    i64::try_from(seconds).ok().and_then(|seconds| DateTime::from_timestamp(seconds, 0));
                time.map_or(u64::MAX, |time| time.year() as u64 * 12 + u64::from(time.month0()))
            }
        }
    }

    /// Returns the positions of the backups that stay for the newest `count` periods.
    fn kept(self, count: u64, seconds: &[u64]) -> Vec<usize> {
        let mut candidates = Vec::new();
        let mut staying = 0;
        let mut later_periods = 0;
        // A jump of the clock splits one period in two. Beside an outage, it may also cross one more boundary.
        let mut spare = 1;
        for (at, (time, age)) in seconds.iter().zip(ages(seconds)).enumerate() {
            let crossed = self.number(age.latest + age.step) - self.number(age.latest);
            later_periods += u64::from(crossed > 0);
            if crossed > 1 {
                spare = 2;
            }
            if !self.is_candidate(seconds, at) {
                continue;
            }
            candidates.push(at);
            let passed_periods = self.number(time.saturating_add(age.least)) - self.number(*time);
            if later_periods < count + spare || passed_periods < count {
                staying = candidates.len();
            }
        }
        candidates.truncate(staying);
        candidates
    }

    /// Returns whether a backup is the last of its period, or beside a step back of the clock. Both sides of such a
    /// step stay. Otherwise a backup of the repeated period would later displace the true one.
    fn is_candidate(self, seconds: &[u64], at: usize) -> bool {
        let newer = at.checked_sub(1).and_then(|at| seconds.get(at));
        let Some((time, newer)) = seconds.get(at).zip(newer) else { return true };
        let steps_back = newer < time || seconds.get(at + 1).is_some_and(|older| time < older);
        self.number(*newer) != self.number(*time) || steps_back
    }
}

/// What the later backups tell about the age of a backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Age {
    /// Its time, or that of a later backup if that is earlier.
    latest: u64,
    /// Seconds from that time to the same of the next backup.
    step: u64,
    /// Seconds up to the newest backup, without the largest step, which may be one of the clock.
    pub(super) least: u64,
}

/// Returns the age of each backup.
pub(super) fn ages(seconds: &[u64]) -> impl Iterator<Item = Age> {
    let newest = seconds.first().copied().unwrap_or(0);
    let mut latest = newest;
    let mut largest = 0;
    seconds.iter().map(move |time| {
        let step = latest.saturating_sub(*time);
        latest -= step;
        largest = step.max(largest);
        Age { latest, step, least: newest - latest - largest }
    })
}
