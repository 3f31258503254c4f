//! Disks that a member must not use, or can no longer use. The member reports each clearly, with the
//! documented exit code or in its status, and destroys nothing on it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use harness::command::{code, command, run, stderr};
use harness::files::{contents, copy, edit, entries};
use harness::waiting::Looks;
use setstone::client::Kv;
use setstone::config::{Cluster, Data};
use setstone::testing::TestCluster;
use setstone::{Config, Error, Node};
use setstone_fakes::simulated_files::SimulatedFiles;

use crate::process::{self, refused};
use crate::support::cluster::env_with;
use crate::support::{ClientPort as _, SETSTONE};

pub const DISK: i32 = 12;
const LOCKED: i32 = 11;

/// Returns all files below a directory, by path. The lock file and the reserve hold no data, and a start changes `identity` at
/// least by its boot counter.
pub fn tree(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = contents(root);
    found.remove(Path::new("lock"));
    found.remove(Path::new("probe.tmp"));
    found
}

/// Like [`tree`], without the files that a start writes on any disk of its own.
pub fn kept(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = tree(root);
    found.remove(Path::new("identity"));
    found
}

pub fn alone(directory: &Path) -> Config {
    Config { data: Data::Directory(directory.into()), ..Config::in_memory("alone") }
}

/// Creates a volume with some writes, and closes it cleanly.
async fn volume(directory: &Path) {
    let node = Node::start(alone(directory)).await.unwrap();
    for number in 0..50 {
        Kv::put(&node.client(), format!("k{number}"), vec![b'v'; 200]).await.unwrap();
    }
    node.shutdown().await;
}

pub fn segment(directory: &Path) -> PathBuf {
    entries(directory.join("log")).remove(0)
}

/// Waits until a running node reports a reason with these words for not being ready. Returns the reason.
pub async fn not_ready(node: &Node, words: &[&str]) -> String {
    let mut looks = Looks::within(Duration::from_secs(20));
    loop {
        let report = node.health();
        let text = report.status.to_string();
        if words.iter().all(|word| text.contains(word)) {
            assert!(!report.ready && !report.serving, "{text}");
            assert!(report.live, "a restart would not help: {text}");
            return text;
        }
        looks.next(format!("{words:?} in {text}")).await;
    }
}

/// Repeats the start of a node while an earlier one still holds its directory.
pub async fn once_unlocked<F: Future<Output = Result<Node, Error>>>(start: impl Fn() -> F) -> Node {
    let mut looks = Looks::within(Duration::from_secs(20));
    loop {
        match start().await {
            Err(Error::Locked(_)) => looks.next("the directory is free").await,
            started => return started.unwrap(),
        }
    }
}

#[tokio::test]
async fn a_directory_that_is_in_use() {
    let directory = tempfile::tempdir().unwrap();
    let first = process::start(directory.path(), &[]).await;
    let before = std::fs::read(directory.path().join("identity")).unwrap();
    let (code, text) = refused(directory.path(), &[]).await;
    assert_eq!(code, LOCKED, "{text}");
    assert!(text.contains("is in use by another process"), "{text}");
    assert_eq!(std::fs::read(directory.path().join("identity")).unwrap(), before);
    Kv::put(&first.remote(), "k", "v").await.unwrap();
    // The same command again, including its ports.
    assert_eq!(first.terminate().await, 0);
}

#[tokio::test]
async fn a_directory_that_holds_something_else() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("photos")).unwrap();
    std::fs::write(directory.path().join("photos/1"), "x").unwrap();
    std::fs::write(directory.path().join("notes"), "y").unwrap();
    let foreign = tree(directory.path());
    // A mount that is one level off.
    let nested = directory.path().join("nested");
    volume(&nested).await;
    let before = tree(directory.path());
    let (code, text) = refused(directory.path(), &[]).await;
    assert_eq!(code, DISK, "{text}");
    assert!(text.contains("has no identity") && text.contains("files in nested."), "{text}");
    assert_eq!(tree(directory.path()), before);

    std::fs::remove_dir_all(nested).unwrap();
    volume(directory.path()).await;
    let after = tree(directory.path());
    assert!(foreign.iter().all(|(path, content)| after.get(path) == Some(content)));
}

#[tokio::test]
async fn a_volume_that_has_lost_its_identity() {
    let directory = tempfile::tempdir().unwrap();
    volume(directory.path()).await;
    let identity = std::fs::read(directory.path().join("identity")).unwrap();
    std::fs::remove_file(directory.path().join("identity")).unwrap();
    let before = tree(directory.path());
    let (code, text) = refused(directory.path(), &[]).await;
    assert_eq!(code, DISK, "{text}");
    assert!(text.contains("has no identity") && text.contains("log"), "{text}");
    assert!(
        text.contains("copy identity.spare to identity") && text.contains("recover --data-dir"),
        "{text}"
    );
    assert_eq!(tree(directory.path()), before);
    std::fs::write(directory.path().join("identity"), identity).unwrap();
    let node = Node::start(alone(directory.path())).await.unwrap();
    assert!(Kv::get(&node.client(), "k49").await.unwrap().is_some(), "put back, all is there");
    node.shutdown().await;
}

