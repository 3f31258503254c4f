//! A claimed job, and its completion.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::layout::{Ticket, nested, ranges};
use super::worker::{Worker, Workers};
use crate::client::lease::End;
use crate::client::txn::get;
use crate::client::{Client, Range, Short, Tx, Txn, TxnResult, transact};
use crate::error::Error;
use crate::limits::{CALLER_RETRY_MAX, CALLER_TIMEOUT};

/// A job that this program has claimed. [`Queue::claim`](super::Queue::claim) returns one.
///
/// The client renews the claim until the job is completed, released or dropped. A job that is not completed returns to its
/// old place in the queue. So a job that always fails is claimed again and again: use [`Job::attempts`] to give up.
#[must_use = "a job returns to its queue when it is dropped"]
pub struct Job<T> {
    value: T,
    ticket: Ticket,
    token: i64,
    end: End,
    workers: Arc<Workers>,
    /// `None` once a completion has begun.
    worker: Mutex<Option<Worker>>,
}

impl<T> fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("id", &self.id())
            .field("attempts", &self.attempts())
            .finish_non_exhaustive()
    }
}

impl<T> Job<T> {
    pub(super) fn new(value: T, ticket: Ticket, token: i64, workers: Arc<Workers>, worker: Worker) -> Self {
        Self { value, ticket, token, end: worker.end.clone(), workers, worker: Some(worker).into() }
    }

    /// Returns the value that was pushed.
    pub fn value(&self) -> &T {
        &self.value
    }

    /// Returns the ID that the push returned. It is the same in every attempt, so other systems can use it to ignore a
    /// repeated request.
    pub fn id(&self) -> String {
        self.ticket.id()
    }

    /// Returns how often the job has been claimed, including this time.
    pub fn attempts(&self) -> u32 {
        self.ticket.attempts
    }

    /// Returns the fencing token, which is higher than that of every earlier claim.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Waits until the lease of the claim is lost or may be lost. Another worker may have the job from then on.
    pub async fn lost(&self) {
        self.end.clone().wait().await;
    }

    /// Removes the job from the queue, in one transaction with the writes of `body`, and returns the result of `body`.
    /// The transaction is like one of [`transact_owned`](super::KvExt::transact_owned), on the store of the queue.
    ///
    /// The store commits it only while this claim holds, so the writes of a job take effect once. That also makes it safe to
    /// send again, which this call does while the store is unavailable or the outcome is unknown.
    ///
    /// The claim ends with the first call, whatever the result. After an error the job is either complete or returns to the
    /// queue, so the worker can simply claim the next one.
    ///
    /// # Errors
    /// [`Error::Fenced`] if the claim was lost; this call has then written nothing. An unknown outcome if the store could not
    /// tell in time whether it was this call that completed the job. Otherwise that of `body`, or those of
    /// [`Kv::transact`](crate::client::Kv::transact).
    pub fn complete<'a, R, F>(&'a self, body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a) -> Short<'a, R>
    where
        R: Send + 'a,
        F: Future<Output = Result<R, Error>> + Send + 'a,
    {
        self.try_complete(body)
    }

    /// Completes the job like [`Job::complete`], with an error type of the caller.
    ///
    /// # Errors
    /// Those of [`Job::complete`].
    pub fn try_complete<'a, R, E, F>(
        &'a self,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> BoxFuture<'a, Result<R, E>>
    where
        R: Send + 'a,
        E: From<Error> + Send + 'a,
        F: Future<Output = Result<R, E>> + Send + 'a,
    {
        let (workers, slot, ticket, token) = (&*self.workers, &self.worker, self.ticket, self.token);
        Box::pin(async move {
            let worker = slot.lock().take().filter(|worker| !worker.end.has_come()).ok_or(Error::Fenced)?;
            let completion = Completion { workers, worker, ticket, token, doubt: Mutex::default() };
            let keys = [workers.layout.job(&ticket.id()), workers.layout.running(completion.worker.id)];
            let body = move |tx: Tx<'a>| {
                for key in &keys {
                    tx.delete(key);
                }
                body.clone()(tx)
            };
            let result =
                transact::run_with(&workers.store, body, |txn| Box::pin(completion.commit(txn))).await?;
            workers.keep(completion.worker);
            Ok(result)
        })
    }

    /// Returns the job to its place in the queue, and waits until the store has confirmed that.
    ///
    /// # Errors
    /// Those of [`Client::txn`]. The job then returns when its lease ends.
    pub async fn release(self) -> Result<(), Error> {
        let Self { ticket, token, workers, worker, .. } = self;
        let Some(worker) = worker.into_inner() else { return Ok(()) };
        workers.layout.requeue(&workers.layout.running(worker.id), token, ticket).run(&workers.store).await?;
        workers.keep(worker);
        Ok(())
    }
}

/// The attempts to complete one claim.
struct Completion<'a> {
    workers: &'a Workers,
    worker: Worker,
    ticket: Ticket,
    token: i64,
    /// The error of an attempt that may still take effect.
    doubt: Mutex<Option<Error>>,
}

impl Completion<'_> {
    /// Runs a transaction if the claim holds, and repeats it until its outcome is known.
    async fn commit(&self, txn: Txn) -> Result<TxnResult, Error> {
        let Workers { store, layout, ttl, .. } = self.workers;
        let job = Range { keys_only: true, ..get(layout.job(&self.ticket.id())) };
        let fenced = self.workers.when_holds(&self.worker, self.token).then(txn);
        let fenced = fenced.otherwise(get(layout.worker(self.worker.id))).otherwise(job).build();
        // The attempt in doubt may be that of another run of the closure, whose result is gone.
        let (began, is_only_run) = (Instant::now(), self.doubt.lock().is_none());
        let failed = loop {
            let error = match Client::txn(store, fenced.clone()).await {
                Ok(answer) if answer.value.succeeded => return nested(answer.value),
                Ok(answer) => break answer.value,
                Err(error) => error,
            };
            if error.is_outcome_unknown() {
                *self.doubt.lock() = Some(error.clone());
            }
            let may_pass = error != Error::Stopped && (error.is_retryable() || error.is_outcome_unknown());
            if !may_pass || began.elapsed() >= ttl.saturating_add(CALLER_TIMEOUT) {
                return Err(self.doubt.lock().take().unwrap_or(error));
            }
            tokio::time::sleep(CALLER_RETRY_MAX).await;
        };
        let revision = failed.revision;
        let [worker, job] = ranges(failed)?;
        let Some(doubt) = self.doubt.lock().take().filter(|_| job.is_empty()) else {
            return Err(Error::Fenced);
        };
        // While a worker lives, no other one can get its job.
        if is_only_run && worker.first().is_some_and(|worker| worker.mod_revision == self.worker.born) {
            return Ok(TxnResult { succeeded: true, revision, outcomes: Vec::new() });
        }
        Err(doubt)
    }
}
