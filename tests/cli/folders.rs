//! Folders of backups on a real file system, with the commands, flags and signals around them. `src/stories/uploads`
//! has what needs time.

use super::changes::{Folder, write};
use super::*;

impl Folder {
    /// Starts a member with a volume, which uploads its changes here.
    fn member_on(&self, volume: &str, more: &[&str]) -> Member {
        Member::start(
            &[&["--data-dir", &self.beside(volume), "--backup-to", &self.path, "--backup-changes"], more]
                .concat(),
        )
    }

    /// Returns the value of the key `a` that a restore gives.
    fn restored(&self, more: &[&str]) -> String {
        Member::start(&[&["--memory", "--seed", &self.path], more].concat()).must("get a --value-only")
    }

    fn backups(&self) -> usize {
        json(&output(&["snapshot", "list", &self.path, "--json"]))["backups"].as_array().unwrap().len()
    }
}

fn says(member: &Member, text: &str) -> bool {
    member.must("status").split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
}

#[test]
fn a_cluster_from_a_saved_file_is_an_heir_and_learns_of_newer_writes() {
    let folder = Folder::new();
    let (member, file) = (folder.member(&[]), folder.beside("saved.db"));
    write(&member, "put a saved");
    member.must(&format!("snapshot save {file}"));
    folder.reaches(write(&member, "put a newer"));
    drop(member);
    let volume = folder.beside("heir");
    std::fs::create_dir(&volume).unwrap();
    assert_eq!(code(&output(&["bootstrap", "--yes", "--data-dir", &volume])), 0);
    let heir = folder.member_on("heir", &["--seed", &file]);
    folder.reaches(write(&heir, "put a heir"));
    assert_eq!(folder.restored(&[]), "heir");
    until("an event", || heir.must("events").contains("revision 3 instead of 2").then_some(()));
}

#[test]
fn a_save_into_the_folder_does_not_hide_later_uploads() {
    let folder = Folder::new();
    let member = folder.member(&[]);
    folder.reaches(write(&member, "put a saved"));
    let saved = json(&member.run(&["snapshot", "save", &format!("{}/", folder.path), "--json"]));
    let file = saved["file"].as_str().unwrap();
    assert!(file.starts_with(&format!("{}/manual-", folder.path)), "{file}");
    folder.reaches(write(&member, "put a newer"));
    member.must(&format!("snapshot export {0} {0} --at 2", folder.path));
    assert_eq!((folder.backups(), &*folder.restored(&[])), (3, "newer"));
    assert_eq!(Member::start(&["--memory", "--seed", file]).must("get a --value-only"), "saved");
}

#[test]
fn a_mount_that_went_away_is_not_replaced_by_a_directory() {
    let folder = Folder::new();
    let path = folder.beside("disk");
    let member = Member::start(&["--memory", "--backup-to", &path, "--backup-changes"]);
    folder.reaches(1);
    std::fs::rename(&path, folder.beside("away")).unwrap();
    write(&member, "put a 1");
    until("status shows it", || says(&member, "uploads of changes fail").then_some(()));
    assert!(stdout(&output(&["status", "--admin", &member.admin])).contains("uploads of changes fail"));
    assert!(!Path::new(&path).exists());
    std::fs::rename(folder.beside("away"), &path).unwrap();
    until("it is over", || (!says(&member, "fail")).then_some(()));
    assert!(member.must("events").contains("uploads of changes work again"));
}

#[test]
fn a_stop_uploads_every_write() {
    let folder = Folder::new();
    for round in 0..3 {
        let member = folder.member_on("data", &[]);
        write(&member, &format!("put a {round}"));
        member.stop();
        assert_eq!(folder.restored(&[]), round.to_string());
    }
}

#[test]
fn neither_restores_nor_a_plain_number_remove_backups() {
    for retention in [["--backup-keep", "1"], ["--backup-keep-for", "30"]] {
        let folder = Folder::new();
        let member = folder.member(&retention);
        folder.reaches(1);
        let revisions = [1, 2, 3].map(|value| write(&member, &format!("put a {value}")));
        folder.reaches(revisions[2]);
        for (revision, backups) in revisions.iter().rev().zip(2..) {
            member.must(&format!("snapshot restore {} --at {revision} --yes", folder.path));
            until("its backup", || {
                (member.process.log().matches("made and verified").count() >= backups).then_some(())
            });
        }
        assert_eq!((&*member.must("get a --value-only"), folder.backups()), ("1", 4));
        if retention[1] == "30" {
            until("status warns", || says(&member, "No backup is removed").then_some(()));
            assert!(member.process.log().contains("backup-keep-for cannot take effect"));
        }
    }
}

