//! One member with many keys: reads, memory, a snapshot, a compaction, and restarts.

use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use setstone::client::{Client as _, Compact, Options, Remote};

use crate::cluster::{Cluster, System};
use crate::table::Results;
use crate::{Arguments, Failure, in_mib, load, start};

/// Number of restarts of each kind.
const RESTARTS: usize = 3;

/// Measures one system.
pub fn run(arguments: &Arguments, system: System, results: &mut Results) -> Result<(), Failure> {
    let keys = arguments.large_keys;
    eprintln!("{}: one member with {keys} keys", system.name());
    let _ = std::fs::remove_dir_all(&arguments.data);
    let mut cluster = start(arguments, system, 1)?;
    load::put_all(&cluster, &arguments.setstone, keys, &arguments.large_value.to_string())?;
    let length = Duration::from_secs(arguments.seconds.into());
    let key_space = ["--key-space", &keys.to_string()];
    for _ in 0..arguments.rounds {
        for load in load::LARGE_LOADS {
            let sample = load.measure(&cluster, &arguments.setstone, length, &key_space)?;
            results.add(load.name, system, sample);
        }
    }
    let mut add = |what: &str, value| results.add_figure(&format!("{what} with {keys} keys"), system, value);
    let resident: u64 = cluster.resident_bytes()?.into_iter().sum();
    add("resident memory, MiB, one member", in_mib(resident));
    add("snapshot to a file, ms,", millis(|| save(&cluster, arguments))?);
    add("compaction, ms,", millis(|| compact(&cluster))?);
    for (how, signal) in
        [("restart after a stop, ms,", Signal::TERM), ("restart after a kill, ms,", Signal::KILL)]
    {
        for _ in 0..RESTARTS {
            cluster.end(0, signal)?;
            add(how, cluster.start_again(0)?.as_secs_f64() * 1e3);
        }
    }
    cluster.stop()
}

/// Returns how long `work` takes, in milliseconds.
fn millis(work: impl FnOnce() -> Result<(), Failure>) -> Result<f64, Failure> {
    let begun = Instant::now();
    work()?;
    Ok(begun.elapsed().as_secs_f64() * 1e3)
}

fn save(cluster: &Cluster, arguments: &Arguments) -> Result<(), Failure> {
    let file = arguments.data.join("snapshot.db");
    let mut command = Command::new(&arguments.setstone);
    command.args(["snapshot", "save", "--endpoints", &cluster.endpoints()]).arg(&file);
    let output = command.output()?;
    std::fs::remove_file(file)?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into()) }
}

/// Compacts the whole history, and waits until that is done.
fn compact(cluster: &Cluster) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let options = Options { timeout: Duration::from_mins(10), ..Options::default() };
    runtime.block_on(async {
        let client = Remote::new(&cluster.endpoints(), &options)?;
        let revision = client.status().await?.header.revision;
        client.compact(Compact { revision, physical: true }).await?;
        Ok(())
    })
}
