//! A folder of backups gives the right state or refuses, and its cluster says when it would not.

use std::time::{SystemTime, UNIX_EPOCH};

use super::changes::{Folder, grant, metric, write};
use super::*;

const UNUSABLE: &str = "would not give the newest state";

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

    fn status(&self) -> Output {
        output(&["snapshot", "status", &self.path, "--json"])
    }

    fn backups(&self) -> usize {
        json(&output(&["snapshot", "list", &self.path, "--json"]))["backups"].as_array().unwrap().len()
    }
}

fn says(member: &Member, text: &str) -> bool {
    member.must("status").split_whitespace().collect::<Vec<_>>().join(" ").contains(text)
}

fn now() -> String {
    format!("@{:.3}", SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64())
}

/// Waits until the member has not uploaded for this many further seconds.
fn lags_more(member: &Member, seconds: i64) {
    let lag = || metric(member, "setstone_backup_lag_seconds");
    let before = lag();
    until("the lag grows", || (lag() >= before + seconds).then_some(()));
}

#[test]
fn a_copy_of_the_volume_yields_until_it_changes_and_then_the_operator_decides() {
    let folder = Folder::new();
    let mut production = folder.member_on("production", &[]);
    folder.reaches(write(&production, "put a before"));
    block_on(production.process.process.pause());
    assert_eq!(
        code(&run(Command::new("cp").args(["-a", &folder.beside("production"), &folder.beside("copy")]))),
        0
    );
    production.process.signal(Signal::CONT);
    let pieces = folder.pieces().len();
    let copy = folder.member_on("copy", &["--backup-keep", "1"]);
    until("the copy uploads", || (folder.pieces().len() > pieces).then_some(()));
    folder.reaches(write(&production, "put a after"));
    assert_eq!(folder.restored(&[]), "after");

    let revision = ["x", "y", "copy"].map(|value| write(&copy, &format!("put a {value}")))[2];
    folder.reaches(revision);
    drop(copy);
    assert_fails(&folder.status(), 1, "do not descend from each other");
    until("production says it", || says(&production, UNUSABLE).then_some(()));
    until("its metrics do", || (metric(&production, "setstone_backup_lag_seconds") > 5).then_some(()));
    assert_eq!(metric(&production, "setstone_backup_folder_unusable"), 1);

    let list = json(&output(&["snapshot", "list", &folder.path, "--json"]));
    let reach = list["reachable"].as_array().unwrap().iter().find(|reach| reach["to_revision"] == revision);
    let history = reach.unwrap()["history"].as_str().unwrap();
    assert_eq!(folder.restored(&["--seed-cluster", history]), "copy");
    production.must(&format!("snapshot abandon {} {history}", folder.path));
    assert_eq!(folder.restored(&[]), "after");
    until("it is over", || (!says(&production, UNUSABLE)).then_some(()));
}

#[test]
fn a_quiet_cluster_says_that_another_one_has_become_its_heir() {
    let folder = Folder::new();
    let production = folder.member(&[]);
    folder.reaches(write(&production, "put a production"));
    let staging = folder.member(&["--seed", &folder.path]);
    folder.reaches(write(&staging, "put a staging"));
    drop(staging);
    until("production says it", || says(&production, "the history of another cluster").then_some(()));
    folder.reaches(write(&production, "put b production"));
    assert_fails(&folder.status(), 1, "do not descend from each other");
}

#[test]
fn a_cluster_from_a_saved_file_is_an_heir_and_learns_of_newer_writes() {
    let folder = Folder::new();
    let (member, file) = (folder.member(&[]), folder.beside("saved.db"));
    write(&member, "put a saved");
    member.must(&format!("snapshot save {file}"));
    folder.reaches(write(&member, "put a newer"));
    drop(member);
    let heir = folder.member(&["--seed", &file, "--seed-revision", "jump"]);
    folder.reaches(write(&heir, "put a heir"));
    assert_eq!(folder.restored(&[]), "heir");
    until("an event", || heir.must("events").contains("revision 3 instead of 2").then_some(()));
}

#[test]
fn a_folder_that_has_lost_objects_is_mended() {
    let (with_changes, without) = (Folder::new(), Folder::new());
    let members = [with_changes.member(&[]), Member::start(&["--memory", "--backup-to", &without.path])];
    let revisions = ["1", "2"].map(|value| {
        let revision = write(&members[0], &format!("put a {value}"));
        with_changes.reaches(revision);
        revision
    });
    without.reaches(1);
    write(&members[1], "put a 2");
    let lost = format!("-r{}-r{}.piece", revisions[0], revisions[1]);
    let lost = with_changes.pieces().into_iter().find(|piece| piece.to_str().unwrap().ends_with(&lost));
    std::fs::remove_file(lost.unwrap()).unwrap();
    std::fs::remove_dir_all(without.beside("disk")).unwrap();
    std::fs::create_dir(without.beside("disk")).unwrap();
    for (folder, member) in [&with_changes, &without].into_iter().zip(&members) {
        until("it is mended", || {
            member.must("events").contains("gives the newest state again").then_some(())
        });
        assert_eq!(folder.restored(&[]), "2");
    }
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
    assert!(!Path::new(&path).exists());
}

#[test]
fn a_backlog_keeps_its_times_leases_and_users_and_a_gap_is_refused() {
    let folder = Folder::new();
    let member = folder.member(&[]);
    folder.reaches(1);
    folder.fail();
    write(&member, "put a first");
    lags_more(&member, 3);
    let lease = grant(&member, 3_600);
    member.must("user add alice:pw");
    lags_more(&member, 2);
    write(&member, &format!("put a second --lease {lease}"));
    lags_more(&member, 3);
    let time = now();
    lags_more(&member, 2);
    member.must(&format!("lease revoke {lease}"));
    folder.come_back();
    folder.reaches(write(&member, "put a third"));
    let then = Member::start(&["--memory", "--seed", &folder.path, "--seed-at", &time]);
    assert_eq!([then.must("get a --value-only"), then.must("user list")], ["second", "alice\n"]);
    assert!(then.must(&format!("lease timetolive {lease}")).contains("3600"));

    folder.fail();
    write(&member, "put a lost");
    lags_more(&member, 7);
    let (time, newest) = (now(), ["x", "y"].map(|value| write(&member, &format!("put a {value}")))[1]);
    member.must(&format!("compact {newest} --physical"));
    lags_more(&member, 5);
    folder.come_back();
    folder.reaches(write(&member, "put a last"));
    assert_fails(
        &output(&["snapshot", "status", &folder.path, "--at", &time]),
        1,
        "The nearest reachable times are",
    );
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
            until("status warns", || says(&member, "as if --backup-keep-for were not set").then_some(()));
            assert!(member.process.log().contains("backup-keep-for is ignored"));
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
    target.must(&format!("migrate --from {} --cut-over", old.endpoint));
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
                let change = setstone::proto::content::Change {
                    revision,
                    create_revision: revision,
                    version: 1,
                    key,
                    value,
                    ..Default::default()
                };
                message::encode(5, &change, &mut piece);
            }
            piece.extend(crc32c::crc32c(&piece).to_le_bytes());
            std::fs::write(format!("{}/{name}", folder.path), piece).unwrap();
        }
    }
    revision(MONTH + HOURS)
}

#[test]
#[ignore = "needs a minute, and a release build in SETSTONE_BIN for its figures"]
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
