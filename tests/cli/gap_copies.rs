//! Backups and standbys of a store in which 0.4.0 has used up a revision for a range that it did not delete.

use super::changes::{Folder, write};
use super::standby::release_with_notes;
use super::*;

/// The revision that the next deletion uses up.
const GAP: i64 = 517;

/// Starts 0.4.0 with a store in which `del --prefix job/` deletes nothing.
fn aged(folder: &Folder, more: &[&str]) -> Member {
    let (release, data) = (release_with_notes(folder.beside("").as_ref()), folder.beside("data"));
    let old = Member::start_as(
        harness::command::command(&*release, &["serve", "--exit-with-stdin", "--data-dir", &data]).args(more),
    );
    old.must("bench put --keep --sequential --clients 8 --key-prefix job/a --key-space 512 --total 512");
    for line in ["put job/b kept", "del --prefix job/a", "put z last", "compact 516 --physical"] {
        old.must(line);
    }
    old
}

/// Checks that a cluster has the key that was not deleted. Returns the revision of its next write.
fn next_revision(copy: &Member) -> i64 {
    assert_eq!(copy.must("get job/b --value-only"), "kept");
    write(copy, "put next 1")
}

fn seeded(place: &str) -> Member {
    Member::start(&["--memory", "--seed", place, "--seed-revision", "keep"])
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_an_old_backup_with_a_gap_loads() {
    let folder = Folder::new();
    let old = aged(&folder, &["--backup-to", &folder.path, "--backup-changes"]);
    let file = folder.beside("saved.db");
    for line in ["del --prefix job/", "put z later", "put z newest", &format!("snapshot save {file}")] {
        old.must(line);
    }
    let new = seeded(&file);
    assert_eq!(new.must(&format!("get z --value-only --rev {}", GAP + 1)), "later");
    assert_eq!(next_revision(&new), GAP + 3);
    new.must(&format!("snapshot restore {file} --yes"));
    next_revision(&new);
    folder.reaches(GAP + 2);
    let exact = Member::start(&["--memory", "--seed", &folder.path, "--seed-revision", "keep"]);
    assert_eq!(next_revision(&exact), GAP + 3);
    let moved = Member::start(&["--memory"]);
    moved.must(&format!("migrate --from {} --cut-over --stop-writes", old.endpoint));
    assert_eq!(next_revision(&moved), GAP + 3);
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_a_last_revision_without_changes_reaches_backups_and_standbys() {
    let folder = Folder::new();
    let (old, standby) = (aged(&folder, &[]), Member::start(&["--memory"]));
    standby.must(&format!("migrate --from {} --overwrite", old.endpoint));
    old.must("del --prefix job/");
    // The snapshot keeps the next start from repeating the deletion.
    old.must(&format!("snapshot save {}", folder.beside("old.db")));
    old.stop();
    let [data, offline, online] = ["data", "offline.db", "online.db"].map(|name| folder.beside(name));
    assert_eq!(code(&output(&["snapshot", "save", &offline, "--data-dir", &data])), 0);
    let source = Member::start(&["--data-dir", &data, "--level-delay", "0s"]);
    until("it has a feed", || (source.process.http("/status").json()["level"].as_u64()? >= 5).then_some(()));
    source.must(&format!("snapshot save {online}"));
    for file in [offline, online] {
        assert_eq!(next_revision(&seeded(&file)), GAP + 1);
    }
    standby.must(&format!("migrate --from {} --promote", source.endpoint));
    assert_eq!(next_revision(&standby), GAP + 1);
}
