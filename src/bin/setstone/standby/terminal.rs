//! What `standby` and `migrate` show while they run: a line that changes on a terminal, and a line now and then otherwise.

use std::cell::Cell;
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use serde_json::{Value, json};
use setstone::Error;
use setstone::internal::standby::sides::progress::Observer;

use crate::advice;
use crate::printing::output;

/// Interval between two lines about the lag, if the output is not a terminal.
const REPORT: Duration = Duration::from_secs(10);

pub(crate) struct Terminal {
    /// The line on the terminal; `None` without one.
    line: Option<ProgressBar>,
    /// Whether each line is a JSON object on standard output.
    is_json: bool,
    reported: Cell<Option<Instant>>,
}

impl Terminal {
    pub(crate) fn new(is_json: bool) -> Self {
        let line = (!is_json && std::io::stderr().is_terminal()).then(ProgressBar::new_spinner);
        Self { line, is_json, reported: Cell::new(None) }
    }

    /// Prints a line if it can. A cut-over whose terminal is gone must still unblock the etcd, and `eprintln!` would panic.
    fn print(&self, text: &str, mut fields: Value) {
        if self.is_json
            && let Some(object) = fields.as_object_mut()
        {
            object.insert("message".into(), text.into());
            let _ = output::print_json(&mut std::io::stdout(), &fields);
        } else {
            let _ = writeln!(std::io::stderr(), "{text}");
        }
    }
}

impl Observer for Terminal {
    fn explain(&self, error: &Error) -> String {
        advice::explain(error)
    }

    fn upload(&self, bytes: u64) -> Box<dyn Fn(u64) + Send + Sync> {
        // A bar clears itself when it is dropped.
        let bar = output::progress_bar(bytes);
        Box::new(move |part| bar.inc(part))
    }

    fn tell(&self, text: &str) {
        match &self.line {
            Some(line) => line.println(text),
            None => self.print(text, json!({})),
        }
        self.reported.set(None);
    }

    fn lag(&self, revision: i64, newest: i64) {
        let behind = newest.saturating_sub(revision).max(0);
        let text = format!("following the source: at revision {revision} of {newest}, {behind} behind");
        if let Some(line) = &self.line {
            line.set_message(text);
            line.tick();
        } else if self.reported.get().is_none_or(|at| at.elapsed() >= REPORT) {
            self.print(&text, json!({ "revision": revision, "source_revision": newest, "behind": behind }));
            self.reported.set(Some(Instant::now()));
        }
    }
}

/// Removes the changing line.
impl Drop for Terminal {
    fn drop(&mut self) {
        if let Some(line) = &self.line {
            line.finish_and_clear();
        }
    }
}
