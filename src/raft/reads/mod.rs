//! [`Reads`]: answers from the local state, and one read index for all linearizable readers that wait (`docs/design/read.md`).
//!
//! After the barrier, a read is local: `machine::queries` answers it from the applied state, and `machine::long_read`
//! continues an answer of any size.
//!
//! * `local`: what a member answers from its own state
//! * `rule`: when a leader's commit index is a read index
//! * `alone`: reads without a wait, for which the only voter needs none
//! * `confirm`: how the leader finds that out
//! * `choice`: which peers it asks for that
//! * `read_index`: the rounds in which a member takes an index
//! * `barrier`: a reader joins a round, and waits until its index is applied

mod alone;
mod barrier;
mod choice;
pub(super) mod confirm;
mod local;
#[cfg(test)]
mod model_tests;
mod read_index;
mod rule;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};

use super::core::Core;
use super::peers::Peers;
use super::sickness::Sickness;
use crate::error::Error;
use crate::limits;
use crate::supervisor::Task;

/// Receiver of a read index: the entry that must be applied before the read.
type Waiter = oneshot::Sender<Result<u64, Error>>;

/// The reads of a member.
pub(crate) struct Reads {
    core: Arc<Core>,
    peers: Arc<Peers>,
    sickness: watch::Receiver<Option<Sickness>>,
    /// Readers that wait for a read index.
    queue: mpsc::Sender<Waiter>,
    /// Number of read-index rounds since the start.
    rounds: AtomicU64,
    /// Index of the last entry whose write was answered before this member applied it, because of a dismissal.
    answered_early: AtomicU64,
}

impl Reads {
    /// Starts the rounds. Those that take longer than `slow` are counted in the metrics.
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        sickness: watch::Receiver<Option<Sickness>>,
        slow: Duration,
    ) -> Arc<Self> {
        let (queue, readers) = mpsc::channel(limits::WAITING_READS);
        let reads = Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            sickness,
            queue,
            rounds: 0.into(),
            answered_early: 0.into(),
        });
        core.spawn(Task::ReadIndex, read_index::run(reads.clone(), readers, slow));
        reads
    }

    /// Notes that a write is answered before this member has applied its entry.
    pub(super) fn note_answered_early(&self, index: u64) {
        self.answered_early.fetch_max(index, Ordering::AcqRel);
    }

    /// Returns whether this member has yet to apply such a write.
    pub(super) fn lacks_answered_write(&self) -> bool {
        let answered = self.answered_early.load(Ordering::Acquire);
        answered > 0 && self.core.machine().applied().is_none_or(|applied| applied.index < answered)
    }

    /// Number of read-index rounds since the start. One round serves all readers that wait.
    #[cfg(test)]
    pub(crate) fn read_rounds(&self) -> u64 {
        self.rounds.load(Ordering::Relaxed)
    }
}
