//! Layout, lock and retirement of a data directory.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // Real files and threads are part of what is tested.

use bytes::Bytes;
use setstone_fakes::simulated_files::Crash;

use super::*;
use crate::env::files::Open;
use crate::env::real_files::RealFiles;
use crate::log::{Entry, Log, LogId, Options};
use crate::replace_file;
use crate::testing::World;

fn open(world: &World) -> Result<DataDirectory, DirectoryError> {
    DataDirectory::open(Arc::new(world.files.clone()), Path::new("/data"))
}

fn read(world: &World, path: &Path) -> Vec<u8> {
    crate::read_small_file(&world.files, path, 100).unwrap()
}

fn own_file(part: &str) -> &'static str {
    if part == "log" { "0000000000000002.log" } else { "0000000000000001-0000000000000009.snapshot" }
}

fn create(world: &World, name: &str, content: &[u8]) {
    let path = Path::new("/data").join(name);
    world.files.create_dir_all(parent_of(&path)).unwrap();
    replace_file(&world.files, &path, content).unwrap();
}

#[test]
fn files_of_the_user_block_nothing_and_stay_where_they_are() {
    const FOREIGN: [&str; 9] = [
        "snapshot.db",
        "fixtures/peer/cert.pem",
        "backups/db",
        "backups/log",
        "keys/identity",
        "member/notes",
        "log/etcd.log",
        "snapshots/2026-01-31.snapshot",
        "retired-hosts/list",
    ];
    let world = World::new(1);
    for name in FOREIGN {
        create(&world, name, b"mine");
    }
    let directory = open(&world).unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Blank);
    let own = ["log", "snapshots"].map(|part| format!("{part}/{}", own_file(part)));
    for name in ["identity", &own[0], &own[1]] {
        create(&world, name, b"ours");
    }
    let aside = directory.retire("1").unwrap();
    assert!(own.iter().all(|name| read(&world, &aside.join(name)) == b"ours"));
    for aside in directory.retired().unwrap() {
        directory.remove_retired(&aside).unwrap();
    }
    assert!(FOREIGN.iter().all(|name| read(&world, &directory.root().join(name)) == b"mine"));
}

#[test]
fn remains_of_a_store_count_also_where_a_wrong_mount_puts_them() {
    for (name, counts_after_import) in [
        ("data/identity", true),
        ("node.example/identity", true),
        ("data/log/0000000000000002.log", true),
        ("etcd/member/snap/db", true),
        ("snapshots/0000000000000001-0000000000000009.snapshot", true),
        ("state/any", true),
        ("retired-00000000000000ab-0-1/state/any", true),
        ("member/wal/0000000000000000-0000000000000000.wal", false),
        ("wal/0000000000000000-0000000000000000.wal", false),
        ("snap/db", false),
    ] {
        let world = World::new(1);
        create(&world, name, crate::identity::IDENTITY_MAGIC);
        let remains = Contents::Remains(vec![name.split('/').next().unwrap().into()]);
        let found = || contents(&world.files, Path::new("/data")).unwrap();
        assert_eq!(found(), remains);
        create(&world, ETCD_IMPORTED, b"");
        assert_eq!(found() == remains, counts_after_import, "{name}");
    }
}

#[test]
fn a_store_that_was_put_out_of_the_way_blocks_nothing() {
    let world = World::new(1);
    for name in [
        ".old/identity",
        "config/identity",
        "app.conf/member/snap/db",
        "restore.tmp/member/snap/db",
        "member/outdated-etcd/snap/db",
    ] {
        create(&world, name, crate::identity::IDENTITY_MAGIC);
    }
    let directory = open(&world).unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Blank);
    assert!(directory.has_etcd(), "the member only joins");
}

