//! Watches that have not begun yet. The later calls of the same client wait for them, so a program that watches
//! and then writes sees its own writes.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::client::connection::failure::Kind;
use crate::client::remote::retry::is_safe;
use crate::error::Error;

/// The watches of a client that have not begun yet. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Starting(Arc<Mutex<Vec<Attempts>>>);

/// The attempts to begin one watch: the last error. The sender is dropped when the watch has begun or has ended.
pub type Attempts = watch::Receiver<Option<Error>>;

impl Starting {
    /// Adds a watch. Calls from now on wait for it.
    pub fn add(&self, attempts: Attempts) {
        let mut all = self.0.lock();
        all.retain(|other| other.has_changed().is_ok());
        all.push(attempts);
    }

    /// Returns whether all watches have begun or ended.
    pub fn is_over(&self) -> bool {
        self.0.lock().iter().all(|attempts| attempts.has_changed().is_err())
    }

    /// Waits until the watches that were added before have begun or ended. Does not wait for a watch that a
    /// reachable server refuses again and again, for example a proxy that knows no streams.
    ///
    /// # Errors
    /// After `deadline`, the last error of a watch that has not begun, or [`Error::TimedOut`]. The cluster is
    /// then unreachable for the waiting call, too.
    pub async fn wait(&self, deadline: Instant) -> Result<(), Error> {
        let all = {
            let all = self.0.lock();
            if all.is_empty() {
                return Ok(());
            }
            all.clone()
        };
        for mut attempts in all {
            // An error means that the watch has begun or ended.
            let over = attempts.wait_for(|last| last.as_ref().is_some_and(|last| !is_safe(last, Kind::Read)));
            if timeout_at(deadline, over).await.is_err() {
                return Err(attempts.borrow().clone().unwrap_or(Error::TimedOut));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_wait_for_the_watches_before_them_and_learn_why_they_do_not_begin() {
        let starting = Starting::default();
        let soon = || Instant::now() + Duration::from_secs(1);
        assert_eq!(starting.wait(soon()).now_or_never(), Some(Ok(())), "there is none");
        let (watch, attempts) = watch::channel(None);
        starting.add(attempts);
        assert_eq!(starting.clone().wait(soon()).await, Err(Error::TimedOut));
        watch.send_replace(Some(Error::NoLeader));
        assert_eq!(starting.wait(soon()).await, Err(Error::NoLeader));
        watch.send_replace(Some(Error::Invalid("refused".into())));
        assert_eq!(starting.wait(soon()).now_or_never(), Some(Ok(())), "the server is reachable");
        watch.send_replace(None);
        let mut waiting = Box::pin(starting.wait(soon()));
        assert_eq!((&mut waiting).now_or_never(), None);
        let (_later, attempts) = watch::channel(None);
        starting.add(attempts);
        drop(watch);
        assert_eq!(waiting.now_or_never(), Some(Ok(())), "a later watch does not count");
        assert_eq!(starting.0.lock().len(), 2);
        starting.add(watch::channel(None).1);
        assert_eq!(starting.0.lock().len(), 2, "watches that have begun are forgotten");
    }
}
