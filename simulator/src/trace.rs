//! Trace of a simulation: its events in order, and their digest. Two runs of one seed must have equal
//! digests.

use std::cell::{Cell, RefCell};

use setstone_types::hash::{digest, mix};

use super::world::Now;

/// Events of one run.
#[derive(Debug)]
pub struct Trace {
    now: Now,
    echo: bool,
    hash: Cell<u64>,
    lines: RefCell<Vec<String>>,
}

impl Trace {
    /// Returns an empty trace. With `echo`, each event is also printed.
    pub fn new(now: Now, echo: bool) -> Self {
        Self { now, echo, hash: Cell::new(0), lines: RefCell::default() }
    }

    /// Adds an event. Returns its position in the trace.
    #[allow(clippy::print_stdout)] // Printing the trace is the purpose of `echo`.
    pub fn add(&self, event: &str) -> u64 {
        let millis = self.now.millis();
        let line = format!("{:>6}.{:03} {event}", millis / 1_000, millis % 1_000);
        if self.echo {
            println!("{line}");
        }
        self.hash.set(mix(self.hash.get() ^ digest(line.as_bytes())));
        let mut lines = self.lines.borrow_mut();
        lines.push(line);
        lines.len() as u64
    }

    /// Returns the digest of all events so far.
    pub fn hash(&self) -> u64 {
        self.hash.get()
    }

    /// Returns all events so far.
    pub fn lines(&self) -> Vec<String> {
        self.lines.borrow().clone()
    }
}
