//! The task that claims one job, holds it, and gives it back.
//!
//! It is a task of its own, so that a caller that is cancelled, hangs or is not polled keeps neither a lock nor a job.
//! It ends with its caller's claim or job, or with the embedded member, whose shutdown waits for it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::finder::{Candidates, Finder, Found};
use super::layout::{Entry, Place, claimed, nested};
use super::policy::{Policy, due};
use super::rescue::WORKER_DIED;
use super::room::Room;
use super::worker::{Worker, Workers};
use crate::client::coordination::clock::now;
use crate::client::coordination::lease::End;
use crate::client::coordination::singleton::NOTICE;
use crate::client::remote::retry::is_switchover;
use crate::client::txn::{Transaction, delete, put};
use crate::client::{Put, Refusal};
use crate::error::{Error, ErrorKind};
use crate::limits::{CALLER_RETRY_MAX, CALLER_TIMEOUT};

/// Time that a caller has to take a claimed job. After that its call counts as not polled, and the job goes to others.
const QUEUE_HANDOVER: Duration = Duration::from_millis(250);

/// What the claims of a handle need.
#[derive(Clone)]
pub(super) struct Claimer {
    pub(super) workers: Arc<Workers>,
    pub(super) finder: Arc<Finder>,
    pub(super) room: Arc<Room>,
    pub(super) policy: Policy,
}

/// The hold of a worker on a job.
#[derive(Clone)]
pub(super) struct Claim {
    pub(super) workers: Arc<Workers>,
    pub(super) room: Arc<Room>,
    pub(super) policy: Policy,
    /// The job as it was before the claim.
    pub(super) from: Entry,
    pub(super) token: i64,
    pub(super) lease: i64,
    pub(super) born: i64,
    pub(super) end: End,
    /// End of the time limit.
    pub(super) deadline: Option<Instant>,
    /// Cancelled when the task gives the job up.
    pub(super) lost: CancellationToken,
}

/// How a claim ends.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    /// The caller's transaction has completed or moved the job.
    Committed,
    /// No caller has seen the job.
    Unclaimed,
    Unreadable,
    Released,
    Postponed(Duration),
    /// With the caller's delay, if any.
    Failed(Option<Duration>),
    SetAside,
}

/// An ending, the reason of a failure or nothing, and the way back for the result.
type Report = (Ending, String, oneshot::Sender<Result<(), Error>>);

/// The right to end a claim. Dropping it counts as a failure of the job.
pub(super) struct Reporter(oneshot::Sender<Report>);

impl Reporter {
    /// Ends the claim, and waits for the store. Fails with [`Error::Fenced`] if the claim had ended before.
    pub(super) async fn report(self, ending: Ending, reason: &str) -> Result<(), Error> {
        let (confirm, confirmed) = oneshot::channel();
        drop(self.0.send((ending, reason.to_owned(), confirm)));
        confirmed.await.unwrap_or(Err(Error::Fenced))
    }

    pub(super) fn is_too_late(&self) -> bool {
        self.0.is_closed()
    }
}

/// A claimed job on its way to the caller, which accepts it by sending the other end of its [`Reporter`].
struct Offer {
    claim: Claim,
    value: Bytes,
    accept: oneshot::Sender<oneshot::Receiver<Report>>,
}

type Caller = oneshot::Sender<Result<Option<Offer>, Error>>;

impl Claimer {
    /// Claims a job, and returns it with its value. Returns `None` only if there is none and the caller does not wait.
    pub(super) async fn claim(&self, waits: bool) -> Result<Option<(Claim, Reporter, Bytes)>, Error> {
        let mut patience = QUEUE_HANDOVER;
        loop {
            let (caller, offered) = oneshot::channel();
            self.workers.tasks.places.spawn(Box::pin(self.clone().run(caller, waits, patience)));
            let Some(offer) = offered.await.map_err(|_| Error::Stopped)?? else { return Ok(None) };
            let (report, reported) = oneshot::channel();
            if offer.accept.send(reported).is_ok() {
                return Ok(Some((offer.claim, Reporter(report), offer.value)));
            }
            // A caller that is seldom polled still gets a job in the end.
            patience = patience.saturating_mul(2);
        }
    }

