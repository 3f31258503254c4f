//! The filter of the process's log, which can be changed while the process runs.
//!
//! A process has one log. The command line binds its filter here; the log of a program that embeds a member
//! belongs to that program.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;

/// Applies a filter, such as `debug` or `setstone=debug,warn`. Fails with the reason if it is invalid.
type Apply = dyn Fn(&str) -> Result<(), String> + Send + Sync;

/// The filter of a log.
pub struct LogFilter {
    apply: Box<Apply>,
    check: fn(&str) -> Result<(), String>,
    initial: String,
    state: Mutex<State>,
}

struct State {
    now: String,
    /// Number of the latest change.
    change: u64,
}

/// Number of lines that passed the filter, but could not be written.
pub static LOST_LINES: AtomicU64 = AtomicU64::new(0);

static PROCESS: OnceLock<LogFilter> = OnceLock::new();

impl LogFilter {
    /// Creates the filter of a log that started with `initial`.
    pub fn new(initial: &str, apply: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) -> Self {
        let state = Mutex::new(State { now: initial.to_owned(), change: 0 });
        Self { apply: Box::new(apply), check: |_| Ok(()), initial: initial.to_owned(), state }
    }

    /// Sets the function that tells why a filter is invalid, without applying it.
    #[must_use]
    pub fn checked_by(self, check: fn(&str) -> Result<(), String>) -> Self {
        Self { check, ..self }
    }

    /// Checks a filter, and changes nothing.
    pub fn check(&self, filter: &str) -> Result<(), String> {
        (self.check)(filter)
    }

    /// Makes this the filter of the process, unless there is one.
    pub fn bind(self) {
        let _ = PROCESS.set(self);
    }

    /// Returns the filter of the process; `None` if it has not been bound.
    pub fn of_process() -> Option<&'static Self> {
        PROCESS.get()
    }

    /// Returns the filter in force.
    pub fn now(&self) -> String {
        self.state.lock().now.clone()
    }

    /// Changes the filter. Returns the number of the change, for [`LogFilter::restore`].
    ///
    /// # Errors
    /// The reason if the filter is invalid. The old one then stays.
    pub fn change(&self, filter: &str) -> Result<u64, String> {
        self.set(filter, &mut self.state.lock())
    }

    fn set(&self, filter: &str, state: &mut State) -> Result<u64, String> {
        (self.apply)(filter)?;
        filter.clone_into(&mut state.now);
        state.change += 1;
        Ok(state.change)
    }

    /// Returns to the filter with which the log started, if `change` is still the latest change. Returns whether
    /// it was.
    pub fn restore(&self, change: u64) -> bool {
        let mut state = self.state.lock();
        state.change == change && self.set(&self.initial, &mut state).is_ok()
    }
}

impl fmt::Debug for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogFilter").field("now", &self.now()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_filter_returns_to_the_first_unless_it_was_changed_again() {
        let applied = Arc::new(Mutex::new(Vec::new()));
        let log = applied.clone();
        let filter = LogFilter::new("info", move |text| {
            if text == "loud" {
                return Err("no such level".into());
            }
            log.lock().push(text.to_owned());
            Ok(())
        });
        let first = filter.change("debug").unwrap();
        assert_eq!(filter.change("loud").unwrap_err(), "no such level");
        assert_eq!(filter.now(), "debug");
        let second = filter.change("warn").unwrap();
        assert!(!filter.restore(first));
        assert!(filter.restore(second));
        assert_eq!(filter.now(), "info");
        assert_eq!(*applied.lock(), ["debug", "warn", "info"]);
    }
}
