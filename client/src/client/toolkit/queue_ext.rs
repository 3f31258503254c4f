//! Delays, limits and failed jobs of a [`Queue`]. Import `queue_ext::*`.
//!
//! An attempt *fails* if its job is dropped, its completion fails, its time limit passes, or its worker dies. A release,
//! a shutdown and a cancelled claim are no failures.
//!
//! Due times come from the clocks of the programs. A wrong clock makes a job early or late, but never loses or doubles it.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::backlog;
pub use super::backlog::JobCounts;
use super::claim::Ending;
use super::job::Job;
use super::queue::Queue;
use crate::client::typed::decode;
use crate::client::{Json, Short, Tx};
use crate::error::Error;

/// A job that is set aside after a failure. [`QueueExt::failed`] lists them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedJob<T> {
    /// The ID that the push returned.
    pub id: String,
    /// How often the job was claimed.
    pub attempts: u32,
    /// The value that was pushed, or why this program cannot decode it.
    pub value: Result<T, Error>,
}

/// Further calls of a [`Queue`]. Their errors are those of [`Client::txn`](crate::client::Client::txn).
///
/// Settings apply to the returned handle and its later clones, and are not stored. Give all workers the same ones: the
/// worker that finds the job of a dead one applies its own.
pub trait QueueExt<T>: Sized {
    /// Sets the delay after the second failure of a job, which doubles with each further failure up to `longest`. The
    /// defaults are 1 s and 15 min. Each job adds up to a quarter, so that jobs which fail together spread out.
    #[must_use]
    fn with_backoff(self, first: Duration, longest: Duration) -> Self;

    /// Turns the backoff off. A failed job then returns to its old place at once, where it can keep later jobs waiting.
    #[must_use]
    fn without_backoff(self) -> Self;

    /// Sets a job aside when this many of its attempts have failed. 0 is the same as 1. By default there is no limit.
    #[must_use]
    fn with_max_attempts(self, attempts: u32) -> Self;

    /// Limits the time of an attempt. After that it has failed, [`Job::lost`] returns, and [`Job::complete`] is refused.
    /// The caller's task is not cancelled. By default there is no limit.
    #[must_use]
    fn with_time_limit(self, limit: Duration) -> Self;

    /// Adds a job like [`Queue::push`], which is due after `delay`.
    fn push_after(&self, job: &T, delay: Duration) -> Short<'_, String>;

    /// Adds a job like [`Queue::push_in`], which is due `delay` after this call.
    fn push_in_after<'a>(&'a self, tx: &'a Tx<'_>, job: &T, delay: Duration) -> Short<'a, String>;

    /// Counts the jobs in each state. The store visits a key for each job.
    fn counts(&self) -> Short<'_, JobCounts>;

    /// Returns up to `limit` jobs that are set aside after a failure, oldest first. For the next page, pass the last ID.
    fn failed<'a>(&'a self, after: Option<&'a str>, limit: usize) -> Short<'a, Vec<FailedJob<T>>>;

    /// Returns a failed job to the queue, where its attempts count from 1 again. Returns whether it was set aside.
    fn retry_failed<'a>(&'a self, id: &'a str) -> Short<'a, bool>;

    /// Deletes a job in any state, and returns whether it existed. A worker that has the job loses it. This works in a
    /// full store. To find a delayed job, the call reads the keys of those that are due before it.
    fn remove<'a>(&'a self, id: &'a str) -> Short<'a, bool>;

    /// Deletes all jobs in one transaction, also running and failed ones, and returns their number. This works in a full store.
    fn clear(&self) -> Short<'_, u64>;
}

impl<T: Serialize + DeserializeOwned> QueueExt<T> for Queue<T> {
    fn with_backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.claimer.policy.backoff = (first, longest);
        self
    }

    fn without_backoff(self) -> Self {
        self.with_backoff(Duration::ZERO, Duration::ZERO)
    }

    fn with_max_attempts(mut self, attempts: u32) -> Self {
        self.claimer.policy.max_attempts = Some(attempts);
        self
    }

    fn with_time_limit(mut self, limit: Duration) -> Self {
        self.claimer.policy.time_limit = Some(limit);
        self
    }

    fn push_after(&self, job: &T, delay: Duration) -> Short<'_, String> {
        let job = self.encode(job);
        Box::pin(async move { self.push_encoded(&job?, delay).await })
    }

    fn push_in_after<'a>(&'a self, tx: &'a Tx<'_>, job: &T, delay: Duration) -> Short<'a, String> {
        let job = self.encode(job);
        Box::pin(async move { self.attach(tx, &job?, delay).await })
    }

    fn counts(&self) -> Short<'_, JobCounts> {
        Box::pin(backlog::counts(&self.claimer.workers))
    }

    fn failed<'a>(&'a self, after: Option<&'a str>, limit: usize) -> Short<'a, Vec<FailedJob<T>>> {
        let workers = &self.claimer.workers;
        Box::pin(async move {
            let jobs = backlog::failed(workers, after, limit).await?.into_iter().map(|(ticket, value)| {
                let value = decode::<T, Json>(&workers.layout.job(&ticket.id()), &value);
                FailedJob { id: ticket.id(), attempts: ticket.attempts, value }
            });
            Ok(jobs.collect())
        })
    }

    fn retry_failed<'a>(&'a self, id: &'a str) -> Short<'a, bool> {
        Box::pin(backlog::retry(&self.claimer.workers, id))
    }

    fn remove<'a>(&'a self, id: &'a str) -> Short<'a, bool> {
        Box::pin(backlog::remove(&self.claimer.workers, id))
    }

    fn clear(&self) -> Short<'_, u64> {
        Box::pin(backlog::clear(&self.claimer.workers))
    }
}

/// Further ways to end the claim of a [`Job`]. Each waits until the store has confirmed it.
///
/// They return [`Error::Fenced`] if the claim had ended before. After another error, the job may return like that of a
/// dead worker.
pub trait JobExt {
    /// Ends the attempt as a failure. The job is due after `delay` instead of its backoff, unless this was its last attempt.
    fn retry_after(self, delay: Duration) -> Short<'static, ()>;

    /// Ends the attempt as a failure, as dropping the job does.
    fn fail(self) -> Short<'static, ()>;

    /// Sets the job aside as failed, whatever its number of attempts.
    fn set_aside(self) -> Short<'static, ()>;
}

impl<T> JobExt for Job<T> {
    fn retry_after(self, delay: Duration) -> Short<'static, ()> {
        self.end(Ending::Failed(Some(delay)))
    }

    fn fail(self) -> Short<'static, ()> {
        self.end(Ending::Failed(None))
    }

    fn set_aside(self) -> Short<'static, ()> {
        self.end(Ending::SetAside)
    }
}
