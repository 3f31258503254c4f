//! [`Consensus`]: the handle of a member that runs, with its state and plain accessors.
//!
//! What a member does with them is in the files above this one; `member` builds the handle and starts the
//! tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::adapters::stop_switch::StopSwitch;
use super::fitness::{KnownLeader, StepDown};
use super::lease_timers::lease_book::{LeaseBook, LeaseEpoch};
use super::lease_timers::lease_queue::CheckpointRequest;
use super::lease_timers::lease_queue::PendingQuestion;
use super::machine::Machine;
use super::messages::boots::{Boots, Sender, WrongMessage};
use super::peers::connections::{Dial, PeerChannels};
use super::peers::leader::{CutOff, Unanswered, wait_for_leader};
use super::peers::liveness::{Liveness, Times};
use super::peers::peer_state::PeerState;
use super::peers::route::Route;
use super::proposals::forward::{Followers, Forwarded};
use super::proposals::proposer::{BytesWaiting, Proposals};
use super::sickness::Sickness;
use super::snapshot;
use super::space::free_space::FreeSpace;
use super::space::room::Room;
use super::types::{self, Raft};
use crate::audit::Audit;
use crate::config::Tuning;
use crate::dismissal::{Dismissal, Partition};
use crate::env::{Clock, Random};
use crate::error::Error;
use crate::identity::{Level, Membership, NodeId, Ordinal};
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::cluster::{Admission, ByHand, Mark};
use crate::proto::peer::Envelope;
use crate::storage::{self, Log};
use crate::supervisor::{Duty, Supervisor, Task, Ticker};

/// Everything that [`Consensus::launch`] needs.
pub(crate) struct Parts {
    /// This member, its cluster and its boot.
    pub(crate) mine: Sender,
    /// The opened log.
    pub(crate) log: Log,
    /// Last entry that the log recorded as committed.
    pub(crate) committed: Option<storage::LogId>,
    /// The loaded state.
    pub(crate) machine: Arc<Machine>,
    /// The snapshots on this disk.
    pub(crate) snapshots: Arc<snapshot::Store>,
    /// Connections to peers.
    pub(crate) dial: Arc<dyn Dial>,
    /// Newest boot of each member that this process has heard of.
    pub(crate) boots: Boots,
    /// Source of the ids of leases and events.
    pub(crate) random: Arc<dyn Random>,
    /// Source of the time of events.
    pub(crate) clock: Arc<dyn Clock>,
    /// Highest level that this member reads: [`Level::NEWEST`], unless a test plays an older version.
    pub(crate) newest_level: Level,
    /// Timings and sizes.
    pub(crate) tuning: Tuning,
    /// Metrics of this member.
    pub(crate) metrics: Metrics,
    /// Whether this member compresses the values that it proposes or uploads.
    pub(crate) may_compress: bool,
    /// Gets a line for each lease that expires.
    pub(crate) audit: Option<Audit>,
    pub(crate) supervisor: Supervisor,
    pub(crate) clients: Clients,
}

/// What the judge needs to send the clients of the ports to other members.
#[derive(Clone, Default)]
pub(crate) struct Clients {
    pub(crate) dismissal: Dismissal,
    /// Cancelled when this process has applied a read index.
    pub(crate) started: CancellationToken,
    /// Whether clients stay while the disk is sick, but has not hung.
    pub(crate) stay_when_slow: bool,
}

/// What the probes of the link and of the commits have found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Findings {
    pub(super) partition: Option<Partition>,
    pub(super) is_stalled: bool,
}

/// A request for a hand-over, and a channel that closes when the attempt has ended.
pub(super) type StepDownCall = (StepDown, oneshot::Sender<()>);

/// A running member. Cheap to clone.
#[derive(Clone)]
pub struct Consensus {
    pub(super) inner: Arc<Inner>,
}

