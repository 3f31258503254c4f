//! The workers of a queue. A worker is a lease with a key, and holds at most one job at a time.

use std::time::Duration;

use parking_lot::Mutex;

use super::layout::{Entry, Layout};
use crate::client::coordination::lease::End;
use crate::client::coordination::queue::revoke_in_background;
use crate::client::coordination::single_tasks::SingleTasks;
use crate::client::coordination::singleton::tasks_of;
use crate::client::txn::{Transaction, modified, when};
use crate::client::{Answer, KeptLease, KeyValue, Keyspace, TxnResult};
use crate::error::{Error, ErrorKind};

/// Maximum number of leases that a queue keeps for later claims. It revokes further ones.
const QUEUE_IDLE_WORKERS: usize = 256;

/// Where a queue is, and its workers that hold no job.
pub(super) struct Workers {
    pub(super) store: Keyspace,
    /// The same keys without fences. A task that has lost its fence can still give up its job.
    pub(super) unfenced: Keyspace,
    pub(super) tasks: SingleTasks,
    pub(super) layout: Layout,
    pub(super) ttl: Duration,
    idle: Mutex<Vec<Worker>>,
}

/// A worker. Dropping it revokes its lease, which returns its job to the queue and defeats its writes that are still on
/// their way. So a worker is dropped after every call of which the outcome is in doubt.
pub(super) struct Worker {
    pub(super) id: i64,
    pub(super) end: End,
    /// Revision at which its first claim wrote its key; 0 before that. A restore writes the key again, which ends the worker.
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
        Self {
            unfenced: store.unfenced(),
            tasks: tasks_of(&store),
            store,
            layout,
            ttl,
            idle: Mutex::default(),
        }
    }

    /// Returns an idle worker, or a new one.
    pub(super) async fn take(&self) -> Result<Worker, Error> {
        if let Some(worker) = std::iter::from_fn(|| self.idle.lock().pop()).find(|idle| !idle.end.has_come())
        {
            return Ok(worker);
        }
        let lease = KeptLease::grant(self.unfenced.clone(), self.ttl).await?;
        Ok(Worker { id: lease.id(), end: lease.end(), born: 0, lease: Some(lease) })
    }

    /// Keeps a worker that certainly holds no job for a later claim.
    pub(super) fn keep(&self, worker: Worker) {
        let mut idle = self.idle.lock();
        if idle.len() < QUEUE_IDLE_WORKERS {
            idle.push(worker);
        }
    }

    /// Starts a transaction that runs only while a worker lives and holds the claim `token`. 0 stands for no claim.
    pub(super) fn when_holds(&self, lease: i64, born: i64, token: i64) -> Transaction {
        when(modified(self.layout.worker(lease)).is(born)).and(modified(self.layout.running(lease)).is(token))
    }

    /// Runs [`Layout::move_job`], and returns whether the job has moved.
    pub(super) async fn move_job(&self, from: &KeyValue, to: Entry, reason: &str) -> Result<bool, Error> {
        let moved = |reason: &str| self.layout.move_job(&from.key, from.mod_revision, to, reason);
        Ok(self.write_with_reason(&self.store, moved, reason).await?.value.succeeded)
    }

    /// Runs the transaction that moves a job with a reason. If a prefix limit refuses it, the job moves without one.
    pub(super) async fn write_with_reason(
        &self,
        store: &Keyspace,
        moved: impl Fn(&str) -> Transaction,
        reason: &str,
    ) -> Result<Answer<TxnResult>, Error> {
        if !reason.is_empty() {
            match moved(reason).run(store).await {
                Err(error) if error.kind() == ErrorKind::LimitExceeded => {}
                answer => return answer,
            }
        }
        self.write(store, moved("")).await
    }

    /// Runs a transaction that moves a job. If a prefix limit refuses it, it takes the room of the reserve.
    pub(super) async fn write(&self, store: &Keyspace, txn: Transaction) -> Result<Answer<TxnResult>, Error> {
        match txn.clone().run(store).await {
            Err(error) if error.kind() == ErrorKind::LimitExceeded => {
                txn.then(self.layout.delete_all("reserve/")).run(store).await
            }
            answer => answer,
        }
    }
}
