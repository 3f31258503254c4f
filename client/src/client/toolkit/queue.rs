//! A work queue: pushes and claims.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::finder::{Candidates, Finder, Found};
use super::job::Job;
use super::layout::{Layout, Ticket, claimed, nested, ranges};
use super::ranges::Ranges as _;
use super::rescue::Rescue;
use super::worker::Workers;
use crate::client::keyspace::whole_prefix;
use crate::client::singleton::may_pass;
use crate::client::txn::{delete, exists, get, put, when};
use crate::client::typed::{decode, encode};
use crate::client::{Client, Consistency, Json, Keyspace, Kv, Range, Tx, Watched};
use crate::env::Random as _;
use crate::env::random::SystemRandom;
use crate::error::Error;
use crate::limits::{CALLER_RETRY_MAX, QUEUE_IDLE_WAIT};

/// A queue of jobs of the type `T`, which are stored as JSON. Any number of programs push and claim them.
///
/// A job may run more than once, but the writes that it passes to [`Job::complete`] take effect exactly once.
///
/// ```no_run
/// # use setstone_client as setstone;
/// use std::time::Duration;
/// use setstone::client::Keyspace;
/// use setstone::client::toolkit::Queue;
///
/// # async fn example(store: Keyspace) -> Result<(), setstone::Error> {
/// let mail = Queue::<String>::new(store, "mail", Duration::from_secs(10));
/// mail.push(&"ann@example.com".into()).await?;
/// loop {
///     let job = mail.claim().await?;
///     let key = format!("sent/{}", job.value());
///     if let Err(error) = job.complete(|tx| async move { tx.put_json(key, &true) }).await {
///         eprintln!("job {} may run again: {error}", job.id());
///     }
/// }
/// # }
/// ```
///
/// A job whose push returned before another push began is claimed first. Concurrent pushes have no particular order, and
/// a job that returns to the queue may be passed by claims that overlap.
///
/// A job that a worker cannot decode is set aside and logged. It returns by itself when a worker that can decode it
/// claims, as during a rolling update.
///
/// Keep the queue and clone it for each task: clones share their leases, their reads and their watch. The keys are below
/// `.setstone/queues/NAME/` in the given store. Competing claims need the default of `max-txn-ops` (128), or more.
pub struct Queue<T> {
    workers: Arc<Workers>,
    finder: Arc<Finder>,
    /// Held by the one claim that watches an empty queue, so that a push does not wake them all.
    watching: Arc<tokio::sync::Mutex<()>>,
    kind: PhantomData<fn(T) -> T>,
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        let (workers, finder, watching) = (self.workers.clone(), self.finder.clone(), self.watching.clone());
        Self { workers, finder, watching, kind: PhantomData }
    }
}

impl<T> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("prefix", &self.workers.layout.0).finish_non_exhaustive()
    }
}

impl<T: Serialize + DeserializeOwned> Queue<T> {
    /// Returns the queue `name` of a store, without a call to the store.
    ///
    /// `ttl` is the time after which the job of a dead worker returns. It is rounded up to seconds, and the cluster may raise
    /// it. It does not limit how long a job may run.
    pub fn new(store: impl Client + 'static, name: impl AsRef<[u8]>, ttl: Duration) -> Self {
        let workers = Workers::new(Keyspace::new(store, ""), Layout::new(name.as_ref()), ttl);
        let finder = Finder::new(Rescue::new(|job| decode::<T, Json>(b"", job).is_ok()));
        Self { workers: workers.into(), finder: finder.into(), watching: Arc::default(), kind: PhantomData }
    }

    /// Adds a job, and returns its ID.
    ///
    /// # Errors
    /// Those of [`Kv::transact`]. After an unknown outcome, a second push may add the job twice. To avoid that, use
    /// [`Queue::push_in`] in a transaction that also checks and writes a request ID.
    pub async fn push(&self, job: &T) -> Result<String, Error> {
        let (layout, job) = (&self.workers.layout, &self.encode(job)?);
        self.workers.store.transact(|tx| async move { attach(&tx, layout, job).await }).await
    }

    /// Adds a job if the transaction `tx` commits, and returns its ID. The jobs of one transaction keep their order, and
    /// each counts as one write. A push causes no conflict with other pushes or with claims.
    ///
    /// # Errors
    /// Those of [`Tx::get`]. [`Error::Invalid`] if JSON cannot hold the job, or if the transaction belongs to a keyspace
    /// that does not contain the queue.
    pub async fn push_in(&self, tx: &Tx<'_>, job: &T) -> Result<String, Error> {
        let whole = [&whole_prefix(&self.workers.store), &self.workers.layout.0[..]].concat();
        let Some(prefix) = whole.strip_prefix(tx.whole_prefix()) else {
            let (queue, keyspace) = (whole.escape_ascii(), tx.whole_prefix().escape_ascii());
            let text =
                format!("the queue \"{queue}\" is outside the keyspace \"{keyspace}\" of the transaction");
            return Err(Error::Invalid(text));
        };
        attach(tx, &Layout(Bytes::copy_from_slice(prefix)), &self.encode(job)?).await
    }

    fn encode(&self, job: &T) -> Result<Bytes, Error> {
        encode::<T, Json>(&self.workers.layout.job(""), job)
    }

