//! Rolls three pods from the last release to this one and back, one after another, under a load that
//! checks every answer.
//!
//! The release is a binary outside the repository, which `.ci/releases` provides. The stores that the releases wrote
//! are in `tests/fixtures/releases`.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::command::{command, succeeds};
use harness::releases::{self, Release};
use harness::waiting::{self, until};
use rustix::process::Signal;
use setstone::client::Client as _;
use setstone::client::Put;
use setstone_backups as backups;
use setstone_env::real_files::RealFiles;
use setstone_proto::content::item;
use setstone_types::identity::{Level, Ordinal};

use super::backups::kill;
use super::load::Load;
use super::scaling::members;
use super::volumes::lost;
use super::world::World;
use super::zones::voters_are;
use crate::support::SETSTONE;

/// Returns part of the message with which a release refuses a disk of the newest level, or `None` if it reads that level.
fn refusal(release: Release) -> Option<String> {
    let reads = release.level;
    (Level(reads) < Level::NEWEST).then(|| format!("which reads levels 1 to {reads}. Nothing was changed"))
}

fn decompress(archive: &Path) -> Vec<u8> {
    let output = Command::new("xz").arg("-dc").arg(archive).output().expect("xz must be on the PATH");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// The program that the pods run: a script that starts one of the two versions, and that the test can
/// rewrite.
pub struct Programs {
    folder: tempfile::TempDir,
    pub released: PathBuf,
}

impl Programs {
    pub fn unpack() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let released = releases::last().unpack(folder.path());
        Self { folder, released }
    }

    fn current(&self) -> PathBuf {
        self.folder.path().join("setstone")
    }

    /// Makes containers start this program from now on, with this delay before the cluster raises its level.
    fn choose(&self, program: &Path, level_delay: &str) {
        self.choose_each([program; 3], level_delay);
    }

    /// As [`Self::choose`], with a program for each ordinal.
    fn choose_each<const N: usize>(&self, programs: [&Path; N], level_delay: &str) {
        let mut script =
            format!("#!/bin/sh\nexport SETSTONE_LEVEL_DELAY={level_delay}\ncase $SETSTONE_POD_NAME in\n");
        for (ordinal, program) in programs.iter().enumerate() {
            script += &format!("  *-{ordinal}) exec '{}' \"$@\" ;;\n", program.display());
        }
        script += "esac\n";
        let next = self.folder.path().join("next");
        write_program(&next, script.as_bytes());
        std::fs::rename(next, self.current()).unwrap();
    }
}

