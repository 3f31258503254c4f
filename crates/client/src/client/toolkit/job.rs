//! A claimed job, and the ways to end its attempt.

use std::fmt;
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::claim::{Claim, Ending, Reporter, log_if_set_aside};
use super::commit::Commit;
use super::layout::{Place, ranges};
use super::worker::Workers;
use crate::client::coordination::singleton::NOTICE;
use crate::client::keys::transact;
use crate::client::txn::{always, get};
use crate::client::{Client, Refusal, Short, Tx, Watch, Watched};
use crate::error::Error;
use crate::limits::{CALLER_RETRY_MAX, QUEUE_IDLE_WAIT, QUEUE_REASON_BYTES};

/// Time before a worker watches the store for the loss of its job. The watch would nearly double the cost of a short job.
const QUEUE_UNWATCHED: Duration = Duration::from_millis(250);

/// A job that this program has claimed. [`Queue::claim`](super::Queue::claim) returns one.
///
/// The client renews the claim until the job is completed, released or dropped, or reaches its time limit. A job that is
/// dropped has failed. It returns at once after its first failure, and backs off after later ones.
/// [`Queue::with_backoff`](super::Queue::with_backoff) sets the delays.
///
/// If the embedded member shuts down, or the queue's store loses its fence, the job is released as soon as it
/// is dropped, and after half a second at most. At a shutdown, a handler of
/// [`Queue::work`](super::Queue::work) first gets 2 s.
#[must_use = "a job fails when it is dropped"]
pub struct Job<T> {
    value: T,
    claim: Claim,
    slot: Arc<Slot>,
    /// Time from which [`Job::lost`] asks the store. A loop that calls it again does not postpone that.
    watched_from: OnceLock<Instant>,
}

/// The right to end a claim. A worker loop shares it with its handler.
struct Slot {
    /// `None` once a transaction that ends the claim has begun.
    reporter: Mutex<Option<Reporter>>,
    /// The right of a completion that has failed. With it, the worker loop records the error of its handler.
    returned: Mutex<Option<Reporter>>,
    /// Whether the caller has ended the claim, so that there is nothing left to lose.
    is_ended: AtomicBool,
}

impl Slot {
    /// Takes the right to end a claim, unless the claim has ended.
    fn take(&self, claim: &Claim) -> Result<Reporter, Error> {
        let reporter = self.reporter.lock().take();
        reporter.filter(|reporter| !reporter.is_too_late() && !claim.has_expired()).ok_or(Error::Fenced)
    }

    async fn report(&self, reporter: Reporter, ending: Ending, reason: &str) -> Result<(), Error> {
        self.is_ended.store(true, Ordering::Relaxed);
        reporter.report(ending, reason).await
    }
}

/// The right to end a claim, while a completion runs. If that fails, the right goes to the worker loop, if there is one.
struct Completing<'a>(&'a Arc<Slot>, Option<Reporter>);

impl Drop for Completing<'_> {
    fn drop(&mut self) {
        if Arc::strong_count(self.0) > 1 {
            *self.0.returned.lock() = self.1.take();
        }
    }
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
        let slot = Slot { reporter: Some(reporter).into(), returned: None.into(), is_ended: false.into() };
        Self { value, claim, slot: slot.into(), watched_from: OnceLock::new() }
    }

    /// Returns a second handle of this claim. The job fails when both are dropped.
    pub(super) fn share(&self) -> Job<()> {
        Job { value: (), claim: self.claim.clone(), slot: self.slot.clone(), watched_from: OnceLock::new() }
    }

    /// Waits until the member has shut down for longer than any claim lasts. Its stop waits while this future is alive.
    pub(super) async fn drained(&self) {
        let tasks = &self.claim.workers.tasks;
        let _running = tasks.places.token();
        tasks.ending.cancelled().await;
        sleep(self.claim.policy.drain + NOTICE).await;
    }

    /// Takes back the right to end the claim from a completion that has failed. Returns whether there was one.
    pub(super) fn take_back(&self) -> bool {
        let returned = self.slot.returned.lock().take();
        returned.map(|reporter| self.slot.reporter.lock().replace(reporter)).is_some()
    }

    pub(super) fn is_ended(&self) -> bool {
        self.slot.is_ended.load(Ordering::Relaxed)
    }

    /// Ends the claim without a completion.
    fn end(self, ending: Ending) -> Short<'static, ()> {
        let (reporter, slot) = (self.slot.reporter.lock().take(), self.slot.clone());
        Box::pin(async move { slot.report(reporter.ok_or(Error::Fenced)?, ending, "").await })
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

    /// Returns how often the job has been claimed, including this time. Claims that were released or postponed count
    /// too, so the number can exceed a limit of attempts. [`Job::is_last_attempt`] compares with that.
    pub fn attempts(&self) -> u32 {
        self.claim.from.ticket.claimed().attempts
    }

    /// Returns whether the job is set aside if this attempt fails. That needs
    /// [`Queue::with_max_attempts`](super::Queue::with_max_attempts).
    pub fn is_last_attempt(&self) -> bool {
        self.claim.policy.is_last_attempt(self.claim.from.ticket.claimed())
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

    pub(super) fn is_held(&self) -> bool {
        self.slot.reporter.lock().is_some()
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
    /// The transaction is like one of [`transact_owned`](crate::client::Kv::transact_owned), on the store of the queue.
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
        let (claim, workers, slot) = (&self.claim, &*self.claim.workers, &self.slot);
        Box::pin(async move {
            let mut completing = Completing(slot, Some(slot.take(claim)?));
            let completion = Commit::of_completion(claim);
            let keys = [workers.layout.job(&claim.from.ticket.id()), workers.layout.running(claim.lease)];
            let body = move |tx: Tx<'a>| {
                tx.mark_as_completion();
                for key in &keys {
                    tx.delete(key);
                }
                body.clone()(tx)
            };
            let result =
                transact::run_with(&workers.store, body, |txn| Box::pin(completion.run(txn))).await?;
            // The job is complete, even if the claim has ended meanwhile.
            if let Some(reporter) = completing.1.take() {
                drop(slot.report(reporter, Ending::Committed, "").await);
            }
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

    /// Returns the job to the queue, where it is due after `delay`. Use it for a rate limit, or while a receiver is busy.
    /// This is no failure: it counts in [`Job::attempts`], but neither for the backoff nor for a limit of attempts.
    ///
    /// # Errors
    /// [`Error::Fenced`] if the claim had ended before. After an error of [`Client::txn`], the job may return like that of
    /// a dead worker.
    #[doc(alias = "snooze")]
    pub fn postpone(self, delay: Duration) -> Short<'static, ()> {
        self.end(Ending::Postponed(delay))
    }
}

/// Ways to end an attempt as a failure. Each waits until the store has confirmed it.
///
/// They return [`Error::Fenced`] if the claim had ended before. After another error, the job may return like that of a
/// dead worker.
impl<T> Job<T> {
    /// Ends the attempt as a failure. The job is due after `delay` instead of its backoff, unless this was its last attempt.
    /// [`Job::postpone`] counts no failure.
    pub fn retry_after(self, delay: Duration) -> Short<'static, ()> {
        self.end(Ending::Failed(Some(delay)))
    }

    /// Ends the attempt as a failure, as dropping the job does.
    pub fn fail(self) -> Short<'static, ()> {
        self.end(Ending::Failed(None))
    }

    /// Sets the job aside as failed, whatever its number of attempts.
    pub fn set_aside(self) -> Short<'static, ()> {
        self.end(Ending::SetAside)
    }
}

