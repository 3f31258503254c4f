//! Tests of the lock check.

use std::collections::BTreeMap;

use setstone_mvcc::KeyValue;
use setstone_simulator::history::State;
use setstone_simulator::lock_check::{Holding, check};

fn held(token: i64, from: u64, to: u64) -> Holding {
    Holding { lock: "locks/a".into(), who: format!("h{token}"), token, from, to }
}

fn wrong(holdings: &[Holding]) -> Vec<String> {
    check(holdings, &BTreeMap::new())
}

#[test]
fn one_after_the_other_is_right() {
    assert_eq!(wrong(&[held(2, 0, 10), held(5, 10, 11), held(9, 30, 30)]), [] as [String; 0]);
    // The order of the list does not matter.
    assert_eq!(wrong(&[held(9, 30, 30), held(2, 0, 10), held(5, 10, 11)]), [] as [String; 0]);
    // Holdings of different locks may overlap.
    let other = Holding { lock: "locks/b".into(), ..held(3, 5, 6) };
    assert_eq!(wrong(&[held(2, 0, 10), other]), [] as [String; 0]);
}

#[test]
fn two_at_once_are_wrong_also_when_one_of_them_is_long() {
    let found = wrong(&[held(2, 0, 10), held(5, 9, 11)]);
    assert!(found.len() == 1 && found[0].starts_with("TWICE"), "{found:?}");
    let found = wrong(&[held(2, 0, 100), held(5, 20, 30), held(7, 40, 50)]);
    assert_eq!(found.iter().filter(|text| text.starts_with("TWICE")).count(), 2, "{found:?}");
}

#[test]
fn tokens_that_do_not_rise_are_wrong() {
    for token in [5, 4] {
        let found = wrong(&[held(5, 0, 10), held(token, 20, 30)]);
        assert!(found.len() == 1 && found[0].starts_with("FENCE"), "{found:?}");
    }
}

#[test]
fn a_register_that_sinks_is_wrong() {
    let state = |token: &'static str| {
        State::from([("locks/a.token".into(), KeyValue { value: token.into(), ..KeyValue::default() })])
    };
    let rises = BTreeMap::from([(1, State::new()), (2, state("2")), (3, state("2")), (4, state("10"))]);
    assert_eq!(check(&[held(2, 0, 1)], &rises), [] as [String; 0]);
    for text in ["9", "nothing"] {
        let mut sinks = rises.clone();
        sinks.insert(5, state(text));
        let found = check(&[held(2, 0, 1)], &sinks);
        assert!(found.len() == 1 && found[0].starts_with("FENCE"), "{found:?}");
    }
}
