//! An embedded service with three replicas takes two million events, through restarts. Each replica must stay below
//! 256 MiB with the default settings, and its memory and disk must be level in the second half.
//!
//! ```text
//! cargo bench -p setstone --profile release --bench soak      # SOAK_EVENTS sets the number of events
//! ```
//!
//! The program starts itself as each [`replica`]. The data is in `TMPDIR`.

#![allow(clippy::disallowed_methods, missing_docs)]

mod replica;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, timeout};

type Failure = Box<dyn std::error::Error + Send + Sync>;

const REPLICAS: u16 = 3;
const MIB: u64 = 1 << 20;
const MOST_MEMORY: u64 = 256 * MIB;
/// Number of parts of the run. A replica restarts after each.
const PARTS: u64 = 12;
/// Number of events below which the second half is not level, because the history and the log are still filling.
const LEVEL_EVENTS: u64 = 500_000;
/// Number of events from which the heap has filled in the second quarter, so that the last one is compared with that too.
const SETTLED_EVENTS: u64 = 2_000_000;
/// Time without a delivered event, or without a report, after which the run fails.
const PATIENCE: Duration = Duration::from_mins(2);

/// The argument of a replica.
#[derive(Clone, Deserialize, Serialize)]
struct Start {
    ordinal: u16,
    peers: Vec<String>,
    directory: PathBuf,
    events: u64,
}

/// What a replica reports twice a second: the delivered events of all replicas.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
struct Delivered {
    count: u64,
    /// Sum of their numbers, which shows if a repeated event makes up for a lost one.
    sum: u64,
}

/// Highest use of a replica, in bytes.
#[derive(Clone, Copy, Default)]
struct Use {
    memory: u64,
    disk: u64,
}

struct Replica {
    start: Start,
    process: Child,
    reports: Lines<BufReader<ChildStdout>>,
    /// The kernel's peak of the resident memory, over all its processes.
    peak: u64,
    /// Its use in each quarter of the events.
    quarters: BTreeMap<u64, Use>,
}

fn spawn(start: &Start) -> Result<(Child, Lines<BufReader<ChildStdout>>), Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["replica", &serde_json::to_string(start)?]).env_clear();
    let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let reports = BufReader::new(process.stdout.take().ok_or("a pipe is missing")?).lines();
    Ok((process, reports))
}

/// Returns the space of the files below a directory. Links count once, because a snapshot shares the files of the state.
fn disk_use(directory: &Path) -> u64 {
    let files = harness::files::files_below(directory).into_iter().filter_map(|file| file.metadata().ok());
    files.map(|file| (file.ino(), file.blocks() * 512)).collect::<BTreeMap<_, _>>().values().sum()
}

impl Replica {
    fn start(start: Start) -> Result<Self, Failure> {
        let (process, reports) = spawn(&start)?;
        Ok(Self { start, process, reports, peak: 0, quarters: BTreeMap::new() })
    }

    async fn report(&mut self) -> Result<Delivered, Failure> {
        let ordinal = self.start.ordinal;
        let line = timeout(PATIENCE, self.reports.next_line()).await;
        let line = line.map_err(|_| format!("replica {ordinal} is silent"))??;
        Ok(serde_json::from_str(&line.ok_or_else(|| format!("replica {ordinal} has ended"))?)?)
    }

    fn measure(&mut self, quarter: u64) -> Result<(), Failure> {
        let ended = || format!("replica {} has ended", self.start.ordinal);
        let id = self.process.id().ok_or_else(ended)?;
        self.peak = self.peak.max(harness::usage::peak(id).ok_or_else(ended)?);
        let most = self.quarters.entry(quarter).or_default();
        most.memory = most.memory.max(harness::usage::resident(id));
        most.disk = most.disk.max(disk_use(&self.start.directory));
        Ok(())
    }

    /// Ends the process in order, by closing its standard input.
    async fn stop(&mut self) -> Result<(), Failure> {
        drop(self.process.stdin.take());
        let status = timeout(PATIENCE, self.process.wait()).await??;
        if status.success() {
            Ok(())
        } else {
            Err(format!("replica {}: {status}", self.start.ordinal).into())
        }
    }

    async fn restart(&mut self, kills: bool) -> Result<(), Failure> {
        if kills {
            self.process.kill().await?;
        } else {
            self.stop().await?;
        }
        (self.process, self.reports) = spawn(&self.start)?;
        Ok(())
    }