#[test]
fn what_cannot_be_read_counts_if_it_may_be_a_store() {
    // Not even root can read a link to itself.
    for (link, target, is_blank) in [
        ("config", "config", true),
        ("server.key", "server.key", true),
        ("data", "data", false),
        ("default.etcd", "default.etcd", false),
        ("member", "unmounted/member", false),
        ("member/wal", "unmounted/wal", false),
        ("member/snap", "nowhere/snap", true),
    ] {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join(link);
        std::fs::create_dir_all(parent_of(&path)).unwrap();
        std::os::unix::fs::symlink(target, path).unwrap();
        assert_eq!(matches!(contents(&RealFiles, root.path()), Ok(Contents::Blank)), is_blank, "{link}");
    }
}

#[test]
fn a_second_process_is_told_which_directory_is_in_use() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().join("a/b");
    let first = DataDirectory::open(Arc::new(RealFiles), &root).unwrap();
    let second = DataDirectory::open(Arc::new(RealFiles), &root).unwrap_err();
    assert!(matches!(&second, DirectoryError::Locked(at) if *at == root));
    assert_eq!(
        second.to_string(),
        format!("the data directory {} is in use by another process", root.display())
    );
    assert!(first.space().unwrap().free > 0 && first.space().unwrap().total > 0);
    assert_eq!(first.contents().unwrap(), Contents::Blank);
    drop(first);
    DataDirectory::open(Arc::new(RealFiles), &root).unwrap();
    let file = temporary.path().join("file");
    std::fs::write(&file, "").unwrap();
    assert!(matches!(DataDirectory::open(Arc::new(RealFiles), &file), Err(DirectoryError::Io { .. })));
}

#[test]
fn a_read_only_volume_is_said_so_and_a_full_one_opens() {
    let world = World::new(1);
    world.files.set_read_only(true);
    assert!(matches!(open(&world), Err(DirectoryError::ReadOnly(at)) if at == Path::new("/data")));
    world.files.set_read_only(false);
    drop(open(&world).unwrap());
    world.files.set_read_only(true);
    assert!(matches!(open(&world), Err(DirectoryError::ReadOnly(_))), "with a lock file as well");
    world.files.set_read_only(false);
    world.files.set_free(0);
    let directory = open(&world).unwrap();
    assert_eq!(directory.space().unwrap().free, 0);
    assert_eq!(directory.contents().unwrap(), Contents::Blank);
}

#[test]
fn the_directory_of_an_etcd_is_left_as_it_is() {
    let world = World::new(1);
    world.files.create_dir_all(Path::new("/data/member/snap")).unwrap();
    world.files.open(Path::new("/data/member/snap/db"), Open::Create).unwrap();
    let refusal = open(&world).unwrap_err();
    assert!(refusal.to_string().contains("`setstone snapshot restore /data/member/snap/db`"), "{refusal}");
    assert_eq!(world.files.list(Path::new("/data")).unwrap(), ["member"]);
}

#[test]
fn blank_is_what_never_had_an_identity() {
    let world = World::new(1);
    let directory = open(&world).unwrap();
    world.files.create_dir_all(Path::new("/data/lost+found")).unwrap();
    for made in ["snapshots", "incoming", "state"] {
        world.files.create_dir_all(&directory.root().join(made)).unwrap();
    }
    world.files.open(Path::new("/data/identity.tmp"), Open::Create).unwrap();
    for left in [".gitkeep", ".DS_Store", ".nfs000000000123"] {
        world.files.open(&directory.root().join(left), Open::Create).unwrap();
    }
    world.files.create_dir_all(Path::new("/data/.snapshot/hourly.0")).unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Blank);

    // A first bootstrap creates the log, then the identity. It may be interrupted anywhere before that.
    let log = directory.log();
    world.files.create_dir_all(&log).unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Blank);
    Log::create(&world.env, &log, Options::default()).unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Blank);
    let (opened, _) = Log::open(&world.env, &log, Options::default()).unwrap();
    let entry = Entry { id: LogId { term: 1, index: 0 }, payload: Bytes::new() };
    opened.append(vec![entry], Box::new(|_| {}));
    world.tasks.run();
    assert_eq!(directory.contents().unwrap(), Contents::Remains(vec!["log".to_owned()]));

    replace_file(&world.files, &directory.identity(), b"me").unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Identity);
    directory.retire("1").unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Identity, "it was in use, and says so");
    world.files.remove_file(&directory.identity()).unwrap();
    assert_eq!(directory.contents().unwrap(), Contents::Remains(vec!["retired-1".to_owned()]));
}

