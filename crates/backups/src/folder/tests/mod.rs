//! Names, and the choice among uploads that have no timeline, as version 0.2 wrote them.

mod calendar;
mod histories;
mod model;
mod pieces;
mod removals;

use super::at::{At, Only, Wanted};
use super::catalog::{Catalog, Undecided};
use super::choice::{choose, reachable};
use super::lineage::Lineage;
use super::names::{Chain, Descent, Part, PieceName, time};
use crate::identity::ClusterId;
use crate::limits;
use crate::place::name::Name;
use crate::proto::changes::{Piece, Rest, Users};

/// A time after all uploads.
const NOW: u64 = 1 << 40;
const A: ClusterId = ClusterId(0xa);
const B: ClusterId = ClusterId(0xb);
const C: ClusterId = ClusterId(0xc);

fn backup(cluster: ClusterId, seconds: u64, revision: i64) -> Name {
    Name { cluster, seconds, revision, member: 0 }
}

fn chain(cluster: ClusterId, seconds: u64, revision: i64) -> Chain {
    Chain { cluster, millis: seconds * 1_000, revision }
}

/// Pieces of one leader, a second apart, which begin at the first revision and end at each other one.
fn pieces(chain: Chain, term: u64, number: u64, revisions: &[i64]) -> Vec<PieceName> {
    let part = Part { chain, term, number, revision: revisions[0] };
    let piece = |(span, number): (&[i64], u64)| PieceName {
        part,
        number,
        millis: chain.millis + number * 1_000,
        from: span[0],
        to: span[1],
    };
    revisions.windows(2).zip(number..).map(piece).collect()
}

fn catalog(backups: &[Name], pieces: &[Vec<PieceName>]) -> Catalog {
    let mut catalog = Catalog { backups: backups.to_vec(), ..Catalog::default() };
    pieces.concat().into_iter().for_each(|piece| catalog.listed.entry(piece.part).or_default().push(piece));
    catalog.parts = catalog.listed.keys().copied().collect();
    catalog
}

/// Makes a decision as `Folder::decide` does.
fn decide<T>(
    catalog: &mut Catalog,
    list: impl Fn(Part) -> Vec<PieceName>,
    decision: impl Fn(&Catalog) -> Result<T, Undecided>,
) -> Result<T, String> {
    loop {
        match Undecided::caught(decision(catalog)) {
            Err(Undecided::Unlisted(parts)) => {
                catalog.listed.extend(parts.into_iter().map(|part| (part, list(part))));
            }
            decided => return decided.unwrap(),
        }
    }
}

fn choice(catalog: &Catalog, at: Option<At>, only: Option<Only>) -> Result<super::choice::Choice, String> {
    Undecided::caught(choose(&Lineage::new(catalog), Wanted { at, only }, NOW)).unwrap()
}

/// Returns the revisions of the chosen backup and of the result.
fn chosen(catalog: &Catalog, at: Option<At>) -> Result<(i64, i64), String> {
    choice(catalog, at, None).map(|choice| (choice.path.backup.revision, choice.revision))
}

#[allow(clippy::unnecessary_wraps)]
fn second(seconds: u64) -> Option<At> {
    Some(At::Time(seconds * 1_000))
}

#[test]
fn names_are_read_as_they_were_written() {
    let chain =
        Chain { cluster: ClusterId(0x5f2a_9c0d_11e0_4b7a), millis: 1_769_839_200_250, revision: 4711 };
    let part = Part { chain, term: 3, number: 1_000, revision: 9200 };
    let piece = PieceName { part, number: 1_002, millis: 1_769_840_202_031, from: 9214, to: 9230 };
    let descent = Descent { cluster: chain.cluster, millis: chain.millis, parent: A };
    let folder = "setstone-5f2a9c0d11e04b7a-20260131T060000.250Z-r4711-t3-n1000-r9200.changes";
    let file = "000000001002-20260131T061642.031Z-r9214-r9230.piece";
    assert_eq!(piece.to_string(), format!("{folder}/{file}"));
    assert_eq!((Part::parse(folder), PieceName::parse(part, file)), (Some(part), Some(piece)));
    assert_eq!(Descent::parse(&descent.to_string()), Some(descent));
    assert_eq!(Part::parse(&folder.replace("-t3", "-t03")), None);
    assert_eq!(PieceName::parse(part, &format!("{file}.part")), None);
    assert_eq!(PieceName::parse(part, &file.replace("r9230", "r9")), None);
}

