//! Group commit: one log entry takes all waiting requests. They gather until the next entry may be made
//! ([`Pace`]).
//!
//! The proposer runs on every member, but openraft accepts proposals only on the leader.
//! [`limits::PROPOSER_QUEUE_REQUESTS`] and [`limits::PROPOSER_BYTES`] bound the queue,
//! [`limits::BATCH_REQUESTS`] and [`limits::BATCH_BYTES`] bound an entry.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use tokio::sync::mpsc::error::{SendError, TrySendError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::pace::Pace;
use crate::env::Clock;
use crate::error::Error;
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::command::{Refusal, Rejection};
use crate::raft::codec;
use crate::raft::entry_times::{EntryTimes, WriteTimes};
use crate::raft::machine::Machine;
use crate::raft::messages::wire::{Applied, Proposed};
use crate::raft::peers::liveness::Liveness;
use crate::raft::peers::peer_state::RoundTrips;
use crate::raft::sickness::is_overdue;
use crate::raft::space::free_space::FreeSpace;
use crate::raft::space::room::Growth;
use crate::raft::types::{Callback, ClientWriteResult, Raft};

/// Interval at which a leader checks whether an overdue sync has ended. It adds at most a twentieth to that sync.
const OVERDUE_SYNC_INTERVAL: Duration = Duration::from_millis(5);
/// Length of the queue for alarms. Each member raises one at a time.
const ALARMS_WAITING: usize = 64;

/// Number of bytes in all requests of a member that wait or are on their way, counted with raw values. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct BytesWaiting(Arc<AtomicUsize>);

impl BytesWaiting {
    /// Counts a request until the result is dropped. Fails if the others already have too many bytes.
    pub(crate) fn enter(&self, bytes: usize) -> Result<QueuedBytes, Error> {
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        let held = QueuedBytes { bytes, since: Instant::now(), of: self.clone() };
        if before >= limits::PROPOSER_BYTES { Err(Error::TooManyRequests) } else { Ok(held) }
    }
}

#[cfg(test)]
impl BytesWaiting {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// The share of one request in [`BytesWaiting`].
#[derive(Debug)]
pub(crate) struct QueuedBytes {
    bytes: usize,
    /// When the request came.
    since: Instant,
    of: BytesWaiting,
}

impl Drop for QueuedBytes {
    fn drop(&mut self) {
        self.of.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The receiver of a proposal's outcome. If it is dropped without an answer, it answers that the outcome is
/// unknown.
#[derive(Debug)]
pub(crate) struct ReplyTo(Option<Target>);

#[derive(Debug)]
enum Target {
    Caller(oneshot::Sender<Proposed>),
    Follower(u64, mpsc::UnboundedSender<(u64, Proposed)>),
}

impl ReplyTo {
    /// Answers a caller on this member.
    pub(crate) fn caller(caller: oneshot::Sender<Proposed>) -> Self {
        Self(Some(Target::Caller(caller)))
    }

    /// Answers on the stream of a follower, with the follower's number of the request.
    pub(crate) fn follower(number: u64, stream: mpsc::UnboundedSender<(u64, Proposed)>) -> Self {
        Self(Some(Target::Follower(number, stream)))
    }

    /// Whether the receiver has stopped waiting for the answer.
    pub(crate) fn is_abandoned(&self) -> bool {
        match &self.0 {
            Some(Target::Caller(caller)) => caller.is_closed(),
            Some(Target::Follower(_, stream)) => stream.is_closed(),
            None => true,
        }
    }

    pub(crate) fn answer(mut self, proposed: Proposed) {
        self.send(proposed);
    }

    // Ignores errors, because the receiver may be gone.
    fn send(&mut self, proposed: Proposed) {
        match self.0.take() {
            Some(Target::Caller(caller)) => {
                let _ = caller.send(proposed);
            }
            Some(Target::Follower(number, stream)) => {
                let _ = stream.send((number, proposed));
            }
            None => {}
        }
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        self.send(Err(Error::OutcomeUnknown(
            "a member stopped, or its connection broke, before the answer came".into(),
        )));
    }
}

/// A request that waits for its entry.
#[derive(Debug)]
pub(crate) struct Pending {
    /// A `setstone.log.v1.Request`.
    pub(crate) request: Bytes,
    pub(crate) growth: Growth,
    pub(crate) reply: ReplyTo,
    pub(crate) held: QueuedBytes,
}

/// The sending end of a proposer's queue. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Proposals {
    alarms: mpsc::Sender<Pending>,
    others: mpsc::Sender<Pending>,
}

impl Proposals {
    fn of(&self, growth: Growth) -> &mpsc::Sender<Pending> {
        if growth == Growth::Alarm { &self.alarms } else { &self.others }
    }

