use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::*;
use crate::place::tests::{OnDisk, backup, gzip, whole};

async fn fetch(content: &[u8]) -> Result<Vec<u8>, PlaceError> {
    let disk = OnDisk::new();
    let fetched = disk.places.fetch(&disk.write("packed", content), &disk.spool()).await;
    assert_eq!(disk.names(), ["packed"]);
    fetched.map(|fetched| whole(&fetched))
}

async fn refusal(content: &[u8]) -> String {
    let error = fetch(content).await.map(drop).unwrap_err();
    assert_eq!(error.remedy, Remedy::Change, "{error}");
    error.reason
}

fn tar() -> Vec<u8> {
    let mut header = vec![0; 1024];
    header[..3].copy_from_slice(b"BZh");
    header[257..262].copy_from_slice(b"ustar");
    header
}

#[tokio::test]
async fn gzip_is_unpacked_with_all_its_members() {
    let etcd = include_bytes!("../../../../tests/fixtures/etcd/snapshot-3.7.3.db").to_vec();
    // Steps of zeros, in the middle and at the end.
    let step = limits::BACKUP_WRITE_BYTES;
    let holes = [backup(step), vec![0; step], vec![7; step], vec![0; step + 1]].concat();
    for content in [etcd, holes, backup(8)] {
        assert!(fetch(&gzip(&content)).await.unwrap() == content);
        let members = [gzip(&content[..3]), gzip(b""), gzip(&content[3..])].concat();
        assert!(fetch(&members).await.unwrap() == content);
    }
}

#[tokio::test]
async fn damaged_gzip_is_refused() {
    let packed = gzip(&backup(100_000));
    let mut changed = packed.clone();
    // The checksum is before the length, at the end.
    changed[packed.len() - 6] ^= 1;
    let cut = [2, 11, packed.len() / 2, packed.len() - 1].map(|length| packed[..length].to_vec());
    for content in cut.into_iter().chain([changed, [&packed[..], b"and some further bytes"].concat()]) {
        let said = refusal(&content).await;
        assert!(said.starts_with("the backup is damaged: gzip"), "{said}");
    }
}

#[tokio::test]
async fn what_is_no_backup_is_refused_in_the_first_step() {
    let mut zeros = GzEncoder::new(Vec::new(), Compression::best());
    zeros.write_all(&vec![0; 4 << 20]).unwrap();
    // It would unpack to 4 GiB, and its end is damaged.
    let bomb = [zeros.finish().unwrap().repeat(1024), b"damage".to_vec()].concat();
    for content in [bomb, gzip(b"")] {
        assert!(refusal(&content).await.contains("neither a backup of etcd nor one of Setstone"));
    }
}

#[tokio::test]
async fn unpacking_ends_at_the_limit() {
    let disk = OnDisk::new();
    for (bytes, fits) in [(2_000_000, true), (2_000_001, false)] {
        let place = disk.write("packed", &gzip(&backup(bytes)));
        let packed = disk.places.read(&place).await.unwrap().err_into().boxed();
        let unpacked = disk.places.unpacked(&place, packed, |_, _| 2_000_000).await.unwrap();
        let said = unpacked.try_collect::<Vec<_>>().await.err().map(|error| error.to_string());
        assert_eq!(said.is_none(), fits);
        assert!(said.is_none_or(|said| said.contains("limit of 2000000 bytes") && said.contains("gzip -dc")));
    }
    assert_eq!(
        [0, 16 << 20, 1 << 30, u64::MAX].map(|packed| most_unpacked(GZIP, packed)),
        [16 << 30, 16 << 30, 100 << 30, u64::MAX]
    );
}

