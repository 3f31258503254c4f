//! [`Core`]: what all parts of consensus stand on. It has openraft, the log and the state, and it runs the parts' tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::machine::Machine;
use super::messages::boots::Sender;
use super::snapshot;
use super::types::{self, Raft};
use crate::env::{Clock, Random, run_blocking};
use crate::error::Error;
use crate::identity::{FLOOR_LEVEL, Level, Membership, NodeId};
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::cluster::ClusterEvent;
use crate::storage::{self, Log};
use crate::supervisor::{Duty, Supervisor, Task, Ticker};

/// What a [`Core`] needs beside openraft.
pub(crate) struct CoreSetup {
    /// This member, its cluster and its boot.
    pub(crate) mine: Sender,
    /// The opened log.
    pub(crate) log: Log,
    /// The loaded state.
    pub(crate) machine: Arc<Machine>,
    /// The snapshots on this disk.
    pub(crate) snapshots: Arc<snapshot::Store>,
    /// Source of the ids of leases and events.
    pub(crate) random: Arc<dyn Random>,
    /// Source of the time of events.
    pub(crate) clock: Arc<dyn Clock>,
    /// Highest level that this member reads: [`Level::NEWEST`], unless a test plays an older version.
    pub(crate) newest_level: Level,
    pub(crate) metrics: Metrics,
    pub(crate) supervisor: Supervisor,
}

/// The base of a running member. It knows no other part, and sends nothing to a peer.
pub(crate) struct Core {
    mine: Sender,
    raft: Raft,
    log: Log,
    machine: Arc<Machine>,
    snapshots: Arc<snapshot::Store>,
    newest_level: Level,
    random: Arc<dyn Random>,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
    supervisor: Supervisor,
    ticker: Ticker,
    tasks: TaskTracker,
    cancel: CancellationToken,
}

impl Core {
    /// Starts the ticker of the short duties.
    pub(super) fn start(setup: CoreSetup, raft: Raft) -> Arc<Self> {
        let CoreSetup { mine, log, machine, snapshots, random, clock, newest_level, metrics, supervisor } =
            setup;
        let (ticker, ticking) = Ticker::new(supervisor.clone());
        let core = Self {
            mine,
            raft,
            log,
            machine,
            snapshots,
            newest_level,
            random,
            clock,
            metrics,
            supervisor,
            ticker,
            tasks: TaskTracker::new(),
            cancel: CancellationToken::new(),
        };
        core.spawn(Task::Ticker, ticking);
        Arc::new(core)
    }

    /// Ends the tasks and queues of all parts, and waits for them.
    pub(super) async fn end_tasks(&self) {
        self.cancel_tasks();
        self.machine.own_writes().forget();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// The error for a request that a queue did not take.
pub(super) fn full_or_closed<T>(error: &mpsc::error::TrySendError<T>) -> Error {
    match error {
        mpsc::error::TrySendError::Full(_) => Error::TooManyRequests,
        mpsc::error::TrySendError::Closed(_) => Error::Stopped,
    }
}

/// What the parts share, and their tasks.
impl Core {
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) fn machine(&self) -> &Arc<Machine> {
        &self.machine
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn snapshots(&self) -> &Arc<snapshot::Store> {
        &self.snapshots
    }

    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub(super) fn random(&self) -> &dyn Random {
        &*self.random
    }

    /// Returns the token that is cancelled when consensus stops.
    pub(super) fn stopping(&self) -> &CancellationToken {
        &self.cancel
    }

    /// Returns what a queue needs to start tasks that end by themselves at a stop, after they have answered their callers.
    pub(super) fn task_owner(&self) -> (Supervisor, TaskTracker) {
        (self.supervisor.clone(), self.tasks.clone())
    }

    /// Returns the row in which a periodic task reports its rounds.
    pub(crate) fn duty(&self, task: Task) -> Duty {
        self.supervisor.duty(task)
    }

    /// Returns the ticker whose duties end when consensus stops.
    pub(crate) fn ticker(&self) -> &Ticker {
        &self.ticker
    }

    /// Returns the time in which a slow disk reads all of this member's state.
    pub(crate) fn slowest_pass(&self) -> Duration {
        snapshot::slowest_pass(self.machine().figures().history_bytes)
    }

    /// Runs a task until it ends or consensus stops.
    pub(crate) fn spawn(&self, task: Task, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(task, Box::pin(work));
    }

    /// Tells all tasks and queues of consensus to end.
    pub(crate) fn cancel_tasks(&self) {
        self.cancel.cancel();
    }

    /// One type for all tasks, so that the code around them is compiled once.
    fn spawn_boxed(&self, task: Task, mut work: BoxFuture<'static, ()>) {
        let cancel = self.cancel.clone();
        self.supervisor.spawn(
            task,
            &self.tasks,
            Box::pin(async move {
                tokio::select! {
                    () = &mut work => {}
                    () = cancel.cancelled() => {}
                }
            }),
        );
    }

    /// Runs a job that may block.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let tasks = self.snapshots.tasks().clone();
        run_blocking(&*tasks, job).await.map_err(|error| Error::Storage(error.to_string()))
    }
}

/// This member.
impl Core {
    /// This member, its cluster and its boot.
    pub fn mine(&self) -> Sender {
        self.mine
    }

