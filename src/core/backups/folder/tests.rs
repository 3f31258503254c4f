use bytes::Bytes;
use prost::Message as _;

use super::catalog::Catalog;
use super::choice::{At, Wanted, choose, reachable};
use super::decoder::Decoder;
use super::names::{Chain, Descent, Part, PieceName, time};
use super::piece::{self, Encoder};
use super::replay::Sum;
use super::trouble::Uploads;
use crate::core::backups::place::name::Name;
use crate::core::identity::ClusterId;
use crate::core::limits;
use crate::core::proto::authpb::{Permission, Role};
use crate::core::proto::changes::{Piece, Rest, Users};
use crate::core::proto::content::{Change, Item, Lease, item};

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
    catalog.set_pieces(pieces.concat());
    catalog
}

/// Returns the revisions of the chosen backup and of the result.
fn chosen(catalog: &Catalog, at: Option<At>) -> Result<(i64, i64), String> {
    choose(catalog, Wanted { at, cluster: None }).map(|choice| (choice.backup.revision, choice.revision))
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
    ] {
        assert_eq!(text.parse(), Ok(At::Time(1_769_839_200_000)), "{text}");
    }
    assert_eq!("4711".parse(), Ok(At::Revision(4711)));
    for text in ["", "0", "-5", "2026-01-31T06:00:00", "2026-01-31", "1969-01-01T00:00:00Z", "noon"] {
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
    let found = reachable(&catalog);
    assert_eq!((found.len(), found[0].millis, found[0].revisions), (1, (101_000, 105_000), (10, 50)));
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
        for at in [None, second(104), Some(At::Revision(45))] {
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
        assert_eq!(reachable(&bridged).len(), 2);
    }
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
    assert_eq!(chosen(&stranded, second(150)), Ok((10, 20)));
    // A slow backup from before the gap gets the newest name.
    let backups = [backup(A, 100, 10), backup(A, 201, 90), backup(A, 300, 15)];
    assert_eq!(chosen(&catalog(&backups, &chains), None), Ok((90, 95)));
    assert!(chosen(&catalog(&[], &chains), None).is_err());
}

#[test]
fn after_a_rollback_of_all_volumes_the_newer_history_counts() {
    let chains = [pieces(chain(A, 100, 10), 5, 0, &[10, 80]), pieces(chain(A, 200, 30), 2, 0, &[30, 40])];
    let catalog = catalog(&[backup(A, 100, 10), backup(A, 200, 30)], &chains);
    assert_eq!((chosen(&catalog, None), catalog.highest()), (Ok((30, 40)), 80));
    assert_eq!(chosen(&catalog, second(150)), Ok((10, 80)));
}

#[test]
fn a_cluster_hides_another_only_if_it_descends_from_it() {
    let descent = |cluster, seconds: u64, parent| Descent { cluster, millis: seconds * 1_000, parent };
    let with = |backups: &[Name], descents: &[Descent]| Catalog {
        descents: descents.to_vec(),
        ..catalog(backups, &[])
    };
    let (a, b, c) = (backup(A, 100, 50), backup(B, 1_000, 1), backup(C, 2_000, 7));
    let refusal = chosen(&with(&[a, b], &[]), None).unwrap_err();
    assert!(refusal.contains(&format!("{A} (until {}, revision 50), {B} (", time(100_000))), "{refusal}");
    let only = choose(&with(&[a, b], &[]), Wanted { at: None, cluster: Some(A) }).unwrap();
    assert_eq!((only.backup, only.heir), (a, A));

    let line = [descent(B, 1_000, A), descent(C, 2_000, B)];
    assert_eq!(chosen(&with(&[a, b, c], &line), None), Ok((7, 7)));
    assert_eq!(chosen(&with(&[a, c], &line), None), Ok((7, 7)), "the backups between were removed");
    let earlier = choose(&with(&[a, b, c], &line), Wanted { at: second(500), cluster: None }).unwrap();
    assert_eq!((earlier.backup, earlier.heir), (a, C));
    assert!(
        chosen(&with(&[a, b, c], &[descent(B, 1_000, A), descent(C, 2_000, A)]), None).is_err(),
        "siblings"
    );
    assert!(chosen(&with(&[a, b, backup(A, 1_500, 60)], &line), None).is_err(), "the parent went on");
    let circle = [descent(B, 1_000, A), descent(A, 1_000, B)];
    assert_eq!(chosen(&with(&[a, b], &circle), None), Ok((1, 1)));
}

fn file(name: &PieceName, value: &'static str, before: Option<u32>) -> (Bytes, Option<u32>) {
    let change = |revision| Change { revision, key: "k".into(), value: value.into(), ..Change::default() };
    let changes: Vec<Change> = (name.from + 1..=name.to).map(change).collect();
    let after = piece::mark(&changes, name.to);
    let mut encoder = Encoder::new();
    encoder.add(&Piece { changes, ..Piece::default() });
    encoder.add(&Piece { name: name.to_string(), before, after, ..Piece::default() });
    (encoder.finish(), after)
}

fn read(bytes: &[u8]) -> Decoder {
    let mut read = Decoder::keeping(10, 14);
    read.feed(bytes);
    read
}

fn sealed(name: &PieceName, piece: Piece) -> Bytes {
    let mut encoder = Encoder::new();
    encoder.add(&Piece { name: name.to_string(), ..piece });
    encoder.finish()
}

