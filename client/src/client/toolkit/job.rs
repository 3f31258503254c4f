//! A claimed job, and its completion.

use std::fmt;
use std::future::poll_fn;
use std::sync::OnceLock;
use std::task::Poll;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::claim::{Claim, Ending, Reporter, may_repeat};
use super::layout::{nested, ranges};
use super::worker::Workers;
use crate::client::txn::{always, get};
use crate::client::{Client, Range, Short, Tx, Txn, TxnResult, Watch, Watched, transact};
use crate::error::Error;
use crate::limits::{CALLER_RETRY_MAX, CALLER_TIMEOUT, QUEUE_IDLE_WAIT, QUEUE_UNWATCHED};

/// A job that this program has claimed. [`Queue::claim`](super::Queue::claim) returns one.
///
/// The client renews the claim until the job is completed, released or dropped, or reaches its time limit. A job that is
/// dropped has failed. It returns at once after its first failure, and backs off after later ones.
/// [`queue_ext`](super::queue_ext) has the settings for that, and further calls.
#[must_use = "a job fails when it is dropped"]
pub struct Job<T> {
    value: T,
    claim: Claim,
    /// `None` once a completion has begun.
    reporter: Mutex<Option<Reporter>>,
    /// Time from which [`Job::lost`] asks the store. A loop that calls it again does not postpone that.
    watched_from: OnceLock<Instant>,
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
    pub(super) fn new(value: T, claim: Claim, reporter: Reporter) -> Self {
        Self { value, claim, reporter: Some(reporter).into(), watched_from: OnceLock::new() }
    }

