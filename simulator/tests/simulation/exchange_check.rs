//! Tests of the rules of a restore under load.

use setstone::client::{WatchEvent, Watched};
use setstone_mvcc::{EventKind, KeyValue};
use setstone_simulator::exchange_check::{Call, Deed, End, MARK, check};
use setstone_simulator::history::State;

/// Revision at which the only restore replaces the content.
const JUMP: i64 = 100;

/// Returns a pair that was created at revision 2.
fn pair(key: &'static str, value: &'static str, revision: i64, version: i64) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: value.into(),
        create_revision: 2,
        mod_revision: revision,
        version,
        lease: 0,
    }
}

fn state(pairs: &[KeyValue]) -> State {
    pairs.iter().map(|kv| (kv.key.clone(), kv.clone())).collect()
}

/// Returns a call that begins and ends after all with a lower number.
fn call(number: u64, deed: Deed, end: End) -> Call {
    Call { who: "x0@0".into(), deed, invoked: 2 * number, returned: 2 * number + 1, end }
}

fn put(key: &'static str, value: &'static str) -> Deed {
    Deed::Put(key.into(), value.into())
}

fn read(pairs: &[KeyValue]) -> Deed {
    Deed::Read { is_local: false, state: state(pairs) }
}

/// A backup of `x0`, and what clients see correctly: a put before the restore, the restore, a put, and a read.
fn correct() -> (State, Vec<Call>) {
    let mark = pair(MARK, "1", JUMP, 1);
    let calls = vec![
        call(1, put("x1", "early"), End::At(10)),
        call(2, Deed::Restore(1), End::At(JUMP)),
        call(3, read(&[pair("x0", "saved", JUMP, 2), mark.clone()]), End::At(JUMP)),
        call(4, put("x0", "late"), End::At(JUMP + 1)),
        call(5, read(&[pair("x0", "late", JUMP + 1, 3), mark]), End::At(JUMP + 1)),
    ];
    (state(&[pair("x0", "saved", 2, 1)]), calls)
}

#[test]
fn each_broken_rule_is_reported() {
    let (backup, calls) = correct();
    assert_eq!(check(&backup, &calls, &[]), [] as [String; 0]);
    let mark = || pair(MARK, "1", JUMP, 1);
    let (saved, late) = (|| pair("x0", "saved", JUMP, 2), || pair("x0", "late", JUMP + 1, 3));
    for (place, wrong, expected) in [
        (1, call(2, Deed::Restore(1), End::Refused), "was refused or canceled, and changed"),
        (1, call(2, Deed::Restore(1), End::At(JUMP - 1)), "saw restore 1 at revision 100"),
        (2, call(3, read(&[mark()]), End::At(JUMP)), "did not see"),
        (2, call(3, read(&[pair("x0", "saved", 2, 1)]), End::At(JUMP)), "saw the content of 0"),
        (2, call(3, read(&[saved(), pair("x1", "early", 10, 1), mark()]), End::At(JUMP)), "no client wrote"),
        (3, call(4, put("x0", "late"), End::At(50)), "BACK: "),
        (3, call(4, put("x0", "late"), End::Refused), "no client wrote"),
        (3, call(4, put("x2", "late"), End::At(JUMP + 1)), "did not see b\"x2\""),
        (4, call(5, read(&[saved(), mark()]), End::At(JUMP + 1)), "was acknowledged at 101"),
        (4, call(5, read(&[late(), mark()]), End::At(JUMP - 1)), "BACK: "),
    ] {
        let mut calls = calls.clone();
        calls[place] = wrong;
        let found = check(&backup, &calls, &[]);
        assert!(found.iter().any(|wrong| wrong.contains(expected)), "{expected}: {found:?}");
    }
    // A restore of unknown outcome may have happened, and a local read may be old.
    let mut calls = calls;
    calls[1].end = End::Unknown;
    calls.push(call(6, Deed::Read { is_local: true, state: backup.clone() }, End::At(9)));
    assert_eq!(check(&backup, &calls, &[]), [] as [String; 0]);
}

#[test]
fn a_watch_ends_at_a_restore() {
    let (backup, calls) = correct();
    let event = |key, value, revision| {
        let kv = pair(key, value, revision, 1);
        Watched::Events(vec![WatchEvent { kind: EventKind::Put, kv, previous: None }])
    };
    let early = || event("x1", "early", 10);
    let late = || event("x0", "late", JUMP + 1);
    for (items, expected) in [
        (vec![Watched::Began(5), early(), Watched::Progress(12), Watched::Compacted(JUMP)], None),
        (vec![Watched::Began(JUMP), late(), Watched::Progress(JUMP + 1)], None),
        (vec![Watched::Began(5), Watched::Progress(12)], Some("did not see")),
        (vec![Watched::Began(5), early(), early()], Some("after 10")),
        (vec![Watched::Began(5), early(), late()], Some("was not told that a restore")),
        (vec![Watched::Began(JUMP), late(), Watched::Compacted(JUMP + 2)], Some("is compacted")),
    ] {
        let found = check(&backup, &calls, &[items]);
        let is_right = match expected {
            None => found.is_empty(),
            Some(expected) => found.iter().any(|wrong| wrong.contains(expected)),
        };
        assert!(is_right, "{expected:?}: {found:?}");
    }
}
