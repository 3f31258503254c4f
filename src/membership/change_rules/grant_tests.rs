//! Which requests are granted, and as which change.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use super::*;
use crate::identity::OrdinalRange;
use crate::membership::ports::wire;
use crate::membership::values::facts::Desired;
use crate::membership::values::leading::Rules;
use crate::mvcc::cluster::Admission;
use crate::proto::peer::change_response;

fn id(ordinal: u16) -> NodeId {
    NodeId::new(ordinal, 1)
}

fn ids<const N: usize>(ordinals: [u16; N]) -> BTreeSet<NodeId> {
    ordinals.into_iter().map(id).collect()
}

/// The view of leader 0 with these voters and learners, all fit.
fn leading<const V: usize, const L: usize>(voters: [u16; V], learners: [u16; L]) -> Leading {
    let members: BTreeSet<NodeId> = ids(voters).union(&ids(learners)).copied().collect();
    let admissions: BTreeMap<_, _> =
        members.iter().map(|id| (id.ordinal(), Admission { id: *id, ..Admission::default() })).collect();
    Leading {
        id: id(0),
        configs: vec![ids(voters)],
        answering: members.clone(),
        caught_up: members.clone(),
        members,
        committed: true,
        admissions,
        desired: Desired::Known(OrdinalRange { start: 0, size: 4 }),
        max_voters: 5,
        ..Leading::default()
    }
}

fn granted(view: &Leading, requested: &RequestedChange) -> Change {
    match grant(view, requested) {
        Ok(Granted::Next(change)) => change,
        other => panic!("{requested:?}: {other:?}"),
    }
}

fn refused(view: &Leading, requested: &RequestedChange) -> ChangeRefusal {
    grant(view, requested).unwrap_err()
}

#[test]
fn a_voter_that_goes_gives_its_place_to_a_spare() {
    let view = leading([0, 1, 2], [3]);
    assert_eq!(granted(&view, &RequestedChange::Remove(id(2))), Change::Voters(ids([0, 1, 3])));
    let view = leading([0, 1, 2], []);
    assert_eq!(granted(&view, &RequestedChange::Remove(id(2))), Change::Voters(ids([0, 1])));
    let view = leading([0, 1, 2], [3]);
    assert_eq!(granted(&view, &RequestedChange::Remove(id(3))), Change::Remove(ids([3])));
}

#[test]
fn a_leader_hands_over_before_it_goes_and_the_last_voter_stays() {
    let mut view = leading([0, 1, 2, 3], []);
    view.caught_up.remove(&id(2));
    assert_eq!(granted(&view, &RequestedChange::Remove(id(0))), Change::HandOver(ids([1, 3])));
    assert_eq!(refused(&leading([0], []), &RequestedChange::Remove(id(0))), ChangeRefusal::TooFew);
}

#[test]
fn nothing_is_granted_that_those_who_are_left_could_not_commit() {
    let mut view = leading([0, 1, 2], []);
    view.answering.remove(&id(1));
    assert_eq!(refused(&view, &RequestedChange::Remove(id(2))), ChangeRefusal::TooFew);
    assert_eq!(
        granted(&view, &RequestedChange::Remove(id(1))),
        Change::Voters(ids([0, 2])),
        "the one that is away may go"
    );
    view.committed = false;
    assert!(matches!(refused(&view, &RequestedChange::Remove(id(1))), ChangeRefusal::NotCommitted(_)));
    let mut joint = leading([0, 1], []);
    joint.configs.push(ids([0]));
    assert!(matches!(refused(&joint, &RequestedChange::Remove(id(1))), ChangeRefusal::NotCommitted(_)));
}

