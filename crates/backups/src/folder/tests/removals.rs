//! The parts that retention removes.

use super::super::notes::Branch;
use super::super::retention::old_parts;
use super::histories::{FIRST, label, timeline};
use super::*;
use crate::mvcc::timeline::GENERATION;

const SECOND: u64 = FIRST + GENERATION;
const THIRD: u64 = SECOND + GENERATION;

/// Returns a folder of three successive leaders, of which the first has written up to revision 20. A piece is as many
/// seconds after 100 as its number says. A backup is given by its second, revision and timeline.
fn folder(backups: &[(u64, i64, u64)], later: &[Vec<PieceName>]) -> Catalog {
    let first = pieces(chain(A, 100, 10), FIRST, 0, &[10, 20, 20]);
    let mut catalog = catalog(&[], &[&[first], later].concat());
    for note in [timeline(FIRST, 0, 10), timeline(SECOND, FIRST, 20), timeline(THIRD, SECOND, 20)] {
        catalog.add(note);
    }
    for &(seconds, revision, timeline) in backups {
        let name = backup(A, seconds, revision);
        catalog.backups.push(name);
        catalog.add(label(name, timeline));
    }
    catalog
}

/// Returns two pieces that change only leases or users.
fn idle(timeline: u64, number: u64) -> Vec<PieceName> {
    pieces(chain(A, 100, 10), timeline, number, &[20, 20, 20])
}

/// Returns the timelines of the parts that go. Checks that a restore reads the same without them, from the oldest backup
/// on.
fn removed(before: &Catalog) -> Vec<u64> {
    let old = old_parts(before, Branch { cluster: A, timeline: THIRD }, &[]).unwrap();
    let mut after = before.clone();
    after.parts.retain(|part| !old.contains(part));
    after.listed.retain(|part, _| !old.contains(part));
    let oldest = before.backups.iter().map(|name| name.seconds).min().unwrap();
    let revisions = (10..=30).map(|revision| Some(At::Revision(revision)));
    for at in (oldest..120).map(second).chain(revisions).chain([None]) {
        let read = |catalog| {
            let chosen = choice(catalog, at, None).ok()?;
            Some((chosen.path.backup, chosen.path.needed().to_vec(), chosen.next, chosen.revision))
        };
        assert_eq!(read(&after), read(before), "{at:?}");
    }
    old.iter().map(|part| part.term).collect()
}

#[test]
fn the_parts_of_leaders_that_were_succeeded_before_every_backup_go() {
    let later = [idle(SECOND, 2), idle(THIRD, 4)];
    assert_eq!(removed(&folder(&[(110, 20, THIRD)], &later)), [FIRST, SECOND]);
    assert_eq!(removed(&folder(&[(103, 20, SECOND), (110, 20, THIRD)], &later)), [FIRST]);
}

#[test]
fn a_part_stays_while_it_may_have_later_leases_or_users_than_a_backup() {
    let later = [idle(SECOND, 2), idle(THIRD, 4)];
    for backups in [
        &[(100, 10, FIRST), (110, 20, THIRD)][..],
        &[(100, 20, FIRST), (110, 20, THIRD)],
        // The label or the time tells that the backup may be older than the second leader.
        &[(110, 20, FIRST)],
        &[(101, 20, SECOND)],
        // The clock of the newer backup is behind.
        &[(110, 20, SECOND), (101, 20, THIRD)],
    ] {
        assert_eq!(removed(&folder(backups, &later)), [0; 0], "{backups:?}");
    }
}

#[test]
fn the_late_part_of_a_deposed_leader_goes_with_those_before_it() {
    assert_eq!(removed(&folder(&[(110, 20, THIRD)], &[idle(SECOND, 2), idle(THIRD, 2)])), [FIRST, SECOND]);
}

