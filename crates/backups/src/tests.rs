//! Backups of both formats are read as what was in the store. The differential tests compare with a real etcd.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_fakes::store::{Store, put};
use sha2::{Digest, Sha256};

use super::etcd::{Origin, Status, status};
use super::*;
use crate::identity::ClusterId;
use crate::mvcc::auth::{Access, AuthCommand, Permission};
use crate::mvcc::command::{Command, Put};
use crate::mvcc::lease::LeaseCommand;
use crate::proto::authpb::{Role, User};
use crate::proto::content::{Change, Lease, item};
use crate::proto::mvccpb::KeyValue;
use crate::storage::LogId;
use crate::storage::snapshot::{SnapshotHeader, Snapshots};

/// Saved by etcdctl 3.7.3 after: put a 1, put a 2, put b 1, delete b, leases 123 (3600 s) and -5 (60 s), put c
/// with lease 123, one transaction with put d 1 and put e 1, put a 3, delete d, put b again, compact 5, role
/// reader (read `[a, z)`), users root, ann (reader) and cert (no password), auth enable.
const OF_ETCD: &[u8] = include_bytes!("../../../tests/fixtures/etcd/snapshot-3.7.3.db");
const DIGEST: usize = 32;

fn volume(bytes: &[u8]) -> SimulatedFiles {
    let files = SimulatedFiles::new(1);
    files.open(Path::new("/backup"), Open::Create).unwrap().write_at(bytes, 0).unwrap();
    files
}

fn read(bytes: &[u8]) -> Result<(Head, Vec<item::Item>), BackupError> {
    let mut content = open(&volume(bytes), Path::new("/backup"))?;
    let mut items = Vec::new();
    while let Some(item) = content.next()? {
        items.push(item.item.unwrap());
    }
    Ok((*content.head(), items))
}

fn with_digest(mut content: Vec<u8>) -> Vec<u8> {
    content.resize(content.len().next_multiple_of(512), 0);
    let digest = Sha256::digest(&content);
    content.extend_from_slice(&digest);
    content
}

/// Writes the content as a file of etcd's.
fn rewritten(head: &Head, items: &[item::Item]) -> Vec<u8> {
    let file = SimulatedFiles::new(1).open(Path::new("/new"), Open::Create).unwrap();
    let mut writer = etcd::Writer::new(file, head, Origin::default()).unwrap();
    for item in items {
        writer.add(Item::from(item.clone())).unwrap();
    }
    let (file, length) = writer.finish().unwrap();
    let mut bytes = vec![0; length as usize];
    assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
    with_digest(bytes)
}

/// Returns an item in one line.
fn line(item: &item::Item) -> String {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    match item {
        item::Item::Lease(Lease { id, ttl }) => format!("lease {id} {ttl}"),
        item::Item::Role(role) => format!(
            "role {} {:?}",
            text(&role.name),
            role.key_permission
                .iter()
                .map(|one| (one.perm_type, text(&one.key), text(&one.range_end)))
                .collect::<Vec<_>>()
        ),
        item::Item::User(user) => format!(
            "user {} {:?} {} {}",
            text(&user.name),
            user.roles,
            user.password.starts_with(b"$2a$04$"),
            user.options.as_ref().is_some_and(|options| options.no_password)
        ),
        item::Item::Change(change) => {
            let Change { revision, sub, deleted, create_revision, version, lease, key, value } = change;
            let what = if *deleted { "delete" } else { "put" };
            format!(
                "{revision}.{sub} {what} {} {} {create_revision} {version} {lease}",
                text(key),
                text(value)
            )
        }
    }
}

const CONTENT: [&str; 14] = [
    "lease 123 3600",
    "lease -5 60",
    r#"role reader [(0, "a", "z")]"#,
    r#"user ann ["reader"] true false"#,
    "user cert [] false true",
    r#"user root ["root"] true false"#,
    "3.0 put a 2 2 2 0",
    "5.0 delete b  0 0 0",
    "6.0 put c leased 6 1 123",
    "7.0 put d 1 7 1 0",
    "7.1 put e 1 7 1 0",
    "8.0 put a 3 2 3 0",
    "9.0 delete d  0 0 0",
    "10.0 put b again 10 1 0",
];

