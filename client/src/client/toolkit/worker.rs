//! The workers of a queue. A worker is a lease with a key, and holds at most one job at a time.

use std::time::Duration;

use parking_lot::Mutex;

use super::layout::Layout;
use crate::client::lease::End;
use crate::client::queue::revoke_in_background;
use crate::client::txn::{Transaction, modified, when};
use crate::client::{KeptLease, Keyspace, Kv as _, keyspace};
use crate::error::Error;
use crate::limits::QUEUE_IDLE_WORKERS;

/// Where a queue is, and its workers that hold no job.
pub(super) struct Workers {
    pub(super) store: Keyspace,
    pub(super) layout: Layout,
    pub(super) ttl: Duration,
    idle: Mutex<Vec<Worker>>,
}

/// A worker. Dropping it revokes its lease, which returns its job to the queue and defeats its writes that are still on
/// their way. So a worker is dropped after every call of which the outcome is in doubt.
pub(super) struct Worker {
    pub(super) id: i64,
    pub(super) end: End,
    /// Revision at which its key was written. A restore writes the key again, which ends the worker.
    pub(super) born: i64,
    /// `None` only during the drop.
    lease: Option<KeptLease>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        revoke_in_background(self.lease.take());
    }
}

impl Workers {
    pub(super) fn new(store: Keyspace, layout: Layout, ttl: Duration) -> Self {
        Self { store, layout, ttl, idle: Mutex::default() }
    }

    /// Returns an idle worker, or a new one.
    pub(super) async fn take(&self) -> Result<Worker, Error> {
        if let Some(worker) = std::iter::from_fn(|| self.idle.lock().pop()).find(|idle| !idle.end.has_come())
        {
            return Ok(worker);
        }
        // A task that has lost its fence can still give up its job.
        let lease = KeptLease::grant_shared(keyspace::bare(&self.store.store).clone(), self.ttl).await?;
        let mut worker = Worker { id: lease.id(), end: lease.end(), born: 0, lease: Some(lease) };
        worker.born = self.store.put_with_lease(self.layout.worker(worker.id), "", worker.id).await?;
        Ok(worker)
    }

    /// Keeps a worker that certainly holds no job for a later claim.
    pub(super) fn keep(&self, worker: Worker) {
        let mut idle = self.idle.lock();
        if idle.len() < QUEUE_IDLE_WORKERS {
            idle.push(worker);
        }
    }

    /// Starts a transaction that runs only while a worker lives and holds the claim `token`. 0 stands for no claim.
    pub(super) fn when_holds(&self, worker: &Worker, token: i64) -> Transaction {
        let lives = modified(self.layout.worker(worker.id)).is(worker.born);
        when(lives).and(modified(self.layout.running(worker.id)).is(token))
    }
}
