//! Counts, lists and removes the jobs of a queue. A removal only deletes, so it works in a full store.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::ser::{Serialize, SerializeStruct as _, Serializer};
use tokio::time::Instant;

use super::layout::{Entry, Line, Place, Ticket, mismatch, ranges, reason_of};
use super::worker::Workers;
use crate::client::coordination::clock::{now, since};
use crate::client::txn::{Transaction, always, delete, get, modified, when};
use crate::client::{Client, Consistency, KeyValue, Outcome, Range, RangeResult, prefix_end};
use crate::error::Error;
use crate::limits::{CALLER_TIMEOUT, QUEUE_READ_JOBS};

/// A job that is set aside after a failure. [`Queue::failed`](super::Queue::failed) lists them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedJob<T> {
    /// The ID that the push returned.
    pub id: String,
    /// How often the job was claimed.
    pub attempts: u32,
    /// The value that was pushed, or why this program cannot decode it.
    pub value: Result<T, Error>,
    /// Why the last attempt failed: the reason of [`Job::fail_with`](super::Job::fail_with) and the calls like it, or
    /// `time limit`, `worker died` or `not completed`. `None` if the worker gave none, or the store had no room for it.
    pub reason: Option<String>,
    /// When the job was set aside, by the clock of the worker. `None` if that was of an earlier version, which kept no time.
    pub failed_at: Option<SystemTime>,
}

/// The numbers of jobs in a queue, at one revision. Each job counts once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobCounts {
    /// Jobs that are due, and wait for a worker.
    pub waiting: u64,
    /// Jobs that are not due yet, by the caller's clock.
    pub delayed: u64,
    /// Jobs that are claimed. That of a dead worker counts until another worker looks for a job.
    pub running: u64,
    /// Jobs that are set aside after a failure.
    pub failed: u64,
    /// Jobs that are set aside because a worker could not decode them.
    pub unreadable: u64,
    /// Time for which the oldest waiting job has been due: since its push, the end of its last delay, or its retry after
    /// it was set aside. It is serialized as `oldest_waiting_seconds`.
    ///
    /// `None` if no job waits, or if the first one has no time, as after a push by an earlier version.
    /// A job also loses its time if an earlier version moves it, or if its worker dies in the tenth attempt
    /// or later.
    pub oldest_waiting: Option<Duration>,
}

// Not derived, because serde's macros would add a crate to every client.
impl Serialize for JobCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { waiting, delayed, running, failed, unreadable, oldest_waiting } = self;
        let mut fields = serializer.serialize_struct("JobCounts", 6)?;
        fields.serialize_field("waiting", waiting)?;
        fields.serialize_field("delayed", delayed)?;
        fields.serialize_field("running", running)?;
        fields.serialize_field("failed", failed)?;
        fields.serialize_field("unreadable", unreadable)?;
        fields.serialize_field("oldest_waiting_seconds", &oldest_waiting.map(|age| age.as_secs_f64()))?;
        fields.end()
    }
}

impl JobCounts {
    /// Returns the number of all jobs.
    pub fn total(&self) -> u64 {
        self.waiting + self.delayed + self.running + self.failed + self.unreadable
    }
}

async fn read<const N: usize>(workers: &Workers, ranges: [Range; N]) -> Result<[RangeResult; N], Error> {
    let outcomes =
        ranges.into_iter().fold(always(), Transaction::then).run(&workers.store).await?.value.outcomes;
    let found = |outcome| if let Outcome::Range(found) = outcome { Some(found) } else { None };
    outcomes.into_iter().filter_map(found).collect::<Vec<_>>().try_into().map_err(|_| mismatch())
}

fn count_of(range: Range) -> Range {
    Range { count_only: true, ..range }
}

pub(super) async fn waiting(workers: &Workers) -> Result<u64, Error> {
    let due = workers.layout.window(Line::Delayed, 0, now() + 1, 0);
    let found = read(workers, [workers.layout.list("waiting/"), due].map(count_of)).await?;
    Ok(found.iter().map(|found| found.count as u64).sum())
}

pub(super) async fn counts(workers: &Workers) -> Result<JobCounts, Error> {
    let (layout, now) = (&workers.layout, now());
    let all = [
        // More than the first, which may be a failed job that has just been retried.
        Range { limit: QUEUE_READ_JOBS, ..layout.list("waiting/") },
        layout.window(Line::Delayed, 0, now + 1, 1),
        count_of(layout.window(Line::Delayed, now + 1, i64::MAX, 0)),
        count_of(layout.list("running/")),
        count_of(layout.list("failed/")),
        count_of(layout.list("unreadable/")),
    ];
    let found = read(workers, all).await?;
    let first = found.iter().flat_map(|found| &found.kvs).filter_map(|pair| layout.entry(pair));
    let mut dates = first.map(|entry| entry.ticket.date);
    let oldest = dates.next().flatten().map(|first| dates.flatten().fold(first, i64::min));
    let oldest_waiting = oldest.map(|date| since(date, now));
    let [waiting, due, delayed, running, failed, unreadable] = found.map(|found| found.count as u64);
    Ok(JobCounts { waiting: waiting + due, delayed, running, failed, unreadable, oldest_waiting })
}