    /// Adds a request, or fails if the queue is full.
    pub(crate) fn try_send(&self, pending: Pending) -> Result<(), TrySendError<Pending>> {
        self.of(pending.growth).try_send(pending)
    }

    /// Adds a request; waits while the queue is full.
    pub(crate) async fn send(&self, pending: Pending) -> Result<(), SendError<Pending>> {
        self.of(pending.growth).send(pending).await
    }
}

/// The receiving end of a proposer's queue. Alarms come first, because they must be in the log before the
/// writes that they refuse.
pub(crate) struct Queue {
    alarms: mpsc::Receiver<Pending>,
    others: mpsc::Receiver<Pending>,
}

/// Makes the queue of a proposer.
pub(crate) fn queue() -> (Proposals, Queue) {
    let (alarms, alarms_queue) = mpsc::channel(ALARMS_WAITING);
    let (others, others_queue) = mpsc::channel(limits::PROPOSER_QUEUE_REQUESTS);
    (Proposals { alarms, others }, Queue { alarms: alarms_queue, others: others_queue })
}

impl Queue {
    /// Returns the next request; `None` after the last one.
    pub(crate) async fn next(&mut self) -> Option<Pending> {
        tokio::select! {
            biased;
            Some(alarm) = self.alarms.recv() => Some(alarm),
            other = self.others.recv() => other,
        }
    }

    fn try_next(&mut self) -> Option<Pending> {
        self.alarms.try_recv().or_else(|_| self.others.try_recv()).ok()
    }

