//! The transactions of queues, against the state machine.

use super::Store;
use crate::command::OperationResult;
use crate::command::{Command, Outcome, Txn, TxnResult};
use crate::lease::LeaseCommand;
use crate::queue::{Joined, Place, Standing, all};

/// A store with these leases.
fn store(leases: &[i64]) -> Store {
    let mut store = Store::default();
    for id in leases {
        store.one(Command::Lease(LeaseCommand::Grant { id: *id, ttl: 9 })).unwrap();
    }
    store
}

fn run(store: &mut Store, txn: Txn) -> TxnResult {
    match store.one(Command::Txn(txn)).unwrap().outcome {
        Outcome::Txn(result) => result,
        other => panic!("{other:?}"),
    }
}

fn join(store: &mut Store, place: &Place) -> Joined {
    let result = run(store, place.join("v".into()));
    place.joined(&result).unwrap()
}

fn standing(store: &mut Store, place: &Place, created: i64) -> Standing {
    let result = run(store, place.look(created));
    place.standing(created, &result).unwrap()
}

#[test]
fn keys_have_etcds_names() {
    for (name, lease, key) in
        [("L", 0x7413, "L/7413"), ("a/b", 1, "a/b/1"), ("neg", -77, "neg/-4d"), ("", 255, "/ff")]
    {
        assert_eq!(Place::new(name.as_bytes(), lease).key(), key);
    }
    assert_eq!(Place::new(b"m", i64::MIN).key(), "m/-8000000000000000");
    assert_eq!(all(b"a"), ("a/".into(), "a0".into()));
}

#[test]
fn each_waits_for_the_one_before_it_and_nobody_else() {
    let mut store = store(&[1, 2, 3]);
    let places: Vec<Place> = (1..=3).map(|lease| Place::new(b"q", lease)).collect();
    let joined: Vec<Joined> = places.iter().map(|place| join(&mut store, place)).collect();
    assert_eq!(joined.iter().map(|joined| joined.is_first).collect::<Vec<_>>(), [true, false, false]);
    assert!(joined[0].created < joined[1].created && joined[1].created < joined[2].created);
    let stand = |store: &mut Store, at: usize| standing(store, &places[at], joined[at].created);
    assert_eq!(stand(&mut store, 0), Standing::First);
    assert_eq!(stand(&mut store, 1), Standing::Behind("q/1".into()));
    assert_eq!(stand(&mut store, 2), Standing::Behind("q/2".into()));
    // One in the middle leaves: the key behind it now follows the key before it.
    assert!(run(&mut store, places[1].leave(joined[1].created)).succeeded);
    assert_eq!(stand(&mut store, 2), Standing::Behind("q/1".into()));
    assert_eq!(stand(&mut store, 1), Standing::Gone);
    store.one(Command::Lease(LeaseCommand::Revoke { id: 1 })).unwrap();
    assert_eq!(stand(&mut store, 2), Standing::First);
}

#[test]
fn the_same_lease_joins_once_and_another_queue_is_another_one() {
    let mut store = store(&[1, 2]);
    let place = Place::new(b"q", 1);
    let first = join(&mut store, &place);
    assert_eq!(first.found, None);
    let again = join(&mut store, &place);
    assert_eq!(again, Joined { found: Some("v".into()), ..first });
    // A name with the same beginning.
    assert!(join(&mut store, &Place::new(b"q2", 2)).is_first);
    assert!(join(&mut store, &Place::new(b"q/1", 2)).is_first);
}

#[test]
fn what_was_created_again_is_somebody_elses() {
    let mut store = store(&[1]);
    let place = Place::new(b"q", 1);
    let old = join(&mut store, &place).created;
    assert!(run(&mut store, place.leave(old)).succeeded);
    let new = join(&mut store, &place).created;
    assert!(!run(&mut store, place.leave(old)).succeeded);
    assert!(!run(&mut store, place.rewrite(old, "x".into())).succeeded);
    assert_eq!(standing(&mut store, &place, old), Standing::Gone);
    assert!(run(&mut store, place.rewrite(new, "x".into())).succeeded);
    assert_eq!(standing(&mut store, &place, new), Standing::First);
}

#[test]
fn an_answer_to_something_else_is_none() {
    let place = Place::new(b"q", 1);
    let result = TxnResult { succeeded: true, revision: 1, outcomes: vec![OperationResult::Put(None)] };
    assert_eq!(place.joined(&result), None);
    assert_eq!(place.standing(1, &result), None);
}
