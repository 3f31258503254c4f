//! The steps of a counter that wait for one commit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::error::Error;

/// The sum after a step, and the revision of its commit.
pub(super) type Counted = Result<(i64, i64), Error>;

/// What the steps of one commit have in common.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Terms {
    /// The key and the token of each fence.
    pub(super) fences: Vec<(Bytes, i64)>,
    pub(super) window: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) amount: i64,
    /// Time until which its caller would join another commit.
    pub(super) until: Instant,
    pub(super) reply: oneshot::Sender<Counted>,
    /// Set by the commit that takes the step, or by its caller who gives up. The first of them decides.
    is_decided: Arc<AtomicBool>,
}

/// The caller's end of a [`Step`]. Dropping it withdraws a step that no commit has taken.
pub(super) struct Receipt {
    reply: oneshot::Receiver<Counted>,
    is_decided: Arc<AtomicBool>,
}

impl Step {
    pub(super) fn new(amount: i64, until: Instant) -> (Self, Receipt) {
        let ((reply, replied), is_decided) = (oneshot::channel(), Arc::<AtomicBool>::default());
        (
            Self { amount, until, reply, is_decided: is_decided.clone() },
            Receipt { reply: replied, is_decided },
        )
    }

    /// Returns whether a commit may have this step, because its caller still waits.
    pub(super) fn take(&self) -> bool {
        !self.reply.is_closed() && !self.is_decided.swap(true, Ordering::Relaxed)
    }
}

impl Receipt {
    /// Waits for the result. The task that commits may be on a runtime that is blocked or has ended.
    pub(super) async fn wait(self, deadline: Instant) -> Counted {
        match timeout_at(deadline, self.reply).await {
            Ok(Ok(counted)) => counted,
            _ if self.is_decided.swap(true, Ordering::Relaxed) => {
                Err(Error::OutcomeUnknown("the commit of the counter did not answer in time".into()))
            }
            _ => Err(Error::TimedOut),
        }
    }
}

/// The steps of one commit, which owns them.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) terms: Terms,
    /// `None` once the commit has taken them.
    steps: Mutex<Option<Vec<Step>>>,
}

impl Batch {
    pub(super) fn new(terms: Terms, first: Step) -> Self {
        Self { terms, steps: Some(vec![first]).into() }
    }

    /// Returns the steps at the first call, and takes no further ones.
    pub(super) fn close(&self) -> Vec<Step> {
        self.steps.lock().take().unwrap_or_default()
    }
}

/// The batches of one key that may still take steps.
#[derive(Debug, Default)]
pub(super) struct OpenBatches(Vec<Weak<Batch>>);

impl OpenBatches {
    /// Adds a step to the batch with these terms. If there is none, it returns a new one, which the caller must commit.
    pub(super) fn join(&mut self, terms: Terms, step: Step) -> Option<Arc<Batch>> {
        self.0.retain(|batch| batch.strong_count() > 0);
        for batch in self.0.iter().filter_map(Weak::upgrade).filter(|batch| batch.terms == terms) {
            if let Some(steps) = &mut *batch.steps.lock() {
                steps.push(step);
                return None;
            }
        }
        let batch = Arc::new(Batch::new(terms, step));
        self.0.push(Arc::downgrade(&batch));
        Some(batch)
    }
}