/// What all clones of a [`Consensus`] share.
pub(super) struct Inner {
    pub(super) mine: Sender,
    pub(super) raft: Raft,
    pub(super) state_switch: StopSwitch,
    pub(super) log: Log,
    pub(super) machine: Arc<Machine>,
    pub(super) snapshots: Arc<snapshot::Store>,
    pub(super) boots: Boots,
    pub(super) liveness: Arc<Liveness>,
    pub(super) cut_off: CutOff,
    /// The same for large packets.
    pub(super) cut_off_for_large: CutOff,
    pub(super) unanswered: Unanswered,
    /// Each heartbeat that this member has not answered yet holds a clone.
    pub(super) answering_heartbeat: Arc<()>,
    pub(super) peer_state: PeerState,
    pub(super) newest_level: Level,
    /// Held while a member is admitted, and while the level is raised.
    pub(super) admitting: tokio::sync::Mutex<()>,
    /// Each change of the membership that this member is carrying out holds a clone.
    pub(super) changing: Arc<()>,
    /// Whether this member claims the turn to stop for a repair.
    pub(super) claims_repair: AtomicBool,
    /// Whether the settings let this member compress values.
    pub(super) may_compress: bool,
    /// Gets a line for each lease that expires.
    pub(super) audit: Option<Audit>,
    pub(super) queues: Queues,
    /// Id for the next stamped write. It starts at a number that no other process has.
    pub(super) next_write: AtomicU64,
    /// `Some` while this member's disk is sick.
    pub(super) sickness: watch::Sender<Option<Sickness>>,
    pub(super) serves_when_slow: bool,
    pub(super) findings: watch::Sender<Findings>,
    pub(super) step_downs: mpsc::Sender<StepDownCall>,
    /// Index of the last entry whose write was answered before this member applied it, because of a dismissal.
    pub(super) answered_early: AtomicU64,
    /// Timers while this member leads, and the epoch of the leases. This lock is taken before that of the state.
    pub(super) lease_book: Arc<parking_lot::Mutex<Option<(LeaseEpoch, LeaseBook)>>>,
    /// The way to the keeper of the leases, if it writes checkpoints.
    pub(super) lease_checkpoints: std::sync::OnceLock<mpsc::Sender<CheckpointRequest>>,
    pub(super) followers: Followers,
    pub(super) random: Arc<dyn Random>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: Metrics,
    pub(super) room: Room,
    pub(super) free_space: Arc<FreeSpace>,
    /// One permit for each client that may fetch a snapshot at the same time.
    pub(super) backups: Arc<Semaphore>,
    /// The timers of this member's duties, for new members.
    pub(super) offered_timers: parking_lot::Mutex<crate::proto::disks::Timers>,
    pub(super) peers: PeerChannels,
    pub(super) supervisor: Supervisor,
    pub(super) ticker: Ticker,
    pub(super) tasks: TaskTracker,
    pub(super) cancel: CancellationToken,
}

/// Receiver of a read index: the entry that must be applied before the read.
pub(crate) type Waiter = oneshot::Sender<Result<u64, Error>>;

/// Queues of requests. Each has a task that serves it.
pub(super) struct Queues {
    /// Requests for this member's proposer.
    pub(super) proposals: Proposals,
    /// Writes that another member must answer, because it leads.
    pub(super) forwards: mpsc::Sender<Forwarded>,
    /// The same for questions about leases.
    pub(super) forwarded_questions: mpsc::Sender<Forwarded>,
    /// Readers that wait for a read index.
    pub(super) reads: mpsc::Sender<Waiter>,
    /// Number of read-index rounds since the start.
    pub(super) read_rounds: AtomicU64,
    /// Questions to the keeper of the leases.
    pub(super) questions: mpsc::Sender<PendingQuestion>,
    /// Bytes of all requests that wait for the proposer or for the leader.
    pub(super) waiting: BytesWaiting,
}

/// The error for a request that a queue did not take.
pub(super) fn full_or_closed<T>(error: &mpsc::error::TrySendError<T>) -> Error {
    match error {
        mpsc::error::TrySendError::Full(_) => Error::TooManyRequests,
        mpsc::error::TrySendError::Closed(_) => Error::Stopped,
    }
}

/// The parts.
impl Consensus {
    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.raft
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    pub(crate) fn machine(&self) -> &Arc<Machine> {
        &self.inner.machine
    }

    pub(crate) fn log(&self) -> &Log {
        &self.inner.log
    }

    pub(crate) fn snapshots(&self) -> &Arc<snapshot::Store> {
        &self.inner.snapshots
    }

    /// The free space of this member, and the voters that are short of it.
    pub(crate) fn free_space(&self) -> &FreeSpace {
        &self.inner.free_space
    }

    /// The room below the quota.
    pub(crate) fn room(&self) -> &Room {
        &self.inner.room
    }

    /// The space that this member owns on its volume.
    pub(crate) fn reserve(&self) -> &crate::storage::Reserve {
        &self.inner.free_space.reserve
    }

    pub(super) fn followers(&self) -> &Followers {
        &self.inner.followers
    }

    /// Returns the row in which a periodic task reports its rounds.
    pub(crate) fn duty(&self, task: Task) -> Duty {
        self.inner.supervisor.duty(task)
    }

    /// Returns the ticker whose duties end when consensus stops.
    pub(crate) fn ticker(&self) -> &Ticker {
        &self.inner.ticker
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
        self.inner.cancel.cancel();
    }

