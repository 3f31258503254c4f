//! Volumes whose log was cut behind a snapshot. A snapshot shares the files of the history with the state.
//! Without hard links, it is one file.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use harness::command::{run, stdout};
use harness::files::{contents, edit, entries};
use harness::waiting::eventually;
use setstone::client::{Client, Compact, Kv};
use setstone::config::Tuning;
use setstone::{Config, Node};
use tokio::time::Instant;

use crate::disks::{DISK, alone, kept, not_ready, segment};
use crate::support::cluster::env_with;
use crate::support::setstone;
use crate::support::volume::Volume;

/// The endings of the snapshots' names.
const KINDS: [&str; 2] = ["snapshot", LINKED];
const LINKED: &str = "linked";

/// Starts a member on a file system that gives its snapshots this ending.
async fn start(directory: &Path, ending: &str, tuning: Tuning) -> Node {
    let mut volume = Volume::new(directory.into());
    volume.has_hard_links = ending == LINKED;
    let env = env_with(volume);
    Box::pin(setstone::internal::start_in(Config { tuning, ..alone(directory) }, env)).await.unwrap()
}

/// Creates a volume whose log was purged behind a snapshot of this kind.
async fn cut_volume(directory: &Path, ending: &str) {
    let tuning = Tuning { log_bytes_before_snapshot: 256 << 10, log_entries_kept: 10, ..Tuning::default() };
    let log_segment_bytes = setstone_types::limits::LOG_SEGMENT_MIN_BYTES as u64;
    let tuning = Tuning { log_segment_bytes, ..tuning };
    let node = start(directory, ending, tuning).await;
    let store = node.client();
    Kv::put(&store, "first", "1").await.unwrap();
    let first = segment(directory);
    for number in 0..64 {
        Kv::put(&store, format!("k{number}"), harness::noise(256 << 10)).await.unwrap();
    }
    let deadline = Instant::now() + Duration::from_secs(30);
    while snapshots(directory).iter().all(|path| path.extension().unwrap() != ending) || first.exists() {
        assert!(Instant::now() < deadline, "no snapshot, or the log was not cut");
        Kv::put(&store, "more", harness::noise(256 << 10)).await.unwrap();
    }
    Kv::put(&store, "last", "1").await.unwrap();
    node.shutdown().await;
}

/// Returns the paths of the snapshots.
fn snapshots(directory: &Path) -> Vec<PathBuf> {
    entries(directory.join("snapshots"))
}

/// Changes a byte in the middle of each file of the snapshots. A stop during a snapshot may leave the one that it replaces,
/// and the two share files. So all files are read first, or a second change would undo the first.
fn damage_snapshots(directory: &Path) {
    let snapshots = directory.join("snapshots");
    for (name, mut bytes) in contents(&snapshots) {
        flip_middle(&mut bytes);
        std::fs::write(snapshots.join(name), bytes).unwrap();
    }
}

fn flip_middle(bytes: &mut [u8]) {
    if let Some(byte) = bytes.get_mut(bytes.len() / 2) {
        *byte ^= 1;
    }
}

#[tokio::test]
async fn a_snapshot_that_is_damaged() {
    for kind in KINDS {
        damaged_snapshot(kind).await;
    }
}

async fn damaged_snapshot(kind: &str) {
    let directory = tempfile::tempdir().unwrap();
    cut_volume(directory.path(), kind).await;
    // The state may be lost, because the snapshot has it.
    std::fs::remove_dir_all(directory.path().join("state")).unwrap();
    let node = start(directory.path(), kind, Tuning::default()).await;
    assert!(Kv::get(&node.client(), "last").await.unwrap().is_some());
    assert_eq!(node.client().get_prefix("k").await.unwrap().len(), 64);
    node.shutdown().await;

    std::fs::remove_dir_all(directory.path().join("state")).unwrap();
    damage_snapshots(directory.path());
    let mut before = kept(directory.path());
    for _ in 0..2 {
        let node = start(directory.path(), kind, Tuning::default()).await;
        let text = not_ready(&node, &["the disk is lost", "/snapshots/"]).await;
        assert!(text.contains("checksum") || text.contains("damage"), "{text}");
        node.shutdown().await;
        let after = kept(directory.path());
        // The next start removes a partial snapshot, which never counted.
        let is_partial =
            |path: &Path| path.extension().is_some_and(|kind| kind == "writing" || kind == "linking");
        let is_kept = |path: &Path| !path.starts_with("state") && !path.ancestors().any(is_partial);
        let truth = |tree: &BTreeMap<PathBuf, Vec<u8>>| {
            tree.iter()
                .filter(|(path, _)| is_kept(path))
                .map(|(p, b)| (p.clone(), b.clone()))
                .collect::<Vec<_>>()
        };
        let names = |tree| truth(tree).into_iter().map(|(path, _)| path).collect::<Vec<_>>();
        assert_eq!(names(&after), names(&before));
        assert!(truth(&after) == truth(&before), "log and snapshots are as they were");
        before = after;
    }
}

