//! Containers. The container of a pod is a process of this binary. An edge.
//!
//! Invariants: a process is signalled only before it is reaped, so a signal never reaches another process
//! with the same pid. Each process has its own process group, so Ctrl-C in the terminal reaches only the
//! playground. Each process ends with the playground, because its standard input closes; dropping the handle
//! kills it. Called by `driver`.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, kill_process};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::environment::PREFIX;
use super::log_file::LogFile;

pub use rustix::process::Signal;

/// Maximum number of signals that wait for a process: one SIGTERM, a few SIGKILL, and two to pause it.
const SIGNALS: usize = 8;
/// Maximum time until a stopped process is idle. A write in progress completes first.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between two checks whether the process is idle.
const PAUSE_LOOK: Duration = Duration::from_millis(1);

/// Process to start.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The program.
    pub binary: PathBuf,
    /// Arguments of the program.
    pub arguments: Vec<OsString>,
    /// Environment variables. They extend the playground's own environment, without the variables that start
    /// with [`PREFIX`].
    pub environment: Vec<(OsString, OsString)>,
    /// File for standard output and standard error.
    pub log: PathBuf,
}

/// End of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// Exit code or signal, as text.
    pub how: String,
    /// Time from the start to the end.
    pub ran_for: Duration,
}

/// Running process. Dropping it kills the process.
#[derive(Debug)]
pub struct Process {
    pid: Option<u32>,
    signals: mpsc::Sender<Signal>,
    _task: AbortOnDropHandle<()>,
}

impl Process {
    /// Starts a process in the current tokio runtime. Calls `ended` once, after the process has ended and was
    /// reaped.
    ///
    /// # Errors
    /// The log cannot be opened, or the program cannot be started. Then `ended` is not called.
    pub fn start<F, Fut>(launch: &Launch, ended: F) -> io::Result<Self>
    where
        F: FnOnce(Exit) -> Fut + Send + 'static,
        Fut: Future<Output = ()> + Send,
    {
        let (end, log_end) = std::sync::mpsc::channel();
        let child = spawn(launch, log_end)?;
        let pid = child.id();
        let (signals, waiting) = mpsc::channel(SIGNALS);
        let task = tokio::spawn(async move {
            let exit = watch(child, waiting).await;
            // This fails only if the log cannot be written.
            drop(end.send(format!(
                "--- playground: ended process {}: {}\n",
                pid.unwrap_or_default(),
                exit.how
            )));
            ended(exit).await;
        });
        Ok(Self { pid, signals, _task: AbortOnDropHandle::new(task) })
    }

    /// Returns the process id from the start.
    pub fn pid(&self) -> Option<u32> {
        self.pid
    }

    /// Returns whether a signal has suspended the process.
    pub fn is_suspended(&self) -> bool {
        self.pid.is_some_and(|pid| !runs(pid))
    }

    /// Sends a signal. Does nothing if the process has ended.
    pub fn signal(&self, signal: Signal) {
        if let Err(mpsc::error::TrySendError::Full(_)) = self.signals.try_send(signal) {
            tracing::warn!(pid = self.pid, ?signal, "signal dropped; too many signals are waiting");
        }
    }
}

impl Process {
    /// Returns a handle that can pause the process from another task.
    pub fn pauser(&self) -> Pauser {
        Pauser { pid: self.pid, signals: self.signals.clone() }
    }
}

/// Handle that can pause a process.
#[derive(Debug)]
pub struct Pauser {
    pid: Option<u32>,
    signals: mpsc::Sender<Signal>,
}

/// Paused process. It continues when this value is dropped.
#[derive(Debug)]
pub struct Paused(Option<mpsc::OwnedPermit<Signal>>);

impl Pauser {
    /// Pauses the process. Returns when none of its threads runs, so that its files do not change. A process
    /// that has ended counts as paused.
    ///
    /// # Errors
    /// The process still runs after a second.
    pub async fn pause(self) -> io::Result<Paused> {
        // Reserve the place for SIGCONT before the process stops, so that it can always continue.
        let Ok(resume) = self.signals.clone().reserve_owned().await else { return Ok(Paused(None)) };
        let paused = Paused(Some(resume));
        if self.signals.send(Signal::STOP).await.is_err() {
            return Ok(paused);
        }
        let stopped = async {
            while self.pid.is_some_and(runs) {
                tokio::time::sleep(PAUSE_LOOK).await;
            }
        };
        tokio::time::timeout(PAUSE_TIMEOUT, stopped).await.map_err(io::Error::from)?;
        Ok(paused)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        if let Some(resume) = self.0.take() {
            resume.send(Signal::CONT);
        }
    }
}

/// Returns whether any thread of a process can write. A stopped or ended thread cannot.
fn runs(pid: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    threads.filter_map(Result::ok).any(|thread| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The process name may contain any character, so look for the state after the last parenthesis.
        let state = stat.rsplit(')').next().unwrap_or_default().trim_start();
        !state.is_empty() && !state.starts_with(['T', 't', 'Z', 'X'])
    })
}

/// Starts the process. The line received through `end` is written to the log after all output of the process.
fn spawn(launch: &Launch, end: std::sync::mpsc::Receiver<String>) -> io::Result<Child> {
    let mut log = LogFile::open(&launch.log)?;
    // One pipe for both streams keeps the order of the output.
    let (reader, stdout) = io::pipe()?;
    let stderr = stdout.try_clone()?;
    let mut command = Command::new(&launch.binary);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with(PREFIX) {
            command.env_remove(name);
        }
    }
    command
        .args(&launch.arguments)
        .envs(launch.environment.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::piped())
        .stdout(stdout)
        .stderr(stderr)
        .process_group(0)
        .kill_on_drop(true);
    let child = command.spawn()?;
    drop(command);
    log.append(format!("--- playground: started process {}\n", child.id().unwrap_or_default()).as_bytes())?;
    std::thread::Builder::new().name("pod-log".to_owned()).spawn(move || {
        log.drain(reader);
        if let Ok(line) = end.recv() {
            log.append(line.as_bytes()).ok();
        }
    })?;
    Ok(child)
}

/// Waits for the end of the process and sends it signals. No other code signals the process. Its standard
/// input stays open until it ends.
async fn watch(mut child: Child, mut signals: mpsc::Receiver<Signal>) -> Exit {
    let started = Instant::now();
    let stdin = child.stdin.take();
    let how = loop {
        tokio::select! {
            status = child.wait() => break match status {
                Ok(status) => describe(status),
                Err(error) => format!("cannot wait for the process: {error}"),
            },
            Some(signal) = signals.recv() => {
                let pid = child.id().and_then(|pid| Pid::from_raw(pid.cast_signed()));
                if let Some(pid) = pid && let Err(error) = kill_process(pid, signal) {
                    tracing::warn!(?pid, ?signal, %error, "cannot send a signal");
                }
            }
        }
    };
    drop(stdin);
    Exit { how, ran_for: started.elapsed() }
}

fn describe(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(9)) => "SIGKILL".to_owned(),
        (None, Some(15)) => "SIGTERM".to_owned(),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => status.to_string(),
    }
}
