//! The queues of locks and elections ([`crate::mvcc::queue`]), for clients that make one call and wait.
//!
//! Each waiting call has a task. The task joins the queue, watches the key before its own and its own key,
//! and returns when its key is the first. The client may disconnect at any moment, even while the key is
//! being written. The task then deletes the key, because a lease that lives on would otherwise block the
//! queue with a key that no client knows. It does the same when this member stops.
//!
//! Calls with the same lease share one key: a client repeats a call that has timed out, and either call may run
//! first. So that no task deletes a key that another call was told it holds:
//!
//! * a task that finds the key adopts it by writing it again, before it answers;
//! * only the task that created the key deletes it, and only while the key is unchanged.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Code;

use super::wire::{convert, texts};
use crate::audit::{Action, Audit, Operation, Subject};
use crate::budget::{Pool, Share, Slot};
use crate::dismissal::{Dismissal, Ending};
use crate::error::{Error, Reason};
use crate::limits;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Compare, Operand, Outcome, Put, Request, Txn, TxnOp, TxnResult};
use crate::mvcc::queue::{Joined, Place, Standing, is_created_at};
use crate::mvcc::{WatchOptions, WatchedKeys};
use crate::raft::Gate;
use crate::raft::partial::whole;
use crate::transport::Failure;
use crate::watch::{Create, Hub, Update};

/// Ids of a waiting call's two watchers.
const MINE: i64 = 1;
const BEFORE: i64 = 2;
/// Pause before a request is repeated that the store could not answer.
const AGAIN: Duration = Duration::from_millis(100);

/// All calls that wait in queues through this member.
pub(super) struct Queues {
    store: Gate,
    hub: Hub,
    dismissal: Dismissal,
    audit: Option<Audit>,
    waiting: Pool,
    tasks: TaskTracker,
}

/// The client of a call, which the call's task may outlive.
pub(super) struct Requester {
    pub(super) share: Share,
    pub(super) user: String,
    pub(super) address: String,
}

/// Revision and term of a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct At {
    pub(super) revision: i64,
    pub(super) term: u64,
}

/// The first place in a queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct OwnedKey {
    /// Create revision of the key.
    pub(super) created: i64,
    /// When the key joined.
    pub(super) joined: At,
    /// When the key was seen to be the first.
    pub(super) first: At,
}

impl Queues {
    pub(super) fn new(store: Gate, hub: Hub, dismissal: Dismissal, audit: Option<Audit>) -> Self {
        Self {
            store,
            hub,
            dismissal,
            audit,
            waiting: Pool::giving(limits::QUEUED_CALLS),
            tasks: TaskTracker::new(),
        }
    }

    /// Joins the queue and returns once the key is the first. A campaign writes `value`; a lock has none and
    /// leaves an existing value unchanged. If the caller drops this future, a key that only this call has written
    /// is deleted.
    pub(super) async fn acquire(
        &self,
        requester: Requester,
        by: Principal,
        place: Place,
        value: Option<Bytes>,
    ) -> Result<OwnedKey, Failure> {
        let slot = self.enter(&requester.share)?;
        let (reply, answer) = oneshot::channel();
        let (accepted, is_accepted) = oneshot::channel();
        let waiter = Waiter {
            store: self.store.clone(),
            hub: self.hub.clone(),
            requester,
            audit: self.audit.clone(),
            stopping: self.dismissal.token(),
            starved: self.dismissal.token_for(Ending::Watches),
            dismissal: self.dismissal.clone(),
            place,
        };
        self.tasks.spawn(async move {
            waiter.run(by, value, reply, is_accepted).await;
            drop(slot);
        });
        let held = answer.await.map_err(|_| Failure::from(texts::STOPPED))??;
        // From here on, the caller owns the key.
        let _ = accepted.send(());
        Ok(held)
    }

    /// Reserves room for one more waiting call of a client.
    pub(super) fn enter(&self, share: &Share) -> Result<Slot, Failure> {
        Ok(self.waiting.take(share.asker()).ok_or(texts::TOO_MANY_REQUESTS)?)
    }

    /// Waits until every call has left its queue, or `limit` has passed. Called when the member stops, which
    /// ends the waits.
    pub(super) async fn drained(&self, limit: Duration) {
        self.tasks.close();
        let _ = tokio::time::timeout(limit, self.tasks.wait()).await;
    }
}

/// The task of one waiting call.
struct Waiter {
    store: Gate,
    hub: Hub,
    requester: Requester,
    audit: Option<Audit>,
    /// Cancelled when the member stops, or dismisses its clients.
    stopping: CancellationToken,
    /// Also cancelled when the member gets no entries.
    starved: CancellationToken,
    dismissal: Dismissal,
    place: Place,
}

