//! The loop that claims jobs and runs a handler for each.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::job::Job;
use crate::client::Short;
use crate::client::coordination::failures::{self, TaskError};
use crate::error::Error;

/// The workers of a queue. [`Queue::work`](super::Queue::work) returns them, and they run while this future is alive, from its
/// first poll on.
///
/// Dropping it cancels the handlers, and their jobs have failed. [`Work::until`] lets them finish.
#[must_use = "workers do nothing until they are awaited or spawned"]
pub struct Work {
    /// Cancelled when the workers must claim no further job.
    stop: CancellationToken,
    running: Short<'static, ()>,
}

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Work").finish_non_exhaustive()
    }
}

impl Future for Work {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.running.as_mut().poll(cx)
    }
}

impl Work {
    /// Starts `count` workers at the first poll. Each is a task that gets the token of the stop.
    pub(super) fn new<F>(
        count: usize,
        mut worker: impl FnMut(CancellationToken) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let stop = CancellationToken::new();
        let stopping = stop.clone();
        let running = async move {
            if count == 0 {
                return Err(Error::Invalid("a queue cannot work with 0 handlers; use at least 1".into()));
            }
            let mut workers: JoinSet<_> = (0..count).map(|_| worker(stopping.clone())).collect();
            let mut result = Ok(());
            while let Some(ended) = workers.join_next().await {
                stopping.cancel();
                result = result.and(match ended {
                    Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                    // An error means that the runtime ends.
                    ended => ended.unwrap_or(Err(Error::Stopped)),
                });
            }
            result
        };
        Self { stop, running: Box::pin(running) }
    }

    /// Works until `stop` completes. Then it claims no further job, waits for the handlers that run, and returns `Ok`.
    /// [`Queue::with_time_limit`](super::Queue::with_time_limit) bounds that wait, except for what a handler does
    /// after it has ended its attempt.
    ///
    /// # Errors
    /// Those of [`Queue::work`](super::Queue::work).
    pub async fn until(mut self, stop: impl Future) -> Result<(), Error> {
        tokio::select! {
            biased;
            _ = stop => self.stop.cancel(),
            ended = &mut self => return ended,
        }
        self.await
    }
}

/// Runs a handler, and ends the attempt by its result, unless it has done so itself.
pub(super) async fn handle<T, F>(job: Job<T>, handler: impl FnOnce(Job<T>) -> F)
where
    F: Future<Output = Result<(), TaskError>>,
{
    let claim = job.share();
    let lost = async {
        claim.lost().await;
        if claim.is_ended() {
            std::future::pending::<()>().await;
        }
    };
    let result = tokio::select! {
        biased;
        () = lost => return tracing::info!(job = claim.id(), "a job is lost, and its handler is cancelled"),
        result = failures::finish(failures::begin(|| handler(job))) => result,
        () = claim.drained() => return tracing::info!(job = claim.id(), "a handler is cancelled by a shutdown"),
    };
    // A handler may ignore the error of its completion. Its job is not complete without those writes.
    let result = if claim.take_back() { result.and(Err("not completed".into())) } else { result };
    if let Err(error) = &result {
        tracing::warn!(
            job = claim.id(),
            attempts = claim.attempts(),
            error,
            "the handler of a job has failed"
        );
    }
    let ended = match result {
        _ if !claim.is_held() => return,
        Ok(()) => claim.complete(|_| std::future::ready(Ok(()))).await,
        Err(reason) => claim.fail_with(reason, |_| std::future::ready(Ok(()))).await,
    };
    if let Err(error) = ended {
        tracing::warn!(job = claim.id(), %error, "the result of a job is not confirmed, so it may run again");
    }
}