#[test]
fn the_last_part_of_a_chain_goes_once_a_later_leader_has_a_backup_beyond_it() {
    assert_eq!(removed(&folder(&[(110, 30, THIRD)], &[])), [FIRST]);
    assert_eq!(removed(&folder(&[(110, 20, THIRD)], &[])), [0; 0], "a restore reads it");
    let lagging = folder(&[(110, 30, THIRD)], &[idle(THIRD, 2)]);
    assert_eq!(removed(&lagging), [FIRST], "the third leader still adds to its part");
}

#[test]
fn the_parts_of_other_histories_stay() {
    // One copy has the same keys. The second leader has gone on after its volumes were copied.
    let (twin, went_on) = (SECOND + 1, pieces(chain(A, 100, 10), SECOND, 2, &[20, 20, 25]));
    let mut catalog = folder(&[(110, 20, THIRD)], &[went_on, idle(twin, 2), idle(THIRD, 3)]);
    catalog.add(timeline(twin, FIRST, 20));
    let old = old_parts(&catalog, Branch { cluster: A, timeline: THIRD }, &[]).unwrap();
    assert!(old.iter().all(|part| part.term == FIRST), "{old:?}");
}

/// Returns one leader's chain with a write in each second, in parts that begin at these revisions.
fn steady(starts: &[i64], backups: &[Name]) -> Catalog {
    let part = |(at, span): (u64, &[i64])| {
        let revisions: Vec<i64> = (0..=1_000).map(|step| (span[0] + step).min(span[1])).collect();
        pieces(chain(A, 100, 10), FIRST, at * 1_000, &revisions)
    };
    let mut catalog = catalog(backups, &(0..).zip(starts.windows(2)).map(part).collect::<Vec<_>>());
    catalog.add(timeline(FIRST, 0, 10));
    for name in backups {
        catalog.add(label(*name, FIRST));
    }
    catalog
}

/// Removes the parts that go if the first backup is a long-term one, and returns their first revisions.
fn thin_out(catalog: &mut Catalog) -> Vec<i64> {
    let old = old_parts(catalog, Branch { cluster: A, timeline: FIRST }, &catalog.backups[..1]).unwrap();
    catalog.parts.retain(|part| !old.contains(part));
    catalog.listed.retain(|part, _| !old.contains(part));
    old.iter().map(|part| part.revision).collect()
}

#[test]
fn a_long_term_backup_keeps_no_changes_and_gives_only_its_own_state() {
    let mut catalog = steady(&[10, 1_010, 2_010, 3_010], &[backup(A, 600, 511), backup(A, 2_600, 2_511)]);
    assert_eq!(thin_out(&mut catalog), [10, 1_010]);
    assert_eq!(chosen(&catalog, second(600)), Ok((511, 511)));
    assert_eq!(chosen(&catalog, Some(At::Revision(511))), Ok((511, 511)));
    assert_eq!(chosen(&catalog, None), Ok((2_511, 3_010)));
    // The folder still has the changes of the later moments, but no backup that they continue.
    for (seconds, revision) in [(606, 512), (2_300, 2_200)] {
        let refusal = chosen(&catalog, second(seconds)).unwrap_err();
        assert!(refusal.contains(&format!("The nearest reachable times are {}", time(600_000))), "{refusal}");
        let refusal = chosen(&catalog, Some(At::Revision(revision))).unwrap_err();
        assert!(refusal.starts_with("it does not have revision"), "{refusal}");
    }
    let (listed, refusal) = reachable(&catalog, NOW).unwrap();
    let revisions: Vec<_> = listed.iter().map(|range| range.revisions).collect();
    assert_eq!((revisions, refusal), (vec![(511, 511), (2_511, 3_010)], None));
    assert_eq!(listed[0].millis, Some((600_000, 600_000)));
}

#[test]
fn a_long_term_backup_is_never_continued_across_removed_leases_and_users() {
    // No key changes from the first backup until the last part begins.
    let mut catalog = steady(&[10, 20, 30, 30, 1_030], &[backup(A, 1_500, 30), backup(A, 3_600, 531)]);
    assert_eq!(thin_out(&mut catalog), [10]);
}