impl Waiter {
    /// Sends the result on `reply`. `accepted` resolves when the caller has taken it, and fails if the caller
    /// is gone.
    async fn run(
        self,
        by: Principal,
        value: Option<Bytes>,
        reply: oneshot::Sender<Result<OwnedKey, Failure>>,
        mut accepted: oneshot::Receiver<()>,
    ) {
        let (joined, at) = match self.join(&by, value.as_ref(), || reply.is_closed()).await {
            Ok(joined) => joined,
            Err(failure) => {
                // The caller may be gone.
                let _ = reply.send(Err(failure));
                return;
            }
        };
        let (created, is_adopted) = (joined.created, joined.found.is_some());
        let result = tokio::select! {
            biased;
            () = self.starved.cancelled() => Err(texts::STOPPED.into()),
            // Resolves only if the caller is gone, so no client sees this error.
            _ = &mut accepted => Err(Failure::new(Code::Cancelled, "context canceled")),
            held = self.wait(&joined, at, value.is_some()) => held,
        };
        if is_adopted {
            let _ = reply.send(result);
            return;
        }
        let is_held = result.is_ok();
        // Before the caller sees the failure: it may join again at once, with the same key.
        let has_left = !is_held && self.try_leave(created).await;
        let is_delivered = reply.send(result).is_ok();
        if (is_held && is_delivered && accepted.await.is_ok()) || has_left {
            return;
        }
        self.leave(created).await;
    }

    /// Creates the key, or adopts the one that exists. Also returns when it created or found the key, as etcd does.
    async fn join(
        &self,
        by: &Principal,
        value: Option<&Bytes>,
        is_caller_gone: impl Fn() -> bool,
    ) -> Result<(Joined, At), Failure> {
        loop {
            let join = self.place.join(value.cloned().unwrap_or_default());
            let (result, at) = transact(&self.store, Some(&self.requester.share), by.clone(), join).await?;
            let joined = self.place.joined(&result).ok_or_else(convert::unexpected)?;
            let Some(found) = &joined.found else { return Ok((joined, at)) };
            // A late campaign must not replace the value that its repetition has proclaimed since.
            if is_caller_gone() || self.stopping.is_cancelled() {
                return Err(texts::STOPPED.into());
            }
            let adopt = adopt(&self.place, joined.created, value.filter(|value| *value != found).cloned());
            let (result, _) = transact(&self.store, Some(&self.requester.share), by.clone(), adopt).await?;
            // Otherwise the key's creator has just deleted it.
            if result.succeeded {
                return Ok((joined, at));
            }
        }
    }

    async fn wait(&self, joined: &Joined, at: At, is_campaign: bool) -> Result<OwnedKey, Failure> {
        let Joined { created, is_first, .. } = *joined;
        // etcd's Election service has no text of its own for this case.
        let gone = if is_campaign {
            without_code(texts::LEASE_NOT_FOUND.into())
        } else {
            texts::LOCK_SESSION_EXPIRED.into()
        };
        let mut held = OwnedKey { created, joined: at, first: at };
        if is_first {
            return Ok(held);
        }
        if self.store.position().revision < created {
            // The write was answered before this member applied it, so the key would seem to be gone.
            self.store.barrier().await.map_err(|error| failed(&error))?;
        }
        loop {
            let (standing, revision) = self.look(created).await?;
            match standing {
                Standing::Gone => return Err(gone),
                // The key before may have been deleted in the middle of the queue.
                Standing::Behind(before) => self.deletion(&before, revision + 1).await?,
                Standing::First => {
                    // This member may lag, and the key may have been deleted.
                    self.store.barrier().await.map_err(|error| failed(&error))?;
                    let (standing, revision) = self.look(created).await?;
                    if standing == Standing::First {
                        held.first = At { revision, term: 0 };
                        return Ok(held);
                    }
                }
            }
        }
    }

    /// Returns the key's position in the queue as this member knows it, and the revision.
    async fn look(&self, created: i64) -> Result<(Standing, i64), Failure> {
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        loop {
            match whole(|| self.store.read_txn(self.place.look(created), None)).await {
                Ok(result) => {
                    let standing = self.place.standing(created, &result).ok_or_else(convert::unexpected)?;
                    return Ok((standing, result.revision));
                }
                // A snapshot is being installed.
                Err(Error::NotServing(_)) if Instant::now() < deadline => tokio::time::sleep(AGAIN).await,
                Err(error) => return Err(failed(&error)),
            }
        }
    }

    /// Returns when the key before or the own key was deleted, or when the watchers cannot tell.
    async fn deletion(&self, before: &Bytes, from: i64) -> Result<(), Failure> {
        let Some(mut session) = self.hub.open_for(&self.requester.share) else {
            return Err(texts::STOPPED.into());
        };
        for (watch_id, key) in [(MINE, self.place.key()), (BEFORE, before)] {
            session.create(Create {
                keys: WatchedKeys::new(key, b""),
                watch_id,
                start_revision: from,
                options: WatchOptions::default().with(WatchOptions::NO_PUT, true),
            });
        }
        loop {
            match session.next().await {
                Ok(Update::Created { .. } | Update::Progress { .. }) => {}
                Ok(Update::Refused { .. }) => return Err(texts::TOO_MANY_REQUESTS.into()),
                Ok(_) => return Ok(()),
                Err(_) => return Err(texts::STOPPED.into()),
            }
        }
    }

