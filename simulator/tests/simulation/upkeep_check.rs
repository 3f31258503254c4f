//! Tests of the maintenance check.

use setstone_simulator::history::{Action, Answer, Operation, Outcome};
use setstone_simulator::upkeep_check::Book;

fn put(revision: i64) -> Operation {
    Operation {
        caller: "c0@0".into(),
        action: Action::Put("k".into(), "v".into()),
        invoked: 1,
        returned: Some(2),
        outcome: Outcome::Done { revision, answer: Answer::Previous(None) },
    }
}

#[test]
fn what_is_to_be_kept_is_kept() {
    for (now, wrong) in [(3_000, 1), (4_000, 0)] {
        let mut book = Book::default();
        book.stored(1, 3, false, 1_000);
        book.stored(2, 5, false, 2_000);
        // Another member applies the same entry later.
        book.stored(1, 3, false, 2_500);
        book.compacts(5, 2_000, now, 7);
        assert_eq!(book.wrong().len(), wrong, "{now}");
        assert_eq!(book.newest_compacted(), Some(5));
        assert_eq!(book.compactions().next().map(|operation| operation.invoked), Some(7));
    }
    let mut book = Book::default();
    book.stored(1, 3, false, 1_000);
    book.stored(2, 5, false, 2_000);
    book.compacts(3, 2_000, 3_000, 7);
    assert_eq!(book.wrong(), [] as [String; 0], "its own age counts, not that of the newest");
    // A recovery makes a billion revisions. They must share one record, or the test would not end.
    book.stored(3, 1_000_000_005, false, 4_000);
    book.compacts(999_999_999, 2_000, 5_000, 8);
    assert_eq!(book.wrong().len(), 1);
}

#[test]
fn the_changes_of_a_backup_are_old() {
    let mut book = Book::default();
    book.starts_at(9);
    book.stored(8, 10, false, 1_000);
    book.compacts(9, 2_000, 2_500, 7);
    assert_eq!(book.wrong(), [] as [String; 0]);
    book.compacts(10, 2_000, 2_500, 7);
    assert_eq!(book.wrong().len(), 1);
}

#[test]
fn nothing_makes_the_store_grow_while_the_alarm_is_raised() {
    let mut book = Book::default();
    book.stored(1, 3, false, 0);
    // The entry holds two puts before it raises the alarm.
    book.stored(2, 5, true, 0);
    // Deletes are still allowed.
    book.stored(3, 7, true, 0);
    // The entry holds a put after it disarms the alarm.
    book.stored(4, 8, false, 0);
    assert!(!book.is_closed());
    for (revision, wrong) in [(3, 0), (5, 0), (6, 1), (7, 1), (8, 0)] {
        assert_eq!(book.check(&[put(revision)]).len(), wrong, "{revision}");
    }
    let delete = Operation { action: Action::Delete("k".into()), ..put(6) };
    assert_eq!(book.check(&[delete]), [] as [String; 0]);
    book.stored(5, 9, true, 0);
    assert!(book.is_closed());
    assert_eq!(book.check(&[put(9)]).len() + book.check(&[put(10)]).len(), 1);
}
