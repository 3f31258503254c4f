//! Runs seeds of the deterministic simulator.

// The lists in clippy.toml are for members.
#![allow(clippy::disallowed_methods)]

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use clap::Parser;
use setstone::simulation::Bug;
use setstone_simulator::cures::Cure;
use setstone_simulator::scenarios::{self, Flaw, Scenario};
use setstone_simulator::{Changes, Options, Report, planting};
use setstone_types::limits::Threshold;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// Simulate whole clusters with faults, in one thread. Time, network, DNS and disks are simulated, and a seed
/// determines everything
#[derive(Parser, Clone, Debug)]
#[command(
    name = "simulate",
    after_help = "\
Examples:
  simulate --seed 17 --trace            runs one seed, and prints every event
  simulate --seeds 0..1000 --jobs 2 --ledger seeds.txt
                                        runs many seeds; an interrupted run can be continued
  simulate --bug NoReadIndex --trace    plants a bug in the scenario that shows it
  simulate --scenarios --bugs --jobs 2  runs each scenario, without and with its bugs

The first line of output names the seed. Exits with 1 if the simulator finds an error."
)]
#[allow(clippy::struct_excessive_bools)] // They are flags.
struct Arguments {
    /// Run one seed
    #[arg(long, conflicts_with = "seeds", required_unless_present_any = ["seeds", "bugs", "scenarios", "scenario", "bug", "revert"])]
    seed: Option<u64>,
    /// Run the seeds from A up to, but not including, B
    #[arg(long, value_name = "A..B", value_parser = parse_range)]
    seeds: Option<(u64, u64)>,
    /// Print every event. `RUST_LOG` adds the log of the members
    #[arg(long, conflicts_with_all = ["seeds", "bugs", "scenarios"])]
    trace: bool,
    /// Number of seeds to run in parallel
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Plant this bug, to test whether the simulator finds it. Without a seed, run its scenario
    #[arg(long, value_parser = parse_bug)]
    bug: Option<Bug>,
    /// Run without the cure of a known fault, to test whether the simulator finds the fault. Without a seed, run
    /// its scenario
    #[arg(long, value_name = "CURE", value_parser = parse_cure, conflicts_with = "bugs")]
    revert: Option<Cure>,
    /// Run on fast ground, whatever ground the seed draws
    #[arg(long, conflicts_with_all = ["bugs", "scenarios", "scenario"])]
    fast_ground: bool,
    /// Run this scenario in place of the seed's plan. The seed then decides only small differences in timing
    #[arg(long, value_name = "NAME", value_parser = parse_scenario)]
    scenario: Option<&'static Scenario>,
    /// Run every scenario. Each must pass
    #[arg(long, conflicts_with_all = ["bug", "revert", "ledger", "traces"])]
    scenarios: bool,
    /// Run the scenario of every bug and cure that this build can plant or revert. Each must fail with its own complaint
    #[arg(long, conflicts_with_all = ["bug", "ledger", "traces"])]
    bugs: bool,
    /// Write the events of each seed to its own file in this directory
    #[arg(long, value_name = "DIR", requires = "seeds")]
    traces: Option<PathBuf>,
    /// Append the result of each seed to this file, and skip the seeds that it already contains
    #[arg(long, value_name = "FILE")]
    ledger: Option<PathBuf>,
}

impl Arguments {
    fn changes(&self) -> Changes {
        let flaw = self.bug.map(Flaw::Planted).or(self.revert.map(Flaw::Reverted));
        let of_flaw =
            flaw.filter(|_| self.seed.is_none() && self.seeds.is_none()).and_then(scenarios::showing);
        Changes { reverted: self.revert, fast_ground: self.fast_ground, scenario: self.scenario.or(of_flaw) }
    }
}

fn parse_range(text: &str) -> Result<(u64, u64), String> {
    let range = text.split_once("..").and_then(|(first, end)| Some((first.parse().ok()?, end.parse().ok()?)));
    range.filter(|(first, end)| first < end).ok_or_else(|| format!("{text:?} is not A..B with A below B"))
}