    /// Prints its row, and returns what is wrong.
    fn judge(&self) -> Vec<String> {
        let (ordinal, quarter) =
            (self.start.ordinal, |at| self.quarters.get(&at).copied().unwrap_or_default());
        let row = |of: fn(Use) -> u64| [0, 1, 2, 3].map(|at| (of(quarter(at)) / MIB).to_string()).join(", ");
        println!(
            "| {ordinal} | {} | {} | {} |",
            self.peak / MIB,
            row(|most| most.memory),
            row(|most| most.disk)
        );
        // Both rise and fall with compactions and snapshots. The slack is one segment of the log.
        let grows = |of: fn(Use) -> u64| {
            let (events, last) = (self.start.events, of(quarter(3)));
            events >= LEVEL_EVENTS && last > of(quarter(2)) / 10 * 11 + 16 * MIB
                || events >= SETTLED_EVENTS && last > of(quarter(1)) / 20 * 21 + 16 * MIB
        };
        let faults = [
            (self.peak >= MOST_MEMORY, "has reached 256 MiB"),
            (grows(|most| most.memory), "needs more and more memory"),
            (grows(|most| most.disk), "needs more and more disk"),
        ];
        faults
            .iter()
            .filter(|(holds, _)| *holds)
            .map(|(_, fault)| format!("replica {ordinal} {fault}"))
            .collect()
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    if let [_, role, start] = &std::env::args().collect::<Vec<_>>()[..]
        && role == "replica"
    {
        return replica::run(serde_json::from_str(start)?).await;
    }
    let events = std::env::var("SOAK_EVENTS").map_or(Ok(2_000_000), |text| text.parse());
    let events =
        events.ok().filter(|events| *events > 0).ok_or("SOAK_EVENTS must be a positive whole number")?;
    let (root, began) = (tempfile::tempdir()?, Instant::now());
    let peers =
        harness::ports::free_addresses::<{ REPLICAS as usize }>().map(|peer| peer.to_string()).to_vec();
    let start = |ordinal: u16| {
        let directory = root.path().join(ordinal.to_string());
        Replica::start(Start { ordinal, peers: peers.clone(), directory, events })
    };
    let mut replicas = (0..REPLICAS).map(start).collect::<Result<Vec<_>, _>>()?;
    let delivered = take_events(&mut replicas, events).await?;

    println!("\n{} events in {} s.\n", delivered.count, began.elapsed().as_secs());
    println!(
        "| Replica | Peak memory, MiB | Memory in each quarter, MiB | Disk in each quarter, MiB |\n|---|---|---|---|"
    );
    let mut faults: Vec<_> = replicas.iter().flat_map(Replica::judge).collect();
    if delivered != (Delivered { count: events, sum: (0..events).sum() }) {
        faults.push("events were lost or repeated".into());
    }
    if events < LEVEL_EVENTS {
        println!("\nNOT JUDGED: whether memory and disk are level needs {LEVEL_EVENTS} events.");
    }
    futures::future::try_join_all(replicas.iter_mut().map(Replica::stop)).await?;
    if faults.is_empty() { Ok(()) } else { Err(faults.join("; ").into()) }
}

/// Measures and restarts the replicas, until they have delivered all events.
async fn take_events(replicas: &mut [Replica], events: u64) -> Result<Delivered, Failure> {
    let (mut delivered, mut progressed, mut restarts) = (Delivered::default(), Instant::now(), 0);
    while delivered.count < events {
        for replica in &mut *replicas {
            let report = replica.report().await?;
            if report.count > delivered.count {
                (delivered, progressed) = (report, Instant::now());
            }
            replica.measure((delivered.count * 4 / events).min(3))?;
        }
        if progressed.elapsed() > PATIENCE {
            return Err(format!("the service has stopped after {} events", delivered.count).into());
        }
        if restarts < (delivered.count * PARTS / events).min(PARTS - 1) {
            // A restart hides a leak, so the last replica restarts only once, and first.
            let ordinal = if restarts == 0 { 2 } else { restarts as usize % 2 };
            let kills = restarts % 4 < 2;
            let peaks: Vec<_> = replicas.iter().map(|replica| replica.peak / MIB).collect();
            println!(
                "{} events, peaks of {peaks:?} MiB: {} replica {ordinal}",
                delivered.count,
                if kills { "killing" } else { "stopping" }
            );
            replicas.get_mut(ordinal).ok_or("a replica is missing")?.restart(kills).await?;
            restarts += 1;
        }
    }
    Ok(delivered)
}
