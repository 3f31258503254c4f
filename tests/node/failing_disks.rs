//! Syncs that fail with EIO, and calls that a file system lacks. strace injects the error, because sled does not use the files of `env`.
//!
//! No test may see a panic, not even one that is caught: it would run the panic hook of a program that embeds a member.

use std::path::PathBuf;
use std::process::Command;

use harness::Member;
use setstone::client::{Client as _, Kv};

use crate::process::{self, refused_under};
use crate::support::ClientPort as _;

/// The calls that fail. sled panics only if its writes, which end with `sync_file_range`, have succeeded.
const SYNCS: [&str; 2] = ["fsync,fdatasync", "fsync,fdatasync,sync_file_range"];

/// Returns the arguments with which strace lets these calls fail.
fn failing(syncs: &str) -> Vec<String> {
    let words = format!("-f -o /dev/null -e trace={syncs} -e inject={syncs}:error=EIO");
    words.split(' ').map(str::to_owned).collect()
}

/// Lets these calls of a process fail from now on. Returns the process of strace.
async fn attach(member: &Member, syncs: &str) -> harness::Process {
    let mut strace = Command::new("strace");
    let mut tracer =
        harness::Process::start(strace.args(failing(syncs)).args(["-p", &member.id().to_string()]));
    tracer.says("attached").await;
    tracer
}

/// The files of a member.
struct Disk(tempfile::TempDir);

impl Disk {
    /// Returns a member that has acknowledged a write.
    async fn with_member() -> (Self, Member) {
        let disk = Self(tempfile::tempdir().unwrap());
        let member = process::start(&disk.data(), &[]).await;
        Kv::put(&member.remote(), "k", "acknowledged").await.unwrap();
        (disk, member)
    }

    fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    async fn assert_nothing_is_lost(&self) {
        let member = process::start(&self.data(), &[]).await;
        assert_eq!(Kv::get(&member.remote(), "k").await.unwrap().unwrap().value, "acknowledged");
        assert_eq!(member.terminate().await, 0);
    }
}

fn assert_reports(output: &str, beginning: &str) {
    let is_report = |line: &str| line.contains(beginning) && line.contains("Input/output error");
    assert!(output.lines().any(is_report) && !output.contains("panicked"), "{output}");
}

#[tokio::test]
#[ignore = "slow: needs strace"]
async fn a_sync_that_fails_while_serving_ends_the_process_with_a_message() {
    for syncs in SYNCS {
        let (disk, mut member) = Disk::with_member().await;
        let _tracer = attach(&member, syncs).await;
        Kv::put(&member.remote(), "other", "refused").await.unwrap_err();
        assert_eq!(member.exit_code().await, 1);
        assert_reports(&member.log(), "setstone: ");
        disk.assert_nothing_is_lost().await;
    }
}

#[tokio::test]
#[ignore = "slow: needs strace"]
async fn a_sync_that_fails_while_stopping_leaves_a_state_that_is_not_trusted() {
    for syncs in SYNCS {
        let (disk, mut member) = Disk::with_member().await;
        let _tracer = attach(&member, syncs).await;
        member.signal(harness::Signal::TERM);
        // It is 1 if the log fails before the signal comes.
        assert!(matches!(member.exit_code().await, 0 | 1));
        assert_reports(&member.log(), "cannot close the state cleanly");
        assert!(!disk.data().join("state/closed-cleanly").exists());
        disk.assert_nothing_is_lost().await;
    }
}

#[tokio::test]
#[ignore = "slow: needs strace"]
async fn a_sync_that_fails_while_starting_ends_the_process_with_a_message() {
    let (disk, member) = Disk::with_member().await;
    assert_eq!(member.terminate().await, 0);
    // If only these two files fail, the state is open by then.
    let files = [crate::disks::segment(&disk.data()), disk.data().join("state/sled/db")];
    let late: Vec<_> = files.iter().flat_map(|path| ["-P".to_owned(), path.display().to_string()]).collect();
    for (syncs, only) in SYNCS.into_iter().flat_map(|syncs| [(syncs, Vec::new()), (syncs, late.clone())]) {
        // With -D, the member is the child of this process.
        let under = [vec!["strace".into(), "-D".into()], failing(syncs), only].concat();
        let (code, output) = refused_under(&under, &disk.data(), &[]).await;
        assert!(matches!(code, 1 | 12), "{code}: {output}");
        assert_reports(&output, "setstone: ");
    }
    disk.assert_nothing_is_lost().await;
}

#[tokio::test]
#[ignore = "slow: needs strace"]
async fn a_member_serves_without_the_calls_that_some_file_systems_lack() {
    for (calls, error) in
        [("sync_file_range", "EINVAL"), ("statfs,fstatfs", "ENOSYS"), ("statfs,fstatfs", "EPERM")]
    {
        let disk = Disk(tempfile::tempdir().unwrap());
        let words = format!("strace -D -f -o /dev/null -e trace={calls} -e inject={calls}:error={error}");
        let under: Vec<_> = words.split(' ').map(str::to_owned).collect();
        let mut member = process::start_under(&under, &disk.data(), &["--log-before-snapshot", "1MiB"]).await;
        Kv::put(&member.remote(), "k", "acknowledged").await.unwrap();
        for _ in 0..2 {
            Kv::put(&member.remote(), "large", harness::noise(1 << 20)).await.unwrap();
        }
        member.says("a snapshot was made").await;
        member.remote().defragment().await.unwrap();
        assert_eq!(member.terminate().await, 0);
        disk.assert_nothing_is_lost().await;
    }
}