    /// Ends the claim without a completion.
    pub(super) fn end(self, ending: Ending) -> Short<'static, ()> {
        let reporter = self.reporter.into_inner();
        Box::pin(async move { reporter.ok_or(Error::Fenced)?.report(ending).await })
    }

    /// Returns the value that was pushed.
    pub fn value(&self) -> &T {
        &self.value
    }

    /// Returns the ID that the push returned. It is the same in every attempt, so other systems can use it to ignore a
    /// repeated request.
    pub fn id(&self) -> String {
        self.claim.from.ticket.id()
    }

    /// Returns how often the job has been claimed, including this time.
    pub fn attempts(&self) -> u32 {
        self.claim.from.ticket.claimed().attempts
    }

    /// Returns the fencing token, which is higher than that of every earlier claim.
    pub fn token(&self) -> i64 {
        self.claim.token
    }

    /// Waits until the claim is lost or may be lost. Another worker may have the job from then on.
    ///
    /// That happens when the lease or the time limit ends, the job is removed, the store is restored, the embedded member
    /// shuts down, or the queue's store loses its fence. A completion of this claim is no loss, unless it fails.
    pub async fn lost(&self) {
        // After the runtime was blocked, the caller may be woken before the timers.
        let has_expired =
            poll_fn(
                |_| if self.is_held() && self.claim.has_expired() { Poll::Ready(()) } else { Poll::Pending },
            );
        tokio::select! {
            biased;
            () = has_expired => {}
            () = self.claim.lost.cancelled() => {}
            () = self.claim.end.clone().wait() => {}
            () = Box::pin(self.ended_in_store()) => self.claim.lost.cancel(),
        }
    }

    fn is_held(&self) -> bool {
        self.reporter.lock().is_some()
    }

    /// Waits until the key of the worker has changed. Every other client that ends a claim also ends its worker.
    async fn ended_in_store(&self) {
        let Claim { workers, lease, born, .. } = &self.claim;
        let Workers { store, layout, .. } = &**workers;
        sleep_until(*self.watched_from.get_or_init(|| Instant::now() + QUEUE_UNWATCHED)).await;
        loop {
            let key = layout.worker(*lease);
            if let Ok(answer) = always().then(get(&key)).run(store).await
                && let Ok([worker]) = ranges(answer.value)
            {
                if worker.first().is_none_or(|worker| worker.mod_revision != *born) {
                    return;
                }
                let start_revision = answer.header.revision + 1;
                let mut changes = Client::watch(store, Watch { key, start_revision, ..Watch::default() });
                let next = loop {
                    match timeout(QUEUE_IDLE_WAIT, changes.next()).await {
                        Ok(Some(Ok(Watched::Began(_) | Watched::Progress(_)))) => {}
                        next => break next,
                    }
                };
                if matches!(next, Ok(Some(Ok(_)))) {
                    continue;
                }
            }
            sleep(CALLER_RETRY_MAX).await;
        }
    }

    /// Removes the job from the queue, in one transaction with the writes of `body`, and returns the result of `body`.
    /// The transaction is like one of [`transact_owned`](super::KvExt::transact_owned), on the store of the queue.
    ///
    /// The store commits it only while this claim holds, so the writes of a job take effect once. That also makes it safe to
    /// send again, which this call does while the store is unavailable or the outcome is unknown.
    ///
    /// The claim ends with the first call, whatever the result. After an error the job is either complete or has
    /// failed, so the worker can simply claim the next one.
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
        let (claim, workers, slot) = (&self.claim, &*self.claim.workers, &self.reporter);
        Box::pin(async move {
            let reporter =
                slot.lock().take().filter(|reporter| !reporter.is_too_late() && !claim.has_expired());
            let reporter = reporter.ok_or(Error::Fenced)?;
            let completion = Completion { claim, doubt: Mutex::default() };
            let keys = [workers.layout.job(&claim.from.ticket.id()), workers.layout.running(claim.lease)];
            let body = move |tx: Tx<'a>| {
                tx.mark_as_completion();
                for key in &keys {
                    tx.delete(key);
                }
                body.clone()(tx)
            };
            let result =
                transact::run_with(&workers.store, body, |txn| Box::pin(completion.commit(txn))).await?;
            // The job is complete, even if the claim has ended meanwhile.
            drop(reporter.report(Ending::Completed).await);
            Ok(result)
        })
    }

    /// Returns the job to its place in the queue at once, and waits until the store has confirmed that. This is no
    /// failure: it counts in [`Job::attempts`], but neither for the backoff nor for a limit of attempts.
    ///
    /// # Errors
    /// Those of [`Client::txn`]. The job then returns when its lease ends.
    pub async fn release(self) -> Result<(), Error> {
        match self.end(Ending::Released).await {
            Err(Error::Fenced) => Ok(()),
            released => released,
        }
    }
}

/// The attempts to complete one claim.
struct Completion<'a> {
    claim: &'a Claim,
    /// The error of an attempt that may still take effect.
    doubt: Mutex<Option<Error>>,
}

impl Completion<'_> {
    /// Runs a transaction if the claim holds, and repeats it until its outcome is known.
    async fn commit(&self, txn: Txn) -> Result<TxnResult, Error> {
        let Claim { ref workers, from, lease, born, token, .. } = *self.claim;
        let Workers { store, layout, ttl, .. } = &**workers;
        let job = Range { keys_only: true, ..get(layout.job(&from.ticket.id())) };
        let fenced = workers.when_holds(lease, born, token).then(txn);
        let fenced = fenced.otherwise(get(layout.worker(lease))).otherwise(job).build();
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
            if !may_repeat(&error) || began.elapsed() >= ttl.saturating_add(CALLER_TIMEOUT) {
                return Err(self.doubt.lock().take().unwrap_or(error));
            }
            sleep(CALLER_RETRY_MAX).await;
        };
        let revision = failed.revision;
        let [worker, job] = ranges(failed)?;
        let Some(doubt) = self.doubt.lock().take().filter(|_| job.is_empty()) else {
            return Err(Error::Fenced);
        };
        // While a worker lives, no other one can get its job, and no caller has removed it.
        if is_only_run && worker.first().is_some_and(|worker| worker.mod_revision == born) {
            return Ok(TxnResult { succeeded: true, revision, outcomes: Vec::new() });
        }
        Err(doubt)
    }
}