fn parse_bug(text: &str) -> Result<Bug, String> {
    let Some(bug) = Bug::ALL.iter().copied().find(|bug| bug.to_string() == text) else {
        let names: Vec<_> = planting::plantable().iter().map(ToString::to_string).collect();
        return Err(format!("not one of {}", names.join(", ")));
    };
    planting::check(Flaw::Planted(bug)).map(|()| bug)
}

fn parse_cure(text: &str) -> Result<Cure, String> {
    let cure = clap::ValueEnum::from_str(text, false)
        .map_err(|_| format!("not one of {:?}", <Cure as clap::ValueEnum>::value_variants()))?;
    planting::check(Flaw::Reverted(cure)).map(|()| cure)
}

fn parse_scenario(text: &str) -> Result<&'static Scenario, String> {
    scenarios::ALL.iter().find(|scenario| scenario.name == text).ok_or_else(|| {
        let names: Vec<_> = scenarios::ALL.iter().map(|scenario| scenario.name).collect();
        format!("not one of {}", names.join(", "))
    })
}

fn main() -> ExitCode {
    run(&Arguments::parse(), &mut io::stdout()).unwrap_or_else(|error| {
        eprintln!("simulate: {error}");
        ExitCode::FAILURE
    })
}

fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<ExitCode> {
    match arguments.seeds {
        _ if arguments.bugs || arguments.scenarios => trials(arguments, out),
        Some(range) => sweep(range, arguments, out),
        None => one(arguments.seed.unwrap_or(0), arguments, out),
    }
}

