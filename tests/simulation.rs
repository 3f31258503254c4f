//! Tests of the simulator: seeds find no fault, equal seeds give equal runs, and the expected check finds
//! each planted bug. The checks themselves have tests in `simulation/`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

#[path = "simulation/check.rs"]
mod check;
#[path = "simulation/disaster.rs"]
mod disaster;
#[path = "simulation/exchange_check.rs"]
mod exchange_check;
#[path = "simulation/invariants.rs"]
mod invariants;
#[path = "simulation/later.rs"]
mod later;
#[path = "simulation/leases.rs"]
mod leases;
#[path = "simulation/lock_check.rs"]
mod lock_check;
#[path = "simulation/origin.rs"]
mod origin;
#[path = "simulation/os_clock.rs"]
mod os_clock;
#[path = "simulation/permission_check.rs"]
mod permission_check;
#[path = "simulation/plan.rs"]
mod plan;
#[path = "simulation/upkeep_check.rs"]
mod upkeep_check;
#[path = "simulation/watch_check.rs"]
mod watch_check;

use std::io::Write as _;
use std::process::Command;
use std::sync::Mutex;

use setstone::env::simulated::{Bug, FIRST_LATER_SEED};
use setstone::simulation::{Options, run};

/// Runs a seed and fails if a check does.
fn one_schedule(seed: u64) {
    let report = run(seed, Options::default());
    let tail = report.trace.iter().rev().take(40).rev().cloned().collect::<Vec<_>>().join("\n");
    assert!(report.wrong.is_empty(), "seed {seed}: {:#?}\n{tail}", report.wrong);
    assert!(report.calls.0 > 0, "seed {seed}: no call was answered");
}

/// The same on fast ground, whatever ground the seed draws. Returns what the command prints.
fn on_fast_ground(seed: u64, options: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_setstone"))
        .args(["simulate", "--fast-ground", "--seed", &seed.to_string()])
        .args(options)
        .output()
        .unwrap();
    let result = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && !result.contains(" done 0 "), "{result}");
    result
}

#[test]
fn the_first_seeds() {
    for seed in 0..8 {
        one_schedule(seed);
    }
    // These start from a backup, restore one, or follow another store.
    for seed in [3000, 3001, 3004, 3005, 4002, 4006] {
        one_schedule(seed);
    }
    // These have slow ground: far apart, a narrow link, and slow disks behind narrow links.
    for seed in [8003, 8008, 8010] {
        one_schedule(seed);
    }
    // The first has a client without a user, the second flipped bits in the tree of pages.
    for seed in [125, 6006] {
        one_schedule(seed);
    }
}

/// Seeds that once found a fault in the members.
#[test]
fn what_was_found_once_is_found_no_more() {
    // Power was lost between writing the state and the identity of a first bootstrap. The disk was refused
    // for ever.
    one_schedule(2);
    // The second attempt at a first bootstrap kept the first attempt's id in its snapshots, so members
    // refused them.
    one_schedule(35);
    // A deleted pod had lent its address and never counted as absent. No pod became ready, so it was never
    // created again.
    one_schedule(41);
    one_schedule(52);
    // A founder announced an entry that did not reach its disk. Its peers then waited for a cluster that
    // never existed.
    one_schedule(1650);
    // A member with a nearly full volume never came back, and the rest refused writes for ever.
    one_schedule(660);
    // A snapshot was made while more of the log waited to be purged than openraft allows, which it treats as
    // a bug.
    one_schedule(17);
    // A leader marked a voter's new vote with its old boot, and the sound disk looked rolled back.
    one_schedule(60_000_016);
    // A founder was removed before its first entry, and waited for that entry for ever.
    one_schedule(60_000_300);
}

#[test]
fn the_simulator_does_not_blame_sound_members() {
    // Another cluster's volume would keep the level too low to load the content of a store to follow.
    on_fast_ground(49_000_562, &[]);
    // The only member is down for long, and its callers could use up their ports.
    on_fast_ground(49_000_613, &[]);
    // A process is suspended between its stop and the end of its last tasks.
    on_fast_ground(50_000_358, &[]);
    // The plan damages all three disks, which could leave no sound state to repair from.
    on_fast_ground(50_000_714, &[]);
    // The end of a restore is repeated, and answered at a later revision.
    one_schedule(60_000_489);
    // Two pods have another cluster's volume, and the audit waits for each.
    one_schedule(60_000_692);
}

