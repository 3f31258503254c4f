//! Whether a member's disk is sick (`docs/design/isolation.md`). Pure: times in, a verdict out.
//!
//! A disk is sick only in comparison: it hangs or stays slow, while a majority without this member is far faster. So
//! nothing changes if all disks are slow, and a member whose peers fail returns at once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use super::peers::majority::is_majority;
use crate::identity::NodeId;
use crate::limits;
use crate::storage::log::DiskTimes;

/// Time for which a disk that was slow, or has hung repeatedly, must be well before its member serves clients again.
const WELL_DISK_TIME: Duration = Duration::from_secs(10);
/// Time after a member's return in which a hang counts as repeated.
const RELAPSE_TIME: Duration = Duration::from_mins(1);

/// What is wrong with a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// A write has waited this long, more than an election time-out.
    Hangs(Duration),
    /// Each of the last writes took at least this long.
    Slow(Duration),
}

impl Symptom {
    /// Returns the symptom of a disk, if it has one.
    pub(in crate::raft) fn of(times: &DiskTimes, election_max: Duration) -> Option<Self> {
        if times.pending > election_max {
            return Some(Self::Hangs(times.pending));
        }
        times.recent.into_iter().min().filter(|least| *least >= limits::SLOW_SYNC).map(Self::Slow)
    }

    pub(in crate::raft) fn delay(self) -> Duration {
        let (Self::Hangs(delay) | Self::Slow(delay)) = self;
        delay
    }
}

/// Returns whether the running write may be the start of a hang. On a disk that is always slow, a slow write is not.
pub(in crate::raft) fn is_overdue(times: &DiskTimes) -> bool {
    times.pending >= limits::SLOW_SYNC && times.recent.iter().all(|usual| times.pending > 2 * *usual)
}

/// Returns the time that a disk takes for a write, as its member reports it. The newest write counts too, because it
/// is most likely the one that the asking member waits for. `None` before the first write.
pub(in crate::raft) fn reported_delay(times: &DiskTimes) -> Option<Duration> {
    let mut sorted = times.recent;
    sorted.sort_unstable();
    times.is_measured.then(|| times.pending.max(times.recent[0]).max(sorted[limits::SYNCS_JUDGED / 2]))
}

/// The other members, as far as they answer.
#[derive(Debug, Default)]
pub(in crate::raft) struct PeerDisks {
    /// The voters: one set, or two during a joint change.
    pub(in crate::raft) voters: Vec<BTreeSet<NodeId>>,
    /// The delay of each member that is able to serve.
    pub(in crate::raft) delays: BTreeMap<NodeId, Duration>,
}

impl PeerDisks {
    /// Whether the members whose disks take at most `delay` are a majority.
    fn have_majority_within(&self, delay: Duration) -> bool {
        let is_sound = |id| self.delays.get(&id).is_some_and(|theirs| *theirs <= delay);
        !self.voters.is_empty() && is_majority(&self.voters, is_sound)
    }
}

/// A sick disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sickness {
    /// The last symptom.
    symptom: Symptom,
    /// Whether that symptom has passed.
    has_passed: bool,
    /// When the member returns, unless it has another symptom.
    until: Instant,
}

impl Sickness {
    /// Whether the disk hangs, and has done so for longer than a call waits.
    pub(crate) fn fails_calls(&self) -> bool {
        !self.has_passed && matches!(self.symptom, Symptom::Hangs(time) if time >= limits::REQUEST_TIMEOUT)
    }
}

/// The verdict on a disk, and what the next one needs of the past.
#[derive(Debug, Default)]
pub(in crate::raft) struct DiskMonitor {
    verdict: Option<Sickness>,
    /// When the last sickness ended.
    returned: Option<Instant>,
}

impl DiskMonitor {
    /// Returns the next verdict.
    pub(in crate::raft) fn next(
        &mut self,
        symptom: Option<Symptom>,
        peers: &PeerDisks,
        now: Instant,
    ) -> Option<Sickness> {
        let before = self.verdict;
        let sickness = match symptom {
            Some(symptom) => Some(Sickness { symptom, has_passed: false, until: self.end_of(symptom, now) }),
            None => before
                .filter(|before| now < before.until)
                .map(|before| Sickness { has_passed: true, ..before }),
        };
        // A peer that is a little late does not bring back a member that is out.
        let tolerated = if before.is_some() { limits::SLOW_SYNC } else { Duration::ZERO };
        self.verdict = sickness.filter(|sickness| {
            peers.have_majority_within(tolerated.max(sickness.symptom.delay() / limits::SICK_DISK_FACTOR))
        });
        if before.is_some() && self.verdict.is_none() {
            self.returned = Some(now);
        }
        self.verdict
    }

    /// Returns the end of a sickness that shows `symptom` now. A first hang keeps its member out no longer than it lasts.
    fn end_of(&self, symptom: Symptom, now: Instant) -> Instant {
        let repeats = self.returned.is_some_and(|returned| now - returned < RELAPSE_TIME)
            || self.verdict.is_some_and(|before| now < before.until);
        if repeats || matches!(symptom, Symptom::Slow(_)) { now + WELL_DISK_TIME } else { now }
    }
}

