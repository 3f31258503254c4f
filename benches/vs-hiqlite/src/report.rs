//! The tables, in Markdown.

use crate::Options;
use crate::load::{KEY_COUNT, VALUE_BYTES};
use crate::protocol::Measurement;
use crate::round::{Round, cores};

/// Prints the medians of pairs of rounds, each with hiqlite's first.
pub fn print(rounds: &[[Round; 2]], options: &Options) {
    let Some([hiqlite, setstone]) = rounds.first() else { return };
    println!(
        "Cores: {}. Rounds: {} of {} s. Keys: {KEY_COUNT}, with values of {VALUE_BYTES} bytes.",
        cores(),
        rounds.len(),
        options.duration.as_secs()
    );
    if options.variant.hiqlite_default_sync {
        println!("Durability is not equal: hiqlite acknowledges writes before it syncs them.");
    }
    if options.variant.caller_runtime {
        println!("Setstone runs on the program's runtime.");
    }

    println!("\n| hiqlite → setstone (ratio) | calls/s | p50, ms | p99, ms |\n|---|---|---|---|");
    for (row, (name, _)) in hiqlite.calls.iter().enumerate() {
        let of = |figure: fn(Measurement) -> f64| {
            cell(rounds.iter().map(|pair| pair.each_ref().map(|round| figure(round.calls[row].1))))
        };
        let p50 = of(|calls| calls.latency.map_or(f64::NAN, |latency| latency.p50.as_secs_f64() * 1e3));
        let p99 = of(|calls| calls.latency.map_or(f64::NAN, |latency| latency.p99.as_secs_f64() * 1e3));
        println!("| {name} | {} | {p50} | {p99} |", of(|calls| calls.per_second));
    }

    println!("\n| redb → setstone (ratio) | reads/s |\n|---|---|");
    for (row, (name, _)) in setstone.beside_redb.iter().enumerate() {
        let rates = |[_, setstone]: &[Round; 2]| setstone.beside_redb[row].1.map(|reads| reads.per_second);
        println!("| {name} | {} |", cell(rounds.iter().map(rates)));
    }

    println!("\n| `BTreeMap` → live view (ratio) | ns/read |\n|---|---|");
    for threads in setstone.views.keys() {
        let nanoseconds = |reads: Measurement| 1e9 * *threads as f64 / reads.per_second;
        let figures = cell(rounds.iter().map(|[_, setstone]| setstone.views[threads].map(nanoseconds)));
        println!("| {threads} thread{} | {figures} |", if *threads == 1 { "" } else { "s" });
    }

    println!("\n| hiqlite → setstone (ratio) | memory of an idle member, MiB |\n|---|---|");
    for (row, (name, _)) in hiqlite.memory.iter().enumerate() {
        let figures = cell(rounds.iter().map(|pair| pair.each_ref().map(|round| round.memory[row].1)));
        println!("| {name} | {figures} |");
    }
}

/// Formats the medians of both sides, and the median of their ratios.
fn cell(pairs: impl Iterator<Item = [f64; 2]> + Clone) -> String {
    let of = |figure: fn([f64; 2]) -> f64| median(pairs.clone().map(figure).collect());
    let (base, ours, ratio) = (of(|[base, _]| base), of(|[_, ours]| ours), of(|[base, ours]| ours / base));
    format!("{} → {} ({ratio:.2})", number(base), number(ours))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

/// Formats a number with at least three significant digits, and at most four decimals.
fn number(value: f64) -> String {
    let decimals = (2.0 - value.log10().floor()).clamp(0.0, 4.0) as usize;
    format!("{value:.decimals$}")
}
