//! Blocking work. It runs on a thread of its own in production, and in a task in a simulation.

use std::io;

use futures::future::BoxFuture;
pub use setstone_client::env::{Tasks, Work};
use tokio::sync::oneshot;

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
        done.await.map_err(|_| io::Error::other("the thread stopped before its work was done"))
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
                && let Err(error) = super::slices::shorten()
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
                std::panic::resume_unwind(error.into_panic());
            }
        })
    }
}