#[test]
fn times_are_read_as_people_and_lists_write_them() {
    for text in [
        "2026-01-31T06:00:00Z",
        " 2026-01-31 06:00:00Z\n",
        "2026-01-31T07:00:00+01:00",
        "2026-01-31T06:00Z",
        "20260131T060000Z",
        &time(1_769_839_200_000),
        "2026-01-31 06:00:00+00",
        "2026-01-31 11:30:00.000000+05:30",
        "2026-01-31 06:00:00 UTC",
        "2026-01-31 06:00:00 +0000 UTC",
        "2026-01-31 07:00:00.000000123 +0100 CET m=+0.000012",
        "2026-01-31T06:00:00,000000000+00:00",
        "Sat Jan 31 06:00:00 UTC 2026",
        "Sat Jan 31 06:00:00 AM UTC 2026",
        "Sat 31 Jan 2026 06:00:00 AM UTC",
        "Sat Jan 31 03:00:00 -03 2026",
        "Sat Jan 31 07:00:00 2026 +0100",
        "Sat, 31 Jan 2026 06:00:00 GMT",
        "@1769839200",
        "@1769839200.000",
    ] {
        assert_eq!(text.parse(), Ok(At::Time(1_769_839_200_000)), "{text}");
    }
    for text in ["90s ago", "1m 30s ago", "90 seconds ago"] {
        assert_eq!(text.parse::<At>().unwrap().millis(100_000), Some(10_000), "{text}");
    }
    assert!("Sat Jan 31 06:00:00 CST 2026".parse::<At>().is_err(), "three zones have this name");
    assert_eq!("4711".parse(), Ok(At::Revision(4711)));
    for text in [
        "",
        "0",
        "-5",
        "2026-01-31T06:00:00",
        "2026-01-31",
        "1969-01-01T00:00:00Z",
        "noon",
        "ago",
        "5 ago",
        "@",
    ] {
        assert!(text.parse::<At>().is_err(), "{text}");
    }
}

#[test]
fn a_time_selects_the_last_upload_before_it_and_a_revision_itself() {
    let first = chain(A, 100, 10);
    let catalog = catalog(
        &[backup(A, 101, 10), backup(A, 104, 35)],
        &[pieces(first, 1, 0, &[10, 10, 20, 30, 40, 40, 50])],
    );
    assert_eq!(chosen(&catalog, None), Ok((35, 50)));
    assert_eq!(chosen(&catalog, Some(At::Time(102_999))), Ok((10, 30)));
    assert_eq!(chosen(&catalog, second(103)), Ok((35, 40)), "the backup is older than the piece after it");
    assert!(chosen(&catalog, second(99)).unwrap_err().contains("The first reachable time is"));
    for revision in 10..=50 {
        let from = if revision < 35 { 10 } else { 35 };
        assert_eq!(chosen(&catalog, Some(At::Revision(revision))), Ok((from, revision)));
    }
    assert!(chosen(&catalog, Some(At::Revision(9))).is_err());
    assert!(chosen(&catalog, Some(At::Revision(51))).unwrap_err().contains("at revision 50"));
    let (found, _) = reachable(&catalog, NOW).unwrap();
    assert_eq!((found.len(), found[0].millis, found[0].revisions), (1, Some((100_000, 105_000)), (10, 50)));
}