    async fn run(self, mut caller: Caller, waits: bool, patience: Duration) {
        let (worker, claim, value) = match self.acquire(&mut caller, waits).await {
            Ok(Some(acquired)) => acquired,
            other => return drop(caller.send(other.map(|_| None))),
        };
        let (accept, mut accepted) = oneshot::channel();
        drop(caller.send(Ok(Some(Offer { claim: claim.clone(), value, accept }))));
        let waited = self.workers.tasks.ending.run_until_cancelled(timeout(patience, &mut accepted)).await;
        accepted.close();
        match waited.and_then(|waited| waited.ok()?.ok()).or_else(|| accepted.try_recv().ok()) {
            Some(reported) => self.hold(worker, &claim, reported).await,
            None => drop(self.settle(worker, &claim, Ending::Unclaimed, "", false).await),
        }
    }

    async fn acquire(
        &self,
        caller: &mut Caller,
        waits: bool,
    ) -> Result<Option<(Worker, Claim, Bytes)>, Error> {
        let Self { workers, finder, policy, .. } = self;
        loop {
            let search = async {
                match finder.find(workers, *policy).await? {
                    Found::Jobs(candidates) => Ok(Some(candidates)),
                    Found::Nothing { .. } if waits => finder.wait(workers, *policy).await.map(Some),
                    Found::Nothing { .. } => Ok(None),
                }
            };
            let found = tokio::select! {
                biased;
                () = workers.tasks.ending.cancelled() => return Err(Error::Stopped),
                () = caller.closed() => None,
                found = search => found?,
            };
            let Some(candidates) = found else { return Ok(None) };
            if let Some(taken) = self.take(candidates).await? {
                return Ok(Some(taken));
            }
        }
    }

    /// Claims the first of the candidates that is still there. Returns `None` if the caller must try again.
    async fn take(&self, mut candidates: Candidates<'_>) -> Result<Option<(Worker, Claim, Bytes)>, Error> {
        let (workers, Workers { store, layout, .. }) = (&self.workers, &*self.workers);
        let mut worker = workers.take().await?;
        let mut txn =
            workers.when_holds(worker.id, worker.born, 0).then(layout.claim(&candidates.entries, worker.id));
        txn = candidates.raise_heads.drain(..).fold(txn, Transaction::then);
        if worker.born == 0 {
            // Together with the claim, so that workers without a job cannot take the last room of a prefix.
            txn = txn.then(Put { lease: worker.id, ..put(layout.worker(worker.id), "") });
        }
        let answer = match workers.write(store, txn).await {
            Ok(answer) if answer.value.succeeded => answer,
            Ok(_) => return Ok(None),
            Err(error) => {
                match error.kind() {
                    ErrorKind::LimitExceeded | ErrorKind::Refused(Refusal::NoSpace) => workers.keep(worker),
                    ErrorKind::OutcomeUnknown => self.undo(worker, candidates).await,
                    _ => {}
                }
                return Err(error);
            }
        };
        let (token, taken) = (answer.header.revision, claimed(nested(answer.value)?, &candidates.entries)?);
        if worker.born == 0 {
            worker.born = token;
        }
        self.finder.record(&candidates, taken.as_ref().map(|(position, ..)| *position));
        let Some((_, from, value)) = taken else {
            workers.keep(worker);
            return Ok(None);
        };
        let claim = self.claim_of(&worker, from, token);
        Ok(Some((worker, claim, value.unwrap_or_default())))
    }

    fn claim_of(&self, worker: &Worker, from: Entry, token: i64) -> Claim {
        let deadline = self.policy.time_limit.and_then(|limit| Instant::now().checked_add(limit));
        let (workers, end, lost) = (self.workers.clone(), worker.end.clone(), CancellationToken::new());
        let (room, policy) = (self.room.clone(), self.policy);
        Claim { workers, room, policy, from, token, lease: worker.id, born: worker.born, end, deadline, lost }
    }

    /// Gives back the job of a claim whose answer was lost. Otherwise the end of the worker would count as its failure.
    async fn undo(&self, worker: Worker, candidates: Candidates<'_>) {
        let (Workers { store, layout, .. }, tried) = (&*self.workers, candidates.entries.clone());
        drop(candidates);
        if let Ok(Some(pair)) = store.get(layout.running(worker.id)).await
            && let Some(running) = layout.entry(&pair)
            && let Some(from) = tried
                .into_iter()
                .find(|entry| entry.ticket.claimed().to_string() == running.ticket.to_string())
        {
            let claim = self.claim_of(&worker, from, pair.mod_revision);
            drop(self.settle(worker, &claim, Ending::Unclaimed, "", true).await);
        }
    }

