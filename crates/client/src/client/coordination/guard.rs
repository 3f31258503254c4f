//! How long a place in a queue is held, and what that means for the writes through a keyspace.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::Poll;

use bytes::Bytes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::lease::End;
use crate::client::Compare;
use crate::client::txn::modified;
use crate::error::Error;

/// The time for which a place is held.
#[derive(Clone)]
pub(crate) struct HoldPeriod {
    pub(crate) lease: End,
    /// Whether the key is gone. The sender is dropped when the place is released.
    pub(crate) is_gone: watch::Receiver<bool>,
}

impl HoldPeriod {
    pub(crate) fn is_over(&self) -> bool {
        *self.is_gone.borrow() || self.lease.has_come()
    }

    pub(crate) async fn over(mut self) {
        tokio::select! {
            () = self.lease.wait() => {}
            // An error means that the task has ended with its runtime.
            _ = self.is_gone.wait_for(|is_gone| *is_gone) => {}
        }
    }
}

/// What a write through a fence needs.
#[derive(Clone)]
pub(crate) struct Guard {
    pub(crate) key: Bytes,
    pub(crate) token: i64,
    pub(crate) period: HoldPeriod,
    /// Cancelled when the run ends.
    pub(crate) ended: CancellationToken,
    /// Writes that outlast the run. The place is given up after them.
    pub(crate) last_writes: TaskTracker,
}

impl Guard {
    fn is_lost(&self) -> bool {
        self.ended.is_cancelled() || self.period.is_over()
    }

    /// Returns the condition of a write, unless the place is known to be lost. A seed can bring back the very key.
    pub(crate) fn condition(&self) -> Result<Compare, Error> {
        // A restore keeps the create revision of the key, but writes it again.
        if self.is_lost() { Err(Error::Fenced) } else { Ok(modified(&self.key).is(self.token)) }
    }

    pub(crate) async fn lost(&self) {
        // After the runtime was blocked, the task may be woken before the timer of the lease.
        let is_lost = poll_fn(|_| if self.is_lost() { Poll::Ready(()) } else { Poll::Pending });
        tokio::select! {
            biased;
            () = is_lost => {}
            () = self.period.clone().over() => {}
            () = self.ended.cancelled() => {}
        }
    }
}

/// What a keyspace does beside adding its prefix. Only one without a prefix, of a whole store, has a guard.
#[derive(Clone, Default)]
pub(crate) struct Duties {
    /// The fence of every write.
    pub(crate) guard: Option<Guard>,
    /// The highest revision of the answers, for [`Kv::with_revision`](crate::client::Kv::with_revision).
    pub(crate) reached: Option<Arc<AtomicI64>>,
    /// The name under which single tasks run.
    pub(crate) instance: Option<Bytes>,
}

impl Duties {
    pub(crate) fn note(&self, revision: i64) {
        if let Some(reached) = &self.reached {
            reached.fetch_max(revision, Ordering::Relaxed);
        }
    }
}
