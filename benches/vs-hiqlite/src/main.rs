//! Compares three embedded members of Setstone with three of hiqlite. `README.md` has the method.
//!
//! The program runs the [`round`]s, and starts itself as each [`member`] of a [`cluster`]. A member embeds a
//! [`store`] and generates the [`load`]. The program then prints the [`report`].

mod cluster;
mod load;
mod member;
mod protocol;
mod report;
mod round;
mod store;

use std::num::NonZero;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::protocol::{System, Variant};
use crate::round::Round;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const MEMBERS: u16 = 3;
/// Number of tasks in the workloads with many callers.
const CALLERS: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const USAGE: &str = "\
Usage: vs-hiqlite [OPTION]...

  --seconds N             duration of each measurement (default 3)
  --rounds N              number of clusters of each system (default 3)
  --directory DIR         where the members keep their data (default: beside this program)
  --hiqlite-default-sync  hiqlite acknowledges writes before it syncs them
  --caller-runtime        Setstone runs on the program's runtime, not on threads of its own";

struct Options {
    duration: Duration,
    rounds: u16,
    directory: PathBuf,
    variant: Variant,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self> {
        // Not the system's temporary directory: that may be in memory, where a sync costs nothing.
        let directory = std::env::current_exe()?.with_file_name("");
        let mut options =
            Self { duration: Duration::from_secs(3), rounds: 3, directory, variant: Variant::default() };
        let mut arguments = arguments.iter();
        while let Some(flag) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{flag} needs a value"));
            let count = |text: &String| {
                let count = text.parse().map(NonZero::<u16>::get);
                count.map_err(|_| format!("{flag} is {text}; use a whole number from 1 to {}", u16::MAX))
            };
            match flag.as_str() {
                "--seconds" => options.duration = Duration::from_secs(count(value()?)?.into()),
                "--rounds" => options.rounds = count(value()?)?,
                "--directory" => options.directory = value()?.into(),
                "--hiqlite-default-sync" => options.variant.hiqlite_default_sync = true,
                "--caller-runtime" => options.variant.caller_runtime = true,
                _ => return Err(format!("unknown option {flag}\n{USAGE}").into()),
            }
        }
        Ok(options)
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match arguments.first().map(String::as_str) {
        Some("member") => member::run().await,
        Some("--help") => {
            println!("{USAGE}");
            Ok(())
        }
        _ => compare(&arguments).await,
    };
    if let Err(error) = result {
        eprintln!("vs-hiqlite: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn compare(arguments: &[String]) -> Result<()> {
    let options = Options::parse(arguments)?;
    let mut rounds = Vec::new();
    for number in 1..=options.rounds {
        // The order alternates, so that a drift of the machine favors neither system.
        let mut systems = [System::Hiqlite, System::Setstone];
        let turn = usize::from(1 - number % 2);
        systems.rotate_left(turn);
        let mut pair = [Round::default(), Round::default()];
        for (round, system) in pair.iter_mut().zip(systems) {
            eprintln!("round {number} of {}: {system:?}", options.rounds);
            *round = in_new_cluster(system, &options).await?;
        }
        pair.rotate_right(turn);
        rounds.push(pair);
    }
    report::print(&rounds, &options);
    Ok(())
}

/// Runs one round. Stops its cluster also after a failure or Ctrl-C.
async fn in_new_cluster(system: System, options: &Options) -> Result<Round> {
    let mut cluster = Cluster::new(&options.directory)?;
    let result = tokio::select! {
        result = round::run(&mut cluster, system, options) => result,
        _ = tokio::signal::ctrl_c() => Err("interrupted".into()),
    };
    let stopped = cluster.stop().await;
    result.and_then(|round| stopped.map(|()| round))
}
