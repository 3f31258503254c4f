//! Deletes the failed jobs whose retention has ended.
//!
//! Failed jobs sort by their pushes, not by their failures. So a sweep reads them all, in steps between which claims go on.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::policy::Policy;
use super::worker::Workers;
use crate::client::coordination::clock::{now, since};
use crate::client::txn::{Transaction, always, delete, modified, when};
use crate::client::{Client, Consistency, KeyValue, Range};
use crate::error::Error;
use crate::limits::QUEUE_READ_JOBS;

/// Number of failed jobs whose retention a queue checks before a claim. That takes up to four writes.
const QUEUE_SWEEP_JOBS: i64 = 256;
/// Minimum and maximum time between two checks of all failed jobs. Within these, it is a sixteenth of the retention.
const QUEUE_SWEEP_REST: (Duration, Duration) = (Duration::from_secs(1), Duration::from_hours(1));

/// The progress of one handle.
#[derive(Default)]
pub(super) struct Retention {
    /// The key at which the present sweep continues.
    next: Option<Bytes>,
    /// Time at which the last sweep ended.
    ended: Option<Instant>,
}

impl Retention {
    /// Takes the next step, if one is due. Returns whether the sweep has ended. An error stops no claim.
    pub(super) async fn step(&mut self, workers: &Workers, policy: Policy) -> bool {
        let Some(retention) = policy.retention else { return true };
        let rest = (retention / 16).clamp(QUEUE_SWEEP_REST.0, QUEUE_SWEEP_REST.1);
        if self.ended.is_some_and(|ended| ended.elapsed() < rest) {
            return true;
        }
        self.next = sweep(workers, retention, self.next.clone()).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "a work queue cannot delete its old failed jobs, and tries again later");
            None
        });
        self.ended = self.next.is_none().then(Instant::now);
        self.ended.is_some()
    }
}

/// Deletes the old ones among the next failed jobs. Returns the key at which more may follow.
async fn sweep(workers: &Workers, retention: Duration, from: Option<Bytes>) -> Result<Option<Bytes>, Error> {
    let Workers { store, layout, .. } = workers;
    let all = layout.list("failed/");
    let range = Range { key: from.unwrap_or_else(|| all.key.clone()), limit: QUEUE_SWEEP_JOBS, ..all };
    let pairs = Client::get(store, range, Consistency::Linearizable).await?.value.kvs;
    let now = now();
    let removal = |pair: &KeyValue| {
        let ticket = layout.entry(pair)?.ticket;
        // A caller may have retried the job since the read.
        let remove = when(modified(&pair.key).is(pair.mod_revision)).then(delete(&pair.key));
        (since(ticket.date?, now) >= retention).then(|| remove.then(delete(layout.job(&ticket.id()))))
    };
    let removals: Vec<_> = pairs.iter().filter_map(removal).collect();
    for part in removals.chunks(QUEUE_READ_JOBS as usize) {
        part.iter().cloned().fold(always(), Transaction::then).run(store).await?;
    }
    let last = pairs.last().filter(|_| pairs.len() as i64 == QUEUE_SWEEP_JOBS);
    Ok(last.map(|pair| [&pair.key[..], &[0]].concat().into()))
}
