//! What `migrate` shows while it runs: a line that changes on a terminal, and a line now and then otherwise.

use std::cell::Cell;
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

/// Interval between two lines about the lag, if nobody looks at a terminal.
const REPORT: Duration = Duration::from_secs(10);

pub(super) struct Progress {
    /// The line on the terminal; `None` without one.
    line: Option<ProgressBar>,
    reported: Cell<Option<Instant>>,
}

impl Progress {
    pub(super) fn new() -> Self {
        let line = std::io::stderr().is_terminal().then(ProgressBar::new_spinner);
        Self { line, reported: Cell::new(None) }
    }

    /// Says what happens only once.
    pub(super) fn tell(&self, text: &str) {
        match &self.line {
            Some(line) => line.println(text),
            None => print(text),
        }
        self.reported.set(None);
    }

    /// Shows how far the cluster is behind the etcd.
    pub(super) fn lag(&self, revision: i64, newest: i64) {
        let behind = newest.saturating_sub(revision).max(0);
        let text = format!("following the etcd: at revision {revision} of {newest}, {behind} behind");
        if let Some(line) = &self.line {
            line.set_message(text);
            line.tick();
        } else if self.reported.get().is_none_or(|at| at.elapsed() >= REPORT) {
            print(&text);
            self.reported.set(Some(Instant::now()));
        }
    }
}

/// Removes the changing line.
impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(line) = &self.line {
            line.finish_and_clear();
        }
    }
}

/// Prints a line if it can. A cut-over whose terminal is gone must still unblock the etcd, and `eprintln!` would panic.
fn print(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
