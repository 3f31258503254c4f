//! Refuses the pushes that would leave the workers no room below the store's quota.
//!
//! The size of a store includes history, which it may compact only after further writes. A fixed threshold could
//! therefore refuse pushes for ever. So the room that a push must leave grows with the backlog, from none.
//! Before a refusal, a member that compacts near its quota is asked how much room it has without its history.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::Shared;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::worker::Workers;
use crate::client::cluster::quota_use::QuotaUse;
use crate::client::keys::keyspace::{bare, whole_prefix};
use crate::client::{Client, Consistency, Range, Refusal, Short};
use crate::error::Error;

/// Maximum age of the store's size by which a queue admits pushes.
const QUEUE_SIZE_AGE: Duration = Duration::from_secs(1);
/// Pause between two counts of a backlog, for each job. It is several times the cost of counting a key.
const QUEUE_COUNT_REST: Duration = Duration::from_micros(5);
/// Minimum time between two log lines of a queue about refused pushes. A producer may retry without a pause.
const QUEUE_LOG_INTERVAL: Duration = Duration::from_mins(1);
/// Estimated size of one revision of a queue's key, without the queue's prefix and the job's value.
const RECORD_BYTES: u64 = 160;
/// Number of revisions that a push writes.
const PUSH_RECORDS: u64 = 2;
/// Number of revisions that a claim and a completion write.
const WORK_RECORDS: u64 = 5;

/// The pushes of one handle.
pub(super) struct Room {
    workers: Arc<Workers>,
    record_bytes: u64,
    admitted: Mutex<Amount>,
    /// The admitted pushes that have their outcome.
    ended: Arc<Mutex<Amount>>,
    /// The last reading, with the time of its start, and whether it has asked for a survey.
    reading: Mutex<Option<(Instant, bool, SharedReading)>>,
    /// Time of the last log line about a refusal.
    logged: Mutex<Option<Instant>>,
}

/// Each push that waits for a reading drives it, so one that is not polled blocks no other.
type SharedReading = Shared<Short<'static, Reading>>;

#[derive(Clone, Copy, Default)]
struct Amount {
    jobs: u64,
    bytes: u64,
}

impl Amount {
    fn with_job(self, bytes: u64) -> Self {
        Self { jobs: self.jobs + 1, bytes: self.bytes + bytes }
    }
}

/// The size of the store and of the backlog.
#[derive(Clone, Copy)]
struct Reading {
    store: Option<QuotaUse>,
    jobs: u64,
    /// The pushes of this handle that had ended before the reading.
    includes: Amount,
    /// Bytes of those pushes that the size does not show yet. etcd updates it only ten times a second.
    lag: u64,
    /// Time at which the store first reported this size.
    since: Instant,
}

/// The room of one push, until its transaction has an outcome.
pub(super) struct Permit {
    ended: Arc<Mutex<Amount>>,
    bytes: u64,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut ended = self.ended.lock();
        *ended = ended.with_job(self.bytes);
    }
}

impl Room {
    pub(super) fn new(workers: Arc<Workers>) -> Self {
        let record_bytes =
            RECORD_BYTES + (whole_prefix(&workers.store).len() + workers.layout.0.len()) as u64;
        Self {
            workers,
            record_bytes,
            admitted: Mutex::default(),
            ended: Arc::default(),
            reading: Mutex::default(),
            logged: Mutex::default(),
        }
    }

    /// Admits the push of a job with a value of this size. A follow-up is pushed by a completion in any queue.
    pub(super) async fn admit(&self, value_bytes: usize, is_follow_up: bool) -> Result<Permit, Error> {
        let bytes = value_bytes as u64 + PUSH_RECORDS * self.record_bytes;
        // Jobs may have left since the last reading, so a refusal asks for a new one.
        for wants_new in [false, true] {
            let Reading { store, jobs, includes, lag, .. } = self.read(wants_new).await?;
            let mut admitted = self.admitted.lock();
            let (jobs, unseen) =
                (jobs + admitted.jobs - includes.jobs, admitted.bytes - includes.bytes + lag);
            let fits = |QuotaUse { quota, used, room }| {
                let work = jobs.saturating_mul(WORK_RECORDS * self.record_bytes);
                // For the writes of completions, for failures, and for the pushes of other handles.
                let margin = (quota / 8).min(jobs.saturating_mul(bytes).saturating_add(work));
                let history = if room.is_some() { 0 } else { work };
                let needed = if is_follow_up { margin / 4 } else { history.saturating_add(margin) };
                // The member's room ends a sixteenth below the quota, which is half of the largest margin.
                let fits_without_history = room.is_some_and(|room| needed / 2 + unseen + bytes <= room);
                // A store above its quota refuses by itself.
                jobs == 0
                    || used >= quota
                    || needed.saturating_add(unseen + bytes) <= quota - used
                    || fits_without_history
            };
            let Some(full) = store.filter(|store| !fits(*store)) else {
                *admitted = admitted.with_job(bytes);
                return Ok(Permit { ended: self.ended.clone(), bytes });
            };
            drop(admitted);
            if wants_new {
                self.log_refusal(full, jobs, bytes);
            }
        }
        Err(Refusal::NoSpace.into())
    }