#[test]
fn what_etcd_saved_is_read_and_written_again() {
    let (head, items) = read(OF_ETCD).unwrap();
    assert_eq!(items.iter().map(line).collect::<Vec<_>>(), CONTENT);
    let expected = Head { revision: 10, compacted: 5, auth_enabled: true, auth_revision: 8, bytes: 28_672 };
    assert_eq!(head, expected);
    let (again, same) = read(&rewritten(&head, &items)).unwrap();
    assert_eq!(same, items);
    assert_eq!(Head { bytes: head.bytes, ..again }, head);
}

/// The expected numbers are those of `etcdutl snapshot status`.
#[test]
fn the_summary_is_that_of_etcdutl() {
    let found = status(&volume(OF_ETCD), Path::new("/backup")).unwrap();
    let Status { hash, revision, keys, bytes, version, .. } = &found;
    assert_eq!((*hash, *revision, *keys, *bytes, &**version), (745_559_423, 10, 4, 28_672, "3.7.0"));
    assert_eq!((found.compacted, found.leases, found.cluster), (5, 2, 0));
}

#[test]
fn the_store_of_a_stopped_member_is_read_and_that_of_a_running_one_refused() {
    // A member's file has no digest, and may end with pages that are not in use.
    let mut member = OF_ETCD[..OF_ETCD.len() - DIGEST].to_vec();
    member.resize(65_536, 0);
    assert_eq!(read(&member).unwrap(), read(OF_ETCD).unwrap());
    let files = volume(&member);
    let _etcd = files.lock(Path::new("/backup")).unwrap();
    let refusal = open(&files, Path::new("/backup")).unwrap_err();
    assert!(
        matches!(&refusal, BackupError::Io(error) if error.kind() == io::ErrorKind::WouldBlock),
        "{refusal}"
    );
}

#[test]
fn changed_truncated_and_foreign_files_are_refused() {
    for offset in (0..OF_ETCD.len()).step_by(509) {
        let mut changed = OF_ETCD.to_vec();
        changed[offset] ^= 1;
        assert!(read(&changed).is_err(), "byte {offset}");
    }
    for length in [100, 4_096, 8_192, 20_000, 24_576, OF_ETCD.len() - 1] {
        let cut = read(&OF_ETCD[..length]);
        assert!(matches!(cut, Err(BackupError::Damaged(_))), "{length} bytes: {cut:?}");
    }
    for foreign in [&b""[..], b"{}", &[0; 8_192]] {
        assert!(matches!(read(foreign), Err(BackupError::Unknown(_))));
    }
}

/// The file of a stopped member has no digest. A changed name must not make it look empty, or open to everybody.
#[test]
fn a_file_that_lacks_a_part_of_every_etcd_is_refused() {
    let changed = |from: &[u8], to: &[u8]| {
        let mut file = OF_ETCD[..OF_ETCD.len() - DIGEST].to_vec();
        let places: Vec<_> = (0..file.len()).filter(|at| file[*at..].starts_with(from)).collect();
        assert!(!places.is_empty(), "{}", from.escape_ascii());
        for at in places {
            file[at..at + to.len()].copy_from_slice(to);
        }
        file
    };
    for (from, to, reason) in [
        ("key", "kez", "lacks the bucket `key`"),
        ("meta", "metb", "lacks the bucket `meta`"),
        ("lease", "leasf", "lacks the bucket `lease`"),
        ("auth\0", "autg\0", "lacks the bucket `auth`"),
        ("authUsers", "authUsert", "lacks the bucket `authUsers`"),
        ("authRoles", "authRolet", "lacks the bucket `authRoles`"),
        ("authEnabled", "authEnablee", "no etcd writes"),
        ("authEnabled\x01", "authEnabled\x03", "no etcd writes"),
        ("3.7.0", "3,7.0", "is no version"),
    ] {
        let file = changed(from.as_bytes(), to.as_bytes());
        let summary = status(&volume(&file), Path::new("/backup"));
        for refusal in [read(&file).map(drop), summary.map(drop)] {
            let refusal = refusal.expect_err(to).to_string();
            assert!(refusal.contains("is damaged") && refusal.contains(reason), "{to}: {refusal}");
        }
    }
}

