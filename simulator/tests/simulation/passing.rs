//! The check of a seed, for `tests/simulation` and `tests/sweeps.rs`.

use setstone_simulator::{Options, Report, run};

/// Runs a seed and fails if a check does.
pub fn passing(seed: u64) -> Report {
    let report = run(seed, Options::default());
    let tail = report.trace.iter().rev().take(40).rev().cloned().collect::<Vec<_>>().join("\n");
    assert!(report.wrong.is_empty(), "seed {seed}: {:#?}\n{tail}", report.wrong);
    assert!(report.calls.0 > 0, "seed {seed}: no call was answered");
    report
}