/// Continues a sentence that begins with the disk.
impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (millis, wait) = (self.symptom.delay().as_millis(), WELL_DISK_TIME.as_secs());
        match (self.has_passed, self.symptom) {
            (false, Symptom::Hangs(_)) => write!(f, "hangs: a write has waited for {millis} ms"),
            (false, Symptom::Slow(_)) => {
                write!(f, "is far slower than those of the other members: a write takes {millis} ms")
            }
            (true, _) => write!(f, "took {millis} ms for a write, and has not been well for {wait} s yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Returns the peers of member 0 among three voters, with these delays.
    fn peers(delays: &[u64]) -> PeerDisks {
        let id = |ordinal| NodeId::new(ordinal, 1);
        let delays = (1..).zip(delays).map(|(ordinal, delay)| (id(ordinal), ms(*delay))).collect();
        PeerDisks { voters: vec![(0..3).map(id).collect()], delays }
    }

    #[test]
    fn one_slow_write_is_no_symptom() {
        let of = |pending, recent: [u64; 5]| {
            Symptom::of(
                &DiskTimes { pending: ms(pending), recent: recent.map(ms), is_measured: true },
                ms(800),
            )
        };
        assert_eq!(of(700, [700, 300, 300, 300, 1]), None);
        assert_eq!(of(0, [99; 5]), None);
        assert_eq!(of(0, [700, 300, 300, 300, 200]), Some(Symptom::Slow(ms(200))));
        assert_eq!(of(801, [1; 5]), Some(Symptom::Hangs(ms(801))));
    }

    #[test]
    fn a_write_is_overdue_only_if_it_is_slow_for_its_disk() {
        let of = |pending, recent: [u64; 5]| {
            is_overdue(&DiskTimes { pending: ms(pending), recent: recent.map(ms), is_measured: true })
        };
        assert!(of(100, [1; 5]) && of(1_201, [600; 5]));
        assert!(!of(99, [1; 5]) && !of(1_200, [1, 1, 600, 1, 1]));
    }

    #[test]
    fn a_disk_that_has_not_written_yet_does_not_count_as_fast() {
        assert_eq!(reported_delay(&DiskTimes::default()), None);
        assert_eq!(reported_delay(&DiskTimes { is_measured: true, ..DiskTimes::default() }), Some(ms(0)));
    }

    #[test]
    fn a_disk_is_sick_only_beside_a_sound_majority() {
        let is_sick = |symptom, peers: &PeerDisks| {
            DiskMonitor::default().next(Some(symptom), peers, Instant::now()).is_some()
        };
        let (slow, hangs) = (Symptom::Slow(ms(300)), Symptom::Hangs(ms(5_000)));
        assert!(is_sick(slow, &peers(&[2, 30])) && is_sick(hangs, &peers(&[2, 500])));
        assert!(!is_sick(slow, &peers(&[200, 200])), "all are slow");
        assert!(!is_sick(hangs, &peers(&[2, 4_900])), "two hang");
        assert!(!is_sick(hangs, &peers(&[2])), "one does not answer");
        assert!(!is_sick(hangs, &PeerDisks::default()), "the voters are not known");
        let mut joint = peers(&[2, 2]);
        joint.voters.push([0, 1].map(|ordinal| NodeId::new(ordinal, 1)).into());
        assert!(!is_sick(hangs, &joint));
    }

    #[test]
    fn a_member_returns_at_once_after_a_first_hang_and_later_after_the_next() {
        let (mut monitor, sound, start) = (DiskMonitor::default(), peers(&[2, 2]), Instant::now());
        let mut is_out = |symptom, after| monitor.next(symptom, &sound, start + after).is_some();
        let (hangs, well) = (Some(Symptom::Hangs(ms(900))), WELL_DISK_TIME);
        assert!(is_out(hangs, ms(0)) && is_out(hangs, ms(200)) && !is_out(None, ms(400)));
        assert!(
            is_out(hangs, ms(5_000)) && is_out(None, ms(4_999) + well) && !is_out(None, ms(5_000) + well)
        );
        let later = ms(5_000) + well + RELAPSE_TIME;
        assert!(is_out(hangs, later) && !is_out(None, later + ms(200)), "the hangs before are forgotten");
    }

    #[test]
    fn a_slow_member_stays_out_until_it_was_well_for_a_while_or_is_needed() {
        let (slow, start) = (Some(Symptom::Slow(ms(150))), Instant::now());
        let stays_out = |symptom, delays: &[u64], after| {
            let mut monitor = DiskMonitor::default();
            assert!(monitor.next(slow, &peers(&[2, 2]), start).is_some());
            monitor.next(symptom, &peers(delays), start + after).is_some()
        };
        assert!(stays_out(slow, &[2, 30], ms(200)), "one write of a peer was a little late");
        assert!(!stays_out(slow, &[2, 140], ms(200)), "a peer is as slow");
        assert!(!stays_out(slow, &[2], ms(200)), "a peer does not answer");
        assert!(stays_out(None, &[2, 2], ms(200)) && !stays_out(None, &[2, 2], WELL_DISK_TIME));
    }

    #[test]
    fn only_a_hang_that_outlasts_a_call_fails_it() {
        let (mut monitor, sound, now) = (DiskMonitor::default(), peers(&[2, 2]), Instant::now());
        let mut fails = |symptom| monitor.next(symptom, &sound, now).unwrap().fails_calls();
        assert!(!fails(Some(Symptom::Slow(ms(300)))) && !fails(Some(Symptom::Hangs(ms(1_500)))));
        assert!(fails(Some(Symptom::Hangs(limits::REQUEST_TIMEOUT))));
        assert!(!fails(None), "the hang has ended");
    }
}
