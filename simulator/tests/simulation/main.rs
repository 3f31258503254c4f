//! Tests of the simulator that are short without optimization: the scenarios, a few seeds, and the checks themselves.
//! `tests/sweeps.rs` has more seeds.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod check;
mod disaster;
mod exchange_check;
mod invariants;
mod later;
mod leases;
mod lock_check;
mod origin;
mod os_clock;
mod passing;
mod permission_check;
mod plan;
mod scenarios;
mod upkeep_check;
mod watch_check;

use std::process::{Command, Output};

use setstone_simulator::plan::Plan;
use setstone_simulator::{Options, run};

use self::passing::passing;

fn simulate(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_simulate")).args(arguments).output().unwrap()
}

/// The clusters start from a backup, restore one, and follow another store.
#[test]
fn the_first_seeds() {
    for seed in 0..3 {
        passing(seed);
    }
}

#[test]
fn a_seed_with_automatic_backups_survives_a_total_loss() {
    let seed = (3..).step_by(8).find(|seed| !Plan::of(*seed).upkeep).unwrap();
    let counts = passing(seed).counts;
    assert!(counts.keys().any(|what| what.starts_with("total losses")), "{counts:?}");
}

#[test]
fn the_same_seed_does_the_same_in_another_process() {
    let hash = run(2, Options::default()).hash;
    let other = String::from_utf8(simulate(&["--seed", "2"]).stdout).unwrap();
    assert!(other.starts_with(&format!("seed 2\nseed 2 hash {hash:016x} ")), "{other}");
}
