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
    let old = old_parts(before, Branch { cluster: A, timeline: THIRD }).unwrap();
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
    let old = old_parts(&catalog, Branch { cluster: A, timeline: THIRD }).unwrap();
    assert!(old.iter().all(|part| part.term == FIRST), "{old:?}");
}
