//! Tests of [`harness::history`]. They are here because the harness has no test target.

use harness::history::Outcome::{Acknowledged, Failed, Unknown};
use harness::history::{History, Kind, Outcome, Pair, READS_LOOKED_UP, Read, Write};

type Text = &'static str;

fn pair(key: Text, value: Text, mod_revision: i64) -> Pair {
    Pair { key: key.into(), value: value.into(), mod_revision, ..Pair::default() }
}

fn write(key: Text, value: Text, outcome: Outcome) -> Write {
    Write { key: key.into(), value: value.into(), outcome }
}

fn read(revision: i64, found: Option<Pair>) -> Read {
    Read { key: "a".into(), revision, found }
}

/// Returns a history in which each write begins after the previous one has ended.
fn sequence(writes: &[(Text, Text, Outcome)]) -> History {
    let history = History::default();
    for (key, value, outcome) in writes {
        history.wrote(history.begin(), write(key, value, outcome.clone()));
    }
    history
}

fn found(history: &History, store: &[Pair]) -> Vec<Kind> {
    history.check(store).iter().map(|violation| violation.kind).collect()
}

#[test]
fn a_sound_history_passes() {
    let history = sequence(&[
        ("a", "replaced", Acknowledged(2)),
        ("a", "kept", Acknowledged(3)),
        ("a", "refused", Failed("no leader".into())),
        ("b", "refused", Failed("no leader".into())),
        ("c", "not applied", Unknown("timeout".into())),
        ("d", "applied late", Unknown("timeout".into())),
        ("d", "replaced", Acknowledged(4)),
    ]);
    history.read(history.begin(), "member", read(4, Some(pair("a", "kept", 3))));
    for (member, revision) in [(0, 4), (1, 2), (0, 4), (1, 3)] {
        history.read_locally(member, revision);
    }
    let store = [pair("a", "kept", 3), pair("d", "applied late", 5), pair("not of the load", "1", 6)];
    assert_eq!(found(&history, &store), []);
    assert!(history.sampled_reads()[0].check(Some(&store[0])).is_none());
}

#[test]
fn overlapping_calls_may_end_in_any_order() {
    let history = History::default();
    let [first, second, third] = [(); 3].map(|()| history.begin());
    history.wrote(first, write("a", "1", Acknowledged(3)));
    history.wrote(second, write("b", "1", Acknowledged(2)));
    history.read(third, "member", read(1, None));
    assert_eq!(found(&history, &[pair("a", "1", 3), pair("b", "1", 2)]), []);
}

#[test]
fn a_lost_write_is_found() {
    let history = sequence(&[("a", "1", Acknowledged(5))]);
    for (what, store) in [
        ("no key", vec![]),
        ("another value", vec![pair("a", "2", 5)]),
        ("an earlier revision", vec![pair("a", "1", 4)]),
        ("applied again", vec![pair("a", "1", 6)]),
        ("a later value that was never written", vec![pair("a", "2", 6)]),
    ] {
        assert_eq!(found(&history, &store), [Kind::LostWrite], "{what}");
    }
}

#[test]
fn a_lost_overwrite_is_found() {
    let history = sequence(&[("a", "1", Acknowledged(2)), ("a", "2", Acknowledged(3))]);
    assert_eq!(found(&history, &[pair("a", "1", 2)]), [Kind::LostWrite]);
    let history = sequence(&[("a", "1", Unknown("timeout".into())), ("a", "2", Acknowledged(3))]);
    assert_eq!(found(&history, &[pair("a", "1", 3)]), [Kind::LostWrite]);
}

#[test]
fn a_failed_write_in_the_store_is_found() {
    let history = sequence(&[("a", "1", Failed("no leader".into()))]);
    assert_eq!(found(&history, &[pair("a", "1", 2)]), [Kind::FailedWriteStored]);
}

#[test]
fn a_repeated_revision_is_found_even_if_the_writes_overlap() {
    let history = History::default();
    let [first, second] = [(); 2].map(|()| history.begin());
    history.wrote(first, write("a", "1", Acknowledged(2)));
    history.wrote(second, write("b", "1", Acknowledged(2)));
    assert_eq!(found(&history, &[pair("a", "1", 2), pair("b", "1", 2)]), [Kind::RepeatedRevision]);
}

#[test]
fn a_write_below_an_earlier_one_is_found() {
    let history = sequence(&[("a", "1", Acknowledged(3)), ("b", "1", Acknowledged(2))]);
    assert_eq!(found(&history, &[pair("a", "1", 3), pair("b", "1", 2)]), [Kind::WriteOutOfOrder]);
}

#[test]
fn a_counter_that_goes_back_is_found_without_the_store() {
    let history = History::default();
    for sum in [1, 3, 2, 3] {
        history.acknowledged(history.begin(), "an increment", sum);
    }
    let kinds: Vec<Kind> = history.violations().iter().map(|violation| violation.kind).collect();
    assert_eq!(kinds, [Kind::WriteOutOfOrder, Kind::RepeatedRevision]);
}

#[test]
fn a_stale_read_is_found() {
    let history = History::default();
    let [first, second] = [(); 2].map(|()| history.begin());
    // The highest revision counts, not that of the last answer.
    history.wrote(first, write("a", "1", Acknowledged(3)));
    history.wrote(second, write("b", "1", Acknowledged(2)));
    history.read(history.begin(), "member", read(2, None));
    assert_eq!(found(&history, &[pair("a", "1", 3), pair("b", "1", 2)]), [Kind::StaleRead]);
}

#[test]
fn a_member_that_goes_back_is_found() {
    let history = History::default();
    history.read_locally(0, 3);
    history.read_locally(0, 2);
    assert_eq!(found(&history, &[]), [Kind::MemberWentBack]);
}

#[test]
fn a_read_that_differs_from_the_store_at_its_revision_is_found() {
    let seen = pair("a", "1", 2);
    for (answer, held) in [
        (None, Some(seen.clone())),
        (Some(seen.clone()), None),
        (Some(seen.clone()), Some(pair("a", "2", 2))),
        (Some(seen.clone()), Some(Pair { version: 7, ..seen.clone() })),
    ] {
        let violation = read(2, answer).check(held.as_ref());
        assert_eq!(violation.map(|violation| violation.kind), Some(Kind::WrongRead), "{held:?}");
    }
}

#[test]
fn the_sampled_reads_span_the_whole_load() {
    let history = History::default();
    assert!(history.sampled_reads().is_empty());
    let count = 10 * READS_LOOKED_UP as i64;
    for revision in 0..count {
        history.read(history.begin(), "member", read(revision, None));
    }
    assert!(history.sampled_reads().iter().map(|read| read.revision).eq((0..count).step_by(10)));
}
