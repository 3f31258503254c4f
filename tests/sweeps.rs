//! Many seeds of the simulator. They take too long without optimization, so only `cargo explore` runs them.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::disallowed_methods, missing_docs)]

use std::process::Command;

use setstone::simulation::fault::Fault;
use setstone::simulation::plan::Plan;
use setstone::simulation::{Options, run};

/// Runs a seed and fails if a check does.
fn one_schedule(seed: u64) {
    let report = run(seed, Options::default());
    let tail = report.trace.iter().rev().take(40).rev().cloned().collect::<Vec<_>>().join("\n");
    assert!(report.wrong.is_empty(), "seed {seed}: {:#?}\n{tail}", report.wrong);
    assert!(report.calls.0 > 0, "seed {seed}: no call was answered");
}

/// The same on fast ground, whatever ground the seed draws.
fn on_fast_ground(seed: u64) {
    let output = Command::new(env!("CARGO_BIN_EXE_setstone"))
        .args(["simulate", "--fast-ground", "--seed", &seed.to_string()])
        .output()
        .unwrap();
    let result = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && !result.contains(" done 0 "), "{result}");
}

#[test]
fn every_kind_of_plan_passes() {
    // Each remainder by 8 has a kind of plan of its own.
    (0..16).for_each(one_schedule);
    // These spoil a store. The first stops all members, the second only that one.
    for seed in [96, 588] {
        one_schedule(seed);
    }
}

#[test]
fn pods_without_an_expected_size_found_one_cluster() {
    // The set is scaled while its pods found the cluster.
    let is_scaled_early = |seed: &u64| {
        let plan = Plan::of(*seed);
        plan.follows
            && plan.faults.iter().any(|(at, fault)| *at < 2_000 && matches!(fault, Fault::Scale { .. }))
    };
    let reports = (0..).filter(is_scaled_early).take(12).map(|seed| run(seed, Options::default()));
    let reports: Vec<_> =
        reports.filter(|report| report.counts.contains_key("starts without an expected size")).collect();
    assert!(!reports.is_empty());
    for report in reports {
        assert!(report.wrong.is_empty() && report.calls.0 > 0, "seed {}: {:#?}", report.seed, report.wrong);
    }
}

/// Each file in `findings` holds the plan and the ground of a seed that found a fault which no test beside the code covers.
#[test]
fn what_was_found_once_is_found_no_more() {
    let folder =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/simulation/findings")).unwrap();
    let files: Vec<_> = folder.map(|file| file.unwrap().path()).collect();
    assert!(!files.is_empty());
    for file in files {
        let seed = file.file_stem().unwrap().to_str().unwrap().parse().unwrap();
        let (stored, report) = (std::fs::read_to_string(file).unwrap(), run(seed, Options::default()));
        assert!(report.wrong.is_empty(), "seed {seed}: {:#?}", report.wrong);
        let stored: Vec<_> = stored.lines().skip(1).map(str::trim).collect();
        let drawn: Vec<_> = report.trace[..2].iter().map(|line| line.trim()).collect();
        assert_eq!(drawn, stored, "seed {seed} has another plan now, so it pins nothing");
    }
}

#[test]
fn the_simulator_does_not_blame_sound_members() {
    // Another cluster's volume would keep the level too low to load the content of a store to follow.
    on_fast_ground(49_000_562);
    // The only member is down for long, and its callers could use up their ports.
    on_fast_ground(49_000_613);
    // A process is suspended between its stop and the end of its last tasks.
    on_fast_ground(50_000_358);
    // The plan damages all three disks, which could leave no sound state to repair from.
    on_fast_ground(50_000_714);
    // The end of a restore is repeated, and answered at a later revision.
    one_schedule(60_000_489);
    // Two pods have another cluster's volume, and the audit waits for each.
    one_schedule(60_000_692);
    // The followed store could write far faster than a slow disk repeats.
    one_schedule(61_000_122);
}

#[test]
fn the_same_seed_does_the_same() {
    // The second has a client without a user, whose watches repeat their attempts.
    let hashes = [2, 120].map(|seed| {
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
fn a_sound_majority_serves_while_a_fault_lasts() {
    (7..100).step_by(8).for_each(one_schedule);
}