#[test]
fn whoever_has_caught_up_may_vote_within_the_rules_of_the_size() {
    let view = leading([0, 1, 2], [3]);
    assert_eq!(granted(&view, &RequestedChange::Promote(id(3))), Change::Demote(ids([0, 1, 2, 3])));
    assert_eq!(refused(&view, &RequestedChange::Promote(id(2))), ChangeRefusal::NotLearner);
    assert_eq!(refused(&view, &RequestedChange::Promote(id(9))), ChangeRefusal::NotMember);
    let mut lags = view.clone();
    lags.caught_up.remove(&id(3));
    assert_eq!(refused(&lags, &RequestedChange::Promote(id(3))), ChangeRefusal::NotCaughtUp);
    let against = |view: &Leading, id| match refused(view, &RequestedChange::Promote(id)) {
        ChangeRefusal::Against(text) => text,
        other => panic!("{other:?}"),
    };
    let outside = Leading { desired: Desired::Known(OrdinalRange { start: 0, size: 3 }), ..view.clone() };
    assert!(against(&outside, id(3)).contains("outside"));
    let full = Leading { max_voters: 3, ..view.clone() };
    assert!(against(&full, id(3)).contains("no more may"));
    let mut successor = leading([0, 1, 2], []);
    let newer = NodeId::new(2, 40);
    successor.members.insert(newer);
    assert!(against(&successor, newer).contains("older disk"));
}

#[test]
fn a_refusal_is_the_same_on_both_sides_of_the_wire() {
    for refusal in [
        ChangeRefusal::NotMember,
        ChangeRefusal::NotLearner,
        ChangeRefusal::NotCaughtUp,
        ChangeRefusal::TooFew,
        ChangeRefusal::Against("a rule".into()),
        ChangeRefusal::UrlTaken,
        ChangeRefusal::TooManyLearners,
        ChangeRefusal::Unhealthy,
        ChangeRefusal::Unknown("late".into()),
    ] {
        match wire::to_change_outcome(Err(refusal.clone())) {
            change_response::Outcome::Refused(wire) => assert_eq!(wire::from_refusal(wire), refusal),
            other => panic!("{other:?}"),
        }
    }
}

/// `MemberRemove` of a leader outside a `StatefulSet` dismisses its ordinal first. When leadership has moved,
/// the next leader has not heard from any follower yet.
#[test]
fn a_removal_that_is_decided_is_never_refused() {
    let mut view = leading([0, 1, 2], []);
    view.desired = Desired::NotUsed;
    view.rules = Some(Rules { strict: true, max_learners: 1 });
    view.answering = ids([0]);
    assert!(matches!(
        refused(&view, &RequestedChange::Remove(id(1))),
        ChangeRefusal::TooFew | ChangeRefusal::Unhealthy
    ));
    view.by_hand.insert(1, ByHand::Dismissed);
    assert!(matches!(refused(&view, &RequestedChange::Remove(id(1))), ChangeRefusal::NotCommitted(_)));
    view.answering = ids([0, 1, 2]);
    assert_eq!(granted(&view, &RequestedChange::Remove(id(1))), Change::Voters(ids([0, 2])));
}

#[test]
fn a_pod_publishes_its_addresses_and_a_client_cannot_change_them() {
    use crate::identity::Member;
    let at = |ordinal, address: &str| Member {
        node_id: id(ordinal),
        peer_address: address.into(),
        ..Member::default()
    };
    let view =
        Leading { described: [(id(0), at(0, "a:1")), (id(1), at(1, "b:1"))].into(), ..leading([0, 1], []) };
    // The two members have exchanged their addresses.
    let update =
        |published| RequestedChange::Update(Update { id: id(1), peer_urls: vec!["a:1".into()], published });
    assert!(matches!(grant(&view, &update(None)), Err(ChangeRefusal::Against(_))));
    let (name, client_urls) = ("s-1".to_owned(), vec!["https://a:2".to_owned()]);
    let published = update(Some((name.clone(), client_urls.clone())));
    assert_eq!(granted(&view, &published), Change::Describe(Member { name, client_urls, ..at(1, "a:1") }));
}
