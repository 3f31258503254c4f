//! Returns the jobs of dead workers to their queue, and finds those that another program could not decode but this one can.
//!
//! A claim takes the latter from where they are set aside. In the line, the other program would get them again.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::layout::{Entry, Place, ranges};
use super::policy::Policy;
use super::retention::Retention;
use super::worker::Workers;
use crate::client::coordination::clock::now;
use crate::client::txn::always;
use crate::client::{KeyValue, Range, SortOrder, SortTarget};
use crate::error::Error;

/// Maximum number of undecodable jobs that a queue examines before a claim, so that they delay no other job for long.
const QUEUE_UNREADABLE_JOBS: i64 = 16;
/// Minimum interval at which a busy queue looks for the jobs of dead workers. That reads two keys for each worker.
const QUEUE_RESCUE_INTERVAL: Duration = Duration::from_millis(250);
/// The reason of a failure by which the lease of a worker has ended.
pub(super) const WORKER_DIED: &str = "worker died";

/// The progress of one handle.
pub(super) struct Rescue {
    can_decode: fn(&[u8]) -> bool,
    last: Option<Instant>,
    /// Create revision up to which this handle can decode none of the unreadable jobs.
    examined: i64,
    /// Whether the last examination has found a job to claim.
    has_found: bool,
    retention: Retention,
    /// Revision of the last read.
    read_at: i64,
}

impl Rescue {
    pub(super) fn new(can_decode: fn(&[u8]) -> bool) -> Self {
        Self {
            can_decode,
            last: None,
            examined: 0,
            has_found: false,
            retention: Retention::default(),
            read_at: 0,
        }
    }

    pub(super) fn is_due(&self, readable: &[Entry]) -> bool {
        (self.has_found && readable.is_empty())
            || self.last.is_none_or(|last| last.elapsed() >= QUEUE_RESCUE_INTERVAL)
    }

    /// Returns jobs to the queue. The result is the revision up to which none is left, or `None` if more may be.
    ///
    /// If `readable` is empty, it gets the next unreadable jobs that this handle can decode.
    pub(super) async fn run(
        &mut self,
        workers: &Workers,
        policy: Policy,
        readable: &mut Vec<Entry>,
    ) -> Result<Option<i64>, Error> {
        let Workers { store, layout, .. } = workers;
        let unreadable = Range {
            min_create_revision: self.examined + 1,
            sort_target: SortTarget::Create,
            sort_order: SortOrder::Ascend,
            limit: QUEUE_UNREADABLE_JOBS,
            ..layout.list("unreadable/")
        };
        // Only a restore writes a key with an old create revision. It may bring back jobs that were examined.
        let restored = Range {
            min_mod_revision: self.read_at + 1,
            max_create_revision: self.examined,
            limit: 1,
            ..layout.list("unreadable/")
        };
        let running = layout.list("running/");
        let read = always().then(running).then(layout.list("workers/")).then(unreadable).then(restored);
        let answer = read.run(store).await?;
        let [running, known, unreadable, restored] = ranges(answer.value)?;
        self.read_at = answer.header.revision;
        if self.examined > 0 && !restored.is_empty() {
            self.examined = 0;
            return Ok(None);
        }

        let alive = known.iter().filter(|worker| worker.mod_revision == worker.create_revision);
        let alive: BTreeSet<_> = alive.map(lease_of).collect();
        for claim in running.iter().filter(|claim| !alive.contains(&lease_of(claim))) {
            let Some(entry) = layout.entry(claim) else { continue };
            let to = policy.after_failure(Entry { place: Place::Waiting, ..entry }, None, now());
            if workers.move_job(claim, to, WORKER_DIED).await? && to.place == Place::Failed {
                tracing::warn!(
                    job = to.ticket.id(),
                    "the worker of a job's last attempt has died; the job is set aside"
                );
            }
        }
        if readable.is_empty() {
            *readable = self.examine(workers, &unreadable).await?;
            self.has_found = !readable.is_empty();
        }
        let is_swept = self.retention.step(workers, policy).await;
        self.last = Some(Instant::now());
        Ok((is_swept && (unreadable.len() as i64) < QUEUE_UNREADABLE_JOBS).then_some(answer.header.revision))
    }

    /// Returns the jobs that this handle can decode. Later calls find them again until they are claimed.
    async fn examine(&mut self, workers: &Workers, unreadable: &[KeyValue]) -> Result<Vec<Entry>, Error> {
        let Workers { store, layout, .. } = workers;
        let mut readable = Vec::new();
        for pair in unreadable {
            if let Some(entry) = layout.entry(pair)
                && store
                    .get(layout.job(&entry.ticket.id()))
                    .await?
                    .is_some_and(|job| (self.can_decode)(&job.value))
            {
                readable.push(entry);
            } else if readable.is_empty() {
                self.examined = pair.create_revision;
            }
        }
        Ok(readable)
    }
}

/// Returns the last part of a key, which names a lease.
fn lease_of(pair: &KeyValue) -> Option<&[u8]> {
    pair.key.rsplit(|byte| *byte == b'/').next()
}
