//! A place in a queue of keys ([`crate::mvcc::queue`]), attached to a lease that the client renews. Locks and
//! leadership use it.
//!
//! The client takes and watches its place through [`Client`] only. So this works over the network, in this
//! process and against etcd, and shares its queues with etcd's own clients. The place does not depend on one
//! member: if a member fails, the client continues to wait through another one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::guard::HoldPeriod;
use crate::client::keys::keyspace;
use crate::client::remote::retry;
use crate::client::{Client, KeptLease, Watch, Watched, Watcher};
use crate::error::Error;
use crate::mvcc::command::{Compare, Outcome, Refusal, TxnResult};
use crate::mvcc::queue::{self, Joined, Place, Standing};

/// Pause after a failed call. By then the client has tried every endpoint.
const RETRY: Duration = Duration::from_millis(100);

/// How a client takes and holds its place.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Only if it is the first at once.
    AtOnce,
    /// After those before it.
    InTurn,
    /// The same, but the place is lost when its key is written again, as by a restore.
    InTurnUnchanged,
}

/// The first place in a queue. Dropping it releases the place in the background.
pub(crate) struct HeldKey {
    client: Arc<dyn Client>,
    place: Place,
    created: i64,
    period: HoldPeriod,
    /// Task that detects the loss of the key or the lease.
    monitor: AbortHandle,
    /// `None` once the place is released.
    lease: Option<KeptLease>,
}

/// A place in a queue before it is the first. Dropping it releases the place in the background.
struct QueuedKey {
    client: Arc<dyn Client>,
    place: Place,
    claim: Claim,
    lease: Option<KeptLease>,
}

impl Drop for QueuedKey {
    fn drop(&mut self) {
        revoke_in_background(self.lease.take());
    }
}

/// Revokes a lease in the background, which deletes the key. Outside a runtime the lease expires later
/// instead.
pub(crate) fn revoke_in_background(lease: Option<KeptLease>) {
    let (Some(lease), Ok(runtime)) = (lease, tokio::runtime::Handle::try_current()) else { return };
    runtime.spawn(async move {
        let id = lease.id();
        if let Err(error) = lease.revoke().await {
            tracing::debug!(%error, lease = id, "lease revocation failed; the lease will expire");
        }
    });
}

fn lease_lost() -> Error {
    Refusal::LeaseNotFound.into()
}

fn result_mismatch(result: &TxnResult) -> Error {
    let count = result.outcomes.len();
    Error::OutcomeUnknown(format!("the {count} results of the store do not match the transaction"))
}

impl HeldKey {
    /// Joins the queue of `name` with a new lease, and waits until the place is the first. Leaves the queue
    /// and returns `None` if `give_up` completes before that, or if `claim` does not allow a wait.
    pub(crate) async fn acquire(
        client: Arc<dyn Client>,
        name: &[u8],
        value: Bytes,
        ttl: Duration,
        claim: Claim,
        give_up: impl Future<Output = ()>,
    ) -> Result<Option<Self>, Error> {
        // A task that has lost its fence can still give up this place.
        let lease = KeptLease::grant_shared(keyspace::bare(&client).clone(), ttl).await?;
        let place = Place::new(name, lease.id());
        let mut waiting = QueuedKey { client, place, claim, lease: Some(lease) };
        let taken = tokio::select! {
            taken = waiting.take(value) => taken?,
            () = give_up => None,
        };
        let Some(created) = taken else {
            if let Some(lease) = waiting.lease.take() {
                lease.revoke().await?;
            }
            return Ok(None);
        };
        // The lease may have expired before the answer arrived.
        match waiting.lease.take() {
            Some(lease) if !lease.is_lost() => Ok(Some(Self::hold(&waiting, lease, created))),
            _ => Err(lease_lost()),
        }
    }

    fn hold(waiting: &QueuedKey, lease: KeptLease, created: i64) -> Self {
        let (client, place) = (waiting.client.clone(), waiting.place.clone());
        let (lost_sender, is_gone) = watch::channel(false);
        let (monitor_client, monitored) = (client.clone(), place.clone());
        let (lease_lost, claim) = (lease.end().wait(), waiting.claim);
        let monitor = tokio::spawn(async move {
            tokio::select! {
                () = lease_lost => {}
                () = wait_until_gone(&*monitor_client, &monitored, created, claim) => {}
            }
            lost_sender.send_replace(true);
        });
        let period = HoldPeriod { lease: lease.end(), is_gone };
        Self { client, place, created, period, monitor: monitor.abort_handle(), lease: Some(lease) }
    }

    pub(crate) fn key(&self) -> &Bytes {
        self.place.key()
    }

    pub(crate) fn token(&self) -> i64 {
        self.created
    }

    pub(crate) fn lease(&self) -> i64 {
        self.place.lease()
    }

    pub(crate) fn is_held(&self) -> Compare {
        // A restore can bring the key back. No key was created at a negative revision.
        queue::is_created_at(self.key(), if self.is_lost() { -1 } else { self.created })
    }

    pub(crate) fn period(&self) -> HoldPeriod {
        self.period.clone()
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.period.is_over()
    }

    pub(crate) async fn lost(&self) {
        self.period().over().await;
    }