#[test]
fn what_a_deposed_leader_uploads_late_is_left_out() {
    let first = chain(A, 100, 10);
    let (old, new) = (pieces(first, 1, 0, &[10, 20, 25, 26, 27]), pieces(first, 2, 1, &[20, 30, 40]));
    assert_eq!(chosen(&catalog(&[backup(A, 100, 10)], &[old.clone(), new]), None), Ok((10, 40)));
    // The third leader has seen the first one's piece, but not that of the second.
    let all = [old[..2].to_vec(), pieces(first, 2, 1, &[20, 30]), pieces(first, 3, 2, &[25, 50])];
    assert_eq!(chosen(&catalog(&[backup(A, 100, 10)], &all), None), Ok((10, 50)));
}

#[test]
fn a_missing_piece_is_refused_unless_a_backup_follows_it() {
    let all = pieces(chain(A, 100, 10), 1, 0, &[10, 20, 30, 30, 40, 50]);
    for (gone, reached) in [(0, 10), (1, 20), (2, 30), (3, 30)] {
        let mut left = all.clone();
        left.remove(gone);
        let broken = catalog(&[backup(A, 100, 10)], &[left.clone()]);
        assert!(chosen(&broken, Some(At::Time(104_500 + 1_000 * u64::from(gone == 0)))).is_err());
        for at in [None, Some(At::Revision(45))] {
            let refusal = chosen(&broken, at).unwrap_err();
            assert!(
                refusal.contains(&format!("piece {gone:012} is missing before {}", all[gone + 1])),
                "{refusal}"
            );
            assert!(refusal.ends_with(&format!("at revision {reached}")), "{refusal}");
        }
        assert_eq!(chosen(&broken, Some(At::Revision(reached))), Ok((10, reached)));
        let bridged = catalog(&[backup(A, 100, 10), backup(A, 104, 40)], &[left]);
        assert_eq!(chosen(&bridged, None), Ok((40, 50)));
        assert_eq!(reachable(&bridged, NOW).unwrap().0.len(), 2);
    }
}

/// Returns the times that `snapshot list` shows.
fn listed_times(catalog: &Catalog) -> Vec<(u64, u64)> {
    reachable(catalog, NOW).unwrap().0.iter().filter_map(|range| range.millis).collect()
}

/// Returns the pieces with other times, in milliseconds.
fn dated(pieces: Vec<PieceName>, times: &[u64]) -> Vec<PieceName> {
    pieces.into_iter().zip(times).map(|(piece, &millis)| PieceName { millis, ..piece }).collect()
}

#[test]
fn the_time_of_a_backlog_is_refused_if_one_of_its_pieces_is_missing() {
    let first = chain(A, 100, 10);
    let old = pieces(first, 1, 0, &[10, 10, 20]);
    let backlog = dated(pieces(first, 2, 2, &[20, 30, 40, 50]), &[200_000; 3]);
    let later = PieceName { number: 5, millis: 210_000, from: 50, to: 60, ..backlog[0] };
    let of_next_leader = |millis| dated(pieces(first, 3, 5, &[50, 60]), &[millis])[0];
    for next in [later, of_next_leader(210_000), of_next_leader(199_000)] {
        let folder = |backlog| catalog(&[backup(A, 100, 10)], &[old.clone(), backlog, vec![next]]);
        assert!(chosen(&folder(backlog.clone()), second(200)).unwrap().1 >= 50);
        for gone in 0..backlog.len() {
            let mut left = backlog.clone();
            let reached = left.remove(gone).from;
            let broken = folder(left);
            assert!(chosen(&broken, second(200)).is_err(), "piece {gone} before {next}");
            assert_eq!(listed_times(&broken), [(100_000, 101_000)]);
            assert_eq!(chosen(&broken, Some(At::Revision(reached))), Ok((10, reached)));
        }
    }
}

#[test]
fn changes_of_known_time_are_reachable_up_to_a_missing_piece() {
    let times = [100_000, 101_000, 101_000, 101_000];
    let mut left = dated(pieces(chain(A, 100, 10), 1, 0, &[10, 10, 20, 30, 40]), &times);
    left.remove(2);
    let broken = catalog(&[backup(A, 100, 10)], &[left]);
    assert!(chosen(&broken, None).unwrap_err().ends_with(&format!("{}, at revision 20", time(101_000))));
    assert_eq!(chosen(&broken, second(101)), Ok((10, 20)));
}