#[tokio::test]
async fn formats_of_another_version_and_damaged_identities() {
    let directory = tempfile::tempdir().unwrap();
    let pristine = directory.path().join("pristine");
    volume(&pristine).await;
    let version = |path: PathBuf| edit(&path, |bytes| bytes[8..12].copy_from_slice(&9_u32.to_le_bytes()));
    let change = |name: &str| {
        let copied = directory.path().join(name);
        copy(&pristine, &copied);
        copied
    };
    let identity = change("identity-version");
    version(identity.join("identity"));
    let log = change("log-version");
    version(segment(&log));
    // Write the checksum of the other 508 bytes, so that this is a valid header of a later version.
    edit(&segment(&log), |bytes| {
        let checksum =
            setstone_types::crc::crc32c_append(setstone_types::crc::crc32c(&bytes[..12]), &bytes[16..512]);
        bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    });
    let damaged = change("identity-damage");
    edit(&damaged.join("identity"), |bytes| *bytes.last_mut().unwrap() ^= 1);
    let foreign = change("identity-foreign");
    edit(&foreign.join("identity"), |bytes| bytes[0] ^= 1);
    let unproven = change("identity-unproven");
    edit(&unproven.join("identity"), |bytes| *bytes.last_mut().unwrap() ^= 1);
    std::fs::remove_file(unproven.join("identity.spare")).unwrap();
    for (path, words) in [
        (unproven, ["give it an empty volume", "--salvage"]),
        (identity, ["at level 9", "this is Setstone"]),
        (log, ["log", "version 9"]),
        (damaged, ["identity", "damaged"]),
        (foreign, ["identity", "not an identity file"]),
    ] {
        let before = kept(&path);
        let (code, text) = refused(&path, &[]).await;
        assert_eq!(code, DISK, "{}: {text}", path.display());
        assert!(words.iter().all(|word| text.contains(word)), "{}: {text}", path.display());
        assert_eq!(kept(&path), before, "{}", path.display());
    }
}

#[tokio::test]
async fn a_log_that_is_damaged_before_its_end() {
    let directory = tempfile::tempdir().unwrap();
    volume(directory.path()).await;
    let path = segment(directory.path());
    edit(&path, |bytes| {
        let at = bytes.windows(3).position(|window| window == b"k20").unwrap();
        bytes[at + 10] ^= 1;
    });
    let before = kept(directory.path());
    for _ in 0..2 {
        let node = Node::start(alone(directory.path())).await.unwrap();
        let name = path.file_name().unwrap().to_str().unwrap();
        let text = not_ready(&node, &["the disk is lost", "damage", name]).await;
        assert!(text.contains("offset") || text.contains("byte"), "says where: {text}");
        let refused = Kv::get(&node.client(), "k1").await.unwrap_err();
        assert!(matches!(refused, Error::NotServing(_)), "{refused:?}");
        node.shutdown().await;
        assert_eq!(kept(directory.path()), before);
    }
}

/// Returns the newest file of the engine whose name begins so, and that is not empty.
fn newest(state: &Path, begin: &str) -> PathBuf {
    let files = std::fs::read_dir(state.join("pages")).unwrap().map(|entry| entry.unwrap());
    let found = files.filter(|file| file.file_name().to_str().unwrap().starts_with(begin));
    found.filter(|file| file.metadata().unwrap().len() > 0).map(|file| file.path()).max().unwrap()
}

#[tokio::test]
async fn an_engine_directory_that_is_damaged_heals() {
    let directory = tempfile::tempdir().unwrap();
    volume(directory.path()).await;
    let state = directory.path().join("state");
    let damages: [(&str, fn(&Path)); 8] = [
        ("one bit", |state| {
            edit(&newest(state, "0"), |bytes| {
                let at = bytes.windows(3).position(|window| window == b"k20").unwrap();
                bytes[at + 10] ^= 1;
            });
        }),
        ("flipped", |state| {
            edit(&state.join("sled/db"), |bytes| bytes.iter_mut().step_by(61).for_each(|byte| *byte ^= 0x5a));
        }),
        ("zeroed", |state| edit(&state.join("sled/db"), |bytes| bytes.fill(0))),
        ("cut pages", |state| edit(&newest(state, "0"), |bytes| bytes.truncate(bytes.len() / 3))),
        ("a zeroed tree", |state| edit(&newest(state, "tree-"), |bytes| bytes.fill(0))),
        ("no tree", |state| std::fs::remove_file(newest(state, "tree-")).unwrap()),
        ("cut", |state| edit(&state.join("sled/db"), |bytes| bytes.truncate(bytes.len() / 3))),
        ("gone", |state| std::fs::remove_dir_all(state).unwrap()),
    ];
    for (number, (name, damage)) in (0..).zip(damages) {
        assert!(state.join("closed-cleanly").exists(), "before {name}");
        damage(&state);
        let node = Node::start(alone(directory.path())).await.unwrap();
        let store = node.client();
        assert_eq!(store.get_prefix("k").await.unwrap().len(), 50, "{name}");
        // sled may return only a part of its data. The member accepts it only if the log continues it.
        assert!(name != "gone" || node.metrics().state_rebuild_seconds.get() > 0.0);
        assert_eq!(Kv::put(&store, "n", name).await.unwrap(), 52 + number, "{name}: the revision goes on");
        node.shutdown().await;
    }
}