    /// Holds a job until the caller ends the claim, or until the job must be taken from the caller.
    async fn hold(&self, worker: Worker, claim: &Claim, mut reported: oneshot::Receiver<Report>) {
        let Workers { store, tasks, .. } = &*self.workers;
        let stopped = async {
            if tasks.ending.run_until_cancelled(store.fence_lost()).await.is_none()
                && !claim.policy.drain.is_zero()
            {
                let _ = timeout(claim.policy.drain, store.fence_lost()).await;
            }
        };
        // The report is `None` while the caller still has the job, and an error if it has dropped it.
        let (report, otherwise) = tokio::select! {
            biased;
            () = stopped => {
                claim.lost.cancel();
                (timeout(NOTICE, &mut reported).await.ok(), Ending::Released)
            }
            report = &mut reported => (Some(report), Ending::Failed(None)),
            () = claim.expired() => {
                tracing::info!(job = claim.from.ticket.id(), "a job has reached its time limit, or lost its lease");
                (None, Ending::Failed(None))
            }
        };
        drop(reported);
        if let Some(Ok((ending, reason, confirm))) = report {
            drop(confirm.send(self.settle(worker, claim, ending, &reason, false).await));
        } else {
            // These fit into the padding of a ticket.
            let reason = match (claim.end.has_come(), claim.has_expired()) {
                (true, _) => WORKER_DIED,
                (false, true) => "time limit",
                (false, false) => "not completed",
            };
            claim.lost.cancel();
            drop(self.settle(worker, claim, otherwise, reason, report.is_none()).await);
        }
    }

    /// Moves the job to its next place. If that fails, the worker is dropped, and other workers rescue the job.
    ///
    /// `ends_worker` is needed while a completion may run: it takes a living worker as proof that no other had the job.
    async fn settle(
        &self,
        worker: Worker,
        claim: &Claim,
        ending: Ending,
        reason: &str,
        ends_worker: bool,
    ) -> Result<(), Error> {
        let (workers, Workers { layout, .. }) = (&self.workers, &*self.workers);
        let Some(to) = claim.entry_after(ending) else {
            workers.keep(worker);
            return Ok(());
        };
        let moved = |reason: &str| {
            let txn = layout.move_job(&layout.running(claim.lease), claim.token, to, reason);
            if ends_worker { txn.then(delete(layout.worker(claim.lease))) } else { txn }
        };
        let (began, mut doubt) = (Instant::now(), None);
        loop {
            let error = match workers.write_with_reason(&workers.unfenced, moved, reason).await {
                Ok(answer) if answer.value.succeeded => break,
                Ok(_) => Error::Fenced,
                Err(error) => error,
            };
            if !may_repeat(&error) || began.elapsed() >= CALLER_TIMEOUT {
                return Err(doubt.unwrap_or(error));
            }
            doubt = doubt.or(Some(error).filter(Error::is_outcome_unknown));
            sleep(CALLER_RETRY_MAX).await;
        }
        log_if_set_aside(to, reason);
        if !ends_worker {
            workers.keep(worker);
        }
        Ok(())
    }
}

impl Claim {
    /// Returns where the job goes after an ending, or `None` if the caller has seen to that.
    pub(super) fn entry_after(&self, ending: Ending) -> Option<Entry> {
        let (from, ticket) = (self.from, self.from.ticket.claimed());
        // A job that a caller has got is no longer unreadable.
        let place = if from.place == Place::Unreadable { Place::Waiting } else { from.place };
        Some(match ending {
            Ending::Committed => return None,
            Ending::Unclaimed => from,
            Ending::Unreadable => Entry { place: Place::Unreadable, ..from },
            Ending::Released => Entry { place, ticket: ticket.released() },
            Ending::Postponed(delay) => {
                Entry { place: Place::Delayed(due(now(), delay)), ticket: ticket.released() }
            }
            Ending::Failed(delay) => self.policy.after_failure(Entry { place, ticket }, delay, now()),
            Ending::SetAside => Entry::failed(ticket, now()),
        })
    }

    /// Returns whether the lease or the time limit has ended, also if the runtime was blocked.
    pub(super) fn has_expired(&self) -> bool {
        self.end.has_come() || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    async fn expired(&self) {
        tokio::select! {
            () = self.end.clone().wait() => {}
            Some(()) = futures::future::OptionFuture::from(self.deadline.map(sleep_until)) => {}
        }
    }
}

pub(super) fn log_if_set_aside(Entry { place, ticket }: Entry, reason: &str) {
    if place == Place::Failed {
        tracing::warn!(
            job = ticket.id(),
            attempts = ticket.attempts,
            reason,
            "a job has failed, and is set aside"
        );
    }
}

/// Returns whether it is worth sending a write again that depends on a claim.
pub(super) fn may_repeat(error: &Error) -> bool {
    *error != Error::Stopped && (error.is_retryable() || error.is_outcome_unknown() || is_switchover(error))
}
