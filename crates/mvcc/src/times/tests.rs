#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use proptest::prelude::*;

use super::TIMES_LEVEL;
use super::spans::{Selected, Unselected, When};
use super::table::Table;
use crate::cluster::{ClusterCommand, ClusterEvent};
use crate::command::{Command, Compact, LogPosition, Request};
use crate::identity::Level;
use crate::limits::{TIME_ROWS, TIME_ROWS_EXACT};
use crate::testing::{AT, Store, put};
use crate::{Frames, State};

const START: u64 = 1_800_000_000_000;
const HOUR: u64 = 3_600_000;

/// Applies an entry with a time, and checks that a restart would find the same table.
fn apply(store: &mut Store, millis: u64, command: Command) {
    store.entries += 1;
    let (before, at) = (store.state.before_dating(), LogPosition { index: store.entries, ..AT });
    let requests = [Request::anonymous(command)];
    let mut changes = store.state.apply_entry(&store.engine, at, &requests, &[], &Frames::default()).changes;
    store.state.date_entry(before, millis, &mut changes);
    store.engine.write(&changes);
    assert_eq!(State::load(&store.engine).unwrap().times, store.state.times);
}

fn raise(level: Level) -> Command {
    Command::Cluster(ClusterCommand::RaiseLevel {
        level,
        event: ClusterEvent::new(level.0.into(), 0, "m", "raised"),
    })
}

/// Returns a store that began to keep times at [`START`], and has one put at each of these times.
fn written(times: &[u64]) -> Store {
    let mut store = Store::default();
    apply(&mut store, START, raise(TIMES_LEVEL));
    for millis in times {
        apply(&mut store, *millis, put("k", "v"));
    }
    store
}

fn at(store: &Store, millis: u64, now: u64) -> Result<i64, Unselected> {
    store.state.times(0, i64::MAX, now).select(millis, now).map(|selected| selected.revision)
}

fn compact(store: &mut Store, millis: u64, revision: i64) {
    apply(store, millis, Command::Compact(Compact { revision, physical: false }));
}

#[test]
fn times_begin_with_their_level_and_the_quiet_time_after_it_is_known() {
    let mut store = Store::default();
    apply(&mut store, START, raise(Level(6)));
    apply(&mut store, START + 1_000, put("k", "old"));
    assert_eq!(store.state.times.rows().len(), 0);
    apply(&mut store, START + 9_000, raise(TIMES_LEVEL));
    apply(&mut store, START + HOUR, put("k", "new"));
    let now = START + 2 * HOUR;
    assert_eq!(store.state.times(2, 2, now).when(2), When::Until(START + 9_000));
    assert_eq!(at(&store, START + 5_000, now), Err(Unselected::TooEarly(START + 9_000)));
    assert_eq!([HOUR - 1, HOUR, 2 * HOUR].map(|after| at(&store, START + after, now)), [Ok(2), Ok(3), Ok(3)]);
    assert_eq!(at(&store, now + HOUR, now), Err(Unselected::Future));
}

#[test]
fn a_second_is_one_row_and_selects_no_later_write() {
    let store = written(&[START + 100, START + 500, START + 900, START + 1_000]);
    assert_eq!(store.state.times.rows().len(), 3);
    let spans = store.state.times(0, i64::MAX, START + HOUR);
    let select = |after| spans.select(START + after, START + HOUR).unwrap();
    assert_eq!(select(600), Selected { revision: 2, rounded_to: Some(START + 100) });
    assert_eq!([99, 900, 1_000].map(|after| select(after).revision), [1, 4, 5]);
}

#[test]
fn a_clock_that_was_far_ahead_or_behind_spoils_only_its_own_revisions() {
    for wrong in [START + 9_000 * HOUR, 5_000] {
        let store = written(&[START + 10_000, wrong, wrong + 1_000, START + 60_000, START + 70_000]);
        let now = START + HOUR;
        let spans = store.state.times(0, i64::MAX, now);
        assert_eq!(
            [2, 3, 4, 5, 6].map(|revision| spans.when(revision).is_exact()),
            [true, false, false, true, true]
        );
        assert_eq!(
            [10_000, 65_000, 70_000].map(|after| at(&store, START + after, now)),
            [Ok(2), Ok(5), Ok(6)]
        );
        let nearest = Unselected::Between(Some(START + 10_000), Some(START + 60_000));
        assert_eq!(at(&store, START + 30_000, now), Err(nearest));
    }
}

