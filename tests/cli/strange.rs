//! Damaged, truncated, foreign and contradictory files, given to `snapshot restore` and to `--seed`.

use bytes::Bytes;
use setstone_backups::etcd::{Origin, Writer};
use setstone_env::real_files::RealFiles;
use setstone_env::{Files as _, files::Open};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};
use sha2::{Digest as _, Sha256};

use super::*;

/// Adds the digest that a backup ends with, so that only the content is wrong.
fn with_digest(content: &[u8]) -> Vec<u8> {
    [content, &Sha256::digest(content)[..]].concat()
}

/// Returns a backup with these changes, whose keys may contradict each other.
fn made(directory: &Path, head: Head, changes: &[Change]) -> Vec<u8> {
    let path = directory.join("made");
    let mut writer =
        Writer::new(RealFiles.open(&path, Open::Create).unwrap(), &head, Origin::default()).unwrap();
    for change in changes {
        writer.add(Item::from(Kind::Change(change.clone()))).unwrap();
    }
    writer.finish().unwrap();
    let bytes = std::fs::read(&path).unwrap();
    std::fs::remove_file(path).unwrap();
    with_digest(&bytes)
}

fn change(revision: i64, key: &'static str) -> Change {
    let (key, value) = (Bytes::from_static(key.as_bytes()), Bytes::from_static(b"strange"));
    Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() }
}

/// Quota of the members.
const QUOTA: &str = "4MiB";

/// Returns the backup as a later version of etcd would mark it.
fn of_later_etcd(content: &[u8]) -> Vec<u8> {
    let (mut content, version) = (content.to_vec(), b"storageVersion3.6.0");
    let found: Vec<_> = (0..content.len()).filter(|place| content[*place..].starts_with(version)).collect();
    for place in &found {
        content[place + version.len() - 3] = b'9';
    }
    assert!(!found.is_empty());
    with_digest(&content)
}

/// Returns a backup in the form of Setstone 0.1, with a later version of it.
fn of_later_setstone() -> Vec<u8> {
    let prefix = [&b"SETSNAP\0"[..], &9_u32.to_le_bytes()].concat();
    let checksum = setstone_types::crc::crc32c(&prefix).to_le_bytes();
    with_digest(&[&prefix, &checksum[..], &[0; 1_008]].concat())
}

/// Files that must be refused, by name, with a part of the reason.
fn strange(directory: &Path, sound: &[u8]) -> Vec<(&'static str, Vec<u8>, &'static str)> {
    let mut flipped = sound.to_vec();
    flipped[sound.len() / 2] ^= 1;
    // A page in the middle claims to be another one.
    let content = &sound[..sound.len() - 32];
    let mut moved = content.to_vec();
    moved[3 * 4_096] ^= 1;
    let head = |revision| Head { revision, auth_revision: 1, ..Head::default() };
    let unleased = Change { lease: 77, ..change(2, "a") };
    let late = Change { create_revision: 9, ..change(2, "a") };
    let large = |revision, key| Change { value: vec![7; 1 << 20].into(), ..change(revision, key) };
    let large = [large(2, "a"), large(3, "b"), large(4, "c"), large(5, "d"), large(6, "e")];
    let enabled = Head { auth_enabled: true, ..head(2) };
    vec![
        ("empty", Vec::new(), "neither a backup"),
        ("text", b"apiVersion: v1\nkind: ConfigMap\n".repeat(50), "neither a backup"),
        ("zeros", vec![0; 1 << 20], "neither a backup"),
        ("compressed", [&[0x1f, 0x8b, 8, 0][..], sound].concat(), "gzip"),
        ("half", sound[..sound.len() / 2].to_vec(), "damaged"),
        ("without its end", sound[..sound.len() - 1].to_vec(), "damaged"),
        ("flipped", flipped, "damaged"),
        ("moved", with_digest(&moved), "damaged"),
        ("later etcd", of_later_etcd(content), "upgrade Setstone"),
        ("later Setstone", of_later_setstone(), "format version 9"),
        ("large", made(directory, head(6), &large), "--quota-backend-bytes"),
        ("unleased", made(directory, head(2), &[unleased]), "contradict"),
        ("late", made(directory, head(2), &[late]), "contradict"),
        ("without root", made(directory, enabled, &[change(2, "a")]), "root"),
    ]
}

/// A member with two keys, and a backup of it.
fn saved(directory: &Path) -> (Member, Vec<u8>) {
    let member = Member::start(&["--memory", "--level-delay", "0s", "--quota-backend-bytes", QUOTA]);
    for key in ["a", "b"] {
        assert_eq!(code(&member.run(&["put", key, "sound"])), 0);
    }
    let file = directory.join("sound");
    assert_eq!(code(&member.run(&["snapshot", "save", file.to_str().unwrap()])), 0);
    (member, std::fs::read(file).unwrap())
}

#[test]
fn a_restore_of_a_strange_file_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (member, sound) = saved(directory.path());
    let newest = format!("\"cluster_level\":{}", setstone_types::identity::Level::NEWEST.0);
    until_printed(&newest, || member.run(&["status", "--json"]));
    let before = member.run(&["get", "", "--prefix", "--json"]).stdout;
    let restore = |path: &Path| member.run(&["snapshot", "restore", path.to_str().unwrap(), "--yes"]);
    for (name, bytes, reason) in strange(directory.path(), &sound) {
        let path = directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let refused = restore(&path);
        let said = stderr(&refused);
        assert!(code(&refused) != 0 && said.contains(reason), "{name}: {said}");
        assert!(!said.contains("panicked") && said.lines().count() <= 3, "{name}: {said}");
        assert_eq!(member.run(&["get", "", "--prefix", "--json"]).stdout, before, "{name}");
    }
    let empty = directory.path().join("folder");
    std::fs::create_dir(&empty).unwrap();
    for path in [directory.path().join("nowhere"), empty] {
        assert_fails(&restore(&path), 1, path.to_str().unwrap());
    }
    let restored = restore(&directory.path().join("sound"));
    assert_eq!(code(&restored), 0, "{}", stderr(&restored));
}

#[test]
fn no_cluster_starts_from_a_strange_file() {
    let directory = tempfile::tempdir().unwrap();
    let (source, sound) = saved(directory.path());
    drop(source);
    let [seed, data] = ["seed", "data"].map(|name| directory.path().join(name).display().to_string());
    let arguments = ["--quota-backend-bytes", QUOTA, "--seed", &seed, "--data-dir", &data];
    for (name, bytes, reason) in strange(directory.path(), &sound) {
        std::fs::write(&seed, bytes).unwrap();
        let mut member = Member::from(harness::Member::spawn(&mut serve(&arguments)));
        block_on(
            member
                .process
                .until(name, |member| [reason, &seed].iter().all(|text| member.log().contains(text))),
        );
        assert_ne!(code(&member.run(&["get", "a", "--timeout", "100ms"])), 0, "{name}: it serves");
    }
    std::fs::write(&seed, &sound).unwrap();
    let member = Member::start(&arguments);
    assert_eq!(stdout(&member.run(&["get", "a", "--value-only"])).trim(), "sound");
}