#[test]
fn the_times_between_two_leaders_are_not_listed_if_the_later_clock_is_behind() {
    let first = chain(A, 100, 10);
    let all = [
        pieces(first, 1, 0, &[10, 10]),
        dated(pieces(first, 2, 1, &[10, 10]), &[99_100]),
        dated(pieces(first, 3, 2, &[10, 20]), &[200_000]),
    ];
    let catalog = catalog(&[backup(A, 100, 10)], &all);
    assert!(chosen(&catalog, Some(At::Time(99_500))).is_err());
    assert_eq!(listed_times(&catalog), [(99_100, 99_100), (100_000, 100_000), (200_000, 200_000)]);
}

#[test]
fn changes_without_their_backup_are_never_skipped_silently() {
    let chains = [pieces(chain(A, 100, 10), 1, 0, &[10, 20]), pieces(chain(A, 200, 90), 1, 0, &[90, 90, 95])];
    let stranded = catalog(&[backup(A, 100, 10)], &chains);
    let refusal = chosen(&stranded, None).unwrap_err();
    assert!(
        refusal.starts_with("no full backup precedes") && refusal.ends_with("at revision 20"),
        "{refusal}"
    );
    assert!(chosen(&stranded, second(150)).unwrap_err().ends_with(&time(100_000)), "a time in the gap");
    // A slow backup from before the gap gets the newest name.
    let backups = [backup(A, 100, 10), backup(A, 201, 90), backup(A, 300, 15)];
    assert_eq!(chosen(&catalog(&backups, &chains), None), Ok((90, 95)));
    assert!(chosen(&catalog(&[], &chains), None).is_err());
}

#[test]
fn after_a_rollback_of_all_volumes_the_newer_history_counts() {
    let chains = [pieces(chain(A, 100, 10), 5, 0, &[10, 80]), pieces(chain(A, 200, 30), 2, 0, &[30, 40])];
    let catalog = catalog(&[backup(A, 100, 10), backup(A, 200, 30)], &chains);
    assert_eq!((chosen(&catalog, None), catalog.highest(None)), (Ok((30, 40)), 80));
    assert_eq!(chosen(&catalog, second(100)), Ok((10, 80)));
}

#[test]
fn a_cluster_hides_another_only_if_it_descends_from_it() {
    let descent = |cluster, seconds: u64, parent| Descent { cluster, millis: seconds * 1_000, parent };
    let with = |backups: &[Name], descents: &[Descent]| Catalog {
        descents: descents.to_vec(),
        ..catalog(backups, &[])
    };
    let (a, b, c) = (backup(A, 100, 50), backup(B, 1_000, 2), backup(C, 2_000, 7));
    let refusal = chosen(&with(&[a, b], &[]), None).unwrap_err();
    assert!(
        refusal.contains(&format!("{A}-t0 (until {}, revision 50), {B}-t0 (", time(100_000))),
        "{refusal}"
    );
    let only = choice(&with(&[a, b], &[]), None, Some(Only { cluster: A, timeline: None })).unwrap();
    assert_eq!((only.path.backup, only.tip.branch.cluster), (a, A));

    let line = [descent(B, 1_000, A), descent(C, 2_000, B)];
    assert_eq!(chosen(&with(&[a, b, c], &line), None), Ok((7, 7)));
    assert_eq!(chosen(&with(&[a, c], &line), None), Ok((7, 7)), "the backups between were removed");
    let earlier = choice(&with(&[a, b, c], &line), second(100), None).unwrap();
    assert_eq!((earlier.path.backup, earlier.tip.branch.cluster), (a, C));
    assert!(
        chosen(&with(&[a, b, c], &[descent(B, 1_000, A), descent(C, 2_000, A)]), None).is_err(),
        "siblings"
    );
    assert!(chosen(&with(&[a, b, backup(A, 1_500, 60)], &line), None).is_err(), "the parent went on");
    let circle = [descent(B, 1_000, A), descent(A, 1_000, B)];
    assert_eq!(chosen(&with(&[a, b], &circle), None), Ok((50, 50)));
}
