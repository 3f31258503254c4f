//! A work queue: pushes and claims.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::backlog::{self, FailedJob, JobCounts};
use super::claim::{Claimer, Ending};
use super::finder::Finder;
use super::job::Job;
use super::layout::{Entry, Layout, Line, Place, Ticket, ranges};
use super::policy::{Policy, due};
use super::ranges::Ranges as _;
use super::rescue::Rescue;
use super::room::Room;
use super::work::{self, Work};
use super::worker::Workers;
use crate::client::coordination::clock::{now, since};
use crate::client::coordination::singleton::may_pass;
use crate::client::keys::keyspace::whole_prefix;
use crate::client::keys::typed::{decode, encode};
use crate::client::txn::{delete, exists, get, when};
use crate::client::{Client, Json, Keyspace, Kv, Short, TaskError, Tx, prefix_end};
use crate::env::Random as _;
use crate::env::random::SystemRandom;
use crate::error::{Error, ErrorKind};
use crate::limits::CALLER_RETRY_MAX;

/// Time that the handlers of a queue have to finish when their member shuts down. The stop waits 3 s, and a release needs the rest.
const QUEUE_DRAIN: Duration = Duration::from_secs(2);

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
/// let workers = mail.work(4, async |job| {
///     Ok(job.complete(async |tx| tx.put_json(format!("sent/{}", job.value()), &true)).await?)
/// });
/// workers.await
/// # }
/// ```
///
/// A job whose push returned before another push began is claimed first. Concurrent pushes have no particular order, and
/// a job that returns to the queue may be passed by claims that overlap. Delayed jobs that are due take turns with the
/// others.
///
/// From its second failure on, a job backs off. [`Queue::with_backoff`], [`Queue::with_max_attempts`] and
/// [`Queue::with_time_limit`] change the rules for failures.
///
/// A job that a worker cannot decode is set aside and logged. A worker that can decode it takes it from there, as
/// during a rolling update.
///
/// Keep the queue and clone it for each task: clones share their leases, their reads and their watch. The keys are below
/// `.setstone/queues/NAME/` in the given store. Competing claims need the default of `max-txn-ops` (128), or more.
///
/// A push must leave a margin below the quota, which grows with the backlog to an eighth of it. Without
/// `compact-near-quota`, it also leaves about 1 KB for each job. A push inside [`Job::complete`] needs only a quarter
/// of the margin, so workers can move a backlog to its next stage. A large store can refuse pushes for some seconds
/// while it measures its size without history. Below a prefix limit, the queue keeps four small reserve keys, which
/// workers delete when they need the space. Six small keys stay when the queue is empty.
pub struct Queue<T> {
    claimer: Claimer,
    kind: PhantomData<fn(T) -> T>,
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self { claimer: self.claimer.clone(), kind: PhantomData }
    }
}

