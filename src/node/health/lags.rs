//! Which voters answer their leader, but do not catch up (docs/design/links.md). Pure.
//!
//! A snapshot transfer that advances postpones the problem, but only new entries end it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::limits;
use crate::status::Follower;

/// Time for which the lag of a voter is remembered while no leader reports it. It bridges one survey, as in an election.
const LAG_MEMORY: Duration = Duration::from_secs(15);

/// The recent past of the voters that lack committed entries, by their node ids.
#[derive(Debug, Default)]
pub(super) struct Lags(BTreeMap<String, Lag>);

#[derive(Debug, Default)]
struct Lag {
    /// The highest index that the voter has had. A new leader does not know it at first.
    matched: u64,
    /// The surveys whose committed entry it still lacks, the oldest first. Only one is older than the patience.
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Instant,
    committed: u64,
    /// Number of committed entries that the voter lacked.
    lacked: u64,
}

impl Lag {
    fn note(&mut self, follower: &Follower, committed: u64, now: Instant) {
        // A broken link starts one transfer after another, and each advances until the buffers are full.
        let is_excused = follower.receives_snapshot && !self.is_stuck();
        self.matched = self.matched.max(follower.matched_index);
        self.samples.push_back(Sample { at: now, committed, lacked: committed.saturating_sub(self.matched) });
        self.samples.retain(|sample| sample.committed > self.matched && !is_excused);
        while self.samples.get(1).is_some_and(|second| now - second.at >= limits::LINK_PATIENCE) {
            self.samples.pop_front();
        }
    }

    /// Returns whether the voter has lacked an entry for too long, and has not reduced its lag in that time.
    fn is_stuck(&self) -> bool {
        let (Some(first), Some(last)) = (self.samples.front(), self.samples.back()) else { return false };
        let is_catching_up = self.samples.iter().any(|earlier| earlier.lacked > last.lacked);
        last.at - first.at >= limits::LINK_PATIENCE && !is_catching_up
    }
}

impl Lags {
    /// Notes what the leader has reported in a survey. `followers` is empty if no leader has answered.
    pub(super) fn note(&mut self, followers: &[Follower], committed: u64, now: Instant) {
        // An election or a missed heartbeat must not restart the wait, but a member that is down has no lag.
        self.0.retain(|_, lag| lag.samples.back().is_some_and(|last| now - last.at < LAG_MEMORY));
        for follower in followers {
            self.0.entry(follower.id.clone()).or_default().note(follower, committed, now);
        }
    }

    /// Iterates over the node ids of the voters that are stuck.
    pub(super) fn stuck(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, lag)| lag.is_stuck()).map(|(id, _)| id.as_str())
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[allow(clippy::unnecessary_wraps)] // `None` is a voter that no leader reports.
    fn at(matched_index: u64) -> Option<Follower> {
        Some(Follower { matched_index, ..Follower::default() })
    }

    /// Surveys a voter for ten minutes. Returns the first and the last second in which it is stuck.
    fn stuck(committed: fn(u64) -> u64, voter: impl Fn(u64) -> Option<Follower>) -> Option<(u64, u64)> {
        let mut lags = Lags::default();
        let begin = Instant::now();
        let is_stuck = |second: &u64| {
            lags.note(voter(*second).as_slice(), committed(*second), begin + Duration::from_secs(*second));
            assert!(lags.0.values().all(|lag| lag.samples.len() <= 13));
            lags.stuck().count() == 1
        };
        let seconds: Vec<u64> = (0..=600).step_by(5).filter(is_stuck).collect();
        Some((*seconds.first()?, *seconds.last()?))
    }

    #[test]
    fn a_voter_is_stuck_after_a_minute_without_a_smaller_lag() {
        assert_eq!(stuck(|_| 8, |_| at(7)), Some((60, 600)), "one entry");
        assert_eq!(stuck(|time| time, |time| at(if time < 200 { 0 } else { time })), Some((65, 195)));
        assert_eq!(stuck(|time| 2 * time, at), Some((125, 600)), "half as fast as the writes");
        let restarting =
            |time| Some(Follower { receives_snapshot: time % 200 >= 140, ..Follower::default() });
        assert_eq!(stuck(|time| time + 1, restarting), Some((60, 600)), "transfers that never end");
    }

    #[test]
    fn a_voter_that_keeps_up_or_catches_up_is_not_stuck() {
        assert_eq!(stuck(|time| 100 * time, |time| at(100 * time.saturating_sub(30))), None, "30 s behind");
        assert_eq!(stuck(|time| 1_000 * time.min(40), |time| at(10 * time)), None, "after a burst");
        let receiving = |_| Some(Follower { receives_snapshot: true, ..Follower::default() });
        assert_eq!(stuck(|time| time, receiving), None, "a long transfer");
    }

    #[test]
    fn an_election_does_not_restart_the_wait_but_an_absence_does() {
        let elections = |time: u64| match time % 50 {
            40 => None,
            45 => at(0),
            _ => at(7),
        };
        assert_eq!(stuck(|_| 8, elections), Some((60, 600)));
        assert_eq!(stuck(|_| 8, |time| at(7).filter(|_| !(30..300).contains(&time))), Some((360, 600)));
    }
}
