//! Timelines, wrong clocks, retention, and the cost of a decision.

use std::cell::Cell;
use std::time::Duration;

use super::super::notes::{Branch, Label, Note};
use super::super::requests::hedged;
use super::super::retention::Retention;
use super::super::{Calendar, Expected, Verdict, audit};
use super::*;
use crate::mvcc::timeline::{GENERATION, Timeline};

pub(super) const FIRST: u64 = GENERATION + 1;
const COPY: u64 = 2 * GENERATION + 7;
const HOUR: u64 = 3_600;

pub(super) fn timeline(id: u64, parent: u64, start: i64) -> Note {
    Note::Timeline(Timeline { cluster: A, id, parent, start, fork: start, ..Timeline::default() })
}

pub(super) fn label(name: Name, timeline: u64) -> Note {
    Note::Label(name, Label { timeline, index: name.revision as u64, follows: 0 })
}

/// Returns a folder in which a copy has begun at revision 20, with the revisions that both have uploaded since.
fn forked(original: &[i64], copy: &[i64]) -> Catalog {
    let (first, base) = (chain(A, 100, 10), backup(A, 100, 10));
    let all = [
        pieces(first, FIRST, 0, &[&[10, 20], original].concat()),
        pieces(first, COPY, 1, &[&[20, 20], copy].concat()),
    ];
    let mut catalog = catalog(&[base], &all);
    for note in [timeline(FIRST, 0, 10), timeline(COPY, FIRST, 20), label(base, FIRST)] {
        catalog.add(Note::parse(note.to_string().strip_prefix("lineage/").unwrap()).unwrap());
    }
    catalog
}

#[test]
fn the_refusal_of_a_discarded_state_names_the_history_that_has_it() {
    let mut catalog = forked(&(30..=90).collect::<Vec<_>>(), &[25]);
    catalog.add(Note::Discarded(Branch { cluster: A, timeline: FIRST }));
    for at in [Some(At::Revision(90)), second(161)] {
        let refusal = chosen(&catalog, at).unwrap_err();
        let (name, _) = refusal.split_once("--from-cluster ").unwrap().1.split_once(',').unwrap();
        assert_eq!(choice(&catalog, at, name.parse().ok()).unwrap().revision, 90);
    }
    assert!(!chosen(&catalog, Some(At::Revision(91))).unwrap_err().contains("--from-cluster"));
}

#[test]
fn a_branch_without_changes_yields_and_two_with_changes_are_listed() {
    assert_eq!(chosen(&forked(&[30], &[]), None), Ok((10, 30)));
    assert_eq!(chosen(&forked(&[], &[25]), None), Ok((10, 25)));
    let mut both = forked(&[30], &[25]);
    let refusal = chosen(&both, None).unwrap_err();
    for (id, revision) in [(FIRST, 30), (COPY, 25)] {
        assert!(refusal.contains(&format!("{A}-t{id} (")), "{refusal}");
        assert_eq!(choice(&both, None, format!("{A}-t{id}").parse().ok()).unwrap().revision, revision);
        assert!(matches!(
            audit(&both, Branch { cluster: A, timeline: id }, Expected::default()),
            Ok(Verdict::Foreign(_))
        ));
    }
    let abandon =
        |catalog: &Catalog, id| Lineage::new(catalog).abandonment(Only { cluster: A, timeline: Some(id) });
    for note in abandon(&both, COPY).unwrap() {
        both.add(note);
    }
    assert_eq!(chosen(&both, None), Ok((10, 30)));
    assert!(abandon(&both, FIRST).unwrap_err().contains("no other history"));
    let mut again = forked(&[30], &[25, 26]);
    again.abandoned = both.abandoned;
    assert!(chosen(&again, None).is_err(), "the copy has changed since");
}

