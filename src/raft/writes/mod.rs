//! [`Writes`]: a write from the caller to the reply (`docs/design/write.md`). On its way it waits in `proposals`.
//!
//! * `waiting_write`: the stages in which a write waits
//! * `write`: sends a request to the leader's proposer, and returns the reply
//! * `alarms`: the member's own writes of alarms, events and conditions

mod alarms;
mod waiting_write;
mod write;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::FutureExt as _;
use setstone_types::hash;
use tokio::sync::{mpsc, watch};

use super::core::{Core, full_or_closed};
use super::entry_times::EntryTimes;
use super::peers::Peers;
use super::peers::connections::Lane;
use super::proposals::forward::{self, Followers, Forwarded, LeaderRequest, PendingForward};
use super::proposals::proposer::{self, BytesWaiting, Proposals, ReplyTo};
use super::quota::QuotaKeeper;
use super::reads::Reads;
use super::sickness::Sickness;
use super::space::free_space::FreeSpace;
use super::store::LeaseQuestion;
use crate::compression::Codec;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::supervisor::Task;

/// What [`Writes`] needs beside other parts.
pub(super) struct WritesSetup {
    pub(super) sickness: watch::Receiver<Option<Sickness>>,
    /// The times that the log and the state note for each entry.
    pub(super) times: EntryTimes,
    pub(super) codec: Option<Codec>,
}

/// The writes of a member, and those that its followers forward.
pub(crate) struct Writes {
    core: Arc<Core>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    quota: Arc<QuotaKeeper>,
    sickness: watch::Receiver<Option<Sickness>>,
    /// How the settings let this member compress values.
    codec: Option<Codec>,
    /// Requests for this member's proposer.
    proposals: Proposals,
    /// Writes that another member must answer, because it leads.
    forwards: mpsc::Sender<Forwarded>,
    /// The same for questions about leases.
    forwarded_questions: mpsc::Sender<Forwarded>,
    /// Bytes of all requests that wait for the proposer or for the leader.
    waiting: BytesWaiting,
    followers: Followers,
    /// Id for the next stamped write. It starts at a number that no other process has.
    next_write: AtomicU64,
    /// Held while the alarm for the quota is being raised.
    raising: tokio::sync::Mutex<()>,
}

impl Writes {
    /// Starts the proposer, and the tasks that forward requests to the leader.
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        reads: &Arc<Reads>,
        quota: &Arc<QuotaKeeper>,
        free_space: &Arc<FreeSpace>,
        setup: WritesSetup,
    ) -> Arc<Self> {
        let mine = core.mine();
        Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            quota: quota.clone(),
            sickness: setup.sickness,
            codec: setup.codec,
            proposals: start_proposer(core, peers, free_space, setup.times),
            forwards: start_forwarder(core, peers, Lane::Data),
            forwarded_questions: start_forwarder(core, peers, Lane::Heartbeat),
            waiting: BytesWaiting::default(),
            followers: Followers::default(),
            next_write: AtomicU64::new(hash::mix(hash::mix(mine.node.0) ^ mine.boot_random)),
            raising: tokio::sync::Mutex::default(),
        })
    }

    /// Whether this member compresses values.
    pub(crate) fn compresses(&self) -> bool {
        self.codec.is_some()
    }

    /// Returns the streams on which followers forward requests.
    pub(super) fn followers(&self) -> &Followers {
        &self.followers
    }

    /// Stops taking requests that other members forward. Returns when those members have the answers to all
    /// requests that were taken.
    pub async fn end_forwarding(&self) {
        self.followers().end().await;
    }

    /// Sends a question about a lease to the leader. It counts among the waiting requests, but overtakes the writes.
    pub(super) fn forward_question(
        &self,
        leader: NodeId,
        question: LeaseQuestion,
        reply: ReplyTo,
    ) -> Result<(), Error> {
        let held = self.waiting.enter(limits::LEASE_QUESTION_BYTES)?;
        let waiting = PendingForward { request: LeaderRequest::Lease(question), reply, _held: held };
        self.forwarded_questions
            .try_send(Forwarded { leader, waiting })
            .map_err(|error| full_or_closed(&error))
    }

    #[cfg(test)]
    pub(super) fn waiting(&self) -> &BytesWaiting {
        &self.waiting
    }
}

fn start_proposer(core: &Core, peers: &Peers, free_space: &Arc<FreeSpace>, times: EntryTimes) -> Proposals {
    let (proposals, queue) = proposer::queue();
    let (space, machine, liveness) = (free_space.clone(), core.machine().clone(), peers.liveness().clone());
    let refuses = move || space.stops_writes(&liveness) || proposer::alarm_refuses(&machine, &liveness.raft);
    let proposing = proposer::run(
        peers.liveness().clone(),
        queue,
        (free_space.clone(), refuses),
        core.metrics().clone(),
        (times, peers.state().round_trips.clone()),
        core.clock().clone(),
        core.stopping().clone(),
    );
    let (supervisor, tasks) = core.task_owner();
    supervisor.spawn(Task::Proposer, &tasks, proposing.boxed());
    proposals
}

fn start_forwarder(core: &Core, peers: &Peers, lane: Lane) -> mpsc::Sender<Forwarded> {
    let (forwards, queue) = mpsc::channel(limits::PROPOSER_QUEUE_REQUESTS);
    let channels = (peers.channels().clone(), lane);
    let forwarding = forward::run(channels, queue, core.task_owner(), core.stopping().clone());
    let (supervisor, tasks) = core.task_owner();
    supervisor.spawn(Task::Forwarder, &tasks, forwarding.boxed());
    forwards
}
