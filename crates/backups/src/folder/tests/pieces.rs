//! The format of pieces.

use bytes::Bytes;
use prost::Message as _;

use super::super::decoder::Decoder;
use super::super::fetch::fetch;
use super::super::piece::{self, Encoder};
use super::super::replay::Sum;
use super::*;
use crate::place::{Place, Places, Spool};
use crate::proto::authpb::{Permission, Role};
use crate::proto::content::{Change, Item, Lease, item};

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
    Item::from(item::Item::Role(role))
}

#[test]
fn a_piece_is_the_same_however_its_bytes_arrive() {
    let name = pieces(chain(A, 100, 10), 1, 0, &[10, 13])[0];
    let change =
        |revision| Change { revision, key: "k".into(), value: vec![7; 200].into(), ..Change::default() };
    let (changes, items) = ([11, 12, 12, 13].map(change), vec![role(2), role(0)]);
    let users = Some(Users { enabled: true, revision: 9, items: items.clone() });
    let rest = Rest {
        is_whole: true,
        granted: vec![Lease { id: 5, ttl: 60 }],
        ended: vec![-1, 300],
        users,
        limits: None,
    };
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
#[ignore = "slow"]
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
fn compressed_changes_are_read_in_bounded_portions() {
    use setstone_fakes::noise;
    use setstone_fakes::text;
    let name = pieces(chain(A, 100, 10), 1, 0, &[10, 14])[0];
    let value = |number| if number < 30 { noise(number, 12_000) } else { text(number, 12_000) };
    let change =
        |number| Change { revision: 11 + number as i64 / 250, value: value(number), ..Change::default() };
    let changes: Vec<Change> = (0..1_000).map(change).collect();
    let mut encoder = Encoder::new();
    encoder.add_compressed(changes.clone());
    let raw_bytes = encoder.bytes();
    encoder.add(&Piece { name: name.to_string(), ..Piece::default() });
    let file = encoder.finish();
    assert!(raw_bytes > 12_000_000 && file.len() < raw_bytes / 2, "{} of {raw_bytes}", file.len());
    let (mut read, mut kept) = (read(&file), Vec::new());
    while read.is_paused {
        assert!(
            read.changes.len() < limits::BACKUP_WRITE_BYTES + 2 * limits::Threshold::PiecePortionBytes.real()
        );
        kept.append(&mut read.changes);
        assert!(read.feed(&[]));
    }
    assert!(!kept.is_empty());
    kept.append(&mut read.changes);
    read.verify(&name).unwrap();
    assert_eq!(Piece::decode(&*kept).unwrap().changes, changes);
}

#[test]
fn a_compressed_portion_holds_only_changes() {
    let compress = |raw: &[u8]| crate::compression::compress(crate::compression::Codec::Zstd, raw);
    let name = pieces(chain(A, 100, 10), 1, 0, &[10, 10])[0];
    let nested = Piece { compressed: vec![vec![0; 9_000].into()], ..Piece::default() }.encode_to_vec();
    let large = vec![0; limits::PIECE_FIELD_BYTES + 1];
    for frame in [compress(&nested).unwrap(), compress(&large).unwrap(), "no frame".into()] {
        let file = sealed(&name, Piece { compressed: vec![frame], ..Piece::default() });
        assert!(read(&file).verify(&name).unwrap_err().contains("compressed"));
    }
}

/// Returns the time of the state that a restore takes from a folder whose last piece has changes of unknown time.
async fn fetch_backlog(rest: Option<Rest>, later: Option<Name>, at: Option<At>) -> Result<u64, String> {
    let directory = tempfile::tempdir().unwrap();
    let place: Place = directory.path().to_str().unwrap().parse().unwrap();
    let places = Places::real();
    let first = chain(A, 100, 10);
    let empty = pieces(first, 1, 0, &[10, 10])[0];
    let backlog = dated(pieces(first, 2, 1, &[10, 11]), &[200_000])[0];
    let changes = vec![Change { revision: 11, key: "k".into(), ..Change::default() }];
    for (name, bytes) in [
        (backup(A, 100, 10).to_string(), "SETSNAP\0".into()),
        (empty.to_string(), sealed(&empty, Piece::default())),
        (backlog.to_string(), sealed(&backlog, Piece { changes, rest, ..Piece::default() })),
    ] {
        places.put(&place.join(&name), bytes).await.unwrap();
    }
    if let Some(name) = later {
        places.put(&place.join(&name.to_string()), "SETSNAP\0".into()).await.unwrap();
    }
    let saved = fetch(&places, &place, Wanted { at, only: None }, NOW, &Spool::temporary()).await;
    saved.map(|saved| saved.origin.unwrap().millis).map_err(|error| error.to_string())
}

#[tokio::test]
async fn the_time_of_a_backlog_is_refused_if_its_upload_has_not_ended() {
    for at in [second(200), second(203)] {
        assert_eq!(fetch_backlog(Some(Rest::default()), None, at).await, Ok(200_000));
        assert!(fetch_backlog(None, None, at).await.unwrap_err().contains("it ends at revision 11"));
    }
    for at in [None, second(100), Some(At::Revision(11))] {
        fetch_backlog(None, None, at).await.unwrap();
    }
}

#[tokio::test]
async fn an_unfinished_backlog_does_not_hide_the_backup_after_it() {
    let later = Some(backup(A, 201, 15));
    assert_eq!(fetch_backlog(None, later, second(201)).await, Ok(201_000));
    assert!(fetch_backlog(None, later, second(200)).await.is_err());
    assert_eq!(fetch_backlog(Some(Rest::default()), later, second(201)).await, Ok(200_000));
}