impl<T> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("prefix", &self.claimer.workers.layout.0).finish_non_exhaustive()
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
        let workers = Arc::new(workers);
        let room = Room::new(workers.clone()).into();
        let claimer = Claimer { workers, finder: finder.into(), room, policy: Policy::default() };
        Self { claimer, kind: PhantomData }
    }

    /// Adds a job, and returns its ID.
    ///
    /// # Errors
    /// Those of [`Kv::transact`]. After an unknown outcome, a second push may add the job twice. To avoid that, use
    /// [`Queue::push_in`] in a transaction that also checks and writes a request ID.
    ///
    /// A push is refused, as by a full store or a prefix limit, while workers still have room to drain the queue.
    pub async fn push(&self, job: &T) -> Result<String, Error> {
        self.push_encoded(&self.encode(job)?, Duration::ZERO).await
    }

    /// Adds a job if the transaction `tx` commits, and returns its ID. The jobs of one transaction keep their order, and
    /// each counts as one write. A push causes no conflict with other pushes or with claims.
    ///
    /// # Errors
    /// Those of [`Tx::get`]. [`Error::Invalid`] if JSON cannot hold the job, or if the transaction belongs to a keyspace
    /// that does not contain the queue. The refusals of [`Queue::push`] for lack of room.
    pub async fn push_in(&self, tx: &Tx<'_>, job: &T) -> Result<String, Error> {
        self.attach(tx, &self.encode(job)?, Duration::ZERO).await
    }

    fn encode(&self, job: &T) -> Result<Bytes, Error> {
        encode::<T, Json>(&self.claimer.workers.layout.job(""), job)
    }

    async fn push_encoded(&self, job: &[u8], delay: Duration) -> Result<String, Error> {
        self.claimer.workers.store.transact(|tx| async move { self.attach(&tx, job, delay).await }).await
    }

    /// Adds the push of a job to a transaction. Returns the ID of the job.
    async fn attach(&self, tx: &Tx<'_>, job: &[u8], delay: Duration) -> Result<String, Error> {
        let layout = self.layout_in(tx)?;
        let (line, reserve) =
            (if delay.is_zero() { Line::Waiting } else { Line::Delayed }, layout.reserve(0));
        let head = layout.head(line);
        let heads = head.clone()..prefix_end(&head);
        if tx.attach(|writes| writes.range(heads).next().is_none()) && !tx.peek(&reserve).await? {
            self.fill_reserve(tx.revision(&reserve).await?, tx.is_completion()).await?;
        }
        tx.hold(self.claimer.room.admit(job.len(), tx.is_completion()).await?);
        let (revision, due) = (tx.revision(&reserve).await?, due(now(), delay));
        let (place, position) = match line {
            Line::Waiting => (Place::Waiting, revision),
            Line::Delayed => (Place::Delayed(due), due),
        };
        Ok(tx.attach(|writes| {
            let serial = (writes.len() as u64) << 48 | SystemRandom.next_u64() >> 16;
            let ticket = Ticket { revision, serial, attempts: 0, released: 0, date: Some(due) };
            layout.attach_head(writes, line, position);
            writes.insert(layout.job(&ticket.id()), layout.push(Entry { place, ticket }, job).into());
            ticket.id()
        }))
    }

    /// Returns the keys of the queue as a transaction names them.
    fn layout_in(&self, tx: &Tx<'_>) -> Result<Layout, Error> {
        let whole = [&whole_prefix(&self.claimer.workers.store), &self.claimer.workers.layout.0[..]].concat();
        let Some(prefix) = whole.strip_prefix(tx.whole_prefix()) else {
            let (queue, keyspace) = (whole.escape_ascii(), tx.whole_prefix().escape_ascii());
            let text =
                format!("the queue \"{queue}\" is outside the keyspace \"{keyspace}\" of the transaction");
            return Err(Error::Invalid(text));
        };
        Ok(Layout(Bytes::copy_from_slice(prefix)))
    }

    /// Writes the reserve before a push, so that a prefix limit refuses pushes before it refuses claims.
    async fn fill_reserve(&self, revision: i64, is_completion: bool) -> Result<(), Error> {
        let Workers { unfenced, layout, .. } = &*self.claimer.workers;
        match layout.fill_reserve(revision).run(unfenced).await {
            // A completion makes room by itself.
            Err(error) if is_completion && error.kind() == ErrorKind::LimitExceeded => Ok(()),
            // The push itself has not been proposed.
            Err(error) if error.is_outcome_unknown() => Err(Error::TimedOut),
            filled => filled.map(drop),
        }
    }

    /// Claims jobs, and runs `handler` for each, up to `handlers` at once in tasks of their own. Each job gets a clone of the
    /// closure.
    ///
    /// | The handler | Its job |
    /// |---|---|
    /// | ends the attempt itself, as by [`Job::complete`] or [`Job::postpone`] | ends that way |
    /// | returns `Ok` | is complete |
    /// | returns an error, or panics | has failed with that reason, which is logged |
    /// | still runs when the claim is [lost](Job::lost) | goes to another worker, and the handler is cancelled |
    ///
    /// When the embedded member shuts down, the handlers have 2 seconds to finish. The remaining jobs are released. To wait
    /// longer, or with a remote store, stop the workers first by [`Work::until`].
    ///
    /// # Errors
    /// Those of [`Queue::claim`], once the handlers have ended. [`Error::Invalid`] if `handlers` is 0.
    pub fn work<F>(&self, handlers: usize, handler: impl FnOnce(Job<T>) -> F + Clone + Send + 'static) -> Work
    where
        T: Send + 'static,
        F: Future<Output = Result<(), TaskError>> + Send + 'static,
    {
        let mut queue = self.clone();
        queue.claimer.policy.drain = QUEUE_DRAIN;
        Work::new(handlers, move |stop| {
            let (queue, handler) = (queue.clone(), handler.clone());
            async move {
                loop {
                    let Some(job) = stop.run_until_cancelled(queue.claim()).await.transpose()? else {
                        return Ok(());
                    };
                    work::handle(job, handler.clone()).await;
                }
            }
        })
    }

    /// Claims the next job. Waits by a watch while no job is due, and also waits while the store is unavailable or full,
    /// or a prefix limit is reached.
    ///
    /// If the call is cancelled or no longer polled, its job goes to another claim, and no attempt is counted.
    ///
    /// # Errors
    /// A refusal that does not pass, such as a missing permission. [`Error::Stopped`] when the embedded node shuts down.
    pub async fn claim(&self) -> Result<Job<T>, Error> {
        let mut reported = None;
        loop {
            let error = match self.next(true).await {
                Ok(Some(job)) => return Ok(job),
                Ok(None) => continue,
                Err(error) if may_pass(&error) || error.kind() == ErrorKind::LimitExceeded => error,
                Err(error) => return Err(error),
            };
            if reported.replace(error.kind()) != Some(error.kind()) {
                tracing::info!(%error, "a work queue waits until the store takes writes");
            }
            // Some errors come at once, and nothing tells when the store is back.
            tokio::time::sleep(CALLER_RETRY_MAX).await;
        }
    }

    /// Claims the next job, or returns `None` if no job is due.
    ///
    /// # Errors
    /// Those of [`Client::grant`] and [`Client::txn`]. No error loses a job.
    pub async fn try_claim(&self) -> Result<Option<Job<T>>, Error> {
        self.next(false).await
    }

    /// Claims jobs until one can be decoded.
    async fn next(&self, waits: bool) -> Result<Option<Job<T>>, Error> {
        while let Some((claim, reporter, value)) = self.claimer.claim(waits).await? {
            match decode::<T, Json>(&self.claimer.workers.layout.job(&claim.from.ticket.id()), &value) {
                Ok(value) => return Ok(Some(Job::new(value, claim, reporter))),
                Err(error) => tracing::warn!(%error, "a job cannot be decoded, and is set aside"),
            }
            match reporter.report(Ending::Unreadable, "").await {
                Ok(()) | Err(Error::Fenced) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Returns the number of jobs that are due and wait for a worker.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    pub async fn waiting(&self) -> Result<u64, Error> {
        backlog::waiting(&self.claimer.workers).await
    }

    /// Returns the IDs of the oldest `limit` jobs that are set aside, because a worker could not decode them. The key
    /// `.setstone/queues/NAME/jobs/ID` has the value of such a job.
    ///
    /// # Errors
    /// Those of [`Client::get`].
    pub async fn unreadable(&self, limit: usize) -> Result<Vec<String>, Error> {
        let pairs = self
            .claimer
            .workers
            .store
            .range_prefix(self.claimer.workers.layout.key("unreadable/"))
            .limit(limit)
            .await?;
        Ok(pairs.iter().filter_map(|pair| Ticket::parse(&pair.key)).map(Ticket::id).collect())
    }

    /// Deletes a job that is set aside, and returns its bytes. Returns `None` if no such job is set aside.
    ///
    /// # Errors
    /// Those of [`Client::txn`].
    pub async fn remove_unreadable(&self, id: &str) -> Result<Option<Bytes>, Error> {
        let Workers { store, layout, .. } = &*self.claimer.workers;
        let Some(aside) = store.range_prefix(layout.key(format!("unreadable/{id}-"))).await?.pop() else {
            return Ok(None);
        };
        let remove = when(exists(&aside.key)).then(get(layout.job(id))).then(delete(layout.job(id)));
        let result = remove.then(delete(&aside.key)).run(store).await?.value;
        if !result.succeeded {
            return Ok(None);
        }
        let [mut job] = ranges(result)?;
        Ok(Some(job.pop().map_or_default(|pair| pair.value)))
    }
}

/// Delays, limits and failed jobs. The errors of these calls are those of [`Client::txn`].
///
/// Settings apply to the returned handle and its later clones, and are not stored. Give all workers the same ones: the
/// worker that finds the job of a dead one applies its own.
///
/// An attempt *fails* if its job is dropped, its completion fails, its time limit passes, or its worker dies. A release,
/// a postponement, a shutdown and a cancelled claim are no failures.
///
/// Due times come from the clocks of the programs. A wrong clock makes a job early or late, but never loses or doubles it.
impl<T: Serialize + DeserializeOwned> Queue<T> {
    /// Sets the delay after the second failure of a job, which doubles with each further failure up to `longest`. The
    /// defaults are 1 s and 15 min. Each job adds up to a quarter, so that jobs which fail together spread out.
    #[must_use]
    pub fn with_backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.claimer.policy.backoff = (first, longest);
        self
    }

    /// Turns the backoff off. A failed job then returns to its old place at once, where it can keep later jobs waiting.
    #[must_use]
    pub fn without_backoff(self) -> Self {
        self.with_backoff(Duration::ZERO, Duration::ZERO)
    }

    /// Sets a job aside when this many of its attempts have failed. 0 is the same as 1. By default there is no limit.
    #[must_use]
    pub fn with_max_attempts(mut self, attempts: u32) -> Self {
        self.claimer.policy.max_attempts = Some(attempts);
        self
    }

    /// Limits the time of an attempt. After that it has failed, [`Job::lost`] returns, and [`Job::complete`] is refused.
    /// The caller's task is not cancelled. By default there is no limit.
    #[must_use]
    pub fn with_time_limit(mut self, limit: Duration) -> Self {
        self.claimer.policy.time_limit = Some(limit);
        self
    }

    /// Deletes a failed job when it has been set aside for this long. By default it stays.
    ///
    /// Workers do that while they claim or wait, by their own clocks. They keep the jobs that have no
    /// [`FailedJob::failed_at`].
    ///
    /// A job can stay longer by a sixteenth of `retention`, plus a minute.
    #[must_use]
    pub fn with_failed_retention(mut self, retention: Duration) -> Self {
        self.claimer.policy.retention = Some(retention);
        self
    }

    /// Adds a job like [`Queue::push`], which is due after `delay`.
    pub fn push_after(&self, job: &T, delay: Duration) -> Short<'_, String> {
        let job = self.encode(job);
        Box::pin(async move { self.push_encoded(&job?, delay).await })
    }

    /// Adds a job like [`Queue::push_in`], which is due `delay` after this call.
    pub fn push_in_after<'a>(&'a self, tx: &'a Tx<'_>, job: &T, delay: Duration) -> Short<'a, String> {
        let job = self.encode(job);
        Box::pin(async move { self.attach(tx, &job?, delay).await })
    }

    /// Counts the jobs in each state, and tells the age of the oldest waiting one. The store visits a key for each job.
    pub fn counts(&self) -> Short<'_, JobCounts> {
        Box::pin(backlog::counts(&self.claimer.workers))
    }

    /// Returns up to `limit` jobs that are set aside after a failure, oldest first. For the next page, pass the last ID.
    pub fn failed<'a>(&'a self, after: Option<&'a str>, limit: usize) -> Short<'a, Vec<FailedJob<T>>> {
        let workers = &self.claimer.workers;
        Box::pin(async move {
            let jobs =
                backlog::failed(workers, after, limit).await?.into_iter().map(|(ticket, reason, value)| {
                    let value = decode::<T, Json>(&workers.layout.job(&ticket.id()), &value);
                    let failed_at = ticket.date.and_then(|date| UNIX_EPOCH.checked_add(since(0, date)));
                    FailedJob { id: ticket.id(), attempts: ticket.attempts, value, reason, failed_at }
                });
            Ok(jobs.collect())
        })
    }

    /// Returns a failed job to the queue, where its attempts count from 1 again. Returns whether it was set aside.
    pub fn retry_failed<'a>(&'a self, id: &'a str) -> Short<'a, bool> {
        Box::pin(backlog::retry(&self.claimer.workers, id))
    }

    /// Deletes a job in any state, and returns whether it existed. A worker that has the job loses it. This works in a
    /// full store. To find a delayed job, the call reads the keys of those that are due before it.
    pub fn remove<'a>(&'a self, id: &'a str) -> Short<'a, bool> {
        Box::pin(backlog::remove(&self.claimer.workers, id))
    }

    /// Deletes all jobs in one transaction, also running and failed ones, and returns their number. This works in a full store.
    pub fn clear(&self) -> Short<'_, u64> {
        Box::pin(backlog::clear(&self.claimer.workers))
    }
}
