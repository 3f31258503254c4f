//! Where the calls of an embedded client run.
//!
//! Each call moves to the member's threads. So a program that blocks its own runtime cannot block the member: it holds
//! none of the member's locks or turns.

use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::runtime::{EnterGuard, Handle};
use tokio_util::task::AbortOnDropHandle;

/// Runs futures on the threads of a member, or in the caller's task if the member has none.
///
/// A call holds turns and places in the member's queues while it waits. In the task of a program that blocks its
/// runtime, it would keep them from all other clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Executor(Option<Handle>);

impl Executor {
    pub(crate) fn new(runtime: Option<Handle>) -> Self {
        Self(runtime)
    }

    /// Returns the threads of the member, if it has its own.
    pub(super) fn runtime(&self) -> Option<Handle> {
        self.0.clone()
    }

    /// Returns whether futures run apart from the caller's task.
    pub(super) fn is_apart(&self) -> bool {
        self.0.is_some()
    }

    /// Makes the member's runtime the current one, for as long as the result lives.
    pub(super) fn enter(&self) -> Option<EnterGuard<'_>> {
        self.0.as_ref().map(Handle::enter)
    }

    /// Runs a future. Returns `None` if the member's threads end before it does. Dropping the call cancels the future.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let Some(runtime) = &self.0 else { return Some(future.await) };
        match AbortOnDropHandle::new(runtime.spawn(future)).await {
            Ok(output) => Some(output),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => None,
        }
    }

    /// Returns a stream whose items are each made by [`Executor::run`]. `stopped` is the last item if the member's
    /// threads end.
    pub(super) fn stream<T: Send + 'static>(
        &self,
        items: BoxStream<'static, T>,
        stopped: T,
    ) -> BoxStream<'static, T> {
        if !self.is_apart() {
            return items;
        }
        let next = |state: Option<(Self, BoxStream<'static, T>, T)>| async move {
            let (executor, items, stopped) = state?;
            match executor.run(items.into_future()).await {
                Some((item, items)) => Some((item?, Some((executor, items, stopped)))),
                None => Some((stopped, None)),
            }
        };
        futures::stream::unfold(Some((self.clone(), items, stopped)), next).boxed()
    }
}