    /// Tries to delete the key that this task created. Returns whether it is certainly gone or adopted.
    async fn try_leave(&self, created: i64) -> bool {
        let limit = if self.stopping.is_cancelled() { limits::STOP_STEP } else { limits::REQUEST_TIMEOUT };
        // With the member's own permission and turn: it undoes its own write, whatever the client may do by now.
        let left = transact(&self.store, None, Principal::member(), withdraw(&self.place, created));
        let left = tokio::time::timeout(limit, left).await.unwrap_or_else(|_| Err(texts::TIMED_OUT.into()));
        match &left {
            Ok((result, at)) if result.succeeded => self.log_withdrawal(Ok(Some(at.revision))),
            Err(failure) if failure.reason == Reason::TimedOut => self.log_withdrawal(Err(&failure.text)),
            // Nothing was deleted.
            Ok(_) | Err(_) => {}
        }
        left.is_ok()
    }

    fn log_withdrawal(&self, result: Result<Option<i64>, &str>) {
        let Some(audit) = &self.audit else { return };
        let mut subject = Subject::default();
        subject.add(Operation::Delete, self.place.key(), &Bytes::new());
        let Requester { user, address, .. } = &self.requester;
        audit.log(Action { user, address, method: "Withdraw", result }, &subject);
    }

    /// Deletes the key, with retries for up to [`limits::QUEUE_LEAVE_TIMEOUT`]. A member that is cut off does so when it
    /// returns, because the client may keep the lease alive through another one.
    async fn leave(&self, created: i64) {
        let mut deadline = Instant::now() + limits::QUEUE_LEAVE_TIMEOUT;
        while !self.try_leave(created).await {
            if self.dismissal.is_cut_off() {
                self.stopping.run_until_cancelled(self.dismissal.linked()).await;
                deadline = Instant::now() + limits::QUEUE_LEAVE_TIMEOUT;
            }
            if self.stopping.is_cancelled() || Instant::now() >= deadline {
                let key = String::from_utf8_lossy(self.place.key());
                tracing::warn!(
                    %key,
                    "the client is gone, but its key could not be deleted; delete it or revoke its lease"
                );
                return;
            }
            tokio::time::sleep(AGAIN).await;
        }
    }
}

/// Returns the transaction that writes the key created at `created` again, with a new `value` or its present one.
fn adopt(place: &Place, created: i64, value: Option<Bytes>) -> Txn {
    let put = Put {
        key: place.key().clone(),
        ignore_value: value.is_none(),
        value: value.unwrap_or_default(),
        lease: place.lease(),
        ..Put::default()
    };
    Txn {
        compares: vec![is_created_at(place.key(), created)],
        success: vec![TxnOp::Put(put)],
        failure: Vec::new(),
    }
}

/// Returns the transaction that deletes the key created at `created`, unless it was written again.
fn withdraw(place: &Place, created: i64) -> Txn {
    let is_unchanged = Compare { operand: Operand::Mod(created), ..is_created_at(place.key(), created) };
    let mut txn = place.leave(created);
    txn.compares.push(is_unchanged);
    txn
}

/// Proposes a transaction in the turn of `share`. The permission of `by` is checked again when it is applied.
pub(super) async fn transact(
    store: &Gate,
    share: Option<&Share>,
    by: Principal,
    txn: Txn,
) -> Result<(TxnResult, At), Failure> {
    let request = Request::of(by, Command::Txn(txn));
    let written = async { store.write(request, share).await?.whole().await };
    let (reply, term) = written.await.map_err(|error| failed(&error))?;
    match reply.outcome {
        Outcome::Txn(result) => Ok((result, At { revision: reply.revision, term })),
        _ => Err(convert::unexpected()),
    }
}

/// Converts an error as etcd's Lock and Election services do: with the text of the KV or Lease service behind
/// them, but without its code. Only "server stopped" keeps its code, so that the client tries another member.
pub(super) fn failed(error: &Error) -> Failure {
    let failure = texts::failure(error);
    // etcd has no limits of prefixes, so there is no code of its to keep.
    if matches!(error, Error::LimitExceeded(_)) { failure } else { without_code(failure) }
}

/// Removes the code of a failure; see [`failed`].
pub(super) fn without_code(failure: Failure) -> Failure {
    if failure.reason == Reason::Stopped { failure } else { Failure { code: Code::Unknown, ..failure } }
}
