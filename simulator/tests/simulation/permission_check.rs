//! Tests of the permission check, while rights change.

use std::collections::BTreeMap;

use setstone_mvcc::KeyValue;
use setstone_simulator::history::State;
use setstone_simulator::permission_check::{Attempt, Came, Needs, Round, check};

fn attempt(needs: Needs, asked: u64, came: Came) -> Attempt {
    let (key, value) = ("auth/1".into(), "u1.1".into());
    Attempt { key, needs, value, asked, answered: asked + 2, came }
}

fn round(attempts: Vec<Attempt>) -> Round {
    Round {
        user: "u1".into(),
        key: "auth/1".into(),
        reads: false,
        writes: true,
        given: (10, 20),
        taken: Some((50, Some(60))),
        attempts,
    }
}

fn wrong(needs: Needs, asked: u64, came: Came, held: &[(i64, &'static str)]) -> String {
    let state = |value: &'static str| {
        State::from([("auth/1".into(), KeyValue { value: value.into(), ..KeyValue::default() })])
    };
    let states = held.iter().map(|(revision, value)| (*revision, state(value))).collect();
    check(&[round(vec![attempt(needs, asked, came)])], &states).concat()
}

#[test]
fn what_may_be_is_not_reported() {
    for (asked, came) in [
        // While a right is granted or revoked, both outcomes are allowed.
        (15, Came::Done(7)),
        (15, Came::Denied),
        (30, Came::Done(7)),
        (49, Came::Denied),
        (55, Came::Done(7)),
        (59, Came::Done(7)),
        (70, Came::Denied),
        (5, Came::Denied),
        (30, Came::Else),
        (70, Came::Else),
    ] {
        let held: &[_] = if came == Came::Denied { &[] } else { &[(7, "u1.1")] };
        assert_eq!(wrong(Needs::Write, asked, came, held), "", "{asked} {came:?}");
    }
    assert_eq!(wrong(Needs::Read, 30, Came::Denied, &[]), "");
    // The state at this revision is unknown.
    assert_eq!(wrong(Needs::Write, 30, Came::Done(7), &[]), "");
}

#[test]
fn what_must_not_be_is_reported() {
    for (needs, asked, came, held, what) in [
        (Needs::Write, 61, Came::Done(7), vec![(7, "u1.1")], "REVOKED"),
        (Needs::Write, 5, Came::Done(7), vec![(7, "u1.1")], "FORBIDDEN"),
        (Needs::Read, 30, Came::Done(7), vec![], "FORBIDDEN"),
        (Needs::Write, 21, Came::Denied, vec![], "DENIED"),
        (Needs::Write, 70, Came::Denied, vec![(9, "u1.1")], "it happened"),
        (Needs::Write, 30, Came::Done(7), vec![(7, "u1.0")], "LOST"),
    ] {
        let found = wrong(needs, asked, came, &held);
        assert!(found.contains(what), "{needs:?} {asked} {came:?}: {found:?}");
    }
    let elsewhere = Attempt { key: "k0".into(), ..attempt(Needs::Write, 30, Came::Done(7)) };
    assert!(check(&[round(vec![elsewhere])], &BTreeMap::new()).concat().contains("FORBIDDEN"));
}