#[test]
fn a_copy_that_changed_only_its_users_is_reported_and_can_be_given_up() {
    let (mut catalog, own) = (forked(&[], &[]), Branch { cluster: A, timeline: COPY - 1 });
    let verdict = |catalog: &Catalog| audit(catalog, own, Expected::default()).unwrap();
    catalog.add(timeline(own.timeline, FIRST, 20));
    assert!(matches!(verdict(&catalog), Verdict::Sound { has_twin: true, .. }));
    let (id, users) = (3 * GENERATION, 9);
    catalog.add(Note::Timeline(Timeline {
        cluster: A,
        id,
        parent: COPY,
        start: 20,
        fork: 20,
        users,
        term: 0,
    }));
    assert!(matches!(verdict(&catalog), Verdict::Foreign(_)));
    for note in Lineage::new(&catalog).abandonment(Only { cluster: A, timeline: Some(id) }).unwrap() {
        catalog.add(note);
    }
    assert!(matches!(verdict(&catalog), Verdict::Sound { .. }));
}

#[test]
fn the_last_part_of_every_history_is_open() {
    let catalog = forked(&[30], &[]);
    assert_eq!(Lineage::new(&catalog).open_parts(), catalog.parts);
}

#[test]
fn a_rollback_before_the_first_timeline_is_no_fork() {
    let (lost, live) = (chain(A, 100, 2), chain(A, 200, 3));
    let all = [pieces(lost, 1, 0, &[2, 32]), pieces(live, 2, 0, &[3, 4]), pieces(live, FIRST, 1, &[4, 5])];
    let mut catalog = catalog(&[backup(A, 100, 2), backup(A, 150, 32), backup(A, 200, 3)], &all);
    catalog.add(timeline(FIRST, 0, 4));
    assert_eq!(chosen(&catalog, None), Ok((3, 5)));
}

#[test]
fn the_time_of_a_backup_selects_nothing_that_the_pieces_contradict() {
    let catalog =
        catalog(&[backup(A, 100, 10), backup(A, 141, 20)], &[pieces(chain(A, 100, 10), 0, 0, &[10, 20, 30])]);
    assert!(chosen(&catalog, second(141)).is_err(), "revision 30 is 40 seconds older");
}

#[test]
fn lost_notes_never_give_the_copy() {
    for lost in 1..8 {
        let mut catalog = forked(&[30], &[]);
        catalog.timelines.retain(|branch, _| lost & if branch.timeline == FIRST { 1 } else { 2 } == 0);
        catalog.labels.retain(|_, _| lost & 4 == 0);
        assert_eq!(chosen(&catalog, None), Ok((10, 30)), "{lost}");
    }
    assert_eq!(
        Note::parse(&format!("{A}-t{FIRST}-term1-r1-u0-from-t{FIRST}-r1.timeline")),
        None,
        "its own parent"
    );
}

#[test]
fn revisions_order_backups_whatever_their_times_say() {
    let backups = [backup(A, 100, 10), backup(A, 90_000, 20), backup(A, 300, 30)];
    assert_eq!(chosen(&catalog(&backups, &[]), None), Ok((30, 30)));
    assert!(chosen(&catalog(&backups, &[]), second(90_000)).is_err());
    assert!(chosen(&catalog(&backups, &[]), second(200)).is_err(), "no backup tells the state then");
}

#[test]
fn a_clock_that_was_wrong_once_selects_nothing_wrong() {
    // Three leaders write at the seconds 100, 110 and 120.
    let run = |term, seconds: u64, revision| {
        let dated = |(piece, at): (PieceName, u64)| PieceName { millis: (seconds + at) * 1_000, ..piece };
        pieces(chain(A, 100, 10), term, 3 * term, &[revision, revision, revision + 1, revision + 2])
            .into_iter()
            .zip(0..)
            .map(dated)
            .collect()
    };
    for (wrong, now) in [(110 + HOUR, 200), (110 + HOUR, 9 * HOUR), (5, 200)] {
        let catalog = catalog(&[backup(A, 100, 10)], &[run(0, 100, 10), run(1, wrong, 12), run(2, 120, 14)]);
        let at = |seconds| {
            choose(&Lineage::new(&catalog), Wanted { at: second(seconds), only: None }, now * 1_000)
                .ok()
                .map(|choice| choice.revision)
        };
        // Once the wrong time has passed, either clock may have been the wrong one.
        let later = (now < HOUR).then_some(15);
        assert_eq!([101, 115, wrong + 1, 121].map(at), [Some(11), None, None, later], "{wrong} {now}");
    }
}

