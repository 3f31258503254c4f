//! What docs/upgrading.md promises for a store in which 0.4.0 has skipped a deletion, and for standbys of later releases.

use std::path::PathBuf;

use harness::command::command;
use harness::releases::{self, Release};

use super::standby::release_with_notes;
use super::*;

fn this_version() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_setstone"))
}

/// The disks and peer addresses of up to three members.
struct Site {
    root: tempfile::TempDir,
    peers: [String; 3],
    /// 0.4.0.
    old: PathBuf,
}

impl Site {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        Self { old: release_with_notes(root.path()), root, peers: [(); 3].map(|()| free_address()) }
    }

    fn path(&self, name: &str) -> String {
        self.root.path().join(name).display().to_string()
    }

    fn spawn(&self, program: &Path, ordinal: usize, size: usize, more: &[&str]) -> Member {
        let (ordinal, peers) = (ordinal.to_string(), self.peers[..size].join(","));
        let mut serve = command(program, &["serve", "--exit-with-stdin"]);
        serve.args(["--ordinal", &ordinal, "--peers", &peers, "--data-dir", &self.path(&ordinal)]);
        harness::Member::spawn(serve.args(more)).into()
    }

    fn start<const SIZE: usize>(&self, program: &Path, more: &[&str]) -> [Member; SIZE] {
        std::array::from_fn(|ordinal| self.spawn(program, ordinal, SIZE, more)).map(serving)
    }
}

fn serving(mut member: Member) -> Member {
    block_on(member.process.serves());
    member
}

/// Removes the lowest keys, after which 0.4.0 skips the deletion of `job/`.
fn age(member: &Member) {
    member.must("bench put --keep --sequential --clients 1 --key-prefix job/a --key-space 512 --total 512");
    for line in ["put job/b kept", "del --prefix job/a", "put z last", "compact 516 --physical"] {
        member.must(line);
    }
}

fn skip_a_deletion(member: &Member) {
    member.must("del --prefix job/");
    member.must("put z later");
    assert_whole(member);
}

fn assert_whole(member: &Member) {
    assert_eq!([member.must("get job/b --value-only"), member.must("get z --value-only")], ["kept", "later"]);
}

fn status(member: &Member) -> serde_json::Value {
    serde_json::from_str(&member.process.http("/status").body).unwrap()
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_new_members_do_not_repeat_a_skipped_deletion() {
    let folder = tempfile::tempdir().unwrap();
    // 0.5.0 raises a cluster to level 5, but keeps its log.
    for raiser in [this_version(), &releases::version("0.5.0").unpack(folder.path())] {
        let site = Site::new();
        let [old] = site.start(&site.old, &[]);
        age(&old);
        skip_a_deletion(&old);
        old.stop();
        let [raised] = site.start(raiser, &["--level-delay", "0s"]);
        until("level 5", || (status(&raised)["level"].as_u64() >= Some(5)).then_some(()));
        raised.stop();
        site.start::<3>(this_version(), &[]).iter().for_each(assert_whole);
        std::fs::remove_dir_all(site.path("0/state")).unwrap();
        site.start::<3>(this_version(), &[]).iter().for_each(assert_whole);
    }
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_a_disk_that_was_lost_for_a_gap_is_recovered() {
    let site = Site::new();
    let [old] = site.start(&site.old, &[]);
    age(&old);
    skip_a_deletion(&old);
    old.must(&format!("snapshot save {}", site.path("gap.db")));
    old.stop();
    let start_lost = |program| {
        let mut member = site.spawn(program, 0, 1, &[]);
        block_on(member.process.says("is out of order after revision"));
        until_printed("lost; cluster ", || output(&["status", "--admin", &member.admin]));
        member
    };
    drop(start_lost(&site.old));
    let new = start_lost(this_version());
    let shown = output(&["status", "--admin", &new.admin]);
    let (cluster, _) = stdout(&shown).split_once("lost; cluster ").unwrap().1.split_once(',').unwrap();
    assert_eq!(code(&output(&["recover", "--cluster", cluster, "--yes", "--data-dir", &site.path("0")])), 0);
    serving(new).stop();
    // The others join before the level has risen.
    site.start::<3>(this_version(), &[]).iter().for_each(assert_whole);
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_members_that_join_a_recovery_do_not_repeat_a_skipped_deletion() {
    let site = Site::new();
    let members = site.start::<3>(&site.old, &[]);
    age(&members[0]);
    skip_a_deletion(&members[0]);
    let cluster = status(&members[0])["disk"]["cluster"].as_str().unwrap().to_owned();
    for member in members {
        member.stop();
    }
    for lost in ["1", "2"] {
        std::fs::remove_dir_all(site.path(lost)).unwrap();
    }
    let members = [0, 1, 2].map(|ordinal| site.spawn(this_version(), ordinal, 3, &[]));
    assert_eq!(code(&output(&["recover", "--cluster", &cluster, "--yes", "--data-dir", &site.path("0")])), 0);
    members.map(serving).iter().for_each(assert_whole);
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_stores_that_differ_are_restored_from_the_folder() {
    let site = Site::new();
    let folder = site.path("backups");
    std::fs::create_dir(&folder).unwrap();
    let flags = ["--backup-to", &folder, "--backup-changes"];
    let upgrade = |ordinal, member: Member| {
        member.stop();
        serving(site.spawn(this_version(), ordinal, 3, &flags))
    };
    let [first, second, third] = site.start(&site.old, &flags);
    age(&first);
    let third = upgrade(2, third);
    first.must("del --prefix job/");
    until_printed("CORRUPT", || first.run(&["alarm", "list"]));
    let members = [third, upgrade(1, second), upgrade(0, first)];
    members[0].must(&format!("snapshot restore {folder} --yes"));
    members[0].must("alarm disarm");
    let [one, others @ ..] = members.each_ref().map(|member| {
        until_printed("last", || member.run(&["get", "z"]));
        member.must("get --prefix ")
    });
    assert_eq!(others, [one.clone(), one]);
}

#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_from_the_last_release_a_standby_follows_in_every_mix() {
    follow_in_every_mix(releases::last());
}

/// 0.5.0 has roles, but its members and its copier send fewer fields.
#[test]
#[ignore = "slow and weekly upgrade: needs releases"]
fn through_an_upgrade_from_0_5_0_a_standby_follows_in_every_mix() {
    follow_in_every_mix(releases::version("0.5.0"));
}

fn follow_in_every_mix(release: Release) {
    let root = tempfile::tempdir().unwrap();
    let (old, new) = (&*release.unpack(root.path()), this_version());
    let start = |program, name: &str| {
        Member::start_as(
            command(program, &["serve", "--exit-with-stdin", "--data-dir"]).arg(root.path().join(name)),
        )
    };
    for (source, standby) in [(old, old), (old, new), (new, old), (new, new)] {
        let (source, standby) = (start(source, "source"), start(standby, "standby"));
        for follower in [old, new] {
            let line = ["migrate", "--standby", "--from", &source.endpoint, "--endpoints", &standby.endpoint];
            let _follower = Process::start(&mut command(follower, &line));
            let value = source.must("put b next");
            assert_eq!(code(&source.run(&["put", "a", &value])), 0);
            until_printed(&value, || standby.run(&["get", "a", "--value-only", "--serializable"]));
        }
    }
}
