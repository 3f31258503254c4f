//! A survey predicts what compaction frees.

use super::{Broken, Store, put};
use crate::command::Refusal;
use crate::{Measure, Survey};

fn survey(store: &Store) -> Survey {
    survey_of(store, Measure::Quota)
}

fn survey_of(store: &Store, measure: Measure) -> Survey {
    let mut survey = store.state.survey(measure);
    while !store.state.survey_step(&store.engine, &mut survey, 3).unwrap() {}
    survey
}

/// Returns the bytes that a compaction at `revision` frees.
fn compact(store: &mut Store, revision: i64) -> u64 {
    let before = store.state.history_bytes();
    store.compact(revision).unwrap();
    store.clean();
    before - store.state.history_bytes()
}

#[test]
fn live_data_is_what_a_full_compaction_leaves() {
    let (mut store, long) = (Store::default(), "x".repeat(3 * crate::limits::RECORD_BYTES));
    for number in 0..60 {
        store.put(&format!("k{}", number % 7), if number % 3 == 0 { &long } else { "v" });
        store.put(&long, "a key that does not end in the head");
        store.delete(&format!("k{}", number % 5), "");
    }
    store.apply((0..20).map(|_| put("batch", "v")));
    store.put("batch", "w");
    // The tombstone of the newest revision stays.
    store.delete("batch", "");
    let survey = survey(&store);
    assert_eq!(survey.revision_that_frees(survey.used() - survey.live() + 1), None);
    compact(&mut store, survey.revision());
    assert_eq!(survey.live(), store.state.history_bytes());
}

#[test]
fn a_compaction_frees_what_was_asked_for_and_little_more() {
    let (mut store, value) = (Store::default(), "x".repeat(1_000));
    for number in 0..400 {
        store.put(&format!("k{}", number % 10), &value);
    }
    for _ in 0..3 {
        let survey = survey(&store);
        let half = (survey.used() - survey.live()) / 2;
        let freed = compact(&mut store, survey.revision_that_frees(half).unwrap());
        assert!((half..half + half / 8).contains(&freed), "{freed} for {half}");
    }
}

#[test]
fn a_few_large_values_after_many_small_ones_are_told_apart() {
    let (mut store, large) = (Store::default(), "x".repeat(100_000));
    for _ in 0..1_000 {
        store.put("small", "v");
    }
    let revisions: Vec<i64> = (0..6).map(|_| store.put("large", &large)).collect();
    assert_eq!(survey(&store).revision_that_frees(300_000), Some(revisions[3]));
}

#[test]
fn new_keys_alone_leave_nothing_to_free() {
    let mut store = Store::default();
    store.apply((0..100).map(|number| put(&format!("k{number}"), "v")));
    let survey = survey(&store);
    assert_eq!((survey.live(), survey.revision_that_frees(1)), (store.state.history_bytes(), None));
}

#[test]
fn a_history_that_cannot_be_read_has_no_survey() {
    let mut store = Store::default();
    store.put("k", "v");
    assert_eq!(
        store.state.survey_step(&Broken, &mut store.state.survey(Measure::Quota), 3),
        Err(Refusal::Unreadable)
    );
}

#[test]
fn a_survey_predicts_the_memory_that_compaction_frees() {
    let mut store = Store::default();
    for number in 0..200 {
        store.put(&format!("job/{number:040}"), "v");
        store.put("lock", "v");
        store.delete("job/", "job0");
        store.delete("lock", "");
        store.put("rewritten", "v");
    }
    let survey = survey_of(&store, Measure::Memory);
    compact(&mut store, survey.revision());
    assert!(store.state.index_bytes() < 200 && survey.used() > 80_000);
    assert!(survey.live() < survey.used() / 50, "{survey:?}");
}

#[test]
fn the_memory_of_the_history_is_known_without_a_survey() {
    let mut store = Store::default();
    for number in 0..200 {
        store.put(&format!("live/{number:040}"), &"v".repeat(500));
    }
    assert!(store.state.history_index_bytes() < 200, "{}", store.state.history_index_bytes());
    for number in 0..100 {
        store.put(&format!("live/{number:040}"), &"w".repeat(500));
        store.put(&format!("job/{number:040}"), "v");
    }
    store.delete("job/", "job0");
    store.put("last", "v");
    let (before, history, revision) =
        (store.state.index_bytes(), store.state.history_index_bytes(), store.state.revision());
    compact(&mut store, revision);
    let freed = before - store.state.index_bytes();
    assert!(freed.abs_diff(history) < freed / 50, "{history} expected, {freed} freed");
}