/// `etcdutl snapshot restore --bump-revision` writes a revision without a key, and schedules a compaction.
#[test]
fn a_revision_that_was_raised_counts() {
    let file = SimulatedFiles::new(1).open(Path::new("/new"), Open::Create).unwrap();
    let revision = |main: u8| [&[0, 0, 0, 0, 0, 0, 0, main, b'_'][..], &[0; 8]].concat();
    let mut writer = bolt::Writer::new(file).unwrap();
    writer.bucket(b"key").unwrap();
    let pair = KeyValue {
        key: Bytes::from_static(b"a"),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        ..KeyValue::default()
    };
    writer.put(&revision(2), &pair.encode_to_vec()).unwrap();
    writer.put(&revision(90), b"").unwrap();
    writer.bucket(b"meta").unwrap();
    writer.put(b"finishedCompactRev", &revision(2)).unwrap();
    writer.put(b"scheduledCompactRev", &revision(90)).unwrap();
    for empty in ["auth", "authRoles", "authUsers", "lease"] {
        writer.bucket(empty.as_bytes()).unwrap();
    }
    let (file, length) = writer.finish().unwrap();
    let mut bytes = vec![0; length as usize];
    file.read_at(&mut bytes, 0).unwrap();
    let (head, items) = read(&bytes).unwrap();
    assert_eq!((head.revision, head.compacted, head.auth_revision), (90, 90, 1));
    assert_eq!(items.iter().map(line).collect::<Vec<_>>(), ["2.0 put a  2 1 0"]);
}

#[test]
fn a_writer_refuses_items_out_of_order() {
    let file = SimulatedFiles::new(1).open(Path::new("/new"), Open::Create).unwrap();
    let mut writer = etcd::Writer::new(file, &Head::default(), Origin::default()).unwrap();
    let mut add = |item| writer.add(Item::from(item));
    let lease = |id| item::Item::Lease(Lease { id, ttl: 1 });
    let change = |revision| item::Item::Change(Change { revision, ..Change::default() });
    add(lease(7)).unwrap();
    assert!(add(lease(6)).is_err());
    add(change(3)).unwrap();
    assert!(add(change(2)).is_err());
    assert!(add(lease(8)).is_err(), "the leases are complete");
}

/// A store with everything that a backup holds.
fn store() -> Store {
    let mut store = Store::default();
    let auth = |command| Command::Auth(command);
    let named = |name: &str| name.to_owned();
    let permission =
        Permission { access: Access::Write, key: Bytes::from_static(b"a"), range_end: Bytes::new() };
    store.apply([
        auth(AuthCommand::UserAdd { name: named("ann"), password: Some(Bytes::from_static(b"$2b$04$hash")) }),
        auth(AuthCommand::UserAdd { name: named("cert"), password: None }),
        auth(AuthCommand::RoleAdd { name: named("writer") }),
        auth(AuthCommand::RoleGrantPermission { name: named("writer"), permission }),
        auth(AuthCommand::UserGrantRole { name: named("ann"), role: named("writer") }),
        Command::Lease(LeaseCommand::Grant { id: -7, ttl: 100 }),
        Command::Lease(LeaseCommand::Grant { id: 7, ttl: 200 }),
        put("a", "1"),
        Command::Put(Put { key: Bytes::from_static(b"leased"), lease: 7, ..Put::default() }),
        put("a", "2"),
    ]);
    store.put("large", &"x".repeat(100_000));
    store.put("gone", "soon");
    store.delete("gone", "");
    store.compact(4).unwrap();
    store.put("a", "3");
    store
}

/// Saves a snapshot of the store, as `setstone snapshot save` of version 0.1 did.
fn saved(store: &Store) -> Vec<u8> {
    let files: Arc<dyn Files> = Arc::new(SimulatedFiles::new(1));
    let snapshots = Snapshots::open(files, Path::new("/snapshots"), Path::new("/incoming")).unwrap();
    let header = SnapshotHeader {
        cluster: ClusterId(7),
        last: LogId { term: 1, index: store.entries },
        revision: store.state.revision(),
        membership: Bytes::new(),
        membership_id: None,
    };
    let mut writer = snapshots.write(&header).unwrap();
    for (key, value) in &store.engine.0 {
        writer.pair(key, value).unwrap();
    }
    let raw = writer.finish_unnamed().unwrap();
    with_digest(raw.read(0, raw.length() as usize).unwrap().to_vec())
}

