//! The way of lines to their sink. A full or blocked sink loses lines, and delays no caller.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Action, Subject};
use crate::env::{Clock, Work};
use crate::limits;
use crate::metrics::Metrics;

/// Least time for which the status reports lost audit lines, so that a sink which fails now and then is seen.
const AUDIT_LOSS_MEMORY: Duration = Duration::from_secs(30);
/// Minimum time between two warnings about lost lines.
const AUDIT_WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The lines that wait.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) clock: Arc<dyn Clock>,
    waiting: Mutex<Waiting>,
    changed: Notify,
    all_lost: Counter,
    /// The reason that the status reports.
    loss: Arc<Mutex<Option<String>>>,
}

#[derive(Debug, Default)]
struct Waiting {
    lines: Vec<u8>,
    /// Number of lines that were lost since the last note about it in the sink.
    lost: u64,
    warned: Option<Instant>,
    /// Whether the writer should try that note, even without another line.
    is_note_due: bool,
    is_closed: bool,
}

impl Queue {
    pub(super) fn new(clock: Arc<dyn Clock>, metrics: &Metrics) -> Self {
        let (all_lost, loss) = (metrics.sharing.audit_lost_lines.clone(), metrics.sharing.audit_loss.clone());
        Self { clock, waiting: Mutex::default(), changed: Notify::new(), all_lost, loss }
    }

    pub(super) fn push(&self, line: &[u8]) {
        let mut waiting = self.waiting.lock();
        if waiting.is_closed || waiting.lines.len() + line.len() > limits::AUDIT_QUEUE_BYTES {
            drop(waiting);
            return self.lose(1, &"the sink is too slow");
        }
        let was_empty = waiting.lines.is_empty();
        waiting.lines.extend_from_slice(line);
        drop(waiting);
        if was_empty {
            self.changed.notify_one();
        }
    }

    fn lose(&self, lines: u64, reason: &dyn std::fmt::Display) {
        self.all_lost.inc_by(lines);
        let mut waiting = self.waiting.lock();
        waiting.lost += lines;
        if waiting.warned.is_none_or(|at| at.elapsed() >= AUDIT_WARNING_INTERVAL) {
            waiting.warned = Some(Instant::now());
            *self.loss.lock() = Some(reason.to_string());
            let lost = waiting.lost;
            drop(waiting);
            tracing::warn!(lost, %reason, "lines of the audit log are being lost; check its file or its reader");
        }
    }

    /// Ends the report of a loss once the sink has taken the note about it, which proves that it works again.
    pub(super) fn review_loss(&self) {
        let mut waiting = self.waiting.lock();
        if waiting.lost > 0 {
            waiting.is_note_due = true;
            self.changed.notify_one();
        } else if waiting.warned.is_none_or(|at| at.elapsed() >= AUDIT_LOSS_MEMORY) {
            *self.loss.lock() = None;
        }
    }

    pub(super) fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.changed.notify_one();
    }
}

/// Writes the lines of a queue.
pub(super) struct Writer {
    queue: Arc<Queue>,
    sink: Box<dyn Write + Send>,
}

impl Writer {
    pub(super) fn new(queue: Arc<Queue>, sink: Box<dyn Write + Send>) -> Self {
        Self { queue, sink }
    }

    /// Writes whole lines. After an error, returns how many are lost.
    fn write(&mut self, mut lines: &[u8]) -> Result<(), (u64, io::Error)> {
        while !lines.is_empty() {
            match self.sink.write(lines) {
                Ok(count) => lines = lines.split_at(count).1,
                Err(error) => {
                    return Err((lines.split_inclusive(|byte| *byte == b'\n').count() as u64, error));
                }
            }
        }
        Ok(())
    }

    /// Says in the sink, and in the member's log, how many lines were lost.
    fn note_loss(&mut self, lost: u64) {
        let action = Action { user: "", address: "", method: "LinesLost", result: Ok(None) };
        let line = super::line(&*self.queue.clock, action, &Subject::default().with("lines", lost));
        if self.write(&line).is_ok() {
            self.queue.waiting.lock().lost -= lost;
            tracing::warn!(lost, "the audit log is written again, and lacks some lines");
        }
    }
}

impl Work for Writer {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        let queue = &self.queue;
        Box::pin(async move {
            loop {
                let (has_lines, is_closed) = {
                    let waiting = queue.waiting.lock();
                    (!waiting.lines.is_empty() || waiting.is_note_due, waiting.is_closed)
                };
                if has_lines || is_closed {
                    return has_lines;
                }
                queue.changed.notified().await;
            }
        })
    }

    fn step(&mut self) {
        self.queue.waiting.lock().is_note_due = false;
        let lines = std::mem::take(&mut self.queue.waiting.lock().lines);
        match self.write(&lines) {
            Ok(()) => {
                let lost = self.queue.waiting.lock().lost;
                if lost > 0 {
                    self.note_loss(lost);
                }
            }
            Err((lost, error)) => self.queue.lose(lost, &error),
        }
        // A sink has no buffer, so no line is lost by this.
        let _ = self.sink.flush();
    }
}
