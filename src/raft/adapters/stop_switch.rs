//! Ends the work of openraft's state machine worker at a stop.
//!
//! `Raft::try_shutdown` joins only the core task. The worker would go on with its queue, and fail on the closed engine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{Stream, StreamExt};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// Shared by the worker and the stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct StopSwitch {
    stopped: Arc<AtomicBool>,
    /// Held while an entry is applied.
    applying: Arc<Mutex<()>>,
}

impl StopSwitch {
    /// Returns the next entry, and a guard to keep while it is applied. After the stop it drops the entries, which the
    /// next start reads from the log.
    pub(crate) async fn next<S>(&self, entries: &mut S) -> Option<(S::Item, OwnedMutexGuard<()>)>
    where
        S: Stream + Unpin,
    {
        loop {
            // openraft asserts that the stream is read to its end.
            let entry = entries.next().await?;
            let applying = Arc::clone(&self.applying).lock_owned().await;
            if !self.is_stopped() {
                return Some((entry, applying));
            }
        }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Waits for the entry that is being applied. No other one follows.
    pub(crate) async fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        drop(self.applying.lock().await);
    }
}