/// Ways to end an attempt as a failure with a reason, in one transaction with the writes of `body`. That transaction is
/// like the one of [`Job::complete`]: the store commits it once, and only while this claim holds.
///
/// If the job is set aside, [`FailedJob::reason`](super::FailedJob::reason) has the first 1,024 bytes of the reason. A
/// prefix or a store that is nearly full gets the failure without the reason.
///
/// They have the errors of [`Job::complete`]. If `body` fails or its writes are refused, the attempt still ends as asked,
/// without these writes.
impl<T> Job<T> {
    /// Ends the attempt like [`Job::fail`], and returns the result of `body`.
    pub fn fail_with<'a, R, F>(
        &'a self,
        reason: impl fmt::Display,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> Short<'a, R>
    where
        R: Send + 'a,
        F: Future<Output = Result<R, Error>> + Send + 'a,
    {
        self.end_with(Ending::Failed(None), reason.to_string(), body)
    }

    /// Ends the attempt like [`Job::retry_after`], and returns the result of `body`.
    pub fn retry_after_with<'a, R, F>(
        &'a self,
        delay: Duration,
        reason: impl fmt::Display,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> Short<'a, R>
    where
        R: Send + 'a,
        F: Future<Output = Result<R, Error>> + Send + 'a,
    {
        self.end_with(Ending::Failed(Some(delay)), reason.to_string(), body)
    }

    /// Ends the attempt like [`Job::set_aside`], and returns the result of `body`.
    pub fn set_aside_with<'a, R, F>(
        &'a self,
        reason: impl fmt::Display,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> Short<'a, R>
    where
        R: Send + 'a,
        F: Future<Output = Result<R, Error>> + Send + 'a,
    {
        self.end_with(Ending::SetAside, reason.to_string(), body)
    }

    fn end_with<'a, R, F>(
        &'a self,
        ending: Ending,
        mut reason: String,
        body: impl FnOnce(Tx<'a>) -> F + Clone + Send + 'a,
    ) -> Short<'a, R>
    where
        R: Send + 'a,
        F: Future<Output = Result<R, Error>> + Send + 'a,
    {
        let (claim, workers, slot) = (&self.claim, &*self.claim.workers, &*self.slot);
        reason.truncate(reason.floor_char_boundary(QUEUE_REASON_BYTES));
        Box::pin(async move {
            let reporter = slot.take(claim)?;
            let to = claim.entry_after(ending).ok_or(Error::Fenced)?;
            // Reasons must not take the room that pushes have left for the workers.
            let permit = if to.place == Place::Failed {
                claim.room.admit(reason.len(), true).await.map(Some)
            } else {
                Ok(None)
            };
            let reason = if matches!(permit, Err(Error::Refused(Refusal::NoSpace))) { "" } else { &reason };
            let body = move |tx: Tx<'a>| {
                let running = body.clone()(tx.clone());
                async move {
                    let value = running.await?;
                    tx.delete(workers.layout.running(claim.lease));
                    if let Some((line, position)) = to.position() {
                        tx.attach(|writes| workers.layout.attach_head(writes, line, position));
                    }
                    Ok::<_, Error>(value)
                }
            };
            let failure = Commit::of_failure(claim);
            let result = transact::run_with(&workers.store, body, |txn| {
                Box::pin(failure.run_with_ticket(txn, to, reason))
            })
            .await;
            if result.is_ok() {
                log_if_set_aside(to, reason);
            }
            drop(
                slot.report(reporter, if result.is_ok() { Ending::Committed } else { ending }, reason).await,
            );
            result
        })
    }
}
