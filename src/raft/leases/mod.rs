//! [`Leases`]: grants, renewals and expiry. Their timers are in `lease_timers::lease_book`.
//!
//! * `lease`: grants, renewals, and questions about the remaining time
//! * `lease_keeper`: the task on the leader that renews and expires leases

mod lease;
mod lease_keeper;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::core::Core;
use super::lease_timers::lease_book::{LeaseBook, LeaseEpoch};
use super::lease_timers::lease_queue::{CheckpointRequest, PendingQuestion};
use super::peers::Peers;
use super::reads::Reads;
use super::writes::Writes;
use crate::audit::Audit;
use crate::limits;
use crate::supervisor::Task;

/// Maximum number of these that wait at the leader. Those of seven members fit.
const LEASE_QUESTIONS: usize = 7 * 3 * limits::LEASE_QUESTIONS_OF_TENANT;

/// The leases of a cluster, as one member keeps them.
pub(crate) struct Leases {
    core: Arc<Core>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    writes: Arc<Writes>,
    /// Timers while this member leads, and the epoch of the leases. This lock is taken before that of the state.
    book: Mutex<Option<(LeaseEpoch, LeaseBook)>>,
    /// Questions to the keeper.
    questions: mpsc::Sender<PendingQuestion>,
    checkpoint_interval: Option<Duration>,
    /// Requests to the keeper, if it writes checkpoints.
    checkpoints: Option<mpsc::Sender<CheckpointRequest>>,
    /// Gets a line for each lease that expires.
    audit: Option<Audit>,
}

impl Leases {
    /// Starts the keeper.
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        reads: &Arc<Reads>,
        writes: &Arc<Writes>,
        checkpoint_interval: Option<Duration>,
        audit: Option<Audit>,
    ) -> Arc<Self> {
        let (questions, asked) = mpsc::channel(LEASE_QUESTIONS);
        // One hand-over runs at a time, beside that of a stop.
        let (checkpoints, requests) = mpsc::channel(2);
        let leases = Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            writes: writes.clone(),
            book: Mutex::default(),
            questions,
            checkpoint_interval,
            checkpoints: checkpoint_interval.map(|_| checkpoints),
            audit,
        });
        core.spawn(Task::LeaseRenewals, leases.clone().answer(asked));
        core.spawn(Task::LeaseExpiry, leases.clone().lead(requests));
        leases
    }
}
