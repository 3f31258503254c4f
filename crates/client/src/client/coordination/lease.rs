//! A lease that the client renews in the background, for locks, registrations and elections: anything that
//! must not outlast the program.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::clock::whole_seconds;
use crate::client::Client;
use crate::client::remote::retry;
use crate::error::Error;
use crate::limits::CALLER_TIMEOUT;

/// Pause after a failed renewal. By then the client has tried every endpoint.
const RETRY: Duration = Duration::from_millis(100);
/// A renewal without an answer is followed by another one after this part of the time to live.
const ATTEMPTS_PER_TTL: u32 = 10;

/// A lease that is renewed in the background until it is dropped, revoked or lost.
///
/// To attach a key to the lease, write the key with the lease's ID. The cluster deletes the key when the
/// lease ends.
///
/// Dropping the value only stops the renewal. The keys stay until the lease expires, as if the program had
/// died. [`KeptLease::revoke`] deletes them at once.
///
/// If a member does not answer for a tenth of the time to live, the client asks the next one. The client's
/// clock may stop while its machine is suspended; only fencing protects your data then.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use std::time::Duration;
/// use setstone::client::{Client, KeptLease, Options, Put, Remote};
///
/// # async fn example() -> Result<(), setstone::Error> {
/// let store = Remote::new("127.0.0.1:2379", &Options::default())?;
/// let lease = KeptLease::grant(store.clone(), Duration::from_secs(10)).await?;
/// let (key, value) = ("services/a".into(), "10.0.0.7".into());
/// store.put(Put { key, value, lease: lease.id(), ..Put::default() }).await?;
/// tokio::select! {
///     () = lease.lost() => eprintln!("lost the lease: this service may no longer be registered"),
///     () = async { /* serve */ } => lease.revoke().await?,
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a lease is no longer renewed when it is dropped"]
pub struct KeptLease {
    id: i64,
    ttl: Duration,
    client: Arc<dyn Client>,
    end: End,
    renewal: AbortHandle,
}

impl std::fmt::Debug for KeptLease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeptLease")
            .field("id", &self.id)
            .field("ttl", &self.ttl)
            .field("lost", &self.is_lost())
            .finish_non_exhaustive()
    }
}

impl KeptLease {
    /// Grants a lease and renews it in the background.
    ///
    /// `ttl` is rounded up to seconds, and the cluster may raise it. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// Those of [`Client::grant`].
    pub async fn grant(client: impl Client + 'static, ttl: Duration) -> Result<Self, Error> {
        Self::grant_shared(Arc::new(client), ttl).await
    }

    /// Does what [`KeptLease::grant`] does, for a client that is already shared.
    pub(crate) async fn grant_shared(client: Arc<dyn Client>, ttl: Duration) -> Result<Self, Error> {
        let asked = Instant::now();
        let granted = client.grant(0, whole_seconds(ttl)).await?.value;
        Ok(Self::keep(client, granted.id, granted.ttl, asked))
    }

    /// Renews an existing lease in the background.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`crate::mvcc::command::Refusal::LeaseNotFound`] if the lease does not exist.
    /// Otherwise those of [`Client::keep_alive`].
    pub async fn adopt(client: impl Client + 'static, id: i64) -> Result<Self, Error> {
        let asked = Instant::now();
        match client.keep_alive(id).await?.value {
            0 => Err(crate::mvcc::command::Refusal::LeaseNotFound.into()),
            ttl => Ok(Self::keep(Arc::new(client), id, ttl, asked)),
        }
    }

    /// Starts the renewal. `asked` is the time of the request that the cluster answered last. The time to
    /// live counts from then, so the client gives up the lease before the cluster expires it.
    fn keep(client: Arc<dyn Client>, id: i64, ttl: i64, asked: Instant) -> Self {
        let ttl = seconds(ttl);
        let (sender, end) = watch::channel(asked + ttl);
        let renewing_client = client.clone();
        let renewal = tokio::spawn(async move { renew(&*renewing_client, id, ttl, asked, sender).await });
        Self { id, ttl, client, end: End(end), renewal: renewal.abort_handle() }
    }

