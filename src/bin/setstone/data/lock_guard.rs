//! The process between `setstone lock` and its command. If the command is cut short, also by a kill of `setstone lock`,
//! it ends all processes of the command, and exits after the last one. After a normal end it signals none.
//!
//! It finds them by descent. A process group would miss what `timeout` or a shell with job control starts, and would
//! take the terminal from either the command or the rest of its pipeline.
//!
//! After SIGTERM, the first process may take as long as it needs, and the others get SIGKILL 10 seconds after it ends.
//! If a signal from elsewhere kills the first one, the others get SIGTERM after a second, except daemons with a session
//! of their own.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, getppid, kill_process, wait};
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

use crate::exit::{Exit, Failure};

/// First argument of a guard. The id of its parent and the command follow.
const WORD: &str = "lock-guard";
/// Asks a guard to stop the command while the lock is held.
pub(super) const STOP: Signal = Signal::USR2;
/// Tells a guard that the lock is lost.
pub(super) const LOST: Signal = Signal::USR1;
/// Time until SIGKILL once the lock is lost or no longer renewed. The shortest lease outlasts it.
const GRACE_WITHOUT_LOCK: Duration = Duration::from_secs(1);
/// Times until SIGTERM and SIGKILL for processes that outlive the first one of a command that was cut short. A `tee`
/// ends by itself before, and a daemon has detached.
const LINGER: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(10);
/// Interval at which the guard checks these times and its parent.
const INTERVAL: Duration = Duration::from_millis(50);

/// Returns the command that runs `words` under a guard.
pub(crate) fn command(words: &[String]) -> Command {
    // The link also works if an upgrade has replaced the binary during the wait for the lock.
    let link = Path::new("/proc/self/exe");
    let own = if link.exists() { Ok(link.into()) } else { std::env::current_exe() };
    let mut command = Command::new(own.unwrap_or_else(|_| std::env::args_os().take(1).collect()));
    command.arg0("setstone").arg(WORD).arg(std::process::id().to_string()).args(words);
    command
}

/// Returns whether this process is a guard.
pub(crate) fn is_called() -> bool {
    std::env::args_os().nth(1).is_some_and(|word| word == WORD)
}

/// Runs the command, and exits with its code.
pub(crate) async fn run() -> Result<Exit, Failure> {
    let mut words = std::env::args_os().skip(2);
    let (Some(parent), Some(program)) = (words.next().and_then(|id| pid(id.to_str()?)), words.next()) else {
        return Err(Failure::usage("only `setstone lock` starts this command"));
    };
    let listen = |to: Signal| signal(SignalKind::from_raw(to.as_raw()));
    let (mut stop, mut lost, mut ended) = (listen(STOP)?, listen(LOST)?, listen(Signal::CHILD)?);
    let (mut interrupted, mut terminated) = (listen(Signal::INT)?, listen(Signal::TERM)?);
    adopt_orphans();
    let first = std::process::Command::new(&program).args(words).spawn();
    let first =
        first.map_err(|error| Failure::new(Exit::Failed, format!("{}: {error}", program.display())))?;
    // The terminal sends these to the parent too. Caught only now, so that the command inherits what `nohup` ignores.
    let _survived = [Signal::HUP, Signal::QUIT].map(listen);
    let mut job = Job { first: Some(Pid::from_child(&first)), ..Job::default() };
    loop {
        tokio::select! {
            biased;
            _ = lost.recv() => job.lose_lock(),
            _ = interrupted.recv() => job.stop_with_group(),
            _ = terminated.recv() => job.stop_with_group(),
            _ = stop.recv() => if !std::mem::take(&mut job.expects_stop) {
                job.stop();
            },
            _ = ended.recv() => {}
            () = tokio::time::sleep(INTERVAL) => {}
        }
        if getppid() != Some(parent) {
            job.lose_lock();
        }
        if let Some(code) = job.advance() {
            std::process::exit(code);
        }
    }
}

/// Makes orphans children of this process, and returns whether that worked. Only Linux can, and an emulator may refuse.
/// A process that has inherited children does not try, because it could not tell them from the command's.
pub(super) fn adopt_orphans() -> bool {
    #[cfg(target_os = "linux")]
    if matches!(wait(WaitOptions::NOHANG), Err(Errno::CHILD)) {
        return rustix::process::set_child_subreaper(Some(getpid())).is_ok();
    }
    false
}