#[test]
fn the_history_is_read_although_every_member_is_late() {
    // Few runs get there. This one does if its peers give up their connections early.
    let result = on_fast_ground(49_000_980, &["--revert", "AssumedRate"]);
    assert!(result.contains("clusters-in-which-every-member-was-late=1"), "{result}");
}

#[test]
fn the_same_seed_does_the_same() {
    // The second has a client without a user, whose watches repeat their attempts.
    let hashes = [2, 125].map(|seed| {
        let (one, other) = (run(seed, Options::default()), run(seed, Options::default()));
        let first = one.trace.iter().zip(&other.trace).find(|(one, other)| one != other);
        assert_eq!(first, None, "the runs of seed {seed} differ");
        assert_eq!((one.hash, one.trace.len()), (other.hash, other.trace.len()));
        one.hash
    });
    assert_ne!(hashes[0], hashes[1]);
}

#[test]
fn the_same_seeds_do_the_same_side_by_side() {
    let alone: Vec<u64> = (8..12).map(|seed| run(seed, Options::default()).hash).collect();
    let beside: Vec<u64> = std::thread::scope(|threads| {
        let running: Vec<_> =
            (8..12).map(|seed| threads.spawn(move || run(seed, Options::default()).hash)).collect();
        running.into_iter().map(|seed| seed.join().unwrap()).collect()
    });
    assert_eq!(alone, beside);
}