fn write_program(path: &Path, bytes: &[u8]) {
    std::fs::write(path, bytes).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

/// Deletes a pod, and waits until its successor is ready.
pub async fn replace(world: &World, ordinal: Ordinal) {
    let before = world.pod(ordinal);
    world.playground.restart(ordinal).await.unwrap();
    let replaced = |pod: &setstone_playground::PodStatus| pod.ready && pod.uid != before.uid;
    world.playground.wait_until(waiting::DEADLINE, |s| s.pod(ordinal).is_some_and(replaced)).await.unwrap();
}

/// Writes to one pod with a program's own client, reads from another, and saves a backup.
fn use_client(program: &Path, world: &World, value: &str) {
    let pods = world.playground.endpoints().pods;
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup.db");
    for (at, from) in [(0, 1), (1, 2), (2, 0)] {
        let run = |arguments: &[&str], pod: &String| {
            succeeds(command(program, arguments).args(["--endpoints", pod]))
        };
        run(&["put", "by-hand", value], &pods[at]);
        assert!(run(&["get", "by-hand"], &pods[from]).contains(value));
        run(&["snapshot", "save", backup.to_str().unwrap()], &pods[at]);
        assert!(backups::open(&RealFiles, &backup).unwrap().head().revision > 1);
    }
}

/// Checks that all members can read `newest`, and that the cluster is at `level`.
pub async fn at_level(world: &World, level: Level, newest: Level) {
    for ordinal in 0..3 {
        until(&format!("member {ordinal} is at {level} and reads {newest}"), async || {
            let version = world.member(ordinal).version().await.ok()?;
            (version.level == level && version.newest_level == newest).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly upgrade: needs releases"]
async fn founders_of_two_versions_start_at_the_level_that_both_read() {
    let (programs, new) = (Programs::unpack(), Path::new(SETSTONE));
    let level = Level(releases::last().level);
    // Pod 0 coordinates the founders.
    for old in [0, 1] {
        programs.choose_each([0, 1, 2].map(|at| if at == old { &*programs.released } else { new }), "1h");
        let world = World::with(&[], |options| options.binary = programs.current()).await;
        for ordinal in 0..3 {
            let put = Put { key: "k".into(), ..Put::default() };
            until("a write succeeds", async || world.member(ordinal).put(put.clone()).await.ok()).await;
            let version = world.member(ordinal).version().await.unwrap();
            let reads = if ordinal == old { level } else { Level::NEWEST };
            assert_eq!((version.level, version.newest_level), (level, reads), "pod {ordinal}");
        }
        world.stop().await;
    }
}

/// In each mix, the new leader must find the end of a shorter log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly upgrade: needs releases"]
async fn a_mix_with_the_release_survives_faults_under_either_leader() {
    let programs = Programs::unpack();
    let (old, new) = (&*programs.released, Path::new(SETSTONE));
    for mix in [[old, new, new], [new, old, old]] {
        programs.choose_each(mix, "1h");
        let world = World::with(&[], |options| options.binary = programs.current()).await;
        let load = Load::start(&world, "load");
        for [leader, behind] in [[0, 1], [1, 0], [1, 2]] {
            lead(&world, leader).await;
            kill(&world, behind).await;
            world.signal(behind, Signal::STOP);
            load.more(100).await;
            kill(&world, leader).await;
            world.signal(behind, Signal::CONT);
            load.more(100).await;
            world.ready().await;
        }
        for [leader, loses] in [[0, 1], [1, 0]] {
            lead(&world, leader).await;
            lost(&world, &load, loses, false).await;
        }
        load.stop_and_check(&world).await;
        world.stop().await;
    }
}

/// Makes the member of this pod the leader.
async fn lead(world: &World, ordinal: Ordinal) {
    until(&format!("pod {ordinal} leads"), async || {
        let id = members(&world.remote).await?.get(&ordinal)?.0;
        world.remote.move_leader(id).await.ok()
    })
    .await;
}

/// Rolls from the release to this version, back, and forward again. Then lets the level rise.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow and weekly upgrade: needs releases"]
async fn a_rollout_from_the_release_can_be_taken_back_until_the_level_rises() {
    let (release, programs) = (releases::last(), Programs::unpack());
    let old_level = Level(release.level);
    let (released, new) = (programs.released.clone(), PathBuf::from(SETSTONE));
    programs.choose(&released, "0s");
    let world = World::with(&[], |options| options.binary = programs.current()).await;
    at_level(&world, old_level, old_level).await;
    let load = Load::start(&world, "load");
    load.more(200).await;
    for (program, newest) in [(&new, Level::NEWEST), (&released, old_level), (&new, Level::NEWEST)] {
        programs.choose(program, "1h");
        for ordinal in [2, 1, 0] {
            replace(&world, ordinal).await;
            load.more(100).await;
            // The release must read what this version has compressed.
            let large =
                Put { key: "large".into(), value: harness::prose(1, 12_000).into(), ..Put::default() };
            until("a write succeeds", async || world.member(ordinal).put(large.clone()).await.ok()).await;
            use_client(&released, &world, "by the released client");
            use_client(&new, &world, "by the new client");
        }
        at_level(&world, old_level, newest).await;
    }
    // The same version again, which may now raise the level at once.
    programs.choose(&new, "0s");
    for ordinal in [2, 1, 0] {
        replace(&world, ordinal).await;
    }
    at_level(&world, Level::NEWEST, Level::NEWEST).await;
    until("the disk has the level", async || {
        let identity = std::fs::read(identity_of(&world, 2)).ok()?;
        (identity.get(8) == Some(&(Level::NEWEST.0 as u8))).then_some(())
    })
    .await;
    let history = load.stop().await;

    programs.choose(&released, "0s");
    if let Some(refusal) = refusal(release) {
        // The release refuses the disk, names the versions, and leaves the disk untouched.
        world.playground.kill(2).await.unwrap();
        until("the release refuses the disk", async || world.log_of(2).contains(&refusal).then_some(()))
            .await;
    } else {
        replace(&world, 2).await;
        let version = until("the release answers", async || world.member(2).version().await.ok()).await;
        assert_ne!(version.version, env!("CARGO_PKG_VERSION"));
    }
    let identity = std::fs::read(identity_of(&world, 2)).unwrap();
    programs.choose(&new, "0s");
    world.ready().await;
    assert_eq!(identity[8], Level::NEWEST.0 as u8);
    let (pairs, _) = world.agreed().await;
    history.check(&world, &pairs).await;
    world.stop().await;
}

/// Returns the identity file on a pod's volume.
fn identity_of(world: &World, ordinal: Ordinal) -> PathBuf {
    world.file(&format!("setstone-{ordinal}")).join("identity")
}

#[test]
#[ignore = "slow: needs xz"]
fn what_a_release_saved_is_read() {
    releases::all().into_iter().for_each(read_backup_of);
}

fn read_backup_of(release: Release) {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/releases").join(release.commit);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("backup");
    std::fs::write(&path, decompress(&fixtures.join("backup.snapshot.xz"))).unwrap();
    let expected = std::fs::read(fixtures.join("expected.json")).unwrap();
    let expected: serde_json::Value = serde_json::from_slice(&expected).unwrap();

    let mut content = backups::open(&RealFiles, &path).unwrap();
    let (mut keys, mut users) = (BTreeSet::new(), Vec::new());
    while let Some(item) = content.next().unwrap() {
        match item.item.unwrap() {
            item::Item::Change(change) if change.deleted => drop(keys.remove(&change.key)),
            item::Item::Change(change) => drop(keys.insert(change.key)),
            item::Item::User(user) => users.push(String::from_utf8(user.name.to_vec()).unwrap()),
            item::Item::Lease(_) | item::Item::Role(_) => {}
        }
    }
    let found = (content.head().revision.to_string(), keys.len().to_string());
    assert_eq!(found, (text(&expected["revision"]), text(&expected["count"])));
    assert_eq!(users, expected["users"].as_object().unwrap().keys().cloned().collect::<Vec<_>>());
}

fn text(value: &serde_json::Value) -> String {
    value.as_str().unwrap().to_owned()
}

#[test]
#[ignore = "slow: needs xz, python3"]
fn what_a_release_stored_is_whole() {
    let check = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/releases/check-store");
    println!("{}", succeeds(&mut command(check, &[SETSTONE])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly upgrade: needs releases"]
async fn members_of_the_release_lose_a_vote_gain_it_and_lead_afterwards() {
    let programs = Programs::unpack();
    let (new, old) = (Path::new(SETSTONE), programs.released.as_path());
    programs.choose_each([new, new, old, old], "1h");
    let world = World::with(&[], |options| {
        (options.binary, options.replicas) = (programs.current(), 4);
        options.environment.push(("SETSTONE_MOVE_VOTE_AFTER".into(), "3s".into()));
    })
    .await;
    let lead = async |ordinal: Ordinal| {
        until("the leader changes", async || {
            let to = members(world.member(0)).await?[&ordinal].0;
            world.without(2).move_leader(to).await.ok()
        })
        .await;
    };
    voters_are(&world, [0, 1, 2]).await;
    lead(0).await;
    let load = Load::start_at(world.without(2), "load");
    world.signal(2, Signal::STOP);
    voters_are(&world, [0, 1, 3]).await;
    lead(3).await;
    world.signal(2, Signal::CONT);
    until("the demoted member serves", async || members(world.member(2)).await).await;
    load.more(20).await;
    lead(0).await;
    voters_are(&world, [0, 1, 2]).await;
    load.stop_and_check(&world).await;
    world.stop().await;
}
