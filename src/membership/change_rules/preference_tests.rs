use super::super::exchange::tests::{cluster, id};
use super::super::steadiness::Steadiness;
use super::*;
use crate::identity::OrdinalRange;
use crate::limits;
use crate::membership::values::facts::Desired;

/// What the leader sees in one second.
#[derive(Clone)]
struct Seen {
    view: Leading,
    survey: Survey,
    term: u64,
}

/// Runs voters in the zones a, b and c for half an hour. The first leads, and its hand-overs fail. Returns their seconds.
fn attempts(preferred: &str, change: impl Fn(&mut Seen, u64)) -> Vec<u64> {
    let (view, Observed { locations, steady, .. }) = cluster(&[0, 1, 2], "abc", "");
    let usual = Seen {
        view,
        survey: Survey { locations, well: steady, self_preferred: [id(2)].into(), ..Survey::default() },
        term: 1,
    };
    let mut preference =
        LeaderPreference::new(preferred.chars().map(String::from).collect(), Duration::from_mins(10));
    let (mut steadiness, begin) = (Steadiness::new(limits::MOVE_VOTE_AFTER), Instant::now());
    let is_due = |second: &u64| {
        let (mut seen, now) = (usual.clone(), begin + Duration::from_secs(*second));
        change(&mut seen, *second);
        let observed = steadiness.look(&seen.view, &seen.survey, now);
        preference.look(&seen.view, &seen.survey, seen.term, now);
        let Some((due, _)) = preference.take_due(&seen.view, &observed, now) else { return false };
        assert_eq!(due, Change::HandOver([id(2)].into()));
        true
    };
    (0..1_800).filter(is_due).collect()
}

#[test]
fn ten_minutes_pass_after_each_election_and_each_failed_attempt() {
    assert_eq!(attempts("c", |_, _| ()), [600, 1_201]);
    assert_eq!(attempts("c", |seen, second| seen.term += u64::from(second >= 599)), [1_199]);
}

#[test]
fn the_leader_stays_only_while_the_successor_reaches_fewer_voters() {
    for (broken, first) in
        [(&[(2, 1)][..], 700), (&[(1, 2)], 700), (&[(1, 2), (1, 0)], 600), (&[(2, 3)], 600)]
    {
        let change =
            |seen: &mut Seen, second| seen.survey.broken_links.extend(broken.iter().filter(|_| second < 700));
        assert_eq!(attempts("c", change)[0], first, "{broken:?}");
    }
}

#[test]
fn both_settings_must_prefer_the_successor_and_a_preferred_leader_stays() {
    for (preferred, moves) in
        [("", false), ("x", false), ("b", false), ("ca", false), ("bc", true), ("xcc", true)]
    {
        assert_eq!(!attempts(preferred, |_, _| ()).is_empty(), moves, "{preferred}");
    }
}

#[test]
fn no_hand_over_is_due_while_the_successor_or_the_membership_is_in_doubt() {
    type Case = (&'static str, fn(&mut Seen));
    let cases: [Case; 14] = [
        ("older version", |seen| seen.survey.self_preferred.clear()),
        ("unknown zone", |seen| seen.survey.locations.retain(|at, _| *at != 2)),
        ("leader in an unknown zone", |seen| seen.survey.locations.retain(|at, _| *at != 0)),
        ("stopping or sick", |seen| seen.survey.well.retain(|it| *it != id(2))),
        ("silent", |seen| seen.view.answering.retain(|it| *it != id(2))),
        ("lagging", |seen| seen.view.caught_up.retain(|it| *it != id(2))),
        ("spare", |seen| seen.view.configs = vec![[id(0), id(1)].into()]),
        ("retiring", |seen| seen.view.leaving = [id(2)].into()),
        ("dismissed", |seen| seen.view.by_hand = [(2, ByHand::Dismissed)].into()),
        ("replaced", |seen| seen.view.admissions.entry(2).or_default().id = NodeId::new(2, 2)),
        ("scaled away", |seen| seen.view.desired = Desired::Known(OrdinalRange { start: 0, size: 2 })),
        ("unknown size", |seen| seen.view.desired = Desired::Unknown("no answer".into())),
        ("uncommitted", |seen| seen.view.committed = false),
        ("joint", |seen| seen.view.configs.push([id(0), id(2)].into())),
    ];
    for (name, change) in cases {
        let at_the_last_moment = |seen: &mut Seen, second: u64| {
            if second >= 600 {
                change(seen);
            }
        };
        assert_eq!(attempts("c", at_the_last_moment), [0; 0], "{name}");
    }
}

#[test]
fn a_flapping_member_leads_ten_minutes_after_its_last_silence() {
    let flaps = |seen: &mut Seen, second: u64| {
        seen.view.answering.retain(|it| *it != id(2) || ![500, 1_000].contains(&second));
    };
    assert_eq!(attempts("c", flaps), [1_601]);
}