#[test]
fn a_snapshot_of_setstone_is_read_and_becomes_a_file_of_etcds() {
    let mut store = store();
    for physically in [false, true] {
        if physically {
            store.clean();
        }
        let bytes = saved(&store);
        let (head, items) = read(&bytes).unwrap();
        assert_eq!((head.revision, head.compacted), (store.state.revision(), 4));
        let lines: Vec<_> = items.iter().map(line).filter(|line| line.len() < 1_000).collect();
        let dead: &[&str] = if physically { &[] } else { &["2.0 put a 1 2 1 0"] };
        let expected = [
            &["lease 7 200", "lease -7 100", r#"role writer [(1, "a", "")]"#][..],
            &[r#"user ann ["writer"] false false"#, "user cert [] false true"],
            dead,
            &[
                "3.0 put leased  3 1 7",
                "4.0 put a 2 2 2 0",
                "6.0 put gone soon 6 1 0",
                "7.0 delete gone  0 0 0",
            ],
            &["8.0 put a 3 2 3 0"],
        ];
        assert_eq!(lines, expected.concat());
        let (again, same) = read(&rewritten(&head, &items)).unwrap();
        assert!(same == items, "the large value differs");
        assert_eq!(Head { bytes: head.bytes, ..again }, head);
        let mut damaged = bytes;
        damaged[1_000] ^= 1;
        assert!(matches!(read(&damaged), Err(BackupError::Damaged(_))));
    }
}

#[test]
fn the_user_root_takes_its_place_among_the_others() {
    let password = Bytes::from_static(b"hash");
    let read = |content: Box<dyn Content>| {
        let (mut content, mut items) = (with_root(content, password.clone()), Vec::new());
        while let Some(item) = content.next().unwrap() {
            items.push(item.item.unwrap());
        }
        (*content.head(), items)
    };
    let names = |items: &[item::Item]| {
        let name = |item: &item::Item| match item {
            item::Item::Lease(_) => "lease".into(),
            item::Item::Role(role) => format!("role {}", String::from_utf8_lossy(&role.name)),
            item::Item::User(user) => format!("user {}", String::from_utf8_lossy(&user.name)),
            item::Item::Change(change) => format!("change {}", change.revision),
        };
        items.iter().map(name).collect::<Vec<_>>()
    };
    let (head, items) = read(Box::<Empty>::default());
    assert_eq!((head.revision, head.auth_enabled), (1, true));
    assert_eq!(names(&items), ["role root", "user root"]);

    let role = |name: &'static str| item::Item::Role(Role { name: name.into(), ..Role::default() });
    let user = |name: &'static str| item::Item::User(User { name: name.into(), ..User::default() });
    let lease = item::Item::Lease(Lease { id: 7, ttl: 60 });
    let change = item::Item::Change(Change { revision: 2, ..Change::default() });
    let theirs = vec![lease, role("a"), role("z"), user("ann"), user("root"), user("zoe"), change];
    let listed =
        |auth_enabled| Box::new(Listed(Head { auth_enabled, ..Head::default() }, theirs.clone().into()));
    let (_, items) = read(listed(false));
    let expected =
        ["lease", "role a", "role root", "role z", "user ann", "user root", "user zoe", "change 2"];
    assert_eq!(names(&items), expected);
    let item::Item::User(root) = &items[5] else { panic!() };
    assert_eq!((&root.password, &root.roles[..]), (&password, &["root".to_owned()][..]));
    assert_eq!(read(listed(true)).1, theirs, "users who log in already stay as they are");
}

/// A content from a list.
#[derive(Debug)]
struct Listed(Head, std::collections::VecDeque<item::Item>);

impl Content for Listed {
    fn head(&self) -> &Head {
        &self.0
    }

    fn next(&mut self) -> Result<Option<Item>, BackupError> {
        Ok(self.1.pop_front().map(Item::from))
    }
}

#[test]
fn an_export_drops_the_notes_of_a_standby_but_no_lease_that_a_change_names() {
    let (note, used) = (0x5e75_7000_0000_0002, 0x5e75_7000_0000_0003);
    let mut items = [7, note, used, -5].map(|id| item::Item::Lease(Lease { id, ttl: 60 })).to_vec();
    let change = Change { revision: 2, create_revision: 2, version: 1, lease: used, ..Change::default() };
    items.push(item::Item::Change(Change { key: "k".into(), ..change }));
    let (_, exported) = read(&rewritten(&Head { revision: 2, ..Head::default() }, &items)).unwrap();
    items.remove(1);
    assert_eq!(exported, items);
}

/// Returns a file with these changes: revision, sub revision, key, create revision and version. Version 0 deletes.
fn with_history(compacted: i64, history: &[(i64, i64, &'static str, i64, i64)]) -> Vec<u8> {
    let items = history.iter().map(|&(revision, sub, key, create_revision, version)| {
        let (key, deleted) = (key.into(), version == 0);
        item::Item::Change(Change {
            revision,
            sub,
            key,
            create_revision,
            version,
            deleted,
            ..Change::default()
        })
    });
    rewritten(&Head { compacted, ..Head::default() }, &items.collect::<Vec<_>>())
}

#[test]
fn a_gap_is_accepted_unless_a_key_lacks_a_change() {
    for (what, later, expected) in [
        ("none", vec![(6, 0, "a", 2, 3), (6, 1, "b", 6, 1), (7, 0, "a", 0, 0)], Some(0)),
        ("the first revision", vec![(7, 0, "a", 2, 3), (8, 0, "a", 0, 0)], Some(6)),
        ("two", vec![(7, 0, "a", 0, 0), (10, 0, "a", 10, 1)], Some(9)),
        ("the start of a transaction", vec![(6, 1, "a", 2, 3), (7, 0, "b", 7, 1)], Some(6)),
        ("the middle of a transaction", vec![(6, 0, "a", 2, 3), (6, 9, "b", 6, 1)], Some(6)),
        ("a lost put", vec![(7, 0, "a", 2, 4), (9, 0, "b", 9, 1)], None),
        ("a lost deletion", vec![(7, 0, "a", 7, 1), (9, 0, "b", 9, 1)], None),
        ("a lost creation", vec![(7, 0, "b", 0, 0), (9, 0, "c", 9, 1)], None),
    ] {
        let file = with_history(5, &[vec![(3, 0, "a", 2, 2)], later].concat());
        assert_eq!(migrations::last_gap(&volume(&file), Path::new("/backup")).ok(), expected, "{what}");
    }
}

#[test]
fn a_gap_is_not_accepted_in_a_file_that_may_have_lost_changes() {
    let gap = |file: &[u8]| migrations::last_gap(&volume(file), Path::new("/backup")).unwrap();
    let history = [(2, 0, "a", 2, 1), (4, 0, "b", 4, 1)];
    assert_eq!(gap(&with_history(0, &history)), 0, "never compacted");
    let mut file = with_history(2, &history);
    assert_eq!(gap(&file), 3);
    file.truncate(file.len() - DIGEST);
    assert_eq!(gap(&file), 0, "no digest");
    let mark = file.windows(15).position(|bytes| bytes == b"setstoneCluster").unwrap();
    file[mark + 14] += 1;
    assert_eq!(gap(&with_digest(file)), 0, "not of Setstone");
}

#[test]
fn a_gap_is_accepted_after_an_offline_restore_until_an_etcd_has_used_the_file() {
    for (index, expected) in [(1_u64, 3), (2, 0)] {
        let (files, path) = (SimulatedFiles::new(1), Path::new("/db"));
        let revision = |main: u8| [&[0, 0, 0, 0, 0, 0, 0, main, b'_'][..], &[0; 8]].concat();
        let pair = KeyValue {
            key: "a".into(),
            create_revision: 4,
            mod_revision: 4,
            version: 1,
            ..KeyValue::default()
        };
        let mut writer = bolt::Writer::new(files.open(path, Open::Create).unwrap()).unwrap();
        for bucket in ["auth", "authRoles", "authUsers", "lease", "key"] {
            writer.bucket(bucket.as_bytes()).unwrap();
        }
        writer.put(&revision(4), &pair.encode_to_vec()).unwrap();
        writer.bucket(b"members").unwrap();
        writer.put(b"1", b"{}").unwrap();
        writer.bucket(b"meta").unwrap();
        writer.put(b"consistent_index", &index.to_be_bytes()).unwrap();
        writer.put(b"scheduledCompactRev", &revision(2)).unwrap();
        writer.put(b"setstoneCluster", &[7; 8]).unwrap();
        writer.finish().unwrap();
        assert_eq!(migrations::last_gap(&files, path).unwrap(), expected);
    }
}
