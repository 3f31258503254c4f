//! Blocking work. It runs on a thread of its own in production, and in a task in a simulation.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc;

use futures::future::BoxFuture;
use tokio::sync::oneshot;

use super::{Tasks, Work};

/// Starts `job`, which may block. The future returns its result.
///
/// # Errors
/// If the runtime stops before the job is done.
pub fn run_blocking<T: Send + 'static>(
    tasks: &dyn Tasks,
    job: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> {
    start_blocking(tasks, job)
}

/// Like [`run_blocking`], with a future that does not borrow `tasks`.
pub fn start_blocking<T: Send + 'static, J: FnOnce() -> T + Send + 'static>(
    tasks: &dyn Tasks,
    job: J,
) -> impl Future<Output = io::Result<T>> + use<T, J> {
    let (result, done) = oneshot::channel();
    // Boxed here, so that the future does not contain the job.
    let ended = tasks.blocking(Box::new(move || {
        // The caller may be gone.
        let _ = result.send(job());
    }));
    async move {
        ended.await;
        done.await.map_err(|_| stopped())
    }
}

fn stopped() -> io::Error {
    io::Error::other("the thread stopped before its work was done")
}

/// Runs the jobs of one caller, all on the same thread. That thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct OneThread(mpsc::SyncSender<Box<dyn FnOnce() + Send>>);

impl OneThread {
    /// Takes a thread of `tasks`, which must have real ones.
    pub fn start(tasks: &dyn Tasks) -> Self {
        let (sender, jobs) = mpsc::sync_channel::<Box<dyn FnOnce() + Send>>(1);
        drop(tasks.blocking(Box::new(move || jobs.into_iter().for_each(|job| job()))));
        Self(sender)
    }

    /// Like [`run_blocking`]. A panic of the job continues in the caller.
    pub async fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let (result, done) = oneshot::channel();
        let job = Box::new(move || drop(result.send(catch_unwind(AssertUnwindSafe(job)))));
        self.0.try_send(job).map_err(|_| stopped())?;
        Ok(done.await.map_err(|_| stopped())?.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}

/// Threads of the operating system.
#[derive(Debug)]
pub struct Threads;

#[allow(clippy::disallowed_methods)] // The one place that starts threads.
impl Tasks for Threads {
    fn drive(&self, name: &'static str, mut work: Box<dyn Work>) -> BoxFuture<'static, ()> {
        let (done, ended) = tokio::sync::oneshot::channel();
        let spawned = std::thread::Builder::new().name(name.into()).spawn(move || {
            #[cfg(target_os = "linux")]
            if work.is_brief()
                && let Err(error) = crate::slices::shorten()
            {
                tracing::debug!(name, %error, "cannot shorten the time slices of this thread");
            }
            while futures::executor::block_on(work.wait()) {
                work.step();
            }
            drop(work);
            let _ = done.send(());
        });
        if let Err(error) = spawned {
            tracing::error!(name, %error, "cannot start a thread; its work will not be done");
        }
        Box::pin(async move {
            let _ = ended.await;
        })
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let handle = tokio::task::spawn_blocking(job);
        Box::pin(async move {
            if let Err(error) = handle.await
                && error.is_panic()
            {
                resume_unwind(error.into_panic());
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn one_thread_runs_every_job_and_passes_a_panic_on() {
        let thread = OneThread::start(&Threads);
        let id = || thread.run(|| std::thread::current().id());
        let first = id().await.unwrap();
        assert!(AssertUnwindSafe(thread.run(|| panic!("on purpose"))).catch_unwind().await.is_err());
        assert_eq!(id().await.unwrap(), first);
        assert_ne!(first, std::thread::current().id());
    }
}
