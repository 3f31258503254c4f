//! Suspended processes, as after SIGSTOP or while a virtual machine is paused: their tasks do not run, but
//! time passes. After the process resumes, all timers that expired meanwhile fire at once, late.
//!
//! A simulation cannot stop the clock of one process. Instead, the tasks that a node spawns are wrapped.
//! While the runtime of their process is suspended, they are not polled; every task that would have been
//! polled is woken afterwards. All state is thread-local, because a simulation runs on one thread.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use tokio::runtime::{Handle, Id};

thread_local! {
    /// Suspended runtimes, each with the wakers of its waiting tasks.
    static STANDING: RefCell<Vec<(Id, Vec<Waker>)>> = const { RefCell::new(Vec::new()) };
}

/// A future that is not polled while its process is suspended.
#[derive(Debug)]
pub struct Stoppable<F>(Pin<Box<F>>);

/// Wraps a future so that it pauses while its process is suspended.
pub fn stoppable<F: Future>(future: F) -> Stoppable<F> {
    Stoppable(Box::pin(future))
}

/// Returns whether the process of the running task is suspended. If it is, stores the task's waker.
pub fn stands_still(cx: &Context<'_>) -> bool {
    STANDING.with_borrow_mut(|standing| {
        if standing.is_empty() {
            return false;
        }
        let runtime = Handle::current().id();
        let found = standing.iter_mut().find(|(id, _)| *id == runtime);
        found.map(|(_, wakers)| wakers.push(cx.waker().clone())).is_some()
    })
}

impl<F: Future> Future for Stoppable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if stands_still(cx) {
            return Poll::Pending;
        }
        self.0.as_mut().poll(cx)
    }
}

/// Suspends the process of this runtime.
pub fn stop(runtime: Id) {
    STANDING.with_borrow_mut(|standing| {
        if standing.iter().all(|(id, _)| *id != runtime) {
            standing.push((runtime, Vec::new()));
        }
    });
}

/// Resumes the process of this runtime, or forgets it if the process is gone.
pub fn go_on(runtime: Id) {
    let found = STANDING.with_borrow_mut(|standing| {
        let place = standing.iter().position(|(id, _)| *id == runtime)?;
        Some(standing.remove(place))
    });
    // Wake outside the borrow: a woken task may call `stands_still`.
    found.into_iter().flat_map(|(_, wakers)| wakers).for_each(Waker::wake);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timers_of_who_stands_still_fire_late_and_all_at_once() {
        let runtime = Handle::current().id();
        let begin = Instant::now();
        let timers = [10, 50, 2_000].map(|millis| {
            tokio::spawn(stoppable(async move {
                sleep(Duration::from_millis(millis)).await;
                begin.elapsed()
            }))
        });
        sleep(Duration::from_millis(20)).await;
        stop(runtime);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(timers.each_ref().map(tokio::task::JoinHandle::is_finished), [true, false, false]);
        go_on(runtime);
        let [first, second, third] = timers;
        assert_eq!(first.await.unwrap(), Duration::from_millis(10));
        assert_eq!(second.await.unwrap(), Duration::from_millis(1_020));
        assert_eq!(third.await.unwrap(), Duration::from_secs(2));
    }

    #[tokio::test(start_paused = true)]
    async fn another_process_does_not_stand_still() {
        let other = tokio::runtime::Builder::new_current_thread().build().unwrap();
        stop(other.handle().id());
        let task = tokio::spawn(stoppable(async { sleep(Duration::from_millis(5)).await }));
        task.await.unwrap();
        go_on(other.handle().id());
        other.shutdown_background();
    }
}