    fn close(&mut self) {
        self.alarms.close();
        self.others.close();
    }
}

/// Returns whether an alarm would make all members refuse requests that grow the store, when they already take space in the
/// logs.
pub(crate) fn alarm_refuses(machine: &Machine, raft: &Raft) -> bool {
    // Until this member has applied an entry of the current term, the alarm in its state may have been disarmed already.
    let is_recent = || {
        let term = raft.metrics().borrow_watched().current_term;
        machine.applied().is_some_and(|applied| applied.leader_id.term == term)
    };
    // A standby takes portions in spite of the alarm.
    machine.is_full() && !machine.follows() && is_recent()
}

/// Returns the request if it should still be proposed. Drops it if its caller has given up, as many have
/// after a long time without a quorum. Refuses it if it would make a full store grow.
fn accept(pending: Pending, is_full: &impl Fn() -> bool) -> Option<Pending> {
    if pending.reply.is_abandoned() {
        return None;
    }
    if pending.growth == Growth::Grows && is_full() {
        pending.reply.answer(Err(Refusal::NoSpace.into()));
        return None;
    }
    Some(pending)
}

/// Runs until `cancel`, and then answers all waiting requests with [`Error::Stopped`]. `is_full` tells
/// whether to refuse requests that make the store grow.
pub(crate) async fn run(
    liveness: Arc<Liveness>,
    mut queue: Queue,
    (space, is_full): (Arc<FreeSpace>, impl Fn() -> bool),
    metrics: Metrics,
    (times, round_trips): (EntryTimes, RoundTrips),
    clock: Arc<dyn Clock>,
    cancel: CancellationToken,
) {
    let mut pace = Pace::new();
    loop {
        let first = tokio::select! {
            first = queue.next() => first,
            () = cancel.cancelled() => None,
        };
        let Some(first) = first else { break };
        let turn = while_leading(&liveness, wait_for_turn(&pace, &round_trips, &liveness));
        let Some(may_lead) = cancel.run_until_cancelled(turn).await else {
            first.reply.answer(Err(Error::Stopped));
            break;
        };
        if !may_lead {
            first.reply.answer(Err(Error::NoLeader));
            continue;
        }
        let batch = gather(first, &mut queue, &is_full);
        if batch.is_empty() {
            continue;
        }
        // The entry could not be committed, and its outcome would stay unknown. openraft refuses it only much later.
        if !liveness.leader_is_alive()
            && cancel.run_until_cancelled(liveness.wait_for_first_answers()).await != Some(true)
        {
            answer_all(batch, &Error::NoLeader);
            continue;
        }
        let in_flight = pace.note(batch.len());
        let requests: Vec<Bytes> = batch.iter().map(|pending| pending.request.clone()).collect();
        let data = codec::encode_dated_batch(&requests, clock.unix_millis().max(1));
        let raw_bytes: usize = batch.iter().map(|pending| pending.held.bytes).sum();
        let checked = while_leading(&liveness, space.propose(raw_bytes.max(data.encoded.len()) as u64));
        if cancel.run_until_cancelled(checked).await == Some(false) {
            answer_all(batch, &Error::NoLeader);
            continue;
        }
        metrics.batch_requests.observe(batch.len() as f64);
        metrics.proposals_pending.inc_by(batch.len() as i64);
        let (outcome_metrics, times, proposed) = (metrics.clone(), times.clone(), Instant::now());
        let callback = Callback::new(move |result: ClientWriteResult| {
            drop(in_flight);
            outcome_metrics.proposals_pending.dec_by(batch.len() as i64);
            if result.is_err() {
                outcome_metrics.proposals_failed.inc_by(batch.len() as u64);
            }
            distribute(batch, result, (proposed, times.since(proposed)));
        });
        if liveness.raft.client_write_ff(data, Some(callback)).await.is_err() {
            // openraft has dropped the callback, and with it the requests, which are answered by that.
            break;
        }
    }
    queue.close();
    while let Some(pending) = queue.next().await {
        pending.reply.answer(Err(Error::Stopped));
    }
}

/// Waits until the next entry may be made. None is made behind an overdue sync: if the disk hangs, the outcome of a
/// proposed write stays unknown, while one that still waits can go to the next leader.
async fn wait_for_turn(pace: &Pace, round_trips: &RoundTrips, liveness: &Liveness) {
    pace.wait(round_trips.to_majority()).await;
    while is_overdue(&liveness.log.disk_times()) {
        // Polls, because the log announces only the syncs of entries.
        tokio::time::sleep(OVERDUE_SYNC_INTERVAL).await;
    }
}

/// Waits for `step`, which may need this member's disk. Returns false as soon as another member leads, so that the
/// requests that are not proposed yet can go there.
async fn while_leading(liveness: &Liveness, step: impl Future<Output = ()>) -> bool {
    let is_other = |leader: Option<_>| leader.is_some_and(|id| id != liveness.mine);
    tokio::select! {
        biased;
        () = step => !is_other(liveness.route.leader()),
        true = liveness.route.wait_for(is_other) => false,
    }
}

/// Takes the requests for the next entry: `first`, and those that wait.
fn gather(first: Pending, queue: &mut Queue, is_full: &impl Fn() -> bool) -> Vec<Pending> {
    let (mut bytes, mut batch) = (0, Vec::new());
    let mut next = Some(first);
    while let Some(pending) = next {
        if let Some(pending) = accept(pending, is_full) {
            bytes += pending.held.bytes;
            batch.push(pending);
        }
        let is_open = batch.len() < limits::BATCH_REQUESTS && bytes < limits::BATCH_BYTES;
        next = if is_open { queue.try_next() } else { None };
    }
    batch
}

/// Answers each request of an entry that was proposed at `proposed`.
fn distribute(batch: Vec<Pending>, result: ClientWriteResult, (proposed, entry): (Instant, WriteTimes)) {
    match result {
        Ok(response) => {
            let (term, index) = (response.log_id.leader_id.term, response.log_id.index);
            for (pending, reply) in batch.into_iter().zip(response.data) {
                if let Err(unanswered @ Rejection::Unanswered) = reply {
                    pending.reply.answer(Err(unanswered.into()));
                    continue;
                }
                let times =
                    WriteTimes { queue: proposed.saturating_duration_since(pending.held.since), ..entry };
                pending.reply.answer(Ok(Applied { term, index, reply, times }));
            }
        }
        Err(ClientWriteError::ForwardToLeader(_)) => answer_all(batch, &Error::NoLeader),
        Err(error) => answer_all(batch, &Error::OutcomeUnknown(error.to_string())),
    }
}

fn answer_all(batch: Vec<Pending>, error: &Error) {
    for pending in batch {
        pending.reply.answer(Err(error.clone()));
    }
}
