//! Tests of the lease check.

use std::collections::{BTreeMap, BTreeSet};

use setstone_mvcc::KeyValue;
use setstone_simulator::history::State;
use setstone_simulator::leases::{End, Ledger};

const END: End = End { index: 9, revision: 5, moved: true, expired: true };

fn wrong(ledger: &Ledger) -> Vec<String> {
    ledger.check(&BTreeMap::new())
}

#[test]
fn a_promise_counts_from_the_question_whatever_comes_first() {
    for order in [false, true] {
        for (at, broken) in [(2_999, true), (3_000, false)] {
            let mut ledger = Ledger::default();
            ledger.promised(7, 0, 2);
            if order {
                ledger.promised(7, 1_000, 2);
                ledger.ended(7, END, at);
            } else {
                ledger.ended(7, END, at);
                ledger.promised(7, 1_000, 2);
            }
            assert_eq!(wrong(&ledger).iter().any(|text| text.starts_with("EARLY")), broken, "{at}");
        }
    }
    let mut ledger = Ledger::default();
    ledger.promised(7, 0, 2);
    ledger.ended(7, End { expired: false, ..END }, 1);
    assert_eq!(wrong(&ledger), [] as [String; 0], "a client may end it when it likes");
}

#[test]
fn a_store_that_follows_another_one_decides_about_no_lease() {
    let mut ledger = Ledger::default();
    ledger.follows(true);
    ledger.ended(7, End { expired: false, ..END }, 1);
    assert_eq!(wrong(&ledger), [] as [String; 0], "the other store has ended it");
    ledger.ended(8, END, 1);
    ledger.promised(9, 1, 2);
    assert_eq!(wrong(&ledger).len(), 2);
    ledger.follows(false);
    ledger.ended(10, END, 1);
    assert_eq!(wrong(&ledger).len(), 2);
}

#[test]
fn it_ends_once_and_everywhere_alike() {
    let mut ledger = Ledger::default();
    ledger.said_to_be_gone(7);
    assert_eq!(wrong(&ledger).len(), 1);
    let mut ledger = Ledger::default();
    ledger.ended(7, END, 1);
    ledger.ended(7, END, 9);
    ledger.said_to_be_gone(7);
    assert_eq!(wrong(&ledger), [] as [String; 0]);
    assert_eq!(ledger.revisions(), BTreeMap::from([(5, BTreeSet::from([7]))]));
    ledger.ended(7, End { revision: 6, ..END }, 10);
    assert_eq!(wrong(&ledger).len(), 1);
}

#[test]
fn no_key_hangs_on_a_lease_that_is_gone() {
    let mut ledger = Ledger::default();
    ledger.ended(7, END, 1);
    let state = |lease| State::from([("k".into(), KeyValue { lease, ..KeyValue::default() })]);
    assert_eq!(ledger.check(&BTreeMap::from([(4, state(7)), (5, state(8))])), [] as [String; 0]);
    assert_eq!(ledger.check(&BTreeMap::from([(5, state(7))])).len(), 1);
}