/// Returns the first failed jobs after an ID, with their reasons and values.
pub(super) async fn failed(
    workers: &Workers,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(Ticket, Option<String>, Bytes)>, Error> {
    let Workers { store, layout, .. } = workers;
    if limit == 0 {
        return Ok(Vec::new());
    }
    let mut range = Range { limit: limit.try_into().unwrap_or(0), ..layout.list("failed/") };
    if let Some(id) = after {
        range.key = prefix_end(&layout.key(format!("failed/{id}-")));
    }
    let answer = Client::get(store, range, Consistency::Linearizable).await?;
    let parse = |pair| Some((layout.entry(pair)?.ticket, reason_of(pair)));
    let tickets: Vec<_> = answer.value.kvs.iter().filter_map(parse).collect();
    let mut jobs = Vec::new();
    for part in tickets.chunks(QUEUE_READ_JOBS as usize) {
        let value = |(ticket, _): &(Ticket, _)| Range {
            revision: answer.header.revision,
            ..get(layout.job(&ticket.id()))
        };
        let read = part.iter().map(value).fold(always(), Transaction::then);
        for ((ticket, reason), outcome) in part.iter().zip(read.run(store).await?.value.outcomes) {
            let Outcome::Range(mut found) = outcome else { return Err(mismatch()) };
            jobs.push((*ticket, reason.clone(), found.kvs.pop().map_or_default(|pair| pair.value)));
        }
    }
    Ok(jobs)
}

pub(super) async fn retry(workers: &Workers, id: &str) -> Result<bool, Error> {
    let read = always().then(workers.layout.list(format!("failed/{id}-")));
    let [failed] = ranges(read.run(&workers.store).await?.value)?;
    let Some((pair, entry)) = ticket_among(workers, failed, id) else { return Ok(false) };
    let ticket = Ticket { attempts: 0, released: 0, date: Some(now()), ..entry.ticket };
    workers.move_job(&pair, Entry { place: Place::Waiting, ticket }, "").await
}

pub(super) async fn remove(workers: &Workers, id: &str) -> Result<bool, Error> {
    let (Workers { store, layout, .. }, began) = (workers, Instant::now());
    while began.elapsed() < CALLER_TIMEOUT {
        let Some((pair, entry)) = locate(workers, id).await? else { return Ok(false) };
        let mut remove = when(modified(&pair.key).is(pair.mod_revision)).then(delete(&pair.key));
        if let Place::Running(lease) = entry.place {
            // Otherwise a completion in doubt would take the missing job for its own success.
            remove = remove.then(delete(layout.worker(lease)));
        }
        if remove.then(delete(layout.job(id))).run(store).await?.value.succeeded {
            return Ok(true);
        }
    }
    Err(Error::TimedOut)
}

/// Finds the ticket of a job.
async fn locate(workers: &Workers, id: &str) -> Result<Option<(KeyValue, Entry)>, Error> {
    let Workers { store, layout, .. } = workers;
    let read = always().then(Range { keys_only: true, ..get(layout.job(id)) }).then(layout.list("running/"));
    let named = ["waiting", "failed", "unreadable"].map(|kind| layout.list(format!("{kind}/{id}-")));
    let answer = named.into_iter().fold(read, Transaction::then).run(store).await?;
    let [job, tickets @ ..] = ranges::<5>(answer.value)?;
    let found = ticket_among(workers, tickets.concat(), id);
    if job.is_empty() || found.is_some() {
        return Ok(found);
    }
    let mut pages =
        store.pages(Range { revision: answer.header.revision, keys_only: true, ..layout.list("delayed/") });
    while let Some(page) = pages.next().await {
        if let Some(found) = ticket_among(workers, page?.kvs, id) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn ticket_among(workers: &Workers, pairs: Vec<KeyValue>, id: &str) -> Option<(KeyValue, Entry)> {
    pairs.into_iter().find_map(|pair| {
        workers.layout.entry(&pair).filter(|entry| entry.ticket.id() == id).map(|entry| (pair, entry))
    })
}

pub(super) async fn clear(workers: &Workers) -> Result<u64, Error> {
    let kinds = ["jobs/", "delayed/", "failed/", "running/", "unreadable/", "waiting/", "workers/"];
    let clear = kinds.into_iter().fold(always(), |clear, kind| clear.then(workers.layout.delete_all(kind)));
    match clear.run(&workers.store).await?.value.outcomes.first() {
        Some(Outcome::DeleteRange(jobs)) => Ok(jobs.deleted as u64),
        _ => Err(mismatch()),
    }
}
