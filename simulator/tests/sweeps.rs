//! Many seeds of the simulator. They take too long without optimization, so only `cargo explore` runs them.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::disallowed_methods, missing_docs)]

#[path = "simulation/passing.rs"]
mod passing;

use setstone_simulator::fault::Fault;
use setstone_simulator::plan::Plan;
use setstone_simulator::{Options, run};

use self::passing::passing;

fn first_seed(is_wanted: impl Fn(Plan) -> bool) -> u64 {
    (0..100_000).find(|seed| is_wanted(Plan::of(*seed))).unwrap()
}

#[test]
fn every_kind_of_plan_passes() {
    // Each remainder by 8 has a kind of plan of its own.
    for seed in 0..16 {
        passing(seed);
    }
}

#[test]
fn a_spoiled_store_is_found_and_replaced() {
    // etcd's check stops all members, and the digests only the spoiled one.
    for stops_all in [true, false] {
        let counts = passing(first_seed(|plan| {
            plan.spoiled.is_some() && plan.tuning.maintenance.corrupt_check_interval.is_some() == stops_all
        }))
        .counts;
        assert!(counts.contains_key("stores that were spoiled, found and replaced"), "{counts:?}");
        assert_eq!(counts.contains_key("members in quarantine"), !stops_all);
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

#[test]
fn the_same_seed_does_the_same() {
    // A plan with users has a client without one, whose watches repeat their attempts.
    let hashes = [false, true].map(|has_users| {
        let seed = first_seed(|plan| plan.has_users == has_users);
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
    for seed in (7..100).step_by(8) {
        passing(seed);
    }
}