    /// Returns the ID of the lease.
    pub fn id(&self) -> i64 {
        self.id
    }

    /// Returns the time to live that the cluster granted.
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns whether the lease is lost, in the sense of [`KeptLease::lost`]. It reads the monotonic clock, so the
    /// answer is right even if the program's runtime has been blocked. A lease that is lost stays lost.
    pub fn is_lost(&self) -> bool {
        self.end.has_come()
    }

    /// Waits until the lease is lost or may be lost: it does not exist any more, or its time to live has passed
    /// since the client sent the last renewal that was answered.
    ///
    /// From then on another client may own whatever depends on the lease.
    pub async fn lost(&self) {
        self.end().wait().await;
    }

    /// Returns the end of the lease, which also comes when it is dropped or revoked.
    pub(crate) fn end(&self) -> End {
        self.end.clone()
    }

    /// Revokes the lease, and deletes the keys attached to it. During a switchover, it waits up to 8 s for the new
    /// primary.
    ///
    /// # Errors
    /// Those of [`Client::revoke`].
    pub async fn revoke(self) -> Result<(), Error> {
        self.renewal.abort();
        let deadline = Instant::now() + CALLER_TIMEOUT;
        loop {
            match self.client.revoke(self.id).await {
                Err(error) if retry::is_switchover(&error) && Instant::now() < deadline => {}
                revoked => return revoked.map(drop),
            }
            // Nothing tells when the address leads to the new primary.
            tokio::time::sleep(RETRY).await;
        }
    }
}

impl Drop for KeptLease {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// The time at which a lease is lost unless it is renewed before. The sender is dropped when the renewal ends.
#[derive(Clone)]
pub(crate) struct End(watch::Receiver<Instant>);

impl End {
    pub(crate) fn has_come(&self) -> bool {
        // The clock is read under the lock, as in `renew`. So no renewal revives a lease that was seen to be lost.
        let end = self.0.borrow();
        Instant::now() >= *end || self.0.has_changed().is_err()
    }

    pub(crate) async fn wait(mut self) {
        while !self.has_come() {
            let end = *self.0.borrow_and_update();
            let _ = tokio::time::timeout_at(end, self.0.changed()).await;
        }
    }
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

/// Renews a lease until that fails for good or the lease has expired.
async fn renew(
    client: &dyn Client,
    id: i64,
    mut ttl: Duration,
    mut asked: Instant,
    end: watch::Sender<Instant>,
) {
    loop {
        tokio::time::sleep_until(asked + ttl / 3).await;
        let renewing = renew_once(client, id, ttl / ATTEMPTS_PER_TTL);
        let Ok(Some(renewed)) = tokio::time::timeout_at(asked + ttl, renewing).await else { return };
        (asked, ttl) = renewed;
        let extend = |end: &mut Instant| {
            let is_in_time = Instant::now() < *end;
            if is_in_time {
                *end = asked + ttl;
            }
            is_in_time
        };
        if !end.send_if_modified(extend) {
            return;
        }
    }
}

/// Asks for a renewal until one is answered. Returns when that one was sent, and the new time to live, or `None` if the
/// lease is gone.
///
/// The attempts overlap: a frozen member never answers, and on a slow link the first answer is the earliest.
async fn renew_once(client: &dyn Client, id: i64, patience: Duration) -> Option<(Instant, Duration)> {
    let (mut attempts, mut next) = (FuturesUnordered::new(), Instant::now());
    loop {
        tokio::select! {
            biased;
            Some((asked, answer)) = attempts.next() => match answer {
                Ok(ttl) => return (ttl > 0).then(|| (asked, seconds(ttl))),
                Err(error) => {
                    tracing::debug!(%error, lease = id, "lease renewal failed; retrying");
                    next = next.min(asked + RETRY);
                }
            },
            () = tokio::time::sleep_until(next) => {
                let asked = Instant::now();
                attempts.push(async move { (asked, client.keep_alive(id).await.map(|answer| answer.value)) });
                next = asked + patience.max(RETRY);
            }
        }
    }
}
