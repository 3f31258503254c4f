//! Backups to files, to standard output and to object stores, by command and by the members themselves.

mod offline;
mod total_loss;

use harness::object_store::{Cloud, ObjectStore};
use harness::ports::free_addresses;

use super::clusters::start_cluster;
use super::stores::{Breaking, Limit, objects, run_at, run_through};
use super::*;

#[test]
fn a_backup_goes_to_a_file_or_to_standard_output() {
    let member = Member::start(&["--memory"]);
    assert_eq!(code(&member.run(&["put", "color", "blue"])), 0);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.db").display().to_string();
    let saved = member.run(&["snapshot", "save", &file]);
    assert_eq!(
        (code(&saved), stdout(&saved).lines().next()),
        (0, Some(&*format!("Snapshot saved at {file}")))
    );
    let listed = member.run(&["snapshot", "list", directory.path().to_str().unwrap()]);
    assert!(stdout(&listed).contains("a.db"), "{}", stdout(&listed));
    // Nothing but the backup is on standard output.
    let piped = member.run(&["snapshot", "save", "-"]);
    assert_eq!(code(&piped), 0, "{}", stderr(&piped));
    assert!(stderr(&piped).contains("Snapshot saved at -"), "{}", stderr(&piped));
    let copy = directory.path().join("b.db");
    std::fs::write(&copy, &piped.stdout).unwrap();
    let status = member.run(&["snapshot", "status", copy.to_str().unwrap()]);
    assert_eq!(code(&status), 0, "{}", stderr(&status));
    // Standard input may be packed.
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&piped.stdout).unwrap();
    std::fs::write(&copy, packed.finish().unwrap()).unwrap();
    let input = std::fs::File::open(&copy).unwrap();
    let unpacked = setstone(&["snapshot", "status", "-"]).stdin(input).output().unwrap();
    assert_eq!((code(&unpacked), stdout(&unpacked)), (0, stdout(&status)), "{}", stderr(&unpacked));
    assert_fails(&member.run(&["snapshot", "save", "/none/a.db"]), 1, "/none/a.db: No such file");
    assert_fails(&member.run(&["snapshot", "save", "ftp://a/b"]), 2, "ftp:// is not supported");
}

#[test]
fn the_flags_of_etcdutl_lead_to_the_commands_that_write_a_data_directory() {
    for line in [
        "snapshot restore a.db --data-dir new",
        "etcdctl snapshot restore a.db --name a --initial-cluster a=http://a:2380 --data-dir=new",
        "snapshot restore a.db --data-dir new --skip-hash-check --bump-revision 9 --mark-compacted",
        "snapshot restore a.db --skip-hash-check=true --data-dir new",
        "snapshot restore --skip-hash-check a.db",
    ] {
        let refused = output(&line.split(' ').collect::<Vec<_>>());
        let said = stderr(&refused);
        assert!(!refused.status.success() && !said.contains("--at"), "{said}");
        assert!(said.contains("serve --seed") && said.contains("etcdutl snapshot restore"), "{said}");
    }
}

#[test]
fn a_member_without_a_quorum_replaces_a_backup_only_if_that_is_allowed() {
    let folder = tempfile::tempdir().unwrap();
    let [last, others @ ..] = start_cluster::<3>(folder.path(), &free_addresses::<3>());
    let file = folder.path().join("backup.db");
    let path = file.to_str().unwrap();
    let save = |is_confirmed: bool, more: &[&str]| {
        let saved = last.run(&[&["snapshot", "save", path, "--json"], more].concat());
        assert_eq!(code(&saved), 0, "{saved:?}");
        let said: serde_json::Value = serde_json::from_slice(&saved.stdout).unwrap();
        assert_eq!(said["confirmed"], is_confirmed);
        assert_eq!(stderr(&saved).contains("may lack the newest writes"), !is_confirmed);
    };
    save(true, &["--timeout", "60s"]);
    drop(others);
    std::fs::write(&file, "newer").unwrap();
    for place in [path, "-"] {
        let refused = last.run(&["snapshot", "save", place, "--timeout", "2s"]);
        assert_fails(&refused, 1, "--allow-unconfirmed");
        assert!(refused.stdout.is_empty() && std::fs::read(&file).unwrap() == b"newer");
    }
    save(false, &["--timeout", "2s", "--allow-unconfirmed"]);
    let etcdctl =
        ["etcdctl", "snapshot", "save", path, "--command-timeout", "2s", "--endpoints", &last.endpoint];
    assert_eq!(code(&output(&etcdctl)), 0, "etcdctl saves from any member");
}

/// A value of 1.4 MB that does not compress.
fn value(key: u32) -> Vec<u8> {
    (0..1_400_000_u32).map(|at| ((at ^ key).wrapping_mul(2_654_435_761) >> 24) as u8).collect()
}

#[test]
#[ignore = "weekly stores: needs object stores"]
fn a_backup_goes_to_amazon_and_back() {
    goes_there_and_back(&ObjectStore::start(Cloud::Amazon), "there is no such bucket");
}

