#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use super::super::plan::next_step;
use super::super::survival::tests::locations;
use super::*;
use crate::identity::OrdinalRange;
use crate::membership::values::facts::Desired;
use crate::membership::values::leading::Rules;
use crate::mvcc::cluster::{Added, Admission, ByHand};

pub(in crate::membership) fn id(ordinal: u16) -> NodeId {
    NodeId::new(ordinal, 1)
}

fn ids(ordinals: &[u16]) -> BTreeSet<NodeId> {
    ordinals.iter().copied().map(id).collect()
}

/// Returns a steady pod for each of `zones`. The first voter leads.
pub(in crate::membership) fn cluster(voters: &[u16], zones: &str, nodes: &str) -> (Leading, Observed) {
    let size = u16::try_from(zones.len()).unwrap();
    let all: BTreeSet<NodeId> = (0..size).map(id).collect();
    let view = Leading {
        id: id(voters[0]),
        configs: vec![ids(voters)],
        committed: true,
        members: all.clone(),
        answering: all.clone(),
        caught_up: all.clone(),
        admissions: all
            .iter()
            .map(|id| (id.ordinal(), Admission { id: *id, ..Admission::default() }))
            .collect(),
        desired: Desired::Known(OrdinalRange { start: 0, size }),
        max_voters: 5,
        ..Leading::default()
    };
    (view, Observed { steady: all, locations: locations(zones, nodes), ..Observed::default() })
}

/// Returns four pods, of which voter 2 has long been silent.
fn with_silent_voter() -> (Leading, Observed) {
    let (mut view, mut observed) = cluster(&[0, 1, 2], "abca", "1234");
    view.answering.remove(&id(2));
    observed.steady.remove(&id(2));
    observed.silent.insert(id(2));
    (view, observed)
}

fn change((view, observed): &(Leading, Observed)) -> Option<Change> {
    next_step(view, observed).map(|(change, _)| change)
}

#[test]
fn zones_weigh_more_than_nodes_and_nodes_more_than_ordinals() {
    for (voters, zones, nodes, expected, reason) in [
        (
            &[0, 2, 3][..],
            "abca",
            "1234",
            &[0, 1, 2][..],
            "1#1 votes in place of 3#1, which is a spare now: one zone had 2",
        ),
        (&[0, 1, 2], "aabc", "1233", &[0, 2, 3], "one zone had 2 votes"),
        (&[0, 1, 2], "????", "1123", &[0, 2, 3], "one node had 2 votes"),
        (&[0, 1, 3], "????", "????", &[0, 1, 2], "lowest ordinals"),
        (&[0, 1, 2, 3, 4], "aaabbcc", "1234567", &[0, 1, 3, 4, 5], "one zone had 3 votes"),
        (&[0, 2, 3], "ab?a", "12?4", &[0, 1, 2], "one zone had 2 votes"),
        (&[0, 2, 3], "a?ca", "1?34", &[0, 1, 2], "one zone had 2 votes"),
        (&[0, 2, 3], "abc?", "123?", &[0, 1, 2], "its zone is unknown"),
        (&[2, 0, 3], "?bca", "????", &[1, 2, 3], "its zone is unknown"),
        (&[0, 2, 3], "a???", "????", &[0, 1, 2], "lowest ordinals"),
    ] {
        let (view, observed) = cluster(voters, zones, nodes);
        let (change, text) = next_step(&view, &observed).unwrap();
        assert_eq!(change, Change::Demote(ids(expected)), "{zones} {nodes}");
        assert!(text.as_ref().unwrap().contains(reason), "{text:?}");
        assert_eq!(self::change(&cluster(expected, zones, nodes)), None, "{zones} {nodes}");
    }
}

#[test]
fn no_vote_moves_on_the_guess_that_an_unknown_location_is_safe_or_crowded() {
    for (voters, zones, nodes) in
        [([0, 1, 3], "ab?c", "1234"), ([0, 1, 3], "abcc", "12?4"), ([0, 1, 2], "??ca", "1234")]
    {
        assert_eq!(change(&cluster(&voters, zones, nodes)), None, "{zones} {nodes}");
    }
}

#[test]
fn silence_weighs_more_than_zones_and_needs_neither_locations_nor_the_end_of_a_probation() {
    let (view, mut observed) = with_silent_voter();
    for zones in ["abca", "ab??"] {
        observed.locations = locations(zones, "");
        observed.on_probation.insert(id(3));
        assert_eq!(change(&(view.clone(), observed.clone())), Some(Change::Demote(ids(&[0, 1, 3]))));
    }
}

#[test]
fn each_condition_holds_back_the_exchange_of_a_silent_voter() {
    type Spoil = fn(&mut Leading, &mut Observed);
    let spoilers: [(&str, Spoil); 9] = [
        ("silent for a moment", |_, observed| observed.silent.clear()),
        ("the spare is not steady", |_, observed| observed.steady.retain(|is| *is != id(3))),
        ("the spare lags", |view, _| view.caught_up.retain(|is| *is != id(3))),
        ("no fit majority before", |view, _| view.caught_up.retain(|is| *is != id(1))),
        ("another change", |view, _| view.committed = false),
        ("unknown size", |view, _| view.desired = Desired::Unknown(String::new())),
        ("size 0", |view, _| view.desired = Desired::Known(OrdinalRange { start: 0, size: 0 })),
        ("the spare leaves", |view, _| view.desired = Desired::Known(OrdinalRange { start: 0, size: 3 })),
        ("a learner by hand", |view, _| {
            view.rules = Some(Rules { strict: true, max_learners: 1 });
            view.by_hand.insert(3, ByHand::Added(Added { learner: true, peer_urls: Vec::new() }));
        }),
    ];
    for (what, spoil) in spoilers {
        let (mut view, mut observed) = with_silent_voter();
        spoil(&mut view, &mut observed);
        assert_eq!(change(&(view, observed)), None, "{what}");
    }
}

#[test]
fn a_voter_that_answers_stays_while_another_is_unsteady_or_the_spare_is_on_probation() {
    let (view, observed) = cluster(&[0, 2, 3], "abca", "");
    assert_eq!(change(&(view.clone(), Observed { steady: ids(&[0, 1, 3]), ..observed.clone() })), None);
    let (view, observed) = cluster(&[0, 2, 3], "abcd", "");
    assert_eq!(change(&(view, Observed { on_probation: ids(&[1]), ..observed })), None);
}

#[test]
fn a_leader_hands_over_before_it_loses_its_vote() {
    assert_eq!(change(&cluster(&[3, 0, 2], "abca", "")), Some(Change::HandOver(ids(&[0, 2]))));
    let (view, observed) = cluster(&[1], "??", "");
    assert_eq!(change(&(Leading { max_voters: 1, ..view }, observed)), None);
}

#[test]
fn the_fourth_founder_becomes_a_spare_and_a_promoted_fourth_does_not() {
    let (view, observed) = cluster(&[0, 1, 2, 3], "????", "");
    assert_eq!(change(&(view.clone(), observed.clone())), None);
    let founded = (view, Observed { is_first_membership: true, ..observed });
    assert_eq!(change(&founded), Some(Change::Demote(ids(&[0, 1, 2]))));
}
