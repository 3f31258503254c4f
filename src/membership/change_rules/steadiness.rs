//! How long each member has been silent or steady, as a leader sees it (docs/design/scale.md). Pure: the caller
//! passes the time.
//!
//! The longer wait after an absence starts again only with another absence, not with a short pause.
//!
//! A spare that was away for a minute must be back for 1 minute, then 6, then 36, before its lower ordinal earns it a
//! vote. A shorter `--move-vote-after` shortens all times in proportion, unless it is 0.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::exchange::Observed;
use super::survival::Survey;
use crate::identity::NodeId;
use crate::limits;
use crate::membership::values::leading::Leading;

/// Number of absences that lengthen that time, to 36 minutes.
const ABSENCES: u32 = 3;
/// Multiple of that time after which the absences of a steady member are forgotten: an hour.
const ABSENCES_KEPT: u32 = 360;

/// The recent past of all members.
pub(in crate::membership) struct Steadiness {
    /// Silence after which a vote moves; zero if none does.
    move_after: Duration,
    members: BTreeMap<NodeId, Record>,
}

#[derive(Default)]
struct Record {
    silent_since: Option<Instant>,
    unfit_since: Option<Instant>,
    /// Since when the member has been fit, but for short pauses.
    fit_since: Option<Instant>,
    /// Since when it has been fit, but for pauses that cost no voter its vote.
    back_since: Option<Instant>,
    /// Whether the present silence has been counted as an absence.
    is_absent: bool,
    absences: u32,
}

impl Steadiness {
    pub(in crate::membership) fn new(move_after: Duration) -> Self {
        Self { move_after, members: BTreeMap::new() }
    }

    /// Starts all times again, because a member that does not lead sees nothing. The absences stay.
    pub(in crate::membership) fn interrupt(&mut self) {
        for record in self.members.values_mut() {
            *record = Record { is_absent: record.is_absent, absences: record.absences, ..Record::default() };
        }
    }

    /// Notes one look of the leader.
    pub(in crate::membership) fn look(&mut self, view: &Leading, survey: &Survey, now: Instant) -> Observed {
        let absence = if self.move_after.is_zero() { limits::MOVE_VOTE_AFTER } else { self.move_after };
        let steady = absence.min(limits::MOVE_VOTE_AFTER) / limits::STEADY_FACTOR;
        let mut observed = Observed { locations: survey.locations.clone(), ..Observed::default() };
        self.members.retain(|id, _| view.members.contains(id));
        for id in &view.members {
            let record = self.members.entry(*id).or_default();
            let votes = view.configs.iter().any(|voters| voters.contains(id));
            let is_fit = view.is_fit(*id) && (votes || survey.well.contains(id));
            record.unfit_since = (!is_fit).then(|| record.unfit_since.unwrap_or(now));
            record.silent_since = (!view.answering.contains(id)).then(|| record.silent_since.unwrap_or(now));
            let lasts = |since: Option<Instant>, time| since.is_some_and(|since| now - since >= time);
            for (since, pause) in [(&mut record.fit_since, steady / 2), (&mut record.back_since, absence)] {
                *since = since.filter(|_| !lasts(record.unfit_since, pause)).or(is_fit.then_some(now));
            }
            let is_absent = lasts(record.silent_since, absence);
            if is_absent && !record.is_absent {
                record.absences = ABSENCES.min(record.absences + 1);
            } else if lasts(record.back_since, steady * ABSENCES_KEPT) {
                record.absences = 0;
            }
            record.is_absent = is_absent || record.is_absent && record.silent_since.is_some();
            let probation = steady * limits::STEADY_FACTOR.pow(record.absences);
            observed.silent.extend((is_absent && !self.move_after.is_zero()).then_some(*id));
            observed.steady.extend((is_fit && lasts(record.fit_since, steady)).then_some(*id));
            observed.on_probation.extend((!lasts(record.back_since, probation)).then_some(*id));
        }
        observed
    }
}

#[cfg(test)]
mod tests {
    use super::super::exchange::tests::{cluster, id};
    use super::super::plan::next_step;
    use super::*;
    use crate::membership::values::leading::Change;

    /// Runs four pods in four zones for two hours. Returns the seconds at which a vote moved.
    fn moves(move_after: u64, is_up: impl Fn(u16, u64) -> bool, is_spare_well: bool) -> Vec<u64> {
        moves_in("abcd", move_after, is_up, is_spare_well)
    }

    fn moves_in(
        zones: &str,
        move_after: u64,
        is_up: impl Fn(u16, u64) -> bool,
        is_spare_well: bool,
    ) -> Vec<u64> {
        let (mut view, Observed { locations, .. }) = cluster(&[0, 1, 2], zones, "");
        let well = (0..3).chain(is_spare_well.then_some(3)).map(id).collect();
        let (survey, begin) = (Survey { locations, well, ..Survey::default() }, Instant::now());
        let mut steadiness = Steadiness::new(Duration::from_secs(move_after));
        let has_moved = |second: &u64| {
            view.answering = (0..4).filter(|pod| is_up(*pod, *second)).map(id).collect();
            let observed = steadiness.look(&view, &survey, begin + Duration::from_secs(*second));
            let Some((Change::Demote(voters), _)) = next_step(&view, &observed) else { return false };
            view.configs = vec![voters];
            true
        };
        (0..7_200).filter(has_moved).collect()
    }

    #[test]
    #[ignore = "slow"]
    fn a_vote_moves_after_a_minute_and_returns_after_another() {
        let is_up = |pod, second| pod != 2 || !(100..300).contains(&second);
        assert_eq!(moves(60, is_up, true), [160, 360]);
        assert_eq!(moves(12, is_up, true), [112, 312]);
        assert_eq!(moves(0, is_up, true), [0; 0], "it is turned off");
        assert_eq!(moves(60, is_up, false), [0; 0], "the spare is sick");
    }

    #[test]
    fn pods_that_restart_within_the_minute_move_no_vote() {
        assert_eq!(moves(60, |pod, second| pod == 0 || second / 59 % 4 != u64::from(pod), true), [0; 0]);
    }

    #[test]
    fn a_flapping_pod_stays_without_its_vote_until_it_has_been_steady_for_long() {
        let is_up = |pod, second| pod != 2 || second % 300 < 200 || second > 3_600;
        assert_eq!(moves(60, is_up, true), [260, 360, 560, 3_600 + 36 * 60]);
    }

    #[test]
    fn no_probation_keeps_the_quorum_in_one_zone() {
        let is_up = |pod, second| pod != 2 || second % 300 < 200 || second > 900;
        assert_eq!(moves_in("abca", 60, is_up, true), [260, 310, 560, 610, 860, 910]);
    }

    #[test]
    fn pauses_do_not_keep_a_vote_from_returning() {
        let pausing = |pause: u64, every: u64| {
            move |pod, second| {
                pod != 2 || second < 100 || second >= 300 && (second - 300) % every < every - pause
            }
        };
        assert_eq!(moves_in("abca", 60, pausing(2, 8), true), [160, 310]);
        assert_eq!(moves(60, pausing(2, 8), true), [160, 360]);
        assert_eq!(moves(60, pausing(20, 45), true), [160, 360]);
        assert_eq!(moves_in("abca", 60, pausing(10, 15), true), [160], "it crashes again and again");
    }

    #[test]
    fn an_hour_of_steadiness_clears_the_absences() {
        let is_up = |pod, second| pod != 2 || second % 4_000 >= 100;
        assert_eq!(moves(60, is_up, true), [60, 160, 4_060, 4_160]);
    }
}