/// Ends the processes that a killed guard has left to this one.
pub(super) async fn end_orphans() {
    let mut job = Job { ended: Some((Instant::now(), 1)), ..Job::default() };
    job.lose_lock();
    while job.advance().is_none() {
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The processes of a command.
#[derive(Default)]
struct Job {
    /// The first process, until it has ended.
    first: Option<Pid>,
    /// When the first process ended, and its exit code.
    ended: Option<(Instant, i32)>,
    /// When the first process exited, unless a signal ended it.
    exited: Option<Instant>,
    /// When the lock was lost.
    lost: Option<Instant>,
    /// Whether the command was cut short. Otherwise the daemons that it has started are its result, and stay.
    is_stopped: bool,
    /// Whether the processes have got SIGTERM.
    was_told: bool,
    /// Whether the parent's next [`STOP`] only repeats a signal to the whole group.
    expects_stop: bool,
}

impl Job {
    fn lose_lock(&mut self) {
        if self.lost.is_none() {
            self.lost = Some(Instant::now());
            self.stop();
        }
    }

    fn stop(&mut self) {
        self.is_stopped = true;
        self.terminate();
    }

    /// Handles a signal that the command's processes have got too, such as Ctrl-C. Only the first one gets another:
    /// the others may already be those with which it cleans up.
    fn stop_with_group(&mut self) {
        (self.is_stopped, self.expects_stop) = (true, true);
        if let Some(first) = self.first {
            // It may belong to another user.
            let _ = kill_process(first, Signal::TERM);
        }
    }

    fn terminate(&mut self) {
        self.was_told = true;
        // A suspended process handles no signal.
        self.send(&[Signal::TERM, Signal::CONT]);
    }

    /// Sends the signals that are due. Returns the exit code after a normal end, or once no process is left.
    fn advance(&mut self) -> Option<i32> {
        let has_children = self.reap();
        if let Some((at, code)) = self.ended {
            let has_lingered = at.elapsed() >= LINGER;
            let only_daemons = || !self.is_stopped && self.processes().is_ok_and(|left| left.is_empty());
            // The first process may have handled a signal to the whole group before this one has.
            let is_normal = !self.is_stopped && self.exited.is_some_and(|at| at.elapsed() >= INTERVAL);
            if !has_children || is_normal || has_lingered && only_daemons() {
                return Some(code);
            }
            if has_lingered && !self.was_told {
                self.terminate();
                // The exit code does not show it. Standard error may be closed.
                let _ = writeln!(io::stderr(), "setstone: ending processes that the command has left behind");
            }
        }
        if self.ended.is_some_and(|(at, _)| at.elapsed() >= GRACE)
            || self.lost.is_some_and(|at| at.elapsed() >= GRACE_WITHOUT_LOCK)
        {
            self.send(&[Signal::KILL]);
        }
        None
    }

    /// Collects the children that have ended. Returns whether others are left.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if Some(child) == self.first => {
                    let code =
                        status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                    self.exited = status.exited().then(Instant::now);
                    (self.first, self.ended) = (None, Some((Instant::now(), code.unwrap_or(1))));
                }
                Ok(Some(_)) => {}
                Ok(None) => return true,
                Err(error) => return error != Errno::CHILD,
            }
        }
    }

    /// Returns the processes that must end. Parents come first, so that no script goes on after its child.
    fn processes(&self) -> io::Result<Vec<Pid>> {
        let (mut others, mut family) = (all_processes()?, Vec::new());
        family.extend(others.extract_if(.., |process| process.id == getpid()));
        let mut next = 0;
        while let Some(parent) = family.get(next).map(|process| process.id) {
            family.extend(others.extract_if(.., |process| process.parent == parent));
            next += 1;
        }
        let (own, descendants) = family.split_first().ok_or(io::ErrorKind::NotFound)?;
        let must_end = |process: &&Process| self.is_stopped || process.session == own.session;
        Ok(descendants.iter().filter(must_end).map(|process| process.id).collect())
    }

    fn send(&self, signals: &[Signal]) {
        // Without a list of processes, the guard can only wait for the others.
        for process in self.processes().unwrap_or_else(|_| self.first.into_iter().collect()) {
            for signal in signals {
                // It has just ended, or belongs to another user and is waited for.
                let _ = kill_process(process, *signal);
            }
        }
    }
}

fn pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?)
}

struct Process {
    id: Pid,
    parent: Pid,
    /// `None` if it is unknown, or began outside of this container.
    session: Option<Pid>,
}

fn all_processes() -> io::Result<Vec<Process>> {
    if !cfg!(target_os = "linux") {
        let listed = std::process::Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output()?;
        let process = |line: &str| {
            let (id, parent) = line.trim().split_once(' ')?;
            Some(Process { id: pid(id)?, parent: pid(parent.trim())?, session: None })
        };
        return Ok(String::from_utf8_lossy(&listed.stdout).lines().filter_map(process).collect());
    }
    if std::fs::read_link("/proc/self")?.to_str().and_then(pid) != Some(getpid()) {
        return Err(io::Error::other("/proc has the ids of another namespace"));
    }
    let process = |entry: std::fs::DirEntry| {
        let id = pid(entry.file_name().to_str()?)?;
        let stat = std::fs::read(entry.path().join("stat")).ok()?;
        // State, parent, group and session follow the name, which may contain anything.
        let mut fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?.split_whitespace();
        Some(Process { id, parent: pid(fields.nth(1)?)?, session: pid(fields.nth(1)?) })
    };
    Ok(std::fs::read_dir("/proc")?.flatten().filter_map(process).collect())
}