#[test]
fn the_same_seed_does_the_same_in_another_process() {
    let simulate = || {
        let output =
            Command::new(env!("CARGO_BIN_EXE_setstone")).args(["simulate", "--seed", "4"]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let one = simulate();
    assert!(one.starts_with("seed 4\nseed 4 hash "), "{one}");
    assert_eq!(one, simulate());
}

/// Number of seeds, from a bug's first one, of which one must find it.
const SEEDS: u64 = 100;

/// Each bug, a seed that finds it soon, and a part of the expected complaint.
const FOUND: [(Bug, u64, &str); 52] = [
    (Bug::AcknowledgeBeforeSync, 0, "a disk that is not its own"),
    (Bug::NoDirectorySync, 1, "has forgotten that it is a member"),
    (Bug::ForgetVote, 0, "has forgotten a vote"),
    (Bug::FlushedTooEarly, 1, "has forgotten entries"),
    (Bug::ForgetTruncation, 23, "applied ("),
    (Bug::CutTooFar, 0, "cuts its log"),
    (Bug::UnsyncedSnapshot, 1, "is lost"),
    (Bug::LinkUnsynced, 5028, "is lost"),
    (Bug::InstallHalf, 11, "is lost"),
    (Bug::ApplyBeforeSync, 0, "its own disk does not have it"),
    (Bug::LoseApplied, 0, "the state of"),
    (Bug::IgnoreMarks, 0, "a disk that is not its own"),
    (Bug::LeaveFileOpen, 0, "open files"),
    (Bug::KeepState, 0, "holders of its state"),
    (Bug::ReadWithoutQuorum, 136, "STALE"),
    (Bug::ApplyTwice, 1, "nobody can have done that"),
    (Bug::UnequalApply, 0, "with digest"),
    (Bug::SkipApply, 0, "the state of"),
    (Bug::BootstrapAlone, 0, "disks of 3 have it"),
    (Bug::ForwardTwice, 0, "nobody can have done that"),
    (Bug::IgnoreCompare, 0, "Swapped(true)"),
    (Bug::ForgetLastPages, 39, "the state of"),
    (Bug::NoReadIndex, 0, "STALE"),
    (Bug::NoWaitForApply, 0, "STALE"),
    (Bug::ForgetBoot, 20, "is lost"),
    (Bug::UnknownIsRefused, 3, "nobody can have done that"),
    (Bug::IgnoreOrdinal, 57, "a disk that is not its own"),
    (Bug::AcceptForeignMessage, 102, "follower log reversion"),
    (Bug::RemoveSilent, 3, "not damaged or replaced"),
    (Bug::WatchForgetLost, 3, "WATCH: "),
    (Bug::WatchTellTwice, 4, "after everything up to"),
    (Bug::WatchSkipOldest, 0, "WATCH: "),
    (Bug::WatchProgressTooEarly, 0, "was told that it has all up to"),
    (Bug::PromiseUnconfirmed, 7023, "as gone, but it has not ended"),
    (Bug::ExpireOfDeposedLeader, 7, "EARLY"),
    (Bug::ShortLeases, 7, "EARLY"),
    (Bug::NeverExpire, 0, "LATE"),
    (Bug::KeepAllInMemory, 0, "LIMIT: "),
    (Bug::WatchQueueEndless, 3, "LIMIT: "),
    (Bug::LockAfterAnyEnd, 4, "TWICE"),
    (Bug::ReadersWrite, 120, "FORBIDDEN"),
    (Bug::AskOnlyAtTheDoor, 140, "REVOKED"),
    (Bug::CompactYoung, 203, "YOUNG"),
    (Bug::NeverCompact, 205, "owes automatic compaction"),
    (Bug::FillUnnoticed, 200, "owes a refusal"),
    (Bug::AlarmStays, 200, "every volume has had room for long"),
    (Bug::CorruptUntold, 265, "owes the alarm CORRUPT"),
    (Bug::CorruptMisnamed, 265, "is wrong, and the alarms are"),
    (Bug::MissRestore, 3001, "is not that of another member"),
    (Bug::RestoreHalf, 3001, "RESTORE: "),
    (Bug::StartEmpty, 3000, "STALE"),
    (Bug::ShortLeasesAfterMove, 4018, "EARLY"),
];

#[test]
fn planted_bugs_are_found_by_what_ought_to_find_them() {
    let left = Mutex::new(FOUND.iter());
    let next = || left.lock().unwrap().next();
    let cores = std::thread::available_parallelism().unwrap().get();
    std::thread::scope(|threads| {
        for _ in 0..cores {
            threads.spawn(|| {
                while let Some((bug, seed, by)) = next() {
                    must_be_found(*bug, *seed, by);
                }
            });
        }
    });
}

fn must_be_found(bug: Bug, seed: u64, by: &str) {
    must_find(["--bug", &bug.to_string()], seed, bug.first_seed(), by);
}

#[test]
fn a_member_that_serves_before_it_knows_its_users_is_found() {
    must_find(["--revert", "KnownUsers"], 120, FIRST_LATER_SEED, "NO USER");
}

#[test]
fn a_bad_frame_that_ends_the_tree_of_pages_is_found() {
    must_find(["--revert", "WholeTree"], 6035, 6000, "the state of");
}

#[test]
fn a_sound_majority_serves_while_a_fault_lasts() {
    (7007..7100).step_by(8).for_each(one_schedule);
}

#[test]
fn a_leader_that_stays_with_a_stuck_disk_is_found() {
    must_find(["--revert", "SickDisks"], 7079, 7000, "sound member");
}

#[test]
fn a_write_that_is_not_sent_again_is_found() {
    must_find(["--revert", "SendAgain"], 7023, 7000, "UNKNOWN");
}

#[test]
fn a_late_answer_that_confirms_a_read_is_found() {
    must_find(["--revert", "LateAnswers"], 0, 0, "no peer has confirmed");
}

#[test]
fn a_heartbeat_and_a_vote_without_time_for_slow_ground_are_found() {
    must_find(["--revert", "FixedDeadlines"], 8003, 8000, "LIVENESS");
}

#[test]
fn a_transfer_that_assumes_a_rate_is_found() {
    must_find(["--revert", "AssumedRate"], 8016, 8000, "TRANSFER");
}

#[test]
fn a_log_that_a_slow_follower_keeps_long_is_found() {
    must_find(["--revert", "PostponedPurge"], 8008, 8000, "LOG");
}

/// Runs the listed seed first. A change in the members may move a fault to another seed, so the rest follow.
fn must_find(fault: [&str; 2], seed: u64, first: u64, by: &str) {
    // Each run has a process of its own, because some bugs end it.
    let finds = |seed: &u64| {
        let output = Command::new(env!("CARGO_BIN_EXE_setstone"))
            .args(["simulate", "--seed", &seed.to_string()])
            .args(fault)
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stdout).contains(by)
    };
    let [_, name] = fault;
    let found = std::iter::once(seed).chain(first..first + SEEDS).find(finds);
    let _ = writeln!(std::io::stderr(), "{name}: found by seed {found:?}, listed is {seed}");
    assert!(found.is_some(), "none of {SEEDS} seeds from {first} finds {name} by telling of {by:?}");
}