    /// One type for all tasks, so that the code around them is compiled once.
    fn spawn_boxed(&self, task: Task, mut work: BoxFuture<'static, ()>) {
        let cancel = self.inner.cancel.clone();
        self.inner.supervisor.spawn(
            task,
            &self.inner.tasks,
            Box::pin(async move {
                tokio::select! {
                    () = &mut work => {}
                    () = cancel.cancelled() => {}
                }
            }),
        );
    }
}

/// This member and its messages.
impl Consensus {
    /// This member, its cluster and its boot.
    pub fn mine(&self) -> Sender {
        self.inner.mine
    }

    pub(crate) fn id(&self) -> NodeId {
        self.inner.mine.node
    }

    /// The boot of this process and its random number.
    pub(crate) fn boot(&self) -> (u64, u64) {
        (self.inner.mine.boot, self.inner.mine.boot_random)
    }

    /// Newest boot of each member that this process has heard of.
    pub fn boots(&self) -> &Boots {
        &self.inner.boots
    }

    /// Checks the envelope of a message; returns its sender.
    pub(crate) fn admit(&self, envelope: Option<&Envelope>) -> Result<NodeId, WrongMessage> {
        self.inner.boots.check(&self.inner.mine, envelope)
    }

    /// Highest level that this member reads.
    pub fn reads(&self) -> Level {
        self.inner.newest_level
    }

    /// Whether this member compresses values.
    pub(crate) fn compresses(&self) -> bool {
        self.inner.may_compress
    }

    /// Notes that a client of a follower waits until the follower has applied the entry `index`.
    pub(crate) fn note_awaited(&self, index: u64) {
        self.inner.peer_state.awaited.raise(index);
    }

    /// Stops taking requests that other members forward. Returns when those members have the answers to all
    /// requests that were taken.
    pub async fn end_forwarding(&self) {
        self.followers().end().await;
    }

    /// Number of read-index rounds since the start. One round serves all readers that wait.
    #[cfg(test)]
    pub(crate) fn read_rounds(&self) -> u64 {
        self.inner.queues.read_rounds.load(std::sync::atomic::Ordering::Relaxed)
    }
}

/// The leader.
impl Consensus {
    /// The leader, if this member knows one. It may be dead: see [`Consensus::leader_is_alive`].
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.raft.server_metrics().borrow_watched().current_leader
    }

    /// The leader, if this member knows one, and the term.
    pub(crate) fn leader_and_term(&self) -> (Option<NodeId>, u64) {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.current_leader, metrics.vote.leader_id.term)
    }

    /// The leader that gets the writes and renewals of clients.
    pub(super) fn route(&self) -> &Route {
        &self.inner.liveness.route
    }

    /// The leader, if it is alive and has a quorum. A member whose disk hangs accepts no heartbeats, but it is sick only while its peers
    /// report a leader.
    pub(super) fn live_leader(&self) -> Option<NodeId> {
        let of_peers = self.is_sick().then(|| self.route().leader()).flatten().filter(|id| *id != self.id());
        of_peers.or_else(|| self.leader().filter(|_| self.leader_has_quorum()))
    }

    /// Whether this member leads.
    pub fn is_leader(&self) -> bool {
        self.leader() == Some(self.inner.mine.node)
    }

    /// Whether this member has heard from the leader within the timeout in effect. On the leader: whether a
    /// quorum has answered it.
    pub fn leader_is_alive(&self) -> bool {
        self.inner.liveness.leader_is_alive()
    }

    /// Whether the leader is alive, and has not stated that it lacks a quorum. Only such a leader serves clients.
    pub(crate) fn leader_has_quorum(&self) -> bool {
        self.known_leader() == KnownLeader::WithQuorum
    }

    pub(super) fn known_leader(&self) -> KnownLeader {
        let statement = &self.inner.peer_state.statement;
        match self.leader().filter(|_| self.leader_is_alive()) {
            None => KnownLeader::None,
            Some(leader) if leader != self.id() && statement.lacks_quorum(leader) => {
                KnownLeader::WithoutQuorum
            }
            Some(_) => KnownLeader::WithQuorum,
        }
    }

    /// Notes that this member accepted a message of its leader.
    pub(crate) fn note_leader(&self) {
        self.inner.liveness.last_contact.note();
    }

    /// Whether this member cannot open a connection to `leader`.
    pub(crate) fn is_cut_off_from(&self, leader: NodeId) -> bool {
        self.inner.cut_off.is_from(leader) || self.inner.cut_off_for_large.is_from(leader)
    }

    /// Whether this member has tried to reach `leader` for longer than a timeout. The slack is that of all voters, because
    /// a new leader is not measured yet.
    pub(super) fn is_unanswered_by(&self, leader: NodeId) -> bool {
        let Liveness { election_max, .. } = *self.inner.liveness;
        // Each heartbeat asks. The first comparison spares most of them the measurement.
        let is_overdue = |time| time > election_max && time > election_max + self.inner.liveness.slack();
        self.inner.unanswered.by(leader).is_some_and(is_overdue)
    }

    /// Returns the round trips and the flush time, and the timeouts in effect.
    pub(crate) fn times(&self) -> Times {
        self.inner.liveness.times()
    }

    /// Waits until the leader is not `leader` any more: another member leads, or none. Returns false if
    /// openraft has ended before.
    pub async fn wait_for_leader_change(&self, leader: Option<NodeId>) -> bool {
        wait_for_leader(&self.inner.raft, |now| now != leader).await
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

    /// The same for a request that follows [`Consensus::route`].
    pub(super) async fn wait_for_another_route(
        &self,
        leader: Option<NodeId>,
        deadline: Instant,
        late: Error,
    ) -> Result<(), Error> {
        // Boxed, because it would enlarge the future of every write.
        Box::pin(self.wait_before_retry(leader, self.route().wait_for(|now| now != leader), deadline, late))
            .await
    }

    async fn wait_before_retry(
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
            () = self.inner.cancel.cancelled() => false,
        };
        match self.failure() {
            Some(reason) => Err(Error::Storage(reason)),
            None if !runs => Err(Error::Stopped),
            None if Instant::now() >= deadline => Err(late),
            None => Ok(()),
        }
    }
}