    pub(crate) fn id(&self) -> NodeId {
        self.mine.node
    }

    /// The boot of this process and its random number.
    pub(crate) fn boot(&self) -> (u64, u64) {
        (self.mine.boot, self.mine.boot_random)
    }

    /// Highest level that this member reads.
    pub fn newest_level(&self) -> Level {
        self.newest_level
    }

    /// Returns an event of this member.
    pub(crate) fn content_event(&self, text: &str) -> ClusterEvent {
        let (id, at) = (self.random.next_u64(), self.clock.unix_millis());
        ClusterEvent::new(id, at, &self.own_name(), text)
    }

    /// Returns the name of this member; empty while the membership lacks it.
    pub(crate) fn own_name(&self) -> String {
        let membership = self.membership().unwrap_or_default();
        membership.member(self.id()).map_or_else(String::new, |member| member.name.clone())
    }

    /// Returns the name of a member for people, or its id if it has published no name.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        let membership = self.membership().unwrap_or_default();
        let named = membership.member(id).filter(|member| !member.name.is_empty());
        named.map_or_else(|| id.to_string(), |member| member.name.clone())
    }
}

/// The leader.
impl Core {
    /// The leader, if this member knows one. It may be dead: see `Peers::leader_is_alive`.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    /// The leader, if this member knows one, and the term.
    pub(crate) fn leader_and_term(&self) -> (Option<NodeId>, u64) {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.current_leader, metrics.vote.leader_id.term)
    }

    /// Whether this member leads.
    pub fn is_leader(&self) -> bool {
        self.leader() == Some(self.mine.node)
    }

    /// Waits until the leader is not `leader` any more: another member leads, or none. Returns false if
    /// openraft has ended before.
    pub async fn wait_for_leader_change(&self, leader: Option<NodeId>) -> bool {
        wait_for_leader(&self.raft, |now| now != leader).await
    }

    /// Waits before a request is tried again: until the leader is not `leader` any more, and for one
    /// heartbeat at most if there was a leader, because the same one may answer then.
    ///
    /// # Errors
    /// `late` after the deadline. [`Error::Storage`] or [`Error::Stopped`] if this member will never know a
    /// leader again.
    pub(super) async fn wait_for_another_leader(
        &self,
        leader: Option<NodeId>,
        deadline: Instant,
        late: Error,
    ) -> Result<(), Error> {
        self.wait_before_retry(leader, self.wait_for_leader_change(leader), deadline, late).await
    }

    /// The same for any `change` of the leader.
    pub(super) async fn wait_before_retry(
        &self,
        leader: Option<NodeId>,
        change: impl Future<Output = bool>,
        deadline: Instant,
        late: Error,
    ) -> Result<(), Error> {
        let once = Instant::now() + limits::HEARTBEAT;
        let until = if leader.is_some() { once.min(deadline) } else { deadline };
        let runs = tokio::select! {
            changed = tokio::time::timeout_at(until, change) => changed.unwrap_or(true),
            () = self.cancel.cancelled() => false,
        };
        match self.failure() {
            Some(reason) => Err(Error::Storage(reason)),
            None if !runs => Err(Error::Stopped),
            None if Instant::now() >= deadline => Err(late),
            None => Ok(()),
        }
    }

    /// Waits until this member believes that it leads. Returns false if openraft has ended before.
    pub(crate) async fn wait_until_leader(&self) -> bool {
        let mine = self.mine.node;
        wait_for_leader(self.raft(), |leader| leader == Some(mine)).await
    }

    /// Waits until this member does not lead `term` any more.
    pub(crate) async fn wait_until_deposed(&self, term: u64) {
        let mut changes = self.raft().leader_changes();
        while self.leads(term) {
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether this member believes that it leads `term`.
    pub(crate) fn leads(&self, term: u64) -> bool {
        led_term(self.raft(), self.mine.node) == Some(term)
    }

    /// Returns this member's term. openraft hands a vote to the log before it grants it.
    pub(super) fn witnessed_term(&self) -> u64 {
        self.log().vote().map_or(0, |vote| vote.term)
    }
}

/// The log and the applied state.
impl Core {
    /// The last entry that this member knows to be committed.
    pub(crate) fn committed(&self) -> Option<storage::LogId> {
        let metrics = self.raft.metrics();
        metrics.borrow_watched().local_committed.as_ref().map(types::stored_log_id)
    }

    /// The membership in force, committed or not. `None` before the first one.
    pub fn membership(&self) -> Option<Membership> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        (!membership.get_joint_config().is_empty()).then(|| types::identity_membership(membership))
    }

    /// The level of the cluster in the applied state.
    pub fn level(&self) -> Level {
        self.machine().level()
    }

    /// The newest removed id of each ordinal in the applied state.
    pub fn removed(&self) -> BTreeSet<NodeId> {
        self.machine.removed()
    }

    /// Waits until the log holds an entry on disk. A crash may take away an entry that is not there yet.
    pub async fn wait_for_first_entry(&self) {
        let mut metrics = self.raft.metrics();
        let mut durable = self.log.durable();
        // Entry 0 and no entry look the same; entry 1 follows as soon as there is a leader.
        while *durable.borrow_and_update() == 0 && self.log.purged().is_none() {
            let ended = tokio::select! {
                changed = metrics.changed() => changed.is_err(),
                changed = durable.changed() => changed.is_err(),
            };
            if ended {
                return;
            }
        }
    }

    /// Returns whether the applied state has reached the floor. A version before 0.8.0 starts the record of the
    /// conditions with a later entry than the level, and may have stopped between the two.
    pub(crate) fn is_at_floor(&self) -> bool {
        let figures = self.machine().figures();
        figures.level >= FLOOR_LEVEL && figures.records_conditions
    }

    /// Waits until [`Self::is_at_floor`], however long that takes.
    pub(crate) async fn floor_reached(&self) {
        let mut applied = self.machine().watch_applied();
        // The machine keeps the sender.
        while !self.is_at_floor() && applied.changed().await.is_ok() {}
    }

    /// Waits until [`Self::is_at_floor`], before a call.
    ///
    /// # Errors
    /// [`Error::NoLeader`] after the deadline.
    pub(super) async fn wait_for_floor(&self, deadline: Instant) -> Result<(), Error> {
        if self.is_at_floor() {
            return Ok(());
        }
        // Boxed, because it would enlarge the future of every call.
        match Box::pin(timeout_at(deadline, self.cancel.run_until_cancelled(self.floor_reached()))).await {
            Ok(Some(())) => Ok(()),
            Ok(None) => Err(Error::Stopped),
            Err(_) => Err(Error::NoLeader),
        }
    }
}