#[tokio::test]
async fn another_packing_is_named_with_its_command() {
    for (start, name, command) in [
        (&b"-----BEGIN AGE ENCRYPTED FILE-----\n"[..], "age --armor", "age -d"),
        (b"\xfd\x37\x7a\x58\x5a\x00\x00", "xz", "xz -dc"),
        (b"BZh91AY&SY", "bzip2", "bzip2 -dc"),
        (b"PK\x03\x04\x14\x00", "zip", "unzip"),
        (b"\x04\x22\x4d\x18\x64\x40", "lz4", "lz4 -dc"),
        (&tar(), "tar", "tar -xf"),
        (&gzip(&tar()), "tar and gzip", "tar -xf"),
        (&gzip(&gzip(&backup(9))), "gzip and then gzip", "gzip -dc"),
    ] {
        let said = refusal(start).await;
        assert!(
            said.starts_with(&format!("it is packed with {name}; unpack it first: {command} ")),
            "{said}"
        );
    }
}

#[tokio::test]
async fn what_is_not_packed_stays_as_it_is() {
    let mut like_tar = backup(1024);
    like_tar[257..262].copy_from_slice(b"ustar");
    for content in [like_tar, Vec::new(), vec![0x1f], b"a text".to_vec()] {
        assert_eq!(fetch(&content).await.unwrap(), content);
    }
}

#[tokio::test]
async fn empty_members_of_gzip_are_not_read_to_their_end() {
    let empty = gzip(b"");
    let many = empty.repeat(8 * limits::BACKUP_PACKED_STEP_BYTES / empty.len());
    assert!(refusal(&[gzip(&backup(8)), many].concat()).await.contains("almost no content"));
    let (content, mut stored) = (backup(5 << 20), GzEncoder::new(Vec::new(), Compression::none()));
    stored.write_all(&content).unwrap();
    assert!(fetch(&stored.finish().unwrap()).await.unwrap() == content);
}

#[tokio::test]
async fn a_stream_without_an_end_is_given_up_unless_it_begins_as_a_backup() {
    let (disk, step) = (OnDisk::new(), bytes::Bytes::from(vec![0; 1 << 20]));
    for (start, is_known) in [(backup(8), true), (b"text".to_vec(), false)] {
        let parts = [start.into()].into_iter().chain(std::iter::repeat_n(step.clone(), 17));
        let content = futures::stream::iter(parts).map(Ok).boxed();
        let content = disk.places.unpacked(&disk.place("pipe"), content, most_unpacked).await.unwrap();
        assert_eq!(content.all(async |part| part.is_ok()).await, is_known);
    }
    let endless = disk.places.fetch(&"/dev/zero".parse().unwrap(), &disk.spool()).await;
    assert!(endless.unwrap_err().reason.contains("neither a backup"));
}

#[tokio::test]
async fn zstd_is_unpacked_with_all_its_frames_unless_it_is_cut() {
    let content = [backup(3 << 20), setstone_fakes::noise(1, 3 << 20).into()].concat();
    let frames = [&content[..3], &content[3..]].map(|part| zstd::encode_all(part, 1).unwrap()).concat();
    let as_pzstd = [b"\x50\x2a\x4d\x18\x04\0\0\0size", &frames[..]].concat();
    for packed in [frames, as_pzstd] {
        assert!(fetch(&packed).await.unwrap() == content);
        for length in [5, packed.len() / 2, packed.len() - 1] {
            let said = refusal(&packed[..length]).await;
            assert!(said.starts_with("the backup is damaged: zstd"), "{said}");
        }
    }
}

#[tokio::test]
async fn packed_bytes_may_look_like_a_database_or_like_tar() {
    // The header of a frame, and that of its only block, which has 1,024 raw bytes.
    let header = b"\x28\xb5\x2f\xfd\x00\x48\x01\x20\x00";
    let database = include_bytes!("../../../../tests/fixtures/etcd/snapshot-3.7.3.db");
    for (at, signature) in [(16, &database[16..20]), (257, b"ustar")] {
        let mut packed = [header, &database[..1024]].concat();
        packed[at..][..signature.len()].copy_from_slice(signature);
        assert_eq!(fetch(&packed).await.unwrap(), packed[header.len()..]);
    }
}