#[test]
fn setting_aside_is_complete_or_can_be_completed_after_every_crash() {
    let mut stop = 0;
    let mut complete = false;
    while !complete {
        for keep in [Crash::LoseAll, Crash::KeepAll, Crash::Seeded(1), Crash::Seeded(2), Crash::Seeded(3)] {
            let world = World::new(stop);
            let directory = open(&world).unwrap();
            for part in ["log", "snapshots", "state"] {
                let path = directory.root().join(part);
                world.files.create_dir_all(&path).unwrap();
                replace_file(&world.files, &path.join(own_file(part)), part.as_bytes()).unwrap();
            }
            replace_file(&world.files, &directory.identity(), b"me").unwrap();
            world.files.stop_after(stop);
            let retired = directory.retire("x");
            complete = !world.files.stopped();
            assert!(retired.is_ok() || !complete);
            world.files.crash(keep);
            let directory = open(&world).unwrap();
            assert_eq!(directory.contents().unwrap(), Contents::Identity, "{stop} {keep:?}");
            assert_eq!(read(&world, &directory.identity()), b"me");
            // This log belongs to the successor, which has no identity yet. It must not be retired.
            if retired.is_ok() {
                world.files.create_dir_all(&directory.root().join("log")).unwrap();
            }
            directory.retire("x").unwrap();
            assert_eq!(world.files.exists(&directory.root().join("log")).unwrap(), retired.is_ok());
            let aside = PathBuf::from("/data/retired-x");
            assert_eq!(directory.retired().unwrap(), vec![aside.clone()]);
            for part in ["log", "snapshots", "state"] {
                assert_eq!(read(&world, &aside.join(part).join(own_file(part))), part.as_bytes());
            }
            assert_eq!(read(&world, &aside.join("identity")), b"me");
            directory.remove_retired(&aside).unwrap();
            assert!(directory.retired().unwrap().is_empty());
        }
        stop += 1;
    }
    assert!(stop > 10);
}

#[test]
fn labels_are_plain_new_names_and_only_what_was_set_aside_is_removed() {
    let world = World::new(1);
    let directory = open(&world).unwrap();
    replace_file(&world.files, &directory.identity(), b"me").unwrap();
    for label in ["", "a/b", "..\0", &"x".repeat(200)] {
        assert!(matches!(directory.retire(label), Err(DirectoryError::Label(_))), "{label}");
    }
    let aside = directory.retire("1").unwrap();
    replace_file(&world.files, &directory.identity(), b"me again").unwrap();
    assert_eq!(directory.retire("1").unwrap(), aside, "it is done");
    for kept in ["/data/log", "/data/identity", "/data", "/data/retired-1/log"] {
        assert!(matches!(directory.remove_retired(Path::new(kept)), Err(DirectoryError::Label(_))));
    }
    assert_eq!(read(&world, &aside.join("identity")), b"me");
}

#[test]
fn a_file_is_replaced_whole_or_not_at_all() {
    let mut stop = 0;
    let mut complete = false;
    while !complete {
        for seed in 0..6 {
            let world = World::new(stop);
            let path = Path::new("/data/identity");
            replace_file(&world.files, path, b"old").unwrap();
            world.files.stop_after(stop);
            let replaced = replace_file(&world.files, path, &[b'n'; 1000]);
            complete = !world.files.stopped();
            world.files.crash(Crash::Seeded(seed));
            let found = crate::read_small_file(&world.files, path, 2000).unwrap();
            assert!(found == [b'n'; 1000] || (found == b"old" && replaced.is_err()), "{stop} {seed}");
        }
        stop += 1;
    }
    let world = World::new(1);
    replace_file(&world.files, Path::new("/data/large"), &[1; 101]).unwrap();
    let refused = crate::read_small_file(&world.files, Path::new("/data/large"), 100).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::FileTooLarge);
}