    /// Claims the oldest job. Waits by a watch while the queue is empty, and also waits while the store is unavailable or
    /// full. Cancelling the call loses no job, but may count as an attempt.
    ///
    /// # Errors
    /// A refusal that does not pass, such as a missing permission. [`Error::Stopped`] when the embedded node shuts down.
    pub async fn claim(&self) -> Result<Job<T>, Error> {
        let mut reported = None;
        loop {
            match self.wait_and_claim().await {
                Ok(Some(job)) => return Ok(job),
                Ok(None) => {}
                Err(error) if may_pass(&error) => {
                    if reported.replace(error.kind()) != Some(error.kind()) {
                        tracing::info!(%error, "a work queue waits until the store takes writes");
                    }
                    // Some errors come at once, and nothing tells when the store is back.
                    tokio::time::sleep(CALLER_RETRY_MAX).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Claims the oldest job, or returns `None` if no job waits.
    ///
    /// # Errors
    /// Those of [`Client::grant`] and [`Client::txn`]. No error loses a job.
    pub async fn try_claim(&self) -> Result<Option<Job<T>>, Error> {
        while let Found::Jobs(candidates) = self.finder.find(&self.workers).await? {
            if let Some(job) = self.take(candidates).await? {
                return Ok(Some(job));
            }
        }
        Ok(None)
    }

    /// Waits until jobs wait, and tries once to claim one.
    async fn wait_and_claim(&self) -> Result<Option<Job<T>>, Error> {
        if let Found::Jobs(candidates) = self.finder.find(&self.workers).await? {
            return self.take(candidates).await;
        }
        let watching = self.watching.lock().await;
        let candidates = loop {
            let revision = match self.finder.find(&self.workers).await? {
                Found::Jobs(candidates) => break candidates,
                Found::NoneAt(revision) => revision,
            };
            let mut news = Client::watch(&self.workers.store, self.workers.layout.news(revision + 1));
            let next = async {
                while let Some(Watched::Began(_) | Watched::Progress(_)) = news.next().await.transpose()? {}
                Ok::<_, Error>(())
            };
            timeout(QUEUE_IDLE_WAIT, next).await.unwrap_or(Ok(()))?;
        };
        drop(watching);
        self.take(candidates).await
    }

    /// Claims the first of the candidates that still waits. Returns `None` if the caller must try again.
    async fn take(&self, mut candidates: Candidates<'_>) -> Result<Option<Job<T>>, Error> {
        let (workers, Workers { store, layout, .. }) = (&self.workers, &*self.workers);
        let worker = workers.take().await?;
        let mut claim = workers.when_holds(&worker, 0).then(layout.claim(&candidates.tickets, worker.id));
        if let Some(raise_head) = candidates.raise_head.take() {
            claim = claim.then(raise_head);
        }
        let answer = claim.run(store).await?;
        if !answer.value.succeeded {
            return Ok(None);
        }
        let (token, taken) = (answer.header.revision, claimed(nested(answer.value)?, &candidates.tickets)?);
        self.finder.record(&candidates, taken.as_ref().map(|(position, ..)| *position));
        drop(candidates);
        if let Some((_, ticket, job)) = taken {
            let error = match decode::<T, Json>(&layout.job(&ticket.id()), &job.unwrap_or_default()) {
                Ok(job) => return Ok(Some(Job::new(job, ticket.claimed(), token, workers.clone(), worker))),
                Err(error) => error,
            };
            tracing::warn!(%error, "a job cannot be decoded, and is set aside");
            let aside = workers.when_holds(&worker, token).then(delete(layout.running(worker.id)));
            aside.then(put(layout.unreadable(ticket), "")).run(store).await?;
        }
        workers.keep(worker);
        Ok(None)
    }

    /// Returns the number of jobs that wait for a worker.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    pub async fn waiting(&self) -> Result<u64, Error> {
        let count = Range { count_only: true, ..self.workers.layout.list("waiting/") };
        Ok(Client::get(&self.workers.store, count, Consistency::Linearizable).await?.value.count as u64)
    }

    /// Returns the IDs of the oldest `limit` jobs that are set aside, because a worker could not decode them. The key
    /// `.setstone/queues/NAME/jobs/ID` has the value of such a job.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    pub async fn unreadable(&self, limit: usize) -> Result<Vec<String>, Error> {
        let pairs =
            self.workers.store.range_prefix(self.workers.layout.key("unreadable/")).limit(limit).await?;
        Ok(pairs.iter().filter_map(|pair| Ticket::parse(&pair.key)).map(Ticket::id).collect())
    }

    /// Deletes a job that is set aside, and returns its bytes. Returns `None` if no such job is set aside.
    ///
    /// # Errors
    /// Those of [`Client::txn`].
    pub async fn remove_unreadable(&self, id: &str) -> Result<Option<Bytes>, Error> {
        let Workers { store, layout, .. } = &*self.workers;
        let Some(aside) = store.range_prefix(layout.key(format!("unreadable/{id}-"))).await?.pop() else {
            return Ok(None);
        };
        let remove = when(exists(&aside.key)).then(get(layout.job(id))).then(delete(layout.job(id)));
        let result = remove.then(delete(&aside.key)).run(store).await?.value;
        if !result.succeeded {
            return Ok(None);
        }
        let [mut job] = ranges(result)?;
        Ok(Some(job.pop().map(|pair| pair.value).unwrap_or_default()))
    }
}

/// Adds the push of a job to a transaction. Returns the ID of the job.
async fn attach(tx: &Tx<'_>, layout: &Layout, job: &[u8]) -> Result<String, Error> {
    let revision = tx.revision(&layout.head()).await?;
    Ok(tx.attach(|writes| {
        let serial = (writes.len() as u64) << 48 | SystemRandom.next_u64() >> 16;
        let ticket = Ticket { revision, serial, attempts: 0 };
        writes.insert(layout.head(), layout.lower_head(revision).into());
        writes.insert(layout.job(&ticket.id()), layout.push(ticket, job).into());
        ticket.id()
    }))
}