#[tokio::test]
#[ignore = "slow: needs root"]
async fn a_directory_on_a_volume_that_cannot_be_written() {
    let directory = tempfile::tempdir().unwrap();
    volume(directory.path()).await;
    let before = tree(directory.path());
    let script = r#"mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" && exec "$2" serve --data-dir "$1" \
        --listen-client 127.0.0.1:0 --listen-admin none"#;
    let (code, text) = in_own_mounts(script, directory.path());
    assert_eq!(code, 1, "systemd must start it again: {text}");
    assert!(text.contains("read-only"), "{text}");
    assert_eq!(tree(directory.path()), before);
}

/// Runs a shell script in its own mount namespace, with the directory and the binary as arguments.
fn in_own_mounts(script: &str, directory: &Path) -> (i32, String) {
    let may = std::process::Command::new("unshare").args(["-m", "true"]).output();
    assert!(may.is_ok_and(|output| output.status.success()), "`unshare -m` is not permitted; run as root");
    let output = run(command("timeout", &["30", "unshare", "-m", "sh", "-c", script, "sh"])
        .arg(directory)
        .arg(SETSTONE));
    (code(&output), stderr(&output).to_owned())
}

#[tokio::test]
async fn a_volume_that_becomes_read_only_while_it_is_used() {
    let files = SimulatedFiles::new(7);
    let start = || setstone::internal::start_in(Config::in_memory("alone"), env_with(files.clone()));
    let node = start().await.unwrap();
    let store = node.client();
    Kv::put(&store, "k", "acknowledged").await.unwrap();
    files.set_read_only(true);
    let failed = Kv::put(&store, "more", "v").await.unwrap_err();
    assert!(
        failed.is_outcome_unknown() || matches!(failed, Error::Storage(_) | Error::Stopped),
        "{failed:?}"
    );
    let why = tokio::time::timeout(Duration::from_secs(20), node.failed()).await.unwrap().to_string();
    assert!(why.contains("ead-only"), "{why}");
    assert!(!node.health().ready);
    node.shutdown().await;
    drop(node);

    let error = start().await.err().unwrap();
    assert!(matches!(&error, Error::Disk(text) if text.contains("read-only")), "{error:?}");
    files.set_read_only(false);
    let node = start().await.unwrap();
    let pair = Kv::get(&node.client(), "k").await.unwrap().unwrap();
    assert_eq!(&pair.value[..], b"acknowledged");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_another_cluster_and_of_another_ordinal() {
    let root = tempfile::tempdir().unwrap();
    let (ours, theirs) = (root.path().join("ours"), root.path().join("theirs"));
    let foreign = TestCluster::start_in(&theirs, 3).await.unwrap();
    Kv::put(&foreign.client(), "k", "theirs").await.unwrap();
    foreign.shutdown().await;

    let mut cluster = TestCluster::start_in(&ours, 3).await.unwrap();
    Kv::put(&cluster.client(), "k", "ours").await.unwrap();
    let own = cluster.node(2).unwrap().addresses();
    let peers: Vec<_> =
        (0..3).map(|index| cluster.node(index).unwrap().addresses().peer.unwrap().to_string()).collect();
    cluster.stop(2).await;
    for (volume, words) in [
        (theirs.join("member-2"), ["all members that answer are of", "cluster"]),
        (theirs.join("member-1"), ["ordinal 1", "ordinal 2"]),
    ] {
        let before = kept(&volume);
        let config = Config {
            data: Data::Directory(volume.clone()),
            cluster: Cluster::Fixed { ordinal: 2, peers: peers.clone() },
            listen_peer: own.peer.unwrap(),
            ..Config::in_memory("member-2")
        };
        let node = Node::start(config).await.unwrap();
        not_ready(&node, &words).await;
        assert!(matches!(Kv::get(&node.client(), "k").await, Err(Error::NotServing(_))));
        assert_eq!(&Kv::get(&cluster.client(), "k").await.unwrap().unwrap().value[..], b"ours");
        node.shutdown().await;
        let mut after = kept(&volume);
        after.retain(|path, _| !path.starts_with("state"));
        let mut before = before;
        before.retain(|path, _| !path.starts_with("state"));
        assert!(after == before, "{}", volume.display());
    }
    cluster.start_again(2).await.unwrap();
    cluster.shutdown().await;
    let foreign = TestCluster::start_in(&theirs, 3).await;
    drop(foreign);
}
