//! How much a member without data slows writers down while it gets all of it.
//!
//! It runs only while nothing else does, because elsewhere it has a machine of its own.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::Signal;

use crate::bad_day::Store;
use crate::cluster::System;
use crate::load::PUT;
use crate::table::Results;
use crate::{Arguments, Failure, start};

/// Length of one measurement.
const STEP: Duration = Duration::from_secs(1);
/// Number of measurements before and after.
const AROUND: usize = 4;

/// Measures Setstone. An etcd member without data needs an operator.
pub fn run(arguments: &Arguments, results: &mut Results) -> Result<(), Failure> {
    let keys = arguments.large_keys;
    eprintln!("a member joins that lacks {keys} keys");
    let _ = std::fs::remove_dir_all(&arguments.data);
    let mut cluster = start(arguments, System::Setstone, 3)?;
    Store { keys: keys as usize, value_bytes: arguments.large_value as usize }.write_to(&cluster)?;
    let new = (cluster.leader_ordinal()? + 1) % 3;
    let endpoints = cluster.endpoints_without(new);
    let client = &arguments.setstone;
    let write = || PUT.rate(&endpoints, client, STEP);
    let around = || (0..AROUND).map(|_| write()).collect::<Result<Vec<f64>, Failure>>();
    let mut others = around()?;
    cluster.end(new, Signal::KILL)?;
    let has_joined = AtomicBool::new(false);
    let (took, meanwhile) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut rates = Vec::new();
            while !has_joined.load(Ordering::Relaxed) {
                rates.push(write().map_err(|error| error.to_string())?);
            }
            Ok::<_, String>(rates)
        });
        let took = cluster.start_without_data(new);
        has_joined.store(true, Ordering::Relaxed);
        (took, writer.join())
    });
    others.extend(around()?);
    let meanwhile = meanwhile.map_err(|_| "the writer has failed")??;
    eprintln!("  puts/s meanwhile: {meanwhile:.0?}, before and after: {others:.0?}");
    let mean = |rates: &[f64]| rates.iter().sum::<f64>() / rates.len() as f64;
    let of = |what: &str| format!("{what} while a member joins that lacks {keys} keys");
    let worst = meanwhile.iter().copied().fold(f64::INFINITY, f64::min);
    for (what, rate) in [("puts", mean(&meanwhile)), ("puts of the worst second", worst)] {
        let name = of(&format!("{what}, % of those before and after,"));
        results.add_figure(&name, System::Setstone, 100.0 * rate / mean(&others));
    }
    results.add_figure(&of("time, ms,"), System::Setstone, took?.as_secs_f64() * 1e3);
    cluster.stop()
}
