//! The task that runs the probes of a member, and acts on the verdict of `fitness`.
//!
//! It reads openraft's metrics, and awaits none of its calls, because its core hangs with the disk. A hand-over runs beside
//! the verdicts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Clients, Leadership, StepDownCall};
use super::{disk_watch, link_watch, reach, stall};
use crate::dismissal::Dismissal;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::fitness::{
    Cause, HandOver, LeaderState, Observed, Shortage, SickDisk, StepDown, judge, successors,
};
use crate::raft::peers::liveness::caught_up;

/// Longest time between two verdicts on a leader. Nothing announces the end of a pause, or that a peer has caught up.
const INTERVAL: Duration = Duration::from_millis(250);

/// Runs the probes and the judge until consensus stops.
pub(super) async fn run(leadership: Arc<Leadership>, clients: Clients, calls: mpsc::Receiver<StepDownCall>) {
    let link = async {
        // A member that starts has its own way to keep clients away.
        clients.started.cancelled().await;
        link_watch::run(&leadership).await;
    };
    tokio::join!(
        disk_watch::run(leadership.clone()),
        reach::watch_leader(leadership.clone()),
        reach::watch_large_packets(leadership.clone()),
        stall::run(&leadership),
        link,
        act(&leadership, &clients.dismissal, calls),
    );
}

/// Asks the judge whenever an observation may have changed. Dismisses clients, and runs one hand-over at a time.
async fn act(leadership: &Leadership, dismissal: &Dismissal, mut calls: mpsc::Receiver<StepDownCall>) {
    let mut sickness = leadership.sickness.subscribe();
    let mut quarantined = leadership.core.machine().watch_quarantined();
    let mut complaints = leadership.peers.state().complaints.subscribe();
    let mut findings = leadership.findings.subscribe();
    let mut began = BTreeMap::<Cause, Instant>::new();
    let mut running = None;
    let mut call: Option<StepDownCall> = None;
    loop {
        let leader = leadership.core.leader();
        let leads = leader == Some(leadership.core.id());
        // Dropping `done` ends the wait of the caller.
        let (request, done) = call.take().filter(|(_, done)| !done.is_closed()).unzip();
        let requested = request.as_ref().map(|request| request.cause);
        let state = leads.then(|| leadership.observe_leadership(request, &began));
        let verdict = judge(&Observed { leadership: state, ..leadership.observe() });
        dismissal.update(|faults| *faults = verdict.dismisses);
        match verdict.hands_over.filter(|_| running.is_none()) {
            Some(hand_over) => {
                began.insert(hand_over.cause, Instant::now());
                let done = done.filter(|_| requested == Some(hand_over.cause));
                running = Some(Box::pin(attempt(leadership, hand_over, done)));
            }
            None => drop(done),
        }
        let is_idle = running.is_none();
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(running.as_mut()) => running = None,
            Some(next) = calls.recv(), if is_idle => call = Some(next),
            // The parts hold the senders of these four.
            _ = sickness.changed() => {}
            _ = quarantined.changed() => {}
            _ = complaints.changed() => {}
            _ = findings.changed() => {}
            true = leadership.core.wait_for_leader_change(leader) => {}
            () = sleep(INTERVAL), if leads => {}
        }
    }
}

/// Tries to hand over, and then tells the caller that has asked for it.
async fn attempt(
    leadership: &Leadership,
    HandOver { cause, to }: HandOver,
    done: Option<oneshot::Sender<()>>,
) {
    if matches!(cause, Cause::Unreachable | Cause::Stalled | Cause::ShortOfSpace) {
        tracing::warn!("{cause}; it hands over");
    } else {
        // The part that has found the cause reports it.
        tracing::debug!("{cause}; it hands over");
    }
    let deadline = Instant::now() + limits::HANDOVER_TIMEOUT;
    // openraft takes no request while its queue is full.
    let _ = timeout_at(deadline, leadership.hand_over(deadline, |id| to.contains(&id))).await;
    drop(done);
}

impl Leadership {
    /// Asks the judge for a hand-over to one of `to`, or to any voter. Returns whether this member no longer leads.
    pub(crate) async fn step_down(&self, cause: Cause, to: Option<BTreeSet<NodeId>>) -> bool {
        let (done, ended) = oneshot::channel();
        let ask = async {
            if self.core.is_leader() && self.step_downs.send((StepDown { cause, to }, done)).await.is_ok() {
                let _ = ended.await;
            }
        };
        // Another attempt may have to end first.
        let _ = timeout(2 * limits::HANDOVER_TIMEOUT, ask).await;
        !self.core.is_leader()
    }

    /// Hands over to one of the voters that `stay`, without waiting for the judge's task. Returns whether this member no
    /// longer leads.
    pub(crate) async fn hand_over_at_stop(&self, deadline: Instant, stay: impl Fn(NodeId) -> bool) -> bool {
        let leadership = self.observe_leadership(None, &BTreeMap::new());
        let staying = leadership.eligible.iter().copied().filter(|id| stay(*id)).collect();
        let to = successors(&leadership, Cause::Membership, Some(&staying));
        self.hand_over(deadline, |id| to.contains(&id)).await
    }

    /// Returns what the probes observe, apart from what only a hand-over depends on.
    pub(crate) fn observe(&self) -> Observed {
        let fails_calls = self.sickness.borrow().is_some_and(|sickness| sickness.fails_calls());
        let partition = self.findings.borrow().partition;
        Observed {
            leader: self.peers.known_leader(),
            sick_disk: self.sick_disk().map(|text| SickDisk { text, fails_calls }),
            serves_when_slow: self.serves_when_slow,
            waits_for_space: self.free_space.reserve.waited().is_some(),
            quarantine: self.core.check_quarantine().err().map(|error| error.to_string()),
            partition,
            leadership: None,
        }
    }

    /// `began` has the time at which the last attempt for each cause began.
    fn observe_leadership(&self, request: Option<StepDown>, began: &BTreeMap<Cause, Instant>) -> LeaderState {
        let space = &self.free_space;
        let shortage = Shortage { is_short: space.is_short(), voters: space.short_members() };
        let is_stalled = self.findings.borrow().is_stalled;
        let metrics = self.core.raft().metrics();
        let metrics = metrics.borrow_watched();
        let answering: BTreeSet<_> =
            self.peers.answering(&metrics).filter(|id| *id != self.core.id()).collect();
        let is_eligible = |id: &NodeId| *id != self.core.id() && !self.core.machine().quarantines(*id);
        let complains = |id: &NodeId| self.peers.state().complaints.has(*id);
        LeaderState {
            voters: metrics.membership_config.get_joint_config().clone(),
            eligible: metrics.membership_config.voter_ids().filter(is_eligible).collect(),
            caught_up: caught_up(&metrics).map(|(id, _)| id).filter(|id| answering.contains(id)).collect(),
            complaining: answering.iter().copied().filter(complains).collect(),
            is_stalled,
            shortage,
            request,
            attempts: began.iter().map(|(cause, at)| (*cause, at.elapsed())).collect(),
        }
    }
}