#[test]
#[ignore = "weekly stores: needs seaweedfs"]
fn a_backup_goes_to_seaweedfs_and_back() {
    // An upload creates its bucket, which only an administrator may do.
    goes_there_and_back(&ObjectStore::seaweedfs(), "the credentials do not permit this");
}

#[test]
#[ignore = "weekly stores: needs object stores"]
fn a_backup_goes_to_azure_and_back() {
    goes_there_and_back(&ObjectStore::start(Cloud::Azure), "there is no such bucket");
}

/// Saves a store in several parts, lists, verifies and restores it, and starts another cluster from it.
/// `without_bucket` is the error of an upload to a missing bucket.
fn goes_there_and_back(store: &ObjectStore, without_bucket: &str) {
    let cloud = store.cloud;
    let member = Member::start(&["--memory", "--level-delay", "0s"]);
    for key in 0..15 {
        let mut put = setstone(&["put", &format!("k{key}"), "-", "--endpoints", &member.endpoint]);
        assert_eq!(code(&run_with_input(&mut put, value(key))), 0);
    }
    let saved = cloud.place("backups/by-hand/a.db");
    let save = |to: &str| run_at(store, &["snapshot", "save", to, "--endpoints", &member.endpoint]);
    for _ in 0..2 {
        let saved = save(&saved);
        assert_eq!(code(&saved), 0, "{}", stderr(&saved));
        assert_eq!(objects(store, "by-hand"), ["a.db"]);
    }
    for (place, said) in [
        (cloud.place("missing/a.db"), without_bucket),
        (cloud.place("backups"), "add the name of the backup"),
    ] {
        let failed = save(&place);
        assert_fails(&failed, 1, said);
        assert!(stderr(&failed).contains(&place), "{}", stderr(&failed));
    }
    refuses_strangers(store);
    breaks_while_writing(store, &member);
    comes_back(store, &member, &saved);
}

fn refuses_strangers(store: &ObjectStore) {
    let (name, wrong) = match store.cloud {
        Cloud::Amazon => ("AWS_SECRET_ACCESS_KEY", "x"),
        Cloud::Azure => ("AZURE_STORAGE_ACCOUNT_KEY", "eHh4"),
    };
    let mut stranger = setstone(&["snapshot", "list", &store.cloud.place("backups")]);
    let denied = store.settings(&mut stranger, &store.address).env(name, wrong).output().unwrap();
    assert_fails(&denied, 1, "the credentials do not permit this");
}

/// The connection to the object store ends for good in the second part of an upload.
fn breaks_while_writing(store: &ObjectStore, member: &Member) {
    let broken = Breaking::before(&store.address, Limit::Sent(12_000_000));
    let place = store.cloud.place("backups/by-hand/b.db");
    let failed =
        run_through(store, &broken.address, &["snapshot", "save", &place, "--endpoints", &member.endpoint]);
    assert_eq!(code(&failed), 1, "{}", stderr(&failed));
    assert!(stderr(&failed).contains(&format!("{place}: ")), "{}", stderr(&failed));
    assert_eq!(objects(store, "by-hand"), ["a.db"]);
}

/// Connections end in the middle of downloads, which go on from there.
fn comes_back(store: &ObjectStore, member: &Member, saved: &str) {
    let broken = Breaking::before(&store.address, Limit::Received(&[9_000_000, 100, 5_000_000]));
    let through = |arguments: &[&str]| run_through(store, &broken.address, arguments);
    let status = through(&["snapshot", "status", saved, "--json"]);
    assert_eq!(code(&status), 0, "{}", stderr(&status));
    assert!(stdout(&status).contains("\"total_key\":15"), "{}", stdout(&status));
    assert_eq!(code(&member.run(&["del", "k1"])), 0);
    let restored = run_at(store, &["snapshot", "restore", saved, "--yes", "--endpoints", &member.endpoint]);
    assert_eq!(code(&restored), 0, "{}", stderr(&restored));
    assert!(member.run(&["get", "k1", "--value-only"]).stdout == value(1));
    let missing = run_at(store, &["snapshot", "status", &store.cloud.place("backups/by-hand/c.db")]);
    assert!(stderr(&missing).contains("there is no backup of this name"), "{}", stderr(&missing));

    let seeded = Member::start_as(store.settings(&mut serve(&["--memory", "--seed", saved]), &store.address));
    assert_eq!(stdout(&seeded.run(&["get", "k", "--prefix", "--count-only"])).trim(), "15");
}

#[test]
#[ignore = "weekly stores: needs object stores"]
fn a_member_makes_backups_by_itself() {
    let store = ObjectStore::start(Cloud::Amazon);
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data").display().to_string();
    let mut made = Vec::new();
    // A restart within the interval makes no second backup.
    for _ in 0..2 {
        let mut serve =
            serve(&["--data-dir", &data, "--backup-to", "s3://backups/auto", "--backup-every", "24h"]);
        let member = Member::start_as(store.settings(&mut serve, &store.address));
        until("a backup", || (member.process.metric("setstone_backup_time_seconds") != 0.0).then_some(()));
        made = objects(&store, "auto");
        assert_eq!(made.len(), 1, "{made:?}");
        member.stop();
    }
    assert!(made[0].starts_with("setstone-") && made[0].ends_with("-m0.snapshot"), "{made:?}");
}