/// Failure.
impl Core {
    /// Why openraft has stopped; `None` while it runs.
    pub fn failure(&self) -> Option<String> {
        self.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string)
    }

    /// Whether this member's store differs from that of the majority, so that it must not serve or pass it on.
    pub(crate) fn is_quarantined(&self) -> bool {
        self.machine().quarantines(self.id())
    }

    /// Fails while this member is in quarantine.
    pub(crate) fn check_quarantine(&self) -> Result<(), Error> {
        if self.is_quarantined() {
            let id = self.id();
            return Err(Error::NotServing(format!(
                "the store of {id} differs from that of the majority (alarm CORRUPT); use another member, and replace this one's volume"
            )));
        }
        Ok(())
    }

    /// Waits until consensus has ended or the state is lost; returns the reason.
    pub async fn failed(&self) -> String {
        // This channel closes when openraft ends. Its metrics would wake this task with each message.
        let mut changes = self.raft.leader_changes();
        let ended = async {
            while changes.changed().await.is_ok() {}
            // It also closes when a stop begins.
            let mut metrics = self.raft.server_metrics();
            while metrics.changed().await.is_ok() {}
        };
        tokio::select! {
            () = ended => self.failure().unwrap_or_else(|| "consensus has ended".into()),
            () = self.machine().wait_lost() => {
                "a record of the state cannot be read; the next start rebuilds the state".into()
            }
        }
    }
}

/// Waits until `holds` is true for the current leader. Returns false if consensus has ended before.
pub(super) async fn wait_for_leader(raft: &Raft, holds: impl Fn(Option<NodeId>) -> bool) -> bool {
    let mut changes = raft.leader_changes();
    while !holds(raft.server_metrics().borrow_watched().current_leader) {
        if changes.changed().await.is_err() {
            return false;
        }
    }
    true
}

/// The term in which this member leads, as far as it knows.
pub(super) fn led_term(raft: &Raft, mine: NodeId) -> Option<u64> {
    let metrics = raft.server_metrics();
    let metrics = metrics.borrow_watched();
    (metrics.current_leader == Some(mine)).then_some(metrics.vote.leader_id.term)
}
