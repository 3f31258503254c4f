//! `check perf`: tests whether a cluster keeps up with a load, with the loads and the limits of etcdctl.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::tidying::Tidying;
use crate::bench::{Measured, Operation, Plan, measure};
use crate::exit::{Exit, Failure};
use crate::{Global, wait};

/// Part of the load's rate that a cluster must reach.
const LEAST_SHARE: f64 = 0.9;
/// Longest latency that is accepted.
const SLOWEST: Duration = Duration::from_millis(500);
/// Largest standard deviation of the latencies that is accepted.
const DEVIATION: Duration = Duration::from_millis(100);

/// Test for a minute whether the cluster keeps up with a load
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Example:
  setstone check perf --load m

Exits with 1 if the cluster is too slow. `setstone bench` measures how fast it is.")]
pub(crate) struct Arguments {
    /// Size of the load
    #[arg(long, value_enum, ignore_case = true, default_value_t = Load::Small)]
    load: Load,
    /// Prefix of the keys that the test writes, and deletes at the end
    #[arg(long, value_name = "PREFIX", default_value = "/etcdctl-check-perf/")]
    prefix: String,
    #[command(flatten)]
    tidying: Tidying,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Load {
    /// 150 writes per second
    #[value(alias = "s")]
    Small,
    /// 1000 writes per second
    #[value(alias = "m")]
    Medium,
    /// 8000 writes per second
    #[value(alias = "l")]
    Large,
    /// 15000 writes per second
    #[value(name = "xlarge", alias = "xl")]
    XLarge,
}

impl Load {
    /// Returns the writes per second, and the number of clients.
    fn size(self) -> (u32, u32) {
        match self {
            Self::Small => (150, 50),
            Self::Medium => (1_000, 200),
            Self::Large => (8_000, 500),
            Self::XLarge => (15_000, 1_000),
        }
    }
}

/// Runs the command.
pub(crate) fn run(arguments: &Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let (rate, clients) = arguments.load.size();
    let plan = Plan {
        clients,
        rate: Some(rate.into()),
        duration: Some(Duration::from_mins(1)),
        key_prefix: arguments.prefix.clone(),
        key_size: arguments.prefix.len() + 256,
        value_size: 1_024,
        ..Plan::of(Operation::Put)
    };
    let endpoints = global.endpoint_list()?;
    let measured = measure(&Arc::new(plan), &endpoints, &global.options()?)?;
    wait(arguments.tidying.run(&endpoints, global))?;
    let checks = verdict(&measured, rate);
    for (is_passed, text) in &checks {
        writeln!(out, "{}: {text}", if *is_passed { "PASS" } else { "FAIL" })?;
    }
    let is_passed = checks.iter().all(|(is_passed, _)| *is_passed);
    writeln!(out, "{}", if is_passed { "PASS" } else { "FAIL" })?;
    Ok(if is_passed { Exit::Ok } else { Exit::Failed })
}

fn verdict(measured: &Measured, rate: u32) -> Vec<(bool, String)> {
    let seconds = |us: f64| us / 1e6;
    let throughput = measured.done as f64 / measured.seconds().max(1e-9);
    let (slowest, deviation) =
        (seconds(measured.latency_us.max() as f64), seconds(measured.latency_us.stdev()));
    let mut checks: Vec<(bool, String)> =
        measured.errors.iter().map(|(text, count)| (false, format!("{count} errors: {text}"))).collect();
    checks.extend([
        (throughput > LEAST_SHARE * f64::from(rate), format!("Throughput is {throughput:.0} writes/s")),
        (slowest <= SLOWEST.as_secs_f64(), format!("Slowest request took {slowest:.6}s")),
        (deviation <= DEVIATION.as_secs_f64(), format!("Stddev is {deviation:.6}s")),
    ]);
    checks
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_slow_cluster_fails() {
        let mut measured = Measured::new().unwrap();
        let from = Instant::now();
        (measured.from, measured.to, measured.done) =
            (Some(from), Some(from + Duration::from_secs(10)), 1_400);
        measured.latency_us.record_n(2_000, 1_400).unwrap();
        let passed = |measured: &Measured| verdict(measured, 150).iter().map(|one| one.0).collect::<Vec<_>>();
        assert_eq!(passed(&measured), [true, true, true]);
        measured.latency_us.record(600_000).unwrap();
        assert_eq!(passed(&measured), [true, false, true]);
        measured.done = 1_300;
        assert_eq!(passed(&measured), [false, false, true]);
    }
}