#[test]
fn no_single_reading_of_a_clock_removes_a_backup() {
    let kept = |count, hours: Option<u64>, times: &[u64]| {
        let age = hours.map(Duration::from_hours);
        let retention =
            Retention { count, age, every: Duration::from_hours(6), calendar: Calendar::default() };
        retention.kept(&times.iter().rev().map(|hour| hour * HOUR).collect::<Vec<_>>())
    };
    let regular: Vec<u64> = (0..12).map(|number| 1_000 + 6 * number).collect();
    assert_eq!(
        [kept(3, None, &regular), kept(1, Some(24), &regular), kept(9, Some(24), &regular)],
        [3, 6, 9]
    );
    for (first, length, wrong) in (0..12).flat_map(|first| {
        (1..=12 - first).flat_map(move |length| [-900, -3, 3, 9_000].map(|wrong| (first, length, wrong)))
    }) {
        let mut times = regular.clone();
        times[first..first + length].iter_mut().for_each(|hour| *hour = hour.saturating_add_signed(wrong));
        assert!(kept(1, Some(24), &times) >= 5 && kept(3, None, &times) >= 3, "{times:?}");
    }
    assert_eq!(
        kept(1, Some(24), &[&[1_000, 90_000], &regular[2..]].concat()),
        6,
        "an old mistake stops nothing"
    );
    assert_eq!(kept(2, None, &[1_000, 1_006, 1_007, 1_007, 1_008]), 5, "backups after restores count as one");
}

#[test]
fn a_month_of_pieces_is_not_listed() {
    const PARTS: u64 = 2_600;
    let first = chain(A, 100, 1);
    let part = |at: u64| Part { chain: first, term: 1, number: at * 1_000, revision: 1 + at as i64 * 1_000 };
    let lists = Cell::new(0);
    let list = |part: Part| {
        lists.set(lists.get() + 1);
        pieces(first, 1, part.number, &(part.revision..=part.revision + 1_000).collect::<Vec<_>>())
    };
    let backups = (0..PARTS * 1_000)
        .step_by(6 * HOUR as usize)
        .map(|seconds| backup(A, 100 + seconds, 1 + seconds as i64));
    let month =
        Catalog { backups: backups.collect(), parts: (0..PARTS).map(part).collect(), ..Catalog::default() };
    for (at, revision) in
        [(None, 2_600_001), (Some(At::Revision(777_777)), 777_777), (second(1_000_100), 1_000_002)]
    {
        let mut catalog =
            Catalog { listed: [(part(PARTS - 1), list(part(PARTS - 1)))].into(), ..month.clone() };
        let choice = decide(&mut catalog, list, |catalog| {
            choose(&Lineage::new(catalog), Wanted { at, only: None }, NOW)
        });
        assert_eq!(choice.unwrap().revision, revision);
        assert!(lists.replace(0) <= 22 + 14, "six hours, and a search");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_without_an_answer_is_repeated_and_a_slow_one_still_counts() {
    for (seconds, expected) in
        [([1, 1, 1], (0, 1)), ([600, 1, 1], (1, 4)), ([600, 600, 1], (2, 10)), ([50, 50, 50], (0, 50))]
    {
        let (sent, started) = (Cell::new(0), tokio::time::Instant::now());
        let request = || async {
            let number = sent.replace(sent.get() + 1);
            tokio::time::sleep(Duration::from_secs(seconds[number])).await;
            number
        };
        assert_eq!((hedged(limits::FOLDER_PATIENCE, request).await, started.elapsed().as_secs()), expected);
    }
}
