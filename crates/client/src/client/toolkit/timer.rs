//! The search for delayed jobs that are due.
//!
//! The clock only selects jobs. Transactions on their keys move them, so no clock can lose or double a job.

use super::layout::{Entry, Head, Line, ranges};
use super::worker::Workers;
use crate::client::KeyValue;
use crate::client::coordination::clock::now;
use crate::client::txn::{Transaction, always};
use crate::error::Error;
use crate::limits::QUEUE_READ_JOBS;

/// Maximum width of a search's first read, in milliseconds.
const FIRST_WIDTH: i64 = 1_000;
/// Factor by which an empty range grows. The fourth read covers three days.
const GROWTH: i64 = 64;
/// Width beyond which a search reads to the end: a month.
const LAST_WIDTH: i64 = 30 * 86_400_000;

/// What one handle knows about the delayed jobs. It only makes reads cheaper.
pub(super) struct Timer {
    width: i64,
    /// A time from which on many jobs are due. No read passes it earlier, because it would visit them all.
    crowded: i64,
}

/// Result of a search.
pub(super) struct Due {
    pub(super) entries: Vec<Entry>,
    /// Moves the head past the jobs that are gone.
    pub(super) raise_head: Option<Transaction>,
    /// Time at which to look again.
    pub(super) next: i64,
}

impl Due {
    fn none_before(next: i64) -> Self {
        Self { entries: Vec::new(), raise_head: None, next }
    }
}

impl Timer {
    pub(super) fn new() -> Self {
        Self { width: FIRST_WIDTH, crowded: 0 }
    }

    /// Returns the first jobs that are due. It makes no call while the key `timer` says that there is none.
    pub(super) async fn search(&mut self, workers: &Workers, timer: Option<&KeyValue>) -> Result<Due, Error> {
        let Workers { store, layout, .. } = workers;
        let (head, now) = (Head::of(timer), now());
        if timer.is_none() || head.position > now {
            return Ok(Due::none_before(timer.map_or(i64::MAX, |_| head.position)));
        }
        let (end, mut width) = (if self.crowded > now { self.crowded } else { i64::MAX }, self.width);
        let mut entries = loop {
            let to = if width > LAST_WIDTH { end } else { head.position.saturating_add(width).min(end) };
            let read = always().then(layout.window(Line::Delayed, head.position, to, QUEUE_READ_JOBS));
            let [pairs] = ranges(read.run(store).await?.value)?;
            let entries: Vec<_> = pairs.iter().filter_map(|pair| layout.entry(pair)).collect();
            if !entries.is_empty() || to == end {
                break entries;
            }
            width *= GROWTH;
        };
        let due =
            |entry: Option<&Entry>| entry.and_then(|entry| entry.position()).map_or(end, |(_, due)| due);
        let (first, last) = (due(entries.first()), due(entries.last()));
        let is_full = entries.len() as i64 == QUEUE_READ_JOBS;
        self.width = FIRST_WIDTH.min(if is_full { last - first + 1 } else { 2 * self.width });
        if is_full && last > now {
            // Not the first job, which may be a single one long before the crowd.
            let mut dues = entries.iter().map(|entry| due(Some(entry)));
            self.crowded = dues.find(|due| *due > now.max(last - FIRST_WIDTH)).unwrap_or(last);
        }
        let raise = layout.raise_head(Line::Delayed, head, first);
        entries.retain(|entry| due(Some(entry)) <= now);
        if !entries.is_empty() {
            return Ok(Due { entries, raise_head: (first > head.position).then_some(raise), next: now });
        }
        // A job that has arrived since the read did not change the head, so no watch reports it.
        let is_raised = raise.run(store).await?.value.succeeded;
        Ok(Due::none_before(if is_raised { first } else { first.min(now + FIRST_WIDTH) }))
    }
}
