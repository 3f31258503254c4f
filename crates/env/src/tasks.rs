//! Blocking work, as traits. `threads` runs it.

#[cfg(feature = "system")]
mod threads;

use std::fmt::Debug;

use futures::future::BoxFuture;

#[cfg(feature = "system")]
pub use threads::{OneThread, Threads, run_blocking, start_blocking};

/// Work that is done in steps, each of which may block.
pub trait Work: Send {
    /// Waits until there is something to do. Returns false when there will never be more work.
    fn wait(&mut self) -> BoxFuture<'_, bool>;
    /// Does the work that is ready.
    fn step(&mut self);
    /// Returns whether other tasks wait for each step and a step needs the CPU only for moments, as when it
    /// waits for the disk.
    fn is_brief(&self) -> bool {
        false
    }
}

/// Runs blocking work.
pub trait Tasks: Debug + Send + Sync {
    /// Drives `work` until its [`Work::wait`] returns false. The future completes once the work has been
    /// dropped. Dropping the future does not stop the work.
    fn drive(&self, name: &'static str, work: Box<dyn Work>) -> BoxFuture<'static, ()>;
    /// Runs `job` once where it may block. The future completes when the job has finished.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()>;
    /// Returns whether the work has threads of its own. If it shares the caller's thread, as on virtual time, a caller
    /// must neither block until the work is done, nor start a thread, nor wait for the operating system.
    fn has_threads(&self) -> bool {
        true
    }
}