/// The log and the applied state.
impl Consensus {
    /// The last entry that this member knows to be committed.
    pub(crate) fn committed(&self) -> Option<storage::LogId> {
        let metrics = self.inner.raft.metrics();
        metrics.borrow_watched().local_committed.as_ref().map(types::stored_log_id)
    }

    /// The membership in force, committed or not. `None` before the first one.
    pub fn membership(&self) -> Option<Membership> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        (!membership.get_joint_config().is_empty()).then(|| types::identity_membership(membership))
    }

    /// The level of the cluster in the applied state.
    pub fn level(&self) -> Level {
        self.machine().level()
    }

    /// The marks in the applied state.
    pub fn marks(&self) -> BTreeMap<NodeId, Mark> {
        self.inner.machine.cluster().marks.clone()
    }

    /// The last admission of each ordinal in the applied state.
    pub fn admissions(&self) -> BTreeMap<Ordinal, Admission> {
        self.inner.machine.cluster().admissions.clone()
    }

    /// Ordinals that an operator added or dismissed by hand, in the applied state.
    pub fn by_hand(&self) -> BTreeMap<Ordinal, ByHand> {
        self.inner.machine.cluster().by_hand.clone()
    }

    /// The newest removed id of each ordinal in the applied state.
    pub fn removed(&self) -> BTreeSet<NodeId> {
        self.inner.machine.removed()
    }

    /// Waits until the log holds an entry on disk. A crash may take away an entry that is not there yet.
    pub async fn wait_for_first_entry(&self) {
        let mut metrics = self.inner.raft.metrics();
        let mut durable = self.inner.log.durable();
        // Entry 0 and no entry look the same; entry 1 follows as soon as there is a leader.
        while *durable.borrow_and_update() == 0 && self.inner.log.purged().is_none() {
            let ended = tokio::select! {
                changed = metrics.changed() => changed.is_err(),
                changed = durable.changed() => changed.is_err(),
            };
            if ended {
                return;
            }
        }
    }
}

/// Failure.
impl Consensus {
    /// Why openraft has stopped; `None` while it runs.
    pub fn failure(&self) -> Option<String> {
        self.inner.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string)
    }

    /// Follows whether this member's disk is sick.
    pub(super) fn watch_sickness(&self) -> watch::Receiver<Option<Sickness>> {
        self.inner.sickness.subscribe()
    }

    /// Whether this member's disk is sick, while those of a majority are sound.
    pub(super) fn is_sick(&self) -> bool {
        self.inner.sickness.borrow().is_some()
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

    /// Whether this member should leave the lead to another one.
    pub(super) fn shuns_lead(&self) -> bool {
        self.is_sick() || self.is_quarantined()
    }

    /// Waits until consensus has ended or the state is lost; returns the reason.
    pub async fn failed(&self) -> String {
        // This channel closes when openraft ends. Its metrics would wake this task with each message.
        let mut changes = self.inner.raft.leader_changes();
        let ended = async {
            while changes.changed().await.is_ok() {}
            // It also closes when a stop begins.
            let mut metrics = self.inner.raft.server_metrics();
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