    /// Explains a refusal, whose error is that of a full store although no alarm is raised.
    fn log_refusal(&self, QuotaUse { quota, used, room }: QuotaUse, jobs: u64, bytes: u64) {
        let mut logged = self.logged.lock();
        if logged.is_some_and(|at| at.elapsed() < QUEUE_LOG_INTERVAL) {
            return;
        }
        *logged = Some(Instant::now());
        let queue = [&whole_prefix(&self.workers.store), &self.workers.layout.0[..]].concat();
        let remedy = if room.is_some() { "delete other keys" } else { "compact the history" };
        tracing::warn!(
            queue = %queue.escape_ascii(), jobs, bytes, used, quota,
            "a work queue refuses pushes, so that its workers keep room below the store's quota; \
             let them drain it, {remedy}, or raise the quota"
        );
    }

    /// Returns the last reading if it is recent enough, and otherwise starts one.
    fn read(&self, wants_new: bool) -> SharedReading {
        let (mut last, ended) = (self.reading.lock(), *self.ended.lock());
        let serves = |(began, surveys, reading): &(Instant, bool, SharedReading)| match reading.peek() {
            _ if wants_new && !surveys => false,
            None => began.elapsed() < QUEUE_SIZE_AGE,
            Some(Ok(reading)) => reading.serves(began.elapsed(), ended, wants_new),
            Some(Err(_)) => false,
        };
        let before = last.as_ref().and_then(|(_, _, reading)| reading.peek()?.as_ref().ok().copied());
        let start = || {
            (
                Instant::now(),
                wants_new,
                measure(self.workers.clone(), ended, before, wants_new).boxed().shared(),
            )
        };
        let next = last.take().filter(serves).unwrap_or_else(start);
        last.insert(next).2.clone()
    }
}

impl Reading {
    fn serves(&self, age: Duration, ended: Amount, wants_new: bool) -> bool {
        let rest = QUEUE_COUNT_REST.saturating_mul(self.jobs.try_into().unwrap_or(u32::MAX));
        // The margin covers this much from each of 32 handles.
        let is_outgrown =
            self.store.is_some_and(|store| ended.bytes - self.includes.bytes > store.quota / 256);
        !is_outgrown && (age < rest || (!wants_new && age < QUEUE_SIZE_AGE))
    }
}

async fn measure(
    workers: Arc<Workers>,
    includes: Amount,
    before: Option<Reading>,
    surveys: bool,
) -> Result<Reading, Error> {
    let answer = bare(&workers.store.store).quota_use(surveys).await;
    let store = match answer {
        Err(error) if !error.is_retryable() => {
            tracing::debug!(%error, "the store does not tell its quota, so a backlog can fill it");
            None
        }
        store => store?,
    };
    let used = |store: Option<QuotaUse>| store.map(|store| store.used);
    let (lag, since) = match before
        .filter(|before| used(before.store) == used(store) && before.since.elapsed() < QUEUE_SIZE_AGE)
    {
        Some(before) => (before.lag + includes.bytes - before.includes.bytes, before.since),
        None => (0, Instant::now()),
    };
    let mut jobs = 0;
    // No backlog in an eighth of the quota needs the rest. In a store that compacts, none needs more than the margin.
    if store
        .is_some_and(|store| store.used + lag > store.quota / 8 * if store.room.is_some() { 6 } else { 1 })
    {
        let count = Range { count_only: true, ..workers.layout.list("jobs/") };
        jobs = Client::get(&workers.store, count, Consistency::Linearizable).await?.value.count.max(0) as u64;
    }
    Ok(Reading { store, jobs, includes, lag, since })
}