#[test]
fn times_that_two_clocks_claim_stay_unknown_after_a_compaction() {
    let mut store = written(&[START + 1_000, START + 2 * HOUR, START + HOUR, START + HOUR + 1_000]);
    compact(&mut store, START + HOUR + 2_000, 4);
    apply(&mut store, START + 3 * HOUR, put("k", "v"));
    let now = START + 4 * HOUR;
    assert!(at(&store, START + HOUR + 500, now).is_err());
    assert!(at(&store, START + 2 * HOUR, now).is_err());
    assert_eq!(at(&store, START + 3 * HOUR, now), Ok(6));
    compact(&mut store, now, 6);
    assert_eq!(store.state.times.rows().len(), 2);

    let mut store = written(&[START + 1_000, START + 20_000]);
    compact(&mut store, START + 20_000, 3);
    apply(&mut store, START + 9_000, put("k", "v"));
    assert_eq!(store.state.times(0, 9, now).when(3), When::Unknown, "the oldest revision has the wrong time");
}

#[test]
fn a_leader_whose_clock_is_slightly_behind_contradicts_nothing() {
    let store = written(&[START + 5_000, START + 4_000, START + 6_000]);
    assert!((2..=4).all(|revision| store.state.times(0, 9, START + HOUR).when(revision).is_exact()));
}

#[test]
fn a_recovery_empties_the_table_and_no_backup_or_digest_has_it() {
    let (mut store, later) = (written(&[START + 1_000]), written(&[START + HOUR]));
    assert_ne!(store.state.small_state(), later.state.small_state());
    assert_eq!(store.state.plain_small_state(), later.state.plain_small_state());
    assert_eq!(store.state.digest(), later.state.digest());
    apply(&mut store, 0, Command::Cluster(ClusterCommand::RaiseRevision(1_000)));
    assert_eq!(store.state.times.rows().len(), 0);
}

#[test]
fn a_full_table_thins_its_oldest_rows_most() {
    let (mut table, seconds) = (Table::default(), (TIME_ROWS + 1_500) as u64);
    let mut stored = std::collections::BTreeMap::new();
    for second in 0..seconds {
        let mut touched = Vec::new();
        table.add(second as i64, START + second * 1_000, &mut touched);
        for first in touched {
            stored.insert(first, table.get(first));
        }
    }
    assert!(table.rows().eq(stored.into_values().flatten()));
    let now = START + seconds * 1_000;
    let spans = table.spans((0, i64::MAX), seconds as i64 - 1, now);
    assert_eq!(spans.0.len(), TIME_ROWS);
    assert!(spans.0.iter().rev().take(TIME_ROWS_EXACT).all(|span| span.when.is_exact()));
    assert_eq!(spans.when(1), When::Between(START, START + 1_000));
    assert_eq!(spans.select(START + 500, now), Err(Unselected::Between(Some(START), Some(START + 1_000))));
    assert_eq!([0, 1_000].map(|after| spans.select(START + after, now).unwrap().revision), [0, 1]);
}

proptest! {
    /// One stretch of the writes has a clock that is far off.
    #[test]
    fn a_selected_revision_was_the_state_less_than_a_second_before(
        pauses in prop::collection::vec(prop_oneof![0..400u64, 0..5_000u64], 3..25),
        (wrong, error) in ((1..20usize, 0..4usize), prop_oneof![Just(-9_000i64), Just(9_000)]),
        compacted in 0..25i64,
        wanted in prop::collection::vec(0..60_000u64, 20),
    ) {
        let real: Vec<u64> = pauses.iter().scan(START, |now, pause| { *now += pause; Some(*now) }).collect();
        let is_wrong = |at: usize| (wrong.0..wrong.0 + wrong.1).contains(&at);
        let shown = |(at, millis): (usize, &u64)| {
            millis.saturating_add_signed(if is_wrong(at) { error * HOUR as i64 } else { 0 })
        };
        let mut store = written(&real.iter().enumerate().map(shown).collect::<Vec<_>>());
        let now = START + HOUR;
        compact(&mut store, now, compacted);
        let state_at = |millis: u64| real.partition_point(|written| *written <= millis) as i64 + 1;
        for millis in wanted.into_iter().map(|after| START + after) {
            let (revision, found) = (state_at(millis), at(&store, millis, now));
            if let Some(found) = found.ok().filter(|found| *found >= store.state.compacted()) {
                prop_assert!((state_at(millis - 1_000)..=revision).contains(&found), "{found}, not {revision}");
            } else {
                let is_near_wrong = (revision - 2..revision).any(|at| is_wrong(at as usize));
                prop_assert!(is_near_wrong || state_at(millis - 1_000) <= store.state.compacted(), "{found:?}");
            }
        }
    }
}