#[test]
fn status_compares_with_the_cluster_and_bounds_the_age() {
    let folder = Folder::new();
    let (member, other, file) = (folder.member(&[]), Member::start(&["--memory"]), folder.beside("saved.db"));
    folder.reaches(write(&member, "put a 1"));
    write(&other, "put a 2");
    let status =
        |of: &Member, place: &str, more: &[&str]| of.run(&[&["snapshot", "status", place], more].concat());
    assert_eq!(
        code(&status(&member, &folder.path, &["--compare", "--max-age", "1ms"])),
        0,
        "nothing has changed"
    );
    assert_eq!(code(&status(&member, &folder.path, &["--max-age", "1h"])), 0);
    assert_fails(&status(&member, &folder.path, &["--max-age", "1ms"]), 1, "older than 1ms");
    assert_fails(&status(&other, &folder.path, &["--compare"]), 12, "it is of the cluster");
    member.must(&format!("snapshot save {file}"));
    assert_fails(&status(&other, &file, &["--compare"]), 12, "changed: 1");
    member.must(&format!("compact {}", write(&member, "put b 1")));
    assert_fails(&status(&member, &file, &["--compare"]), 1, "nothing was compared");
}

#[test]
fn a_cluster_that_followed_another_one_returns_as_its_follower() {
    let (folder, old) = (Folder::new(), Member::start(&["--memory"]));
    let revision = write(&old, "put a 1");
    let target = folder.member(&[]);
    let mover =
        Process::start(&mut setstone(&["migrate", "--from", &old.endpoint, "--endpoints", &target.endpoint]));
    folder.reaches(revision);
    drop((mover, target));
    write(&old, "put a 2");
    let target = folder.member(&["--seed", &folder.path]);
    assert_ne!(code(&target.run(&["put", "a", "both"])), 0);
    target.must(&format!("standby promote --from {}", old.endpoint));
    assert_eq!(target.must("get a --value-only"), "2");
    folder.reaches(write(&target, "put a 3"));
    write(&Member::start(&["--memory", "--seed", &folder.path]), "put a 4");
}

/// Writes the parts of a month after a backup of revision 1. Only the last six hours have pieces, of ten writes each.
fn write_month(folder: &Folder, backup: &str) -> i64 {
    use prost::encoding::{message, string};
    const MONTH: i64 = 2_600_000;
    const HOURS: i64 = 21_600;
    let time =
        |second: i64, form| chrono::DateTime::from_timestamp(1_767_000_000 + second, 0).unwrap().format(form);
    let (exact, revision) =
        (|second| time(second, "%Y%m%dT%H%M%S.000Z"), |second: i64| 1 + 10 * (second - MONTH).max(0));
    let cluster = "setstone-000000000000000a";
    std::fs::copy(
        backup,
        format!("{}/{cluster}-{}-r1-m0.snapshot", folder.path, time(MONTH, "%Y%m%dT%H%M%SZ")),
    )
    .unwrap();
    for first in (0..MONTH + HOURS).step_by(1_000) {
        // The revisions of the month are below that of the backup.
        let from = if first < MONTH { 0 } else { revision(first) };
        let part = format!("{cluster}-{}-r0-t1-n{first}-r{from}.changes", exact(0));
        std::fs::create_dir(format!("{}/{part}", folder.path)).unwrap();
        for second in (first..(first + 1_000).min(MONTH + HOURS)).filter(|second| *second >= MONTH) {
            let (from, to) = (revision(second), revision(second + 1));
            let (name, mut piece) = (
                format!("{part}/{second:012}-{}-r{from}-r{to}.piece", exact(second)),
                b"setstone changes 1\n".to_vec(),
            );
            string::encode(1, &name, &mut piece);
            for revision in from + 1..=to {
                let (key, value) = (format!("key-{}", revision % 1_000).into(), vec![7; 256].into());
                let change = setstone_proto::content::Change {
                    revision,
                    create_revision: revision,
                    version: 1,
                    key,
                    value,
                    ..Default::default()
                };
                message::encode(5, &change, &mut piece);
            }
            piece.extend(setstone_types::crc::crc32c(&piece).to_le_bytes());
            std::fs::write(format!("{}/{name}", folder.path), piece).unwrap();
        }
    }
    revision(MONTH + HOURS)
}

#[test]
#[ignore = "weekly large"]
fn a_large_folder_seeds_in_little_memory() {
    let (folder, empty) = (Folder::new(), Member::start(&["--memory"]));
    empty.must(&format!("snapshot save {}", folder.beside("empty.db")));
    let revision = write_month(&folder, &folder.beside("empty.db"));
    let (data, started) = (folder.beside("data"), Instant::now());
    let seeded = Member::start(&["--data-dir", &data, "--seed", &folder.path, "--seed-revision", "keep"]);
    let (took, peak) =
        (started.elapsed(), |member: &Member| harness::usage::peak(member.process.id()).unwrap() >> 20);
    let seeding = peak(&seeded);
    assert_eq!(write(&seeded, "put a b"), revision + 1);
    seeded.stop();
    let serving = peak(&Member::start(&["--data-dir", &data]));
    println!(
        "six hours of pieces in a month of parts: {took:.1?}, {seeding} MiB; serving takes {serving} MiB"
    );
    assert!(seeding < serving + 64);
}
