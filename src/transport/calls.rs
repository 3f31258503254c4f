//! The calls of one HTTP/2 connection, and when the connection runs.
//!
//! Most reads end without waiting, so each call is begun at once. Only one that waits gets a task of its own, in the
//! port's tracker, so that the port can wait for it. This saves wakes between tasks.
//!
//! Calls that waited often end together: when a log entry is applied, when a quorum has confirmed the leader, or when
//! the messages arrive after the headers. So while calls wait, the connection runs after the tasks that are ready, and
//! all that has ended by then leaves in one write ([`Gathered`](super::gathered::Gathered)).

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;
use tokio_util::task::TaskTracker;

use crate::budget::{Share, Use, Window};
use crate::env::observer;
use crate::limits;

/// Runs the calls of a connection.
#[derive(Clone, Debug)]
pub(super) struct Calls {
    tasks: TaskTracker,
    /// Number of calls that have a task.
    waiting: Arc<AtomicUsize>,
    share: Share,
}

impl Calls {
    /// Gives calls that wait a task in `tasks`. They count towards `share`.
    pub(super) fn new(tasks: &TaskTracker, share: Share) -> Self {
        Self { tasks: tasks.clone(), waiting: Arc::default(), share }
    }
}

impl<F> hyper::rt::Executor<F> for Calls
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        let mut call = Box::pin(observer::stoppable(future));
        // The task polls the call again, and is woken from then on.
        if call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            let waits = (
                Waits::new(&self.waiting),
                self.share.charge(Use::Passing(Window::Calls), limits::CALL_BYTES),
            );
            self.tasks.spawn(async move {
                call.await;
                drop(waits);
            });
        }
    }
}

/// Counts a call until it is dropped.
struct Waits(Arc<AtomicUsize>);

impl Waits {
    fn new(waiting: &Arc<AtomicUsize>) -> Self {
        waiting.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(waiting))
    }
}

impl Drop for Waits {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Decides when a connection runs.
pub(super) struct ConnectionTurn {
    waiting: Arc<AtomicUsize>,
    once: Arc<Once>,
    waker: Waker,
    has_yielded: bool,
}

/// Wakes the task once until it runs again: each call that ends wakes the connection.
#[derive(Default)]
struct Once(AtomicWaker);

impl Wake for Once {
    fn wake(self: Arc<Self>) {
        self.0.wake();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.wake();
    }
}

impl ConnectionTurn {
    /// Runs the connection of `calls`.
    pub(super) fn of(calls: &Calls) -> Self {
        let once = Arc::new(Once::default());
        let waker = Waker::from(Arc::clone(&once));
        Self { waiting: Arc::clone(&calls.waiting), once, waker, has_yielded: false }
    }

    /// Polls the connection. While calls wait, the tasks that are ready run first.
    ///
    /// That also holds for a single call. A long list and its connection wake each other, and would delay other clients.
    pub(super) fn poll<C: Future>(
        &mut self,
        connection: Pin<&mut C>,
        cx: &mut Context<'_>,
    ) -> Poll<C::Output> {
        if !self.has_yielded && self.waiting.load(Ordering::Relaxed) > 0 {
            self.has_yielded = true;
            // Only the first poll counts: it wakes the task after the others.
            let _ = pin!(tokio::task::yield_now()).poll(cx);
            return Poll::Pending;
        }
        self.has_yielded = false;
        self.once.0.register(cx.waker());
        connection.poll(&mut Context::from_waker(&self.waker))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::future::poll_fn;

    use hyper::rt::Executor;
    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn a_connection_with_one_long_call_yields_before_each_run() {
        let calls = Calls::new(&TaskTracker::new(), crate::budget::Budget::default().share());
        let (mut turn, mut cx) = (ConnectionTurn::of(&calls), Context::from_waker(Waker::noop()));
        let mut runs = || [(); 4].map(|()| turn.poll(pin!(async {}), &mut cx).is_ready());
        assert_eq!(runs(), [true; 4]);
        calls.execute(std::future::pending::<()>());
        assert_eq!(runs(), [false, true, false, true]);
    }

    #[tokio::test]
    async fn a_connection_runs_once_for_all_calls_that_end_together() {
        const CALLS: usize = 10;
        #[derive(Default)]
        struct Shared {
            end: Notify,
            connection: AtomicWaker,
            ended: AtomicUsize,
            runs: AtomicUsize,
        }
        let (shared, calls) = (
            Arc::new(Shared::default()),
            Calls::new(&TaskTracker::new(), crate::budget::Budget::default().share()),
        );
        for _ in 0..CALLS {
            let shared = Arc::clone(&shared);
            calls.execute(async move {
                shared.end.notified().await;
                shared.ended.fetch_add(1, Ordering::Relaxed);
                shared.connection.wake();
            });
        }
        let (mut turn, of) = (ConnectionTurn::of(&calls), Arc::clone(&shared));
        let mut connection = Box::pin(poll_fn(move |cx| {
            of.connection.register(cx.waker());
            of.runs.fetch_add(1, Ordering::Relaxed);
            if of.ended.load(Ordering::Relaxed) == CALLS { Poll::Ready(()) } else { Poll::Pending }
        }));
        let served = tokio::spawn(poll_fn(move |cx| turn.poll(connection.as_mut(), cx)));
        while shared.runs.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        shared.end.notify_waiters();
        served.await.unwrap();
        assert_eq!(shared.runs.load(Ordering::Relaxed), 2, "once before the calls ended, and once after");
        assert_eq!(calls.waiting.load(Ordering::Relaxed), 0);
    }
}
