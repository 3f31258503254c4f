//! The expected check finds each planted bug, and each reverted cure. `.ci/planted` builds a simulator that has them all.

use std::io::Write as _;
use std::process::Command;
use std::sync::Mutex;

use setstone::env::simulated::Bug;

use super::on_fast_ground;

/// Number of seeds of which one must find a fault.
const SEEDS: u64 = 1_000;

/// Each bug, a seed that finds it on fast ground, and a part of the expected complaint.
const FOUND: [(Bug, u64, &str); 51] = [
    (Bug::AcknowledgeBeforeSync, 358, "not damaged or replaced"),
    (Bug::NoDirectorySync, 210, "has forgotten that it is a member"),
    (Bug::ForgetVote, 0, "has forgotten a vote"),
    (Bug::ForgetTruncation, 200, "applied ("),
    (Bug::CutTooFar, 0, "cuts its log"),
    (Bug::UnsyncedSnapshot, 210, "is lost"),
    (Bug::LinkUnsynced, 5028, "is lost"),
    (Bug::InstallHalf, 11, "LIVENESS"),
    (Bug::ApplyBeforeSync, 0, "its own disk does not have it"),
    (Bug::LoseApplied, 1, "the state of"),
    (Bug::IgnoreMarks, 0, "a disk that is not its own"),
    (Bug::LeaveFileOpen, 0, "open files"),
    (Bug::KeepState, 0, "holders of its state"),
    (Bug::ReadWithoutQuorum, 23, "as gone, but it has not ended"),
    (Bug::ApplyTwice, 60, "nobody can have done that"),
    (Bug::UnequalApply, 0, "with digest"),
    (Bug::SkipApply, 6, "the state of"),
    (Bug::BootstrapAlone, 0, "disks of 3 have it"),
    (Bug::ForwardTwice, 0, "nobody can have done that"),
    (Bug::IgnoreCompare, 0, "Swapped(true)"),
    (Bug::ForgetLastPages, 0, "the state of"),
    (Bug::NoReadIndex, 0, "STALE"),
    (Bug::NoWaitForApply, 11, "STALE"),
    (Bug::ForgetBoot, 20, "is lost"),
    // A write that was reported as refused takes effect, so no call explains its revision.
    (Bug::UnknownIsRefused, 0, "nobody can have done that"),
    (Bug::IgnoreOrdinal, 140, "a disk that is not its own"),
    (Bug::AcceptForeignMessage, 194, "follower log reversion"),
    (Bug::RemoveSilent, 7, "not damaged or replaced"),
    (Bug::WatchForgetLost, 3, "WATCH: "),
    (Bug::WatchTellTwice, 4, "after everything up to"),
    (Bug::WatchSkipOldest, 0, "WATCH: "),
    (Bug::WatchProgressTooEarly, 0, "was told that it has all up to"),
    (Bug::PromiseUnconfirmed, 7023, "as gone, but it has not ended"),
    (Bug::ExpireOfDeposedLeader, 336, "EARLY"),
    (Bug::ShortLeases, 242, "EARLY"),
    (Bug::NeverExpire, 0, "LATE"),
    (Bug::KeepAllInMemory, 0, "LIMIT: "),
    (Bug::WatchQueueEndless, 3, "LIMIT: "),
    (Bug::LockAfterAnyEnd, 4, "TWICE"),
    (Bug::ReadersWrite, 120, "FORBIDDEN"),
    (Bug::AskOnlyAtTheDoor, 164, "REVOKED"),
    (Bug::CompactYoung, 203, "YOUNG"),
    (Bug::NeverCompact, 19, "owes automatic compaction"),
    (Bug::FillUnnoticed, 200, "owes a refusal"),
    (Bug::AlarmStays, 200, "every volume has had room for long"),
    (Bug::CorruptUntold, 340, "owes the alarm CORRUPT"),
    (Bug::CorruptMisnamed, 96, "is wrong, and the alarms are"),
    (Bug::MissRestore, 3001, "is not that of another member"),
    (Bug::RestoreHalf, 3001, "RESTORE: "),
    (Bug::StartEmpty, 3000, "STALE"),
    (Bug::ShortLeasesAfterMove, 4018, "EARLY"),
];

/// The same for the cures.
const REVERTED: [(&str, u64, &str); 5] = [
    ("KnownUsers", 444, "NO USER"),
    ("WholeTree", 6035, "the state of"),
    ("SickDisks", 7079, "sound member"),
    ("SendAgain", 7023, "UNKNOWN"),
    ("LateAnswers", 0, "no peer has confirmed"),
];

/// The cures that only slow ground needs.
const REVERTED_ON_SLOW_GROUND: [(&str, u64, &str); 3] = [
    ("FixedDeadlines", 8003, "LIVENESS"),
    ("AssumedRate", 8016, "TRANSFER"),
    ("PostponedPurge", 8008, "LOG"),
];

#[test]
#[ignore = "needs the patches"]
fn planted_bugs_are_found_by_what_ought_to_find_them() {
    let left = Mutex::new(FOUND.iter());
    let next = || left.lock().unwrap().next();
    let cores = std::thread::available_parallelism().unwrap().get();
    std::thread::scope(|threads| {
        for _ in 0..cores {
            threads.spawn(|| {
                while let Some((bug, seed, by)) = next() {
                    must_find(&["--fast-ground", "--bug", &bug.to_string()], *seed, by);
                }
            });
        }
    });
    // A slow flush widens the gap in which the power must fail.
    must_find(&["--bug", &Bug::FlushedTooEarly.to_string()], 496, "has forgotten entries");
}

#[test]
#[ignore = "needs the patches"]
fn the_faults_of_reverted_cures_are_found() {
    for (cure, seed, by) in REVERTED {
        must_find(&["--fast-ground", "--revert", cure], seed, by);
    }
    for (cure, seed, by) in REVERTED_ON_SLOW_GROUND {
        must_find(&["--revert", cure], seed, by);
    }
}

#[test]
#[ignore = "needs the patches"]
fn the_history_is_read_although_every_member_is_late() {
    // Few runs get there. This one does if its peers give up their connections early.
    let result = on_fast_ground(49_000_980, &["--revert", "AssumedRate"]);
    assert!(result.contains("clusters-in-which-every-member-was-late=1"), "{result}");
}

/// Runs the listed seed first. A change in the members may move a fault to another seed, so the rest follow.
fn must_find(fault: &[&str], seed: u64, by: &str) {
    // Each run has a process of its own, because some bugs end it.
    let finds = |seed: &u64| {
        let output = Command::new(env!("CARGO_BIN_EXE_setstone"))
            .args(["simulate", "--seed", &seed.to_string()])
            .args(fault)
            .output()
            .unwrap();
        assert!(!output.stdout.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).contains(by)
    };
    let found = std::iter::once(seed).chain(0..SEEDS).find(finds);
    let _ = writeln!(std::io::stderr(), "{fault:?}: found by seed {found:?}, listed is {seed}");
    assert!(found.is_some(), "none of {SEEDS} seeds finds {fault:?} by telling of {by:?}");
}
