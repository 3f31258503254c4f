//! When a lasting failure of automatic backups is reported again. Pure.

use std::time::Duration;

use crate::mvcc::conditions::Failing;

/// Interval at which the event of a lasting failure is repeated, so that other events do not displace it.
const UPLOAD_FAILURE_REMINDER: Duration = Duration::from_hours(1);
/// Minimum time before a failure becomes a further event because its reason has changed.
const UPLOAD_REASON_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two log entries that only change the later words of a reason.
const UPLOAD_REWORD_INTERVAL: Duration = Duration::from_secs(30);
/// Number of words at the start of a reason that tell people what has failed. Its cause often follows them.
const LEADING_WORDS: usize = 12;

/// What to do with a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Skip,
    /// Changes only the reason, so that the next reminder keeps its time.
    Reword,
    /// Changes the condition without an event.
    Record,
    /// Changes it with an event.
    Announce,
}

/// Returns the first words of a reason, without those that have digits, such as times and names of uploads.
fn words(reason: &str, count: usize) -> String {
    reason.split_whitespace().take(count).filter(|word| !word.contains(char::is_numeric)).collect()
}

/// Returns whether two reasons begin with the same words, so that people need not read both. Numbers may differ.
pub(super) fn are_alike(one: &str, other: &str) -> bool {
    words(one, LEADING_WORDS) == words(other, LEADING_WORDS)
}

/// Decides on a failure. All that decisions read is stored whatever the reason says. `silence` is the time since this
/// process has last recorded a failure of this kind.
pub fn step(known: Option<&Failing>, new: &Failing, silence: Duration) -> Step {
    let Some(known) = known else { return Step::Announce };
    let is_alike = are_alike(&known.reason, &new.reason);
    let pause = if is_alike { UPLOAD_FAILURE_REMINDER } else { UPLOAD_REASON_INTERVAL };
    if Duration::from_millis(new.reported.abs_diff(known.reported)) >= pause {
        Step::Announce
    } else if (&known.member, known.after) != (&new.member, new.after) {
        Step::Record
    } else if silence >= UPLOAD_REWORD_INTERVAL
        && words(&known.reason, usize::MAX) != words(&new.reason, usize::MAX)
    {
        Step::Reword
    } else {
        Step::Skip
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wording_of_a_reason_decides_only_about_events() {
        let known = Failing { member: "a".into(), reason: "no answer in 5 s".into(), ..Failing::default() };
        for (member, after, reason, seconds, expected) in [
            ("a", None, "no answer in 70 s", 3_599, Step::Skip),
            ("a", None, "no answer in 70 s", 3_600, Step::Announce),
            ("a", None, "denied", 9, Step::Skip),
            ("a", None, "denied", 10, Step::Announce),
            ("b", None, "no answer in 5 s", 10, Step::Record),
            ("a", Some(7), "denied", 0, Step::Record),
        ] {
            let new = Failing {
                member: member.into(),
                since: 0,
                reported: seconds * 1_000,
                after,
                reason: reason.into(),
            };
            assert_eq!(step(Some(&known), &new, Duration::ZERO), expected, "{new:?}");
            assert_eq!(step(None, &new, Duration::ZERO), Step::Announce);
        }
    }

    #[test]
    fn a_new_cause_at_the_end_of_a_reason_is_recorded_at_a_bounded_rate() {
        let failing = |cause: &str, reported| {
            let reason = format!("{}: {cause}", "word ".repeat(LEADING_WORDS));
            Failing { reason, reported, ..Failing::default() }
        };
        for (cause, seconds, expected) in [
            ("access denied", 29, Step::Skip),
            ("access denied", 30, Step::Reword),
            ("refused after 70 ms", 3_599, Step::Skip),
            ("access denied", 3_600, Step::Announce),
        ] {
            let (known, new) = (failing("refused after 5 ms", 0), failing(cause, seconds * 1_000));
            assert_eq!(step(Some(&known), &new, Duration::from_secs(seconds)), expected, "{new:?}");
        }
    }
}