    /// Replaces the value of the key, if the place is still held. Returns the revision.
    pub(crate) async fn rewrite(&self, value: Bytes) -> Result<i64, Error> {
        let answer = self.client.txn(self.place.rewrite(self.created, value)).await?;
        if answer.value.succeeded { Ok(answer.header.revision) } else { Err(lease_lost()) }
    }

    /// Releases the place, and waits until the cluster has confirmed it.
    pub(crate) async fn release(mut self) -> Result<(), Error> {
        self.monitor.abort();
        match self.lease.take() {
            Some(lease) => lease.revoke().await,
            None => Ok(()),
        }
    }
}

impl Drop for HeldKey {
    fn drop(&mut self) {
        self.monitor.abort();
        revoke_in_background(self.lease.take());
    }
}

impl QueuedKey {
    fn is_lost(&self) -> bool {
        self.lease.as_ref().is_none_or(KeptLease::is_lost)
    }

    /// Joins the queue and, if the claim allows it, waits until the place is the first. Returns the create
    /// revision of the key, or `None` if the place is not the first.
    async fn take(&self, value: Bytes) -> Result<Option<i64>, Error> {
        let Joined { created, is_first, .. } = self.join(value).await?;
        if is_first {
            return Ok(Some(created));
        }
        if self.claim == Claim::AtOnce {
            return Ok(None);
        }
        self.wait(created).await?;
        Ok(Some(created))
    }

    /// Joins the queue. An attempt with an unknown outcome can be repeated: the transaction finds the key of
    /// an earlier attempt.
    async fn join(&self, value: Bytes) -> Result<Joined, Error> {
        loop {
            let error = match self.client.txn(self.place.join(value.clone())).await {
                Ok(answer) => {
                    return self.place.joined(&answer.value).ok_or_else(|| result_mismatch(&answer.value));
                }
                Err(error) => error,
            };
            self.pause(error).await?;
        }
    }

    /// Waits until the key with the create revision `created` is the first.
    async fn wait(&self, created: i64) -> Result<(), Error> {
        loop {
            let answer = match self.client.txn(self.place.look(created)).await {
                Ok(answer) => answer,
                Err(error) => {
                    self.pause(error).await?;
                    continue;
                }
            };
            let standing = standing(&self.place, created, self.claim, &answer.value);
            match standing.ok_or_else(|| result_mismatch(&answer.value))? {
                Standing::Gone => return Err(lease_lost()),
                Standing::First => return Ok(()),
                Standing::Behind(before) => {
                    self.wait_for_deletion(before, answer.header.revision + 1).await?;
                }
            }
        }
    }

    /// Waits until the previous key or the own key is deleted, or until the watcher can no longer tell.
    async fn wait_for_deletion(&self, before: Bytes, from: i64) -> Result<(), Error> {
        let (mut before, mut own) = (
            watch_end(&*self.client, &before, from, self.claim),
            watch_end(&*self.client, self.place.key(), from, self.claim),
        );
        let lost = self.lease.as_ref().map(|lease| lease.end().wait());
        let lost = async {
            match lost {
                Some(lost) => lost.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = lost => Err(lease_lost()),
            () = next_end(&mut before) => Ok(()),
            () = next_end(&mut own) => Ok(()),
        }
    }

    /// Pauses after a failed call. Returns an error if a retry cannot help or the lease is lost.
    async fn pause(&self, error: Error) -> Result<(), Error> {
        let may_pass = error != Error::Stopped
            && (error.is_retryable() || error.is_outcome_unknown() || retry::is_switchover(&error));
        if !may_pass || self.is_lost() {
            return Err(if may_pass { lease_lost() } else { error });
        }
        tracing::debug!(%error, "queue request failed; retrying");
        tokio::time::sleep(RETRY).await;
        Ok(())
    }
}

/// Interprets the result of [`Place::look`].
fn standing(place: &Place, created: i64, claim: Claim, result: &TxnResult) -> Option<Standing> {
    let Outcome::Range(own) = result.outcomes.first()? else { return None };
    if claim == Claim::InTurnUnchanged && own.kvs.iter().any(|own| own.mod_revision != created) {
        return Some(Standing::Gone);
    }
    place.standing(created, result)
}

/// Watches for the changes of a key that end a claim.
fn watch_end(client: &dyn Client, key: &Bytes, start_revision: i64, claim: Claim) -> Watcher {
    let no_put = claim != Claim::InTurnUnchanged;
    client.watch(Watch { key: key.clone(), start_revision, no_put, ..Watch::default() })
}

/// Waits for the next event, or until the watcher ends.
async fn next_end(watcher: &mut Watcher) {
    while let Some(Ok(Watched::Began(_) | Watched::Progress(_))) = watcher.next().await {}
}

/// Waits until the place with the create revision `created` is gone.
async fn wait_until_gone(client: &dyn Client, place: &Place, created: i64, claim: Claim) {
    loop {
        if let Ok(answer) = client.txn(place.look(created)).await {
            if standing(place, created, claim, &answer.value) == Some(Standing::Gone) {
                return;
            }
            next_end(&mut watch_end(client, place.key(), answer.header.revision + 1, claim)).await;
        } else {
            tokio::time::sleep(RETRY).await;
        }
    }
}
