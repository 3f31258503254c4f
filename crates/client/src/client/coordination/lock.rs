//! Distributed lock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::queue::{Claim, HeldKey};
use crate::client::Client;
use crate::error::Error;
use crate::mvcc::command::Compare;

/// A distributed lock. It is held until it is unlocked, dropped or lost.
///
/// The lock is attached to a lease, which the client renews while it holds the lock. If the client hangs or
/// is disconnected for longer than the lease lives, it loses the lock, possibly without noticing at once.
/// Therefore:
///
/// * Stop the work when [`Lock::lost`] returns.
/// * Add the condition [`Lock::is_held`] to transactions in the same cluster.
/// * Send the fencing token ([`Lock::token`]) to any other system that can refuse a token lower than one it
///   has seen.
///
/// Waiting clients get the lock in the order of their requests. The keys are those of etcd's locks, so
/// `etcdctl lock` and etcd's clients compete for the same locks.
///
/// **Keep the name apart from data.** The queue is every key below `NAME/`, so a lock named `jobs` waits for ever beside
/// the key `jobs/7`. Use a name such as `locks/jobs`, or [`Kv::singleton`](crate::client::Kv::singleton), which has keys of its own.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use std::time::Duration;
/// use setstone::client::{Lock, Options, Remote};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let lock = Lock::acquire(store, "migrations", Duration::from_secs(10)).await?;
/// tokio::select! {
///     () = lock.lost() => eprintln!("lost the lock: another client may hold it now"),
///     () = async { /* the work that needs the lock */ } => lock.unlock().await?,
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a lock is released when it is dropped"]
pub struct Lock(HeldKey);

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lock").field("key", self.key()).field("token", &self.token()).finish_non_exhaustive()
    }
}

impl Lock {
    /// Waits until the client holds the lock. Dropping the future cancels the wait.
    ///
    /// `ttl` is the time for which the lock stays held after this program has died. It is rounded up to
    /// seconds, and the cluster may raise it. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// Those of [`Client::grant`] and [`Client::txn`]. [`crate::mvcc::command::Refusal::LeaseNotFound`] if
    /// the client lost its place in the queue because it could not reach the cluster for too long.
    pub async fn acquire(
        client: impl Client + 'static,
        name: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Self, Error> {
        let held = Self::acquire_unless(client, name, ttl, std::future::pending()).await?;
        held.ok_or(Error::Stopped)
    }

    /// Waits for the lock like [`Lock::acquire`], but at most until `give_up` completes. The client then
    /// leaves the queue, and the result is `None`.
    ///
    /// # Errors
    /// Those of [`Lock::acquire`].
    pub async fn acquire_unless(
        client: impl Client + 'static,
        name: impl AsRef<[u8]>,
        ttl: Duration,
        give_up: impl Future<Output = ()>,
    ) -> Result<Option<Self>, Error> {
        let held =
            HeldKey::acquire(Arc::new(client), name.as_ref(), Bytes::new(), ttl, Claim::InTurn, give_up);
        Ok(held.await?.map(Self))
    }

    /// Takes the lock if no other client holds it or waits for it. Otherwise returns `None`.
    ///
    /// # Errors
    /// Those of [`Lock::acquire`].
    pub async fn try_acquire(
        client: impl Client + 'static,
        name: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Option<Self>, Error> {
        let never = std::future::pending();
        let held = HeldKey::acquire(Arc::new(client), name.as_ref(), Bytes::new(), ttl, Claim::AtOnce, never);
        Ok(held.await?.map(Self))
    }

    /// Returns the key that exists while the lock is held.
    pub fn key(&self) -> &Bytes {
        self.0.key()
    }

    /// Returns the ID of the lease that the lock is attached to. The client renews it.
    pub fn lease(&self) -> i64 {
        self.0.lease()
    }

    /// Returns the fencing token. It is higher than the tokens of all earlier holders: it is the create
    /// revision of the key.
    pub fn token(&self) -> i64 {
        self.0.token()
    }

    /// Returns the condition that the lock is still held, for a transaction that must not run otherwise.
    /// Call it for each transaction: a condition from before the loss holds again after a restore of that time.
    pub fn is_held(&self) -> Compare {
        self.0.is_held()
    }

    /// Returns whether the lock is lost, in the sense of [`Lock::lost`].
    pub fn is_lost(&self) -> bool {
        self.0.is_lost()
    }

    /// Waits until the lock is lost or may be lost: its lease expired or was not renewed in time, or its key
    /// was deleted.
    pub async fn lost(&self) {
        self.0.lost().await;
    }

    /// Releases the lock, and waits until the cluster has confirmed it.
    ///
    /// # Errors
    /// Those of [`Client::revoke`]. "Lease not found" means that the lock was lost before. If the call fails,
    /// the lock is released when its lease expires.
    pub async fn unlock(self) -> Result<(), Error> {
        self.0.release().await
    }
}
