//! Whether a member is cut off from a leader that works without it (`docs/design/links.md`). Pure.

use std::time::Duration;

use crate::dismissal::{Link, Partition};
use crate::limits;

/// Time for which that link must stay overdue beside a working leader, without the slack. With the timeout before it, a
/// session of 10 s has 3 s left to move.
const PARTITION_TIME: Duration = Duration::from_secs(1);

/// What a member sees in one check. Checks follow each other after [`limits::LINK_CHECK_INTERVAL`].
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Check {
    pub(in crate::raft) hears_leader: bool,
    pub(in crate::raft) reaches_leader: bool,
    /// Whether a leader has just stated that it has a majority without this member.
    pub(in crate::raft) is_spared: bool,
    pub(in crate::raft) slack: Duration,
}

/// For how long a condition has held. A sum of intervals, so that the time for which this process was suspended does not
/// count.
#[derive(Debug, Default)]
struct Streak(Duration);

impl Streak {
    fn next(&mut self, holds: bool) -> Duration {
        self.0 = if holds { self.0 + limits::LINK_CHECK_INTERVAL } else { Duration::ZERO };
        self.0
    }
}

/// The verdict on a member's link, and what the next one needs of the past.
#[derive(Debug, Default)]
pub(in crate::raft) struct LinkMonitor {
    verdict: Option<Link>,
    unheard: Streak,
    unreached: Streak,
    without_evidence: Streak,
    cut_off: Streak,
}

impl LinkMonitor {
    /// Returns the next verdict. After [`Link::CatchingUp`], the caller catches up, and then takes a new monitor.
    pub(in crate::raft) fn next(&mut self, check: Check) -> Option<Partition> {
        let Check { hears_leader, reaches_leader, is_spared, slack } = check;
        // The timeout may have passed during an election, and the new leader must still connect.
        let is_unheard = self.unheard.next(is_spared && !hears_leader) > PARTITION_TIME + slack;
        let is_unreached = self.unreached.next(is_spared && !reaches_leader) > PARTITION_TIME;
        let has_lapsed = self.without_evidence.next(!is_spared) > limits::EVIDENCE_LAPSE + slack;
        if is_unheard {
            self.verdict = Some(Link::BrokenFromLeader);
        } else if is_unreached {
            self.verdict = Some(Link::BrokenToLeader);
        } else if has_lapsed {
            self.verdict = None;
        } else if hears_leader && reaches_leader && self.verdict.is_some() {
            self.verdict = Some(Link::CatchingUp);
        }
        let is_settled = self.cut_off.next(self.verdict.is_some()) > limits::BALANCER_TIME;
        self.verdict.map(|link| Partition { link, is_settled })
    }
}

#[cfg(test)]
mod tests {
    use super::Link::{BrokenFromLeader, BrokenToLeader, CatchingUp};
    use super::*;

    const SOUND: Check =
        Check { hears_leader: true, reaches_leader: true, is_spared: true, slack: Duration::ZERO };
    const UNHEARD: Check = Check { hears_leader: false, ..SOUND };
    const UNREACHED: Check = Check { reaches_leader: false, ..SOUND };
    const ALONE: Check = Check { is_spared: false, reaches_leader: false, ..UNHEARD };
    const NEEDED: Check = Check { is_spared: false, ..SOUND };

    impl LinkMonitor {
        fn after(&mut self, check: Check, seconds: u128) -> Option<Partition> {
            (0..seconds * 1_000 / limits::LINK_CHECK_INTERVAL.as_millis()).fold(None, |_, _| self.next(check))
        }

        fn sees(&mut self, check: Check, seconds: u128) -> Option<Link> {
            self.after(check, seconds).map(|partition| partition.link)
        }
    }

    #[test]
    fn only_a_fault_that_lasts_beside_a_working_leader_counts() {
        let after = |check, seconds| LinkMonitor::default().sees(check, seconds);
        assert_eq!([after(UNHEARD, 2), after(UNREACHED, 2)], [Some(BrokenFromLeader), Some(BrokenToLeader)]);
        assert_eq!([after(UNHEARD, 1), after(ALONE, 600), after(NEEDED, 600)], [None; 3]);
        let slow = Check { slack: Duration::from_secs(2), ..UNHEARD };
        assert_eq!([after(slow, 3), after(slow, 4)], [None, Some(BrokenFromLeader)]);
        let mut member = LinkMonitor::default();
        for check in [UNHEARD, ALONE, UNHEARD, SOUND, UNREACHED, UNHEARD] {
            assert_eq!(member.sees(check, 1), None);
        }
    }

    #[test]
    fn a_partition_outlasts_an_election_but_not_the_end_of_the_evidence() {
        let mut member = LinkMonitor::default();
        member.sees(UNHEARD, 2);
        assert_eq!([member.sees(ALONE, 4), member.sees(ALONE, 2)], [Some(BrokenFromLeader), None]);
        member.sees(UNHEARD, 2);
        assert_eq!(member.sees(SOUND, 1), Some(CatchingUp));
    }

    #[test]
    fn a_partition_settles_after_the_time_of_balancers_whatever_its_link_does() {
        let mut member = LinkMonitor::default();
        let checks = [(UNHEARD, 2), (SOUND, 1), (UNREACHED, 2), (UNREACHED, 1), (SOUND, 1)];
        let settled = checks.map(|(check, seconds)| member.after(check, seconds).unwrap().is_settled);
        assert_eq!(settled, [false, false, false, true, true]);
        assert_eq!(member.after(ALONE, 6), None);
        assert!(!member.after(UNHEARD, 2).unwrap().is_settled);
    }
}