fn one(seed: u64, arguments: &Arguments, out: &mut dyn Write) -> io::Result<ExitCode> {
    writeln!(out, "seed {seed}")?;
    if let Some(scenario) = arguments.changes().scenario {
        writeln!(out, "scenario {}", scenario.name)?;
    }
    out.flush()?;
    if arguments.trace
        && let Some(filter) = std::env::var("RUST_LOG").ok().and_then(|text| text.parse::<Targets>().ok())
    {
        let log = tracing_subscriber::fmt::layer().without_time();
        // This fails only if the log was already started.
        let _ = tracing_subscriber::registry().with(filter).with(log).try_init();
    }
    let report = setstone_simulator::run_with(
        seed,
        Options { echo: arguments.trace, bug: arguments.bug },
        arguments.changes(),
    );
    writeln!(out, "{}", line(&report))?;
    for wrong in &report.wrong {
        writeln!(out, "{wrong}")?;
    }
    Ok(if report.wrong.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the first error of a run, shortened to one line.
fn symptom(report: &Report) -> Option<String> {
    report.wrong.first().map(|first| shortened(first))
}

fn shortened(complaint: &str) -> String {
    complaint.chars().take(200).collect::<String>().replace('\n', " ")
}

/// Formats the result of a seed as a line of the ledger: names and values, followed by the verdict.
fn line(report: &Report) -> String {
    let Report { seed, hash, millis, calls: (done, refused, unknown), .. } = report;
    let counts: Vec<String> =
        report.counts.iter().map(|(what, count)| format!("{}={count}", what.replace(' ', "-"))).collect();
    let counts = if counts.is_empty() { "none".to_owned() } else { counts.join(",") };
    let verdict = symptom(report).map_or("ok".to_owned(), |first| format!("WRONG {first}"));
    format!(
        "seed {seed} hash {hash:016x} millis {millis} counts {counts} done {done} refused {refused} unknown {unknown} {verdict}"
    )
}

/// Totals of the lines in a ledger.
#[derive(Debug, Default, PartialEq, Eq)]
struct Totals {
    seeds: BTreeSet<u64>,
    millis: u64,
    calls: u64,
    counts: BTreeMap<String, u64>,
    wrong: u64,
}

impl Totals {
    /// Adds a line. Ignores lines that are not results, and seeds that were already added.
    fn add(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let value = |name: &str| {
            let at = words.iter().position(|word| *word == name)?;
            words.get(at + 1).copied()
        };
        let number = |name: &str| value(name).and_then(|value| value.parse::<u64>().ok());
        let Some(seed) = number("seed").filter(|_| line.starts_with("seed ")) else { return };
        if !self.seeds.insert(seed) {
            return;
        }
        self.millis += number("millis").unwrap_or(0);
        self.calls += number("done").unwrap_or(0);
        self.wrong += u64::from(words.contains(&"WRONG"));
        for pair in value("counts").unwrap_or_default().split(',') {
            if let Some((what, Ok(count))) =
                pair.split_once('=').map(|(what, count)| (what, count.parse::<u64>()))
            {
                *self.counts.entry(what.replace('-', " ")).or_default() += count;
            }
        }
    }

    /// Returns the names of the thresholds that no seed has crossed, without those of `setstone migrate`.
    fn uncrossed(&self) -> Vec<&'static str> {
        let of_command = [Threshold::StandbyQueueMemory, Threshold::StandbyQueueFile];
        let names = Threshold::all().filter(|one| !of_command.contains(one)).map(Threshold::name);
        names.filter(|name| !self.counts.contains_key(*name)).collect()
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        for (what, count) in &self.counts {
            writeln!(out, "{count:>9}  {what}")?;
        }
        let left = self.uncrossed();
        writeln!(
            out,
            "thresholds of members that no seed crossed: {}",
            if left.is_empty() { "none".into() } else { left.join(", ") }
        )?;
        writeln!(
            out,
            "{} seeds, {:.1} simulated hours, {} calls answered; {} seeds found something wrong",
            self.seeds.len(),
            self.millis as f64 / 3_600_000.0,
            self.calls,
            self.wrong
        )?;
        Ok(())
    }
}

fn sweep((first, end): (u64, u64), arguments: &Arguments, out: &mut dyn Write) -> io::Result<ExitCode> {
    writeln!(out, "seeds {first}..{end}")?;
    out.flush()?;
    let mut ledger = None;
    let mut totals = Totals::default();
    if let Some(path) = &arguments.ledger {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.lines().for_each(|line| totals.add(line));
        ledger = Some(std::fs::OpenOptions::new().create(true).append(true).open(path)?);
    }
    if let Some(directory) = &arguments.traces {
        std::fs::create_dir_all(directory)?;
    }
    let known = totals.seeds.clone();
    let todo: Vec<u64> = (first..end).filter(|seed| !known.contains(seed)).collect();
    let options = Options { echo: false, bug: arguments.bug };
    let run = |seed: &u64| setstone_simulator::run_with(*seed, options, arguments.changes());
    in_parallel(arguments.jobs, &todo, run, &mut |report| {
        let line = line(&report);
        if let Some(directory) = &arguments.traces {
            std::fs::write(directory.join(format!("{}.trace", report.seed)), report.trace.join("\n"))?;
        }
        if !report.wrong.is_empty() {
            writeln!(out, "{line}")?;
            out.flush()?;
        }
        if let Some(ledger) = &mut ledger {
            writeln!(ledger, "{line}")?;
        }
        totals.add(&line);
        Ok(())
    })?;
    totals.write(out)?;
    Ok(if totals.wrong == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Applies `work` to all items on several threads, and passes each result to `take` as soon as it is
/// available.
fn in_parallel<T: Sync, R: Send>(
    jobs: usize,
    todo: &[T],
    work: impl Fn(&T) -> R + Sync,
    take: &mut dyn FnMut(R) -> io::Result<()>,
) -> io::Result<()> {
    let next = AtomicUsize::new(0);
    let (results, received) = mpsc::channel();
    std::thread::scope(|threads| {
        for _ in 0..jobs.max(1) {
            let (results, next, work) = (results.clone(), &next, &work);
            threads.spawn(move || {
                while let Some(item) = todo.get(next.fetch_add(1, Ordering::Relaxed)) {
                    // The receiver is gone only if a result could not be written.
                    if results.send(work(item)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(results);
        received.into_iter().try_for_each(take)
    })
}

/// One run of a scenario. With a flaw, a check must make the complaint; without one, none may complain.
struct Trial {
    scenario: &'static Scenario,
    seed: u64,
    flaw: Option<(Flaw, &'static str)>,
}

impl Trial {
    /// Returns whether the run ends as it must, and its row of the table.
    fn run(&self) -> (bool, String) {
        let Self { scenario, seed, flaw } = *self;
        let (bug, reverted) = match flaw {
            Some((Flaw::Planted(bug), _)) => (Some(bug), None),
            Some((Flaw::Reverted(cure), _)) => (None, Some(cure)),
            None => (None, None),
        };
        let changes = Changes { reverted, fast_ground: false, scenario: Some(scenario) };
        let report = setstone_simulator::run_with(seed, Options { echo: false, bug }, changes);
        let first = symptom(&report);
        let (is_right, said) = match flaw {
            None => (first.is_none(), first),
            Some((_, expected)) => {
                let is_expected = |wrong: &&String| expected.split('|').any(|part| wrong.contains(part));
                let found = report.wrong.iter().find(is_expected).map(|wrong| shortened(wrong));
                (found.is_some(), found.or(first))
            }
        };
        let flaw = flaw.map_or_default(|(flaw, _)| format!("`{flaw}`"));
        let verdict = if is_right { "ok" } else { "FAILED" };
        let said = said.unwrap_or_default();
        (is_right, format!("| {flaw} | `{}` | {seed} | {verdict} | {said} |", scenario.name))
    }
}

/// Runs the scenarios for `--scenarios` and `--bugs`, and writes a table of their results.
fn trials(arguments: &Arguments, out: &mut dyn Write) -> io::Result<ExitCode> {
    writeln!(out, "| Flaw | Scenario | Seed | Result | Complaint |\n|---|---|---|---|---|")?;
    out.flush()?;
    let seeds: Vec<u64> = arguments
        .seeds
        .map_or_else(|| vec![arguments.seed.unwrap_or(0)], |(first, end)| (first..end).collect());
    let is_chosen = |one: &&Scenario| arguments.scenario.is_none_or(|chosen| chosen.name == one.name);
    let mut todo = Vec::new();
    for scenario in scenarios::ALL.iter().filter(is_chosen) {
        let flaws =
            scenario.shows.iter().filter(|(flaw, _)| arguments.bugs && planting::check(*flaw).is_ok());
        for flaw in arguments.scenarios.then_some(None).into_iter().chain(flaws.copied().map(Some)) {
            todo.extend(seeds.iter().map(|&seed| Trial { scenario, seed, flaw }));
        }
    }
    let mut has_failed = false;
    in_parallel(arguments.jobs, &todo, Trial::run, &mut |(is_right, row)| {
        has_failed |= !is_right;
        writeln!(out, "{row}")?;
        out.flush()
    })?;
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read() {
        assert_eq!(parse_range("3..9"), Ok((3, 9)));
        for wrong in ["9..3", "3..3", "3", "a..b", "..", "-1..2"] {
            assert!(parse_range(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_retired_bug_is_refused_with_the_name_of_its_test() {
        assert_eq!(parse_bug("ForgetVote"), Ok(Bug::ForgetVote));
        assert!(parse_bug("ForgetBoot").is_err_and(|text| text.contains(".ci/planted")));
        assert!(parse_cure("WholeTree").is_err_and(|text| text.contains(".ci/planted")));
        assert!(parse_bug("ReuseId").is_err_and(|text| text.contains("cargo test another_nonce")));
        assert!(
            parse_bug("None").is_err_and(|text| text.contains("ForgetVote") && !text.contains("ReuseId"))
        );
    }

    #[test]
    fn a_sweep_names_the_thresholds_that_it_has_not_crossed() {
        let mut totals = Totals::default();
        totals.add("seed 3 counts StepKeys=1 ok");
        assert_eq!(["StepKeys", "StepPairs"].map(|name| totals.uncrossed().contains(&name)), [false, true]);
    }

    #[test]
    fn a_ledger_adds_up() {
        let mut totals = Totals::default();
        for line in [
            "seed 3 hash 0 millis 1500 counts power-loss=2,kill=1 done 7 refused 0 unknown 0 ok",
            "nonsense",
            "seed 3 hash 0 millis 1500 counts power-loss=2 done 7 refused 0 unknown 0 ok",
            "seed 17 hash 1 millis 500 counts power-loss=1 done 1 refused 0 unknown 0 WRONG seed 4 done 9",
        ] {
            totals.add(line);
        }
        let expected = Totals {
            seeds: [3, 17].into(),
            millis: 2_000,
            calls: 8,
            counts: [("power loss".to_owned(), 3), ("kill".to_owned(), 1)].into(),
            wrong: 1,
        };
        assert_eq!(totals, expected);
    }
}