fn role(permissions: usize) -> Item {
    let role = Role { name: "r".into(), key_permission: vec![Permission::default(); permissions] };
    Item { item: Some(item::Item::Role(role)) }
}

#[test]
fn a_piece_is_the_same_however_its_bytes_arrive() {
    let name = pieces(chain(A, 100, 10), 1, 0, &[10, 13])[0];
    let change =
        |revision| Change { revision, key: "k".into(), value: vec![7; 200].into(), ..Change::default() };
    let (changes, items) = ([11, 12, 12, 13].map(change), vec![role(2), role(0)]);
    let users = Some(Users { enabled: true, revision: 9, items: items.clone() });
    let rest = Rest { is_whole: true, granted: vec![Lease { id: 5, ttl: 60 }], ended: vec![-1, 300], users };
    let named = vec![Lease { id: 6, ttl: 1 }];
    let head =
        Piece { name: name.to_string(), content: 8, before: Some(0), after: Some(2), ..Piece::default() };
    let file = sealed(&name, Piece { changes: changes.to_vec(), named, rest: Some(rest), ..head.clone() });
    for step in [1, 2, 7, file.len()] {
        let mut read = Decoder::keeping(11, 12);
        assert!(file.chunks(step).all(|bytes| read.feed(bytes)));
        assert_eq!(read.verify(&name).unwrap(), head);
        assert_eq!(Piece::decode(&*read.changes).unwrap().changes, changes[1..3]);
        assert_eq!(read.mark, piece::mark(&changes, 11));
        let small = read.small;
        assert_eq!((small.named, small.granted), ([(6, 1)].into(), [(5, 60)].into()));
        assert_eq!((small.is_whole, small.ended), (true, [-1, 300].into()));
        let (users, items) =
            (small.users.unwrap(), items.iter().flat_map(Item::encode_length_delimited_to_vec));
        assert_eq!((users.enabled, users.revision, users.items), (true, 9, items.collect()));
    }
    for at in 0..file.len() {
        let mut changed = file.to_vec();
        changed[at] ^= 0x82;
        assert!(read(&changed).verify(&name).is_err() && read(&file[..at]).verify(&name).is_err(), "{at}");
    }
}

#[test]
fn a_piece_has_each_of_its_revisions_in_order() {
    for (span, revisions, is_sound) in [
        ([10, 10], &[][..], true),
        ([10, 12], &[11, 11, 12], true),
        ([10, 10], &[10], false),
        ([10, 12], &[], false),
        ([10, 12], &[12], false),
        ([10, 12], &[11], false),
        ([10, 13], &[11, 13], false),
        ([10, 12], &[11, 12, 11, 12], false),
    ] {
        let name = pieces(chain(A, 100, 10), 1, 0, &span)[0];
        let changes = revisions.iter().map(|&revision| Change { revision, ..Change::default() }).collect();
        let file = sealed(&name, Piece { changes, ..Piece::default() });
        assert_eq!(read(&file).verify(&name).is_ok(), is_sound, "{span:?} {revisions:?}");
    }
}

#[test]
fn a_field_that_is_too_large_is_refused_before_it_is_decoded() {
    let name = pieces(chain(A, 100, 10), 1, 0, &[10, 10])[0];
    for (length, fits) in [(limits::PIECE_FIELD_BYTES, true), (limits::PIECE_FIELD_BYTES + 1, false)] {
        let mut start = b"setstone changes 1\n\x2a".to_vec();
        prost::encode_length_delimiter(length, &mut start).unwrap();
        assert_eq!(Decoder::default().feed(&[&start[..], &[0; 8]].concat()), fits);
    }
    let users = Some(Users { items: vec![role(limits::BACKUP_GRANTS)], ..Users::default() });
    let file = sealed(&name, Piece { rest: Some(Rest { users, ..Rest::default() }), ..Piece::default() });
    assert!(read(&file).verify(&name).unwrap_err().contains("more than 1048576 entries"));
}

#[test]
fn a_piece_that_is_damaged_renamed_or_of_another_history_is_refused() {
    let names = pieces(chain(A, 100, 10), 1, 0, &[10, 12, 14]);
    let (first, mark) = file(&names[0], "x", None);
    for at in 0..first.len() {
        let mut changed = first.to_vec();
        changed[at] ^= 1;
        assert!(piece::decode(&names[0], &read(&changed)).is_err(), "byte {at}");
        assert!(piece::decode(&names[0], &read(&first[..at])).is_err(), "{at} bytes");
    }
    assert!(piece::decode(&names[1], &read(&first)).unwrap_err().starts_with("is foreign"));
    let mut sum = Sum::new(10, 14);
    sum.add(&names[0], read(&first)).unwrap();
    sum.clone().add(&names[1], read(&file(&names[1], "x", mark).0)).unwrap();
    let (_, other) = file(&names[0], "y", None);
    assert!(sum.add(&names[1], read(&file(&names[1], "x", other).0)).unwrap_err().starts_with("is foreign"));
}

#[test]
fn a_failure_lasts_until_its_own_kind_works_again() {
    let failure =
        |texts: &[&str]| Uploads::Backups.failure(texts.iter(), |text| text).map(ToString::to_string);
    let fails = Uploads::Backups.fails("no bucket");
    assert_eq!(failure(&[&fails, Uploads::Changes.works(), "a member joined"]), Some(fails.clone()));
    assert_eq!(failure(&[&fails, Uploads::Backups.works(), &Uploads::Changes.fails("x")]), None);
}
