//! Tests of the store that a simulated cluster follows.

use std::collections::BTreeSet;

use setstone_simulator::history::{Action, Answer, Operation, Outcome};
use setstone_simulator::origin::{CALLER, Origin, accepted};
use setstone_simulator::world::Dice;

#[test]
fn its_messages_hold_complete_revisions_with_their_leases() {
    let mut origin = Origin::new(Dice::new(1), 3);
    let mut kinds = BTreeSet::new();
    for _ in 0..200 {
        kinds.insert(format!("{:?}", std::mem::discriminant(&origin.write().0)));
    }
    assert_eq!(kinds.len(), 4, "puts with and without a lease, of two keys, and deletions");
    let all = origin.after(1, 200).items.len();
    let parts: usize = (0..20).map(|part| origin.after(1 + part * 10, 10).items.len()).sum();
    assert_eq!(parts, all);
    assert!(origin.after(201, 5).items.is_empty());
    let leases: BTreeSet<i64> = origin.leases().into_keys().collect();
    assert_eq!(origin.compare_leases(&leases), None);
    let more = leases.iter().copied().chain([7]).collect();
    assert_eq!(origin.compare_leases(&more).unwrap().ended_leases, [7]);
}

#[test]
fn only_the_followed_store_may_write() {
    let outcome = Outcome::Done { revision: 2, answer: Answer::Previous(None) };
    let put = |caller: &str, outcome: &Outcome| Operation {
        caller: caller.into(),
        action: Action::Put("k".into(), "v".into()),
        invoked: 1,
        returned: Some(2),
        outcome: outcome.clone(),
    };
    assert_eq!(accepted(&[put(CALLER, &outcome), put("c0@1", &Outcome::Refused)]), [] as [String; 0]);
    assert_eq!(accepted(&[put("c0@1", &outcome)]).len(), 1);
}