/// No data is lost. The member makes another snapshot, on which the next start can rely.
#[tokio::test]
async fn a_snapshot_that_is_damaged_beside_a_sound_state_is_made_anew() {
    for kind in KINDS {
        anew_after_damage(kind).await;
    }
}

async fn anew_after_damage(kind: &str) {
    let directory = tempfile::tempdir().unwrap();
    cut_volume(directory.path(), kind).await;
    for snapshot in snapshots(directory.path()) {
        let file = if snapshot.is_dir() { snapshot.join("content") } else { snapshot };
        edit(&file, |bytes| bytes[20] ^= 1);
    }
    let node = start(directory.path(), kind, Tuning::default()).await;
    eventually("another snapshot", || node.metrics().snapshots_made.get() > 0).await;
    node.shutdown().await;
    std::fs::remove_dir_all(directory.path().join("state")).unwrap();
    let node = start(directory.path(), kind, Tuning::default()).await;
    assert!(Kv::get(&node.client(), "last").await.unwrap().is_some());
    node.shutdown().await;
}

/// What the state and the snapshot share exists once. The member does not serve a part of its data. A start does not read
/// everything, but the one after the damage was found does.
#[tokio::test]
async fn damage_to_what_state_and_snapshot_share_loses_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    cut_volume(directory.path(), LINKED).await;
    damage_snapshots(directory.path());
    let node = Node::start(alone(directory.path())).await.unwrap();
    assert!(node.client().get_prefix("").await.is_err(), "it is not whole");
    node.shutdown().await;
    let node = Node::start(alone(directory.path())).await.unwrap();
    not_ready(&node, &["the disk is lost", ".linked"]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn check_reads_the_pages_of_a_linked_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    cut_volume(directory.path(), LINKED).await;
    let check = || {
        let output = run(setstone(&["check"]).arg(directory.path()));
        (output.status.code(), stdout(&output).to_owned())
    };
    let (code, text) = check();
    assert!(code == Some(0) && text.contains(" pairs, "), "{text}");
    let pages = std::fs::read_dir(directory.path().join("state/pages")).unwrap().map(Result::unwrap);
    for shared in pages.filter(|file| file.metadata().unwrap().nlink() > 1) {
        edit(&shared.path(), |bytes| flip_middle(bytes));
    }
    let (code, text) = check();
    assert_eq!(code, Some(DISK), "{text}");
    assert!(text.contains(".linked") && text.contains("no sound snapshot can rebuild it"), "{text}");
}

/// Returns how many bytes the files below a directory take. A file with several names counts once.
fn taken(directory: &Path) -> u64 {
    let mut files = BTreeMap::new();
    let mut waiting = vec![directory.to_owned()];
    while let Some(path) = waiting.pop() {
        // It may be gone meanwhile.
        let Ok(about) = path.metadata() else { continue };
        if about.is_dir() {
            waiting.extend(std::fs::read_dir(path).into_iter().flatten().map(|entry| entry.unwrap().path()));
        } else {
            files.insert(about.ino(), about.len());
        }
    }
    files.values().sum()
}

/// A snapshot keeps the files that it shares, but not for long after the state has removed them.
#[tokio::test]
async fn what_was_compacted_or_defragmented_gives_its_space_back() {
    let directory = tempfile::tempdir().unwrap();
    cut_volume(directory.path(), LINKED).await;
    let tuning = Tuning { log_bytes_before_snapshot: 1 << 20, ..Tuning::default() };
    let node = Node::start(Config { tuning, ..alone(directory.path()) }).await.unwrap();
    let store = node.client();
    let shared = || taken(&directory.path().join("snapshots"));
    // How much of the volume its last snapshot covers depends on how long the earlier ones took.
    let (deadline, mut number) = (Instant::now() + Duration::from_secs(30), 0);
    while shared() <= 16 << 20 {
        assert!(Instant::now() < deadline, "no larger snapshot than one of {} bytes", shared());
        Kv::put(&store, format!("more{number}"), harness::noise(256 << 10)).await.unwrap();
        number += 1;
    }
    let compact = async || {
        let revision = store.status().await.unwrap().header.revision;
        store.compact(Compact { revision, physical: true }).await.unwrap();
    };
    store.delete_prefix("").await.unwrap();
    compact().await;
    // These writes bring the deletes to the files.
    for _ in 0..160 {
        Kv::put(&store, "k", harness::noise(16 << 10)).await.unwrap();
    }
    // A snapshot may keep twice what the state has.
    eventually("the compacted files to go", || shared() < 8 << 20).await;

    for number in 0..40 {
        Kv::put(&store, format!("k{number}"), harness::noise(256 << 10)).await.unwrap();
    }
    for number in (0..40).filter(|number| number % 3 > 0) {
        Kv::delete(&store, format!("k{number}")).await.unwrap();
    }
    compact().await;
    store.defragment().await.unwrap();
    eventually("the space to come back", || shared() < 6 << 20).await;
    node.shutdown().await;
}
