//! Runs one program against one cluster.
//!
//! The program gets the addresses of the members (`ENDPOINTS`, separated by commas) and of the server that
//! kills the leader (`CONTROL`). It prints `ok NAME SECONDS` for each successful scenario, and `done COUNT`
//! at the end, and exits with 0.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use harness::blocking::retry;
use harness::files::tail;
use harness::{Cluster, Process};

use super::store;

/// Timeout of a session.
const DEADLINE: Duration = Duration::from_mins(3);
/// Timeout of its preparation, which downloads packages.
const PREPARE: Duration = Duration::from_secs(400);

/// Returns the folder with the programs of a language.
pub fn folder(language: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(language)
}

/// Returns a folder for build results. It is kept, so that a second run downloads nothing.
pub fn built(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&folder).unwrap();
    folder
}

/// Runs a command, which must succeed. `log` receives its output.
pub fn run(command: &mut Command, log: &Path, deadline: Duration) {
    let file = File::create(log).unwrap();
    // A separate process group, so that its children end with it.
    let mut process = Process::start_with(command.process_group(0), |command| {
        command.stdout(file.try_clone().unwrap()).stderr(file)
    });
    let status = retry(deadline, || process.status().ok_or_else(|| format!("{command:?}:\n{}", tail(log))));
    assert!(status.success(), "{command:?} ended with {status}:\n{}", tail(log));
}

/// Runs the commands that prepare a program. Returns the folder of its logs.
pub fn prepare(name: &str, commands: Vec<Command>) -> PathBuf {
    let folder = built(&format!("{name}-log"));
    for (number, mut command) in commands.into_iter().enumerate() {
        // One at a time for each tool, because Maven does not lock its local repository.
        let tool = Path::new(command.get_program()).file_name().unwrap();
        let turn = File::create(built("locks").join(tool)).unwrap();
        turn.lock().unwrap();
        run(&mut command, &folder.join(format!("prepare-{number}.log")), PREPARE);
    }
    folder
}

/// Runs the commands of `prepare`, starts a cluster, and runs `program` against it. Prints the successful
/// scenarios and their times.
pub fn session(name: &str, prepare: Vec<Command>, mut program: Command) {
    let begin = Instant::now();
    let folder = self::prepare(name, prepare);
    let prepared = begin.elapsed();
    let begin = Instant::now();
    let cluster = Arc::new(Mutex::new(Cluster::on_three_hosts(&store())));
    let control = super::control::listen(Arc::clone(&cluster));
    let endpoints = cluster.lock().unwrap().endpoints();
    let started = begin.elapsed();
    let begin = Instant::now();
    let log = folder.join("session.log");
    program.env("ENDPOINTS", endpoints).env("CONTROL", control.address.to_string());
    run(&mut program, &log, DEADLINE);
    let text = fs::read_to_string(&log).unwrap();
    let held: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("ok ")).collect();
    let done = text.lines().find_map(|line| line.strip_prefix("done ")).expect("it says that it is done");
    assert_eq!(done.parse(), Ok(held.len()), "{text}");
    assert!(!held.is_empty());
    let of = if store().len() == 1 { " (etcd)" } else { "" };
    for scenario in held {
        println!("{name}{of}: {scenario} s");
    }
    println!(
        "{name}{of}: {done} scenarios in {:.1} s, after {:.1} s for its packages and {:.1} s for the cluster",
        begin.elapsed().as_secs_f64(),
        prepared.as_secs_f64(),
        started.as_secs_f64()
    );
}
