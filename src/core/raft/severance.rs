//! Whether a member is cut off from a leader that works without it (`docs/design/links.md`). Pure.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use crate::core::limits;

/// What a member sees in one check. Checks follow each other after [`limits::LINK_CHECK_INTERVAL`].
#[derive(Clone, Copy, Debug)]
pub(in crate::core::raft) struct Check {
    pub(in crate::core::raft) hears_leader: bool,
    pub(in crate::core::raft) reaches_leader: bool,
    /// Whether a leader has just stated that it has a majority without this member.
    pub(in crate::core::raft) is_spared: bool,
    pub(in crate::core::raft) slack: Duration,
}

/// Why the clients of a member must use the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severance {
    /// The member gets no entries.
    FromLeader,
    /// It gets entries, but can pass on no request.
    ToLeader,
    /// The link works again, and the member has not caught up yet.
    Behind,
    /// The link works again after a second fault.
    OnProbation,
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
pub(in crate::core::raft) struct Judge {
    verdict: Option<Severance>,
    unheard: Streak,
    unreached: Streak,
    without_evidence: Streak,
    needed: Streak,
    /// When the member last caught up after a fault.
    returned: Option<Instant>,
    /// End of the probation, if the present fault is a second one.
    probation: Option<Instant>,
}

impl Judge {
    /// Returns the next verdict. After [`Severance::Behind`], the caller catches up.
    pub(in crate::core::raft) fn next(&mut self, check: Check, now: Instant) -> Option<Severance> {
        let Check { hears_leader, reaches_leader, is_spared, slack } = check;
        let works = hears_leader && reaches_leader;
        // The timeout may have passed during an election, and the new leader must still connect.
        let is_unheard = self.unheard.next(is_spared && !hears_leader) > limits::SEVERANCE_TIME + slack;
        let is_unreached = self.unreached.next(is_spared && !reaches_leader) > limits::SEVERANCE_TIME;
        let is_needed = self.needed.next(works && !is_spared) > limits::SEVERANCE_TIME;
        let has_lapsed = self.without_evidence.next(!is_spared) > limits::EVIDENCE_LAPSE + slack;
        if is_unheard || is_unreached {
            let is_second = self.probation.is_some()
                || (self.verdict.is_none()
                    && self.returned.is_some_and(|at| now - at < limits::RELAPSE_TIME));
            self.probation = is_second.then(|| now + limits::RELAPSE_TIME);
            self.verdict = Some(if is_unheard { Severance::FromLeader } else { Severance::ToLeader });
        } else if has_lapsed {
            (self.verdict, self.probation) = (None, None);
        } else if works && self.verdict.is_some() {
            let waits = !is_needed && self.probation.is_some_and(|end| now < end);
            self.verdict = Some(if waits { Severance::OnProbation } else { Severance::Behind });
        }
        self.verdict
    }

    /// Ends the severance.
    pub(in crate::core::raft) fn caught_up(&mut self, now: Instant) {
        *self = Self { returned: Some(now), ..Self::default() };
    }
}

impl fmt::Display for Severance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FromLeader => "this member does not hear the leader, which has a majority without it",
            Self::ToLeader => "this member cannot reach the leader, which has a majority without it",
            Self::Behind => "this member was cut off from the leader, and has not caught up yet",
            Self::OnProbation => {
                "this member was cut off from the leader twice, and its link has not worked for a minute yet"
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Severance::{Behind, FromLeader, OnProbation, ToLeader};
    use super::*;

    const SOUND: Check =
        Check { hears_leader: true, reaches_leader: true, is_spared: true, slack: Duration::ZERO };
    const UNHEARD: Check = Check { hears_leader: false, ..SOUND };
    const UNREACHED: Check = Check { reaches_leader: false, ..SOUND };
    const ALONE: Check = Check { is_spared: false, reaches_leader: false, ..UNHEARD };
    const NEEDED: Check = Check { is_spared: false, ..SOUND };

    struct Member(Judge, Instant);

    impl Member {
        fn new() -> Self {
            Self(Judge::default(), Instant::now())
        }

        /// Returns a member that has just returned after a fault.
        fn returned() -> Self {
            let mut member = Self::new();
            assert_eq!([member.sees(UNHEARD, 2), member.sees(SOUND, 1)], [Some(FromLeader), Some(Behind)]);
            member.0.caught_up(member.1);
            member
        }

        fn sees(&mut self, check: Check, seconds: u64) -> Option<Severance> {
            let end = self.1 + Duration::from_secs(seconds);
            while self.1 < end {
                self.1 += limits::LINK_CHECK_INTERVAL;
                self.0.next(check, self.1);
            }
            self.0.verdict
        }
    }

    #[test]
    fn only_a_fault_that_lasts_beside_a_working_leader_counts() {
        let after = |check, seconds| Member::new().sees(check, seconds);
        assert_eq!([after(UNHEARD, 2), after(UNREACHED, 2)], [Some(FromLeader), Some(ToLeader)]);
        assert_eq!([after(UNHEARD, 1), after(ALONE, 600), after(NEEDED, 600)], [None; 3]);
        let slow = Check { slack: Duration::from_secs(2), ..UNHEARD };
        assert_eq!([after(slow, 3), after(slow, 4)], [None, Some(FromLeader)]);
        let mut member = Member::new();
        for check in [UNHEARD, ALONE, UNHEARD, SOUND, UNREACHED, UNHEARD] {
            assert_eq!(member.sees(check, 1), None);
        }
    }

    #[test]
    fn a_severance_outlasts_an_election_but_not_the_end_of_the_evidence() {
        let mut member = Member::new();
        member.sees(UNHEARD, 2);
        assert_eq!([member.sees(ALONE, 4), member.sees(ALONE, 2)], [Some(FromLeader), None]);
        member.sees(UNHEARD, 2);
        assert_eq!(member.sees(SOUND, 1), Some(Behind), "that was one fault");
    }

    #[test]
    fn a_second_fault_within_a_minute_needs_a_sound_minute() {
        let mut member = Member::returned();
        assert_eq!([member.sees(SOUND, 50), member.sees(UNREACHED, 600)], [None, Some(ToLeader)]);
        assert_eq!([member.sees(SOUND, 59), member.sees(UNHEARD, 2)], [Some(OnProbation), Some(FromLeader)]);
        assert_eq!([member.sees(SOUND, 59), member.sees(SOUND, 1)], [Some(OnProbation), Some(Behind)]);

        let mut member = Member::returned();
        member.sees(SOUND, 60);
        assert_eq!([member.sees(UNHEARD, 2), member.sees(SOUND, 1)], [Some(FromLeader), Some(Behind)]);
    }

    #[test]
    fn the_probation_ends_if_the_others_need_the_member() {
        let mut member = Member::returned();
        member.sees(UNHEARD, 2);
        for (check, seconds) in [(SOUND, 1), (ALONE, 2), (NEEDED, 1), (SOUND, 1)] {
            assert_eq!(member.sees(check, seconds), Some(OnProbation), "an election");
        }
        assert_eq!(member.sees(NEEDED, 2), Some(Behind));
    }
}
