//! The loss of all data, with the manual's flags and a server that answers a folder's name with an empty object.

use harness::object_store::NARROW_KEY;

use super::*;
use crate::encryption::key_file;

const PLAIN: &str = include_str!("../../../docs/backup.md");
const ENCRYPTED: &str = include_str!("../../../docs/encryption.md");

/// Returns the folder of a page, and the flags with which the page starts a member.
fn advice(page: &str) -> (&str, Vec<&str>) {
    let mut lines = page.lines().skip_while(|line| !line.starts_with("BACKUPS="));
    let folder = lines.next().unwrap().strip_prefix("BACKUPS=").unwrap();
    let flags = lines.next().unwrap().strip_prefix("setstone serve ").unwrap().split(' ');
    (folder, flags.map(|word| if word == "\"$BACKUPS\"" { folder } else { word }).collect())
}

fn survives(page: &str, access_key: &str) {
    let (store, directory) = (ObjectStore::seaweedfs(), tempfile::tempdir().unwrap());
    let keys = key_file(directory.path().join("backup.key").display().to_string());
    let (folder, flags) = advice(page);
    let prepared = |mut command: Command| {
        store
            .settings(&mut command, &store.address)
            .env("AWS_ACCESS_KEY_ID", access_key)
            .current_dir(&directory);
        command
    };
    let mut expected = String::new();
    // Each member has a new data directory. The last one gets the writes of a cluster that was itself seeded.
    for life in ["first", "second", "third"] {
        let member = Member::start_as(prepared(serve(&flags)).args(["--data-dir", life]));
        assert_eq!(member.must("ls"), expected);
        for number in 0..2 {
            member.must(&format!("put {life}-{number} v"));
            expected += &format!("{life}-{number}\n");
            let revision =
                json(&member.run(&["get", life, "--count-only", "--json"]))["header"]["revision"].to_string();
            let check = ["snapshot", "status", folder, "--at", &revision, "--backup-key-file", &keys];
            until_printed("HASH", || run(&mut prepared(setstone(&check))));
        }
    }
    let without_key = run(&mut prepared(setstone(&["snapshot", "status", "s3://backups/production"])));
    assert_eq!(stderr(&without_key).contains("it is encrypted"), page == ENCRYPTED, "{without_key:?}");
}

#[test]
#[ignore = "weekly stores: needs seaweedfs"]
fn plain_backups_in_seaweedfs_outlive_the_cluster() {
    survives(PLAIN, "key");
}

#[test]
#[ignore = "weekly stores: needs seaweedfs"]
fn encrypted_backups_in_seaweedfs_outlive_the_cluster() {
    survives(ENCRYPTED, "key");
}

#[test]
#[ignore = "weekly stores: needs seaweedfs"]
fn the_smallest_rights_in_seaweedfs_are_enough() {
    survives(PLAIN, NARROW_KEY);
}
