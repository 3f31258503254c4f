//! Assembly of a member: builds openraft and the queues from [`Parts`], starts the tasks, and implements
//! [`Store`] for [`Consensus`]. Everything else in `raft` is below this file, except what takes requests from
//! outside: `gate` and `service`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::adapters::log_store::LogStore;
use super::adapters::state_machine::{StateMachine, wait_applied};
use super::adapters::stop_switch::StopSwitch;
use super::backups::restore;
use super::callers::{CallerKind, RemoteClients};
use super::disk::mark_writer;
use super::entry_times::EntryTimes;
use super::handle::{Consensus, Inner, Parts, Queues, Waiter};
use super::housekeeping;
use super::leadership::{disk_watch, failover, hand_over, reach, stall, timers};
use super::lease_timers::lease_book;
use super::lease_timers::lease_queue::PendingQuestion;
use super::leases::lease_keeper;
use super::linearizable::read_index;
use super::machine::access::AccessState;
use super::membership::levels;
use super::messages::boots::Sender;
use super::peers::connections::{Lane, PeerChannels};
use super::peers::leader::{CutOff, LastContact, Unanswered};
use super::peers::liveness::Liveness;
use super::peers::network::Factory;
use super::peers::peer_state::{PeerState, RoundTrips};
use super::peers::route::Route;
use super::proposals::forward::{self, Followers};
use super::proposals::proposer::{self, BytesWaiting};
use super::space::room::Room;
use super::store::backup::Backup;
use super::store::partial::{Lists, Partial, Written};
use super::store::{
    DiskUse, EventInfo, Items, LeaseQuestion, MemberInfo, Origin, Position, Store, StoreHash,
};
use super::types::{PeerNode, Raft, nodes};
use crate::config::Tuning;
use crate::core::budget::Share;
use crate::core::env::{simulated, workers};
use crate::core::error::{Error, StartError};
use crate::core::identity::{FIRST_ADDED, MemberIds, NodeId};
use crate::core::limits;
use crate::core::metrics::running::{self, Stage};
use crate::core::mvcc::alarm::Alarm;
use crate::core::mvcc::auth::Principal;
use crate::core::mvcc::cluster::ClusterEvent;
use crate::core::mvcc::command::{Lifetime, Range, RangeResult, Reply, Request, Txn, TxnResult};
use crate::core::mvcc::restore::RestoreMode;
use crate::core::mvcc::role::RoleChange;
use crate::core::mvcc::{HashForm, State};
use crate::core::proto::content::Head;
use crate::core::proto::standby::{FeedRequest, RoleState};
use crate::core::seams::consensus;
use crate::core::supervisor::Task;

/// The settings of openraft. Section "Consensus" of `docs/design/write.md` gives the measurements behind
/// them.
fn raft_config(mine: &Sender, tuning: &Tuning) -> Result<Config, StartError> {
    let millis = |duration: std::time::Duration| duration.as_millis() as u64;
    // openraft gives a heartbeat three quarters of its interval, and a vote the minimum election timeout.
    let deadline = millis(limits::PEER_ANSWER_TIMEOUT.max(4 * tuning.election_max)) / 3 * 4;
    let lease = deadline + millis(limits::SLACK_MAX) / 2;
    Config {
        cluster_name: mine.cluster.to_string(),
        // `timers` sends heartbeats and starts elections, so these three are only upper bounds.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: deadline,
        election_timeout_min: deadline + 1,
        election_timeout_max: lease,
        // Not used: `snapshot::send` has deadlines of its own, because a large snapshot takes long.
        install_snapshot_timeout: 60_000,
        // `housekeeping` makes snapshots and cuts the log. It looks at bytes, and openraft only at the number
        // of entries.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // A restarted leader would campaign at once, without a pre-vote, and depose its successor.
        enable_leader_restore: Some(false),
        broadcast_submitted_on_append: Some(true),
        // `timers` holds back only the heartbeats of a leader without a quorum. This would hold back its entries too.
        quorum_loss_probe_interval: None,
        // The leader notices within 100 ms that a peer is back, so no write waits longer for a quorum.
        // `PEER_REDIAL_MAX` bounds the cost of trying a peer that is away so often.
        backoff: Some("50ms 100ms ...100ms".into()),
        ..Config::default()
    }
    .validate()
    .map_err(|error| StartError::Setting(format!("consensus cannot run with these timings: {error}")))
}

/// Starts openraft on the log and the state of `parts`.
async fn start_raft(
    parts: &Parts,
    state: &PeerState,
    times: &EntryTimes,
    switch: &StopSwitch,
) -> Result<(Raft, watch::Sender<()>), StartError> {
    let config = Arc::new(raft_config(&parts.mine, &parts.tuning)?);
    parts.machine.access().replays_up_to(parts.log.last().map_or(0, |last| last.index));
    let store =
        LogStore::new(parts.log.clone(), parts.committed).noting(times.clone(), state.appended.clone());
    let machine =
        StateMachine::new(parts.machine.clone(), parts.snapshots.clone(), &parts.log, parts.metrics.clone())
            .noting(times.clone())
            .stopped_by(switch.clone());
    let (store, machine) = consensus::storages(parts.mine.node, store, machine);
    let factory = Factory::new(
        parts.mine,
        parts.dial.clone(),
        parts.boots.clone(),
        (parts.log.clone(), parts.snapshots.clone()),
        parts.machine.clone(),
        state.clone(),
        parts.metrics.clone(),
    );
    openraft::Raft::new(parts.mine.node, config, factory, store, machine)
        .await
        .map(Raft::new)
        .map_err(|error| Error::Start(format!("consensus did not start: {error}")).into())
}

/// Makes the queues of requests, and starts the tasks that serve them. Returns the queues of the readers and of
/// the keeper of the leases too, whose tasks start later.
fn start_queues(
    parts: &Parts,
    liveness: &Arc<Liveness>,
    peers: &PeerChannels,
    room: &Arc<Room>,
    times: (EntryTimes, RoundTrips),
    tasks: &TaskTracker,
    cancel: &CancellationToken,
) -> (Queues, mpsc::Receiver<Waiter>, mpsc::Receiver<PendingQuestion>) {
    let raft = &liveness.raft;
    let (proposals, proposals_queue) = proposer::queue();
    let (reads, reads_queue) = mpsc::channel(limits::WAITING_READS);
    let (questions, questions_queue) = mpsc::channel(limits::LEASE_QUESTIONS);

    let (full, machine, of) = (room.clone(), parts.machine.clone(), raft.clone());
    let space = (room.clone(), move || full.is_full(&machine, &of));
    let proposing =
        proposer::run(liveness.clone(), proposals_queue, space, parts.metrics.clone(), times, cancel.clone());
    parts.supervisor.spawn(Task::Proposer, tasks, proposing.boxed());

    let [forwards, forwarded_questions] = [Lane::Data, Lane::Heartbeat].map(|lane| {
        let (forwards, queue) = mpsc::channel(limits::PROPOSER_QUEUE_REQUESTS);
        let owner = (parts.supervisor.clone(), tasks.clone());
        let forwarding = forward::run((peers.clone(), lane), queue, room.clone(), owner, cancel.clone());
        parts.supervisor.spawn(Task::Forwarder, tasks, forwarding.boxed());
        forwards
    });

    let queues = Queues {
        proposals,
        forwards,
        forwarded_questions,
        reads,
        read_rounds: AtomicU64::new(0),
        questions,
        waiting: BytesWaiting::default(),
    };
    (queues, reads_queue, questions_queue)
}

impl Consensus {
    /// Starts consensus on a log and a state that fit together. If they hold a membership, the member votes
    /// and campaigns from now on. Otherwise it waits for [`Consensus::initialise`], or for a leader that adds
    /// it.
    pub(crate) async fn launch(parts: Parts) -> Result<Self, StartError> {
        let (peer_state, times) = (PeerState::default(), EntryTimes::default());
        let state_switch = StopSwitch::default();
        let (raft, leader_changes) = start_raft(&parts, &peer_state, &times, &state_switch).await?;
        let (tasks, cancel) = (TaskTracker::new(), CancellationToken::new());
        let peers = PeerChannels::new(
            parts.mine,
            parts.boots.clone(),
            parts.dial.clone(),
            raft.clone(),
            parts.metrics.clone(),
        );
        parts.machine.bind_metrics(parts.metrics.clone());
        let room = Arc::new(Room::new(parts.tuning.maintenance.quota()));
        let times = (times, peer_state.round_trips.clone());
        let liveness = Arc::new(Liveness {
            mine: parts.mine.node,
            raft: raft.clone(),
            log: parts.log.clone(),
            route: Route::new(raft.clone(), parts.log.clone(), peer_state.evidence.clone()),
            delays: peer_state.delays.clone(),
            election_min: parts.tuning.election_min,
            election_max: parts.tuning.election_max,
            last_contact: LastContact::default(),
            last_vote: LastContact::default(),
            last_yield: LastContact::default(),
        });
        let (queues, readers, lease_questions) =
            start_queues(&parts, &liveness, &peers, &room, times, &tasks, &cancel);
        let inner = Inner {
            mine: parts.mine,
            raft,
            state_switch,
            log: parts.log,
            machine: parts.machine,
            snapshots: parts.snapshots,
            boots: parts.boots,
            liveness,
            cut_off: CutOff::default(),
            cut_off_for_large: CutOff::default(),
            unanswered: Unanswered::default(),
            answering_heartbeat: Arc::default(),
            severance: watch::Sender::new(None),
            peer_state,
            newest_level: parts.newest_level,
            admitting: tokio::sync::Mutex::default(),
            changing: Arc::default(),
            claims_repair: false.into(),
            may_compress: parts.may_compress,
            audit: parts.audit,
            queues,
            next_write: AtomicU64::new(simulated::mix(
                simulated::mix(parts.mine.node.0) ^ parts.mine.boot_random,
            )),
            sickness: watch::Sender::new(None),
            remote_clients: RemoteClients::default(),
            lease_book: Arc::default(),
            followers: Followers::default(),
            random: parts.random,
            clock: parts.clock,
            metrics: parts.metrics.clone(),
            room,
            backups: Arc::new(Semaphore::new(limits::SNAPSHOT_CLIENTS)),
            offered_timers: parking_lot::Mutex::default(),
            peers,
            supervisor: parts.supervisor,
            tasks,
            cancel,
        };
        let consensus = Self { inner: Arc::new(inner) };
        consensus.spawn(Task::Votes, timers::watch_votes(consensus.clone(), leader_changes));
        consensus
            .spawn(Task::ReadIndex, read_index::run(consensus.clone(), readers, parts.tuning.election_max));
        consensus.start_tasks(lease_questions, &parts.tuning);
        Ok(consensus)
    }

    fn start_tasks(&self, lease_questions: mpsc::Receiver<PendingQuestion>, tuning: &Tuning) {
        lease_keeper::start(self, lease_questions, tuning);
        self.spawn(
            Task::Commits,
            self.inner.peers.commits.clone().pass_on(self.raft().clone(), self.log().clone()),
        );
        self.spawn(Task::Snapshots, housekeeping::watch_log_size(self.clone(), tuning.clone()));
        self.spawn(Task::Compaction, housekeeping::compact(self.clone(), tuning.log_segment_bytes));
        self.spawn(Task::Cache, housekeeping::trim_cache(self.clone()));
        self.spawn(Task::FormerPeers, housekeeping::forget_former_peers(self.clone()));
        self.spawn(Task::IndexCopy, housekeeping::copy_index(self.clone()));
        self.spawn(Task::LeaderChanges, housekeeping::watch_leader(self.clone(), self.inner.metrics.clone()));
        self.spawn(Task::DiskWatch, disk_watch::run(self.clone()));
        self.spawn(Task::UnfitLeader, hand_over::while_unfit(self.clone()));
        self.spawn(Task::Failover, failover::run(self.clone()));
        self.spawn(Task::Marks, mark_writer::run(self.clone()));
        self.spawn(Task::LeaderReach, reach::watch_leader(self.clone()));
        self.spawn(Task::LargePackets, reach::watch_large_packets(self.clone()));
        self.spawn(Task::CutOffLeader, reach::hand_over_if_cut_off(self.clone()));
        self.spawn(Task::StalledLeader, stall::hand_over_if_stalled(self.clone()));
        self.spawn(Task::Level, levels::run(self.clone(), tuning.level_delay));
        self.spawn(Task::IdleRestores, restore::abandon_idle(self.clone()));
        self.spawn(Task::Heartbeats, timers::send_heartbeats(self.clone(), tuning.heartbeat));
        self.spawn(Task::Elections, timers::hold_elections(self.clone(), tuning.heartbeat));
    }

    /// Creates the cluster with `members` as its voters. Call it once in the life of a cluster, on one
    /// member.
    pub async fn initialise(&self, members: BTreeMap<NodeId, PeerNode>) -> Result<(), Error> {
        self.inner
            .raft
            .initialize(nodes(members))
            .await
            .map_err(|error| Error::Start(format!("the cluster could not be initialised: {error}")))
    }

    /// Proposes a request of this member itself, and returns the whole reply with its term.
    pub(crate) async fn propose(&self, request: Request) -> Result<(Reply, u64), Error> {
        self.write(request, None).await?.whole().await
    }

    /// Stops consensus: first the queues and tasks, then openraft and its changes to the state, then the log.
    pub async fn shutdown(&self) {
        self.cancel_tasks();
        self.inner.machine.own_writes().forget();
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
        self.inner.peers.close();
        if let Err(error) = self.inner.raft.try_shutdown().await {
            tracing::warn!(%error, "consensus did not stop cleanly");
        }
        self.inner.peer_state.stopped.cancel();
        self.inner.state_switch.stop().await;
        self.inner.log.close().await;
    }
}

impl Store for Consensus {
    fn write<'a>(
        &'a self,
        request: Request,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Written, Error>> {
        self.write_for(CallerKind::Member, request, share)
    }

    fn busy(&self) -> Option<BoxFuture<'_, ()>> {
        self.inner.machine.is_busy().then(|| self.inner.machine.wait_idle().boxed())
    }

    fn sick_disk(&self) -> Option<String> {
        self.inner.sickness.borrow().map(|sickness| format!("the disk of {} {sickness}", self.id()))
    }

    fn grant<'a>(
        &'a self,
        by: Principal,
        id: i64,
        ttl: i64,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        Box::pin(self.grant_for(CallerKind::Member, by, id, ttl, share))
    }

    fn lifetime(&self, question: LeaseQuestion) -> BoxFuture<'_, Result<Lifetime, Error>> {
        Box::pin(self.lease_lifetime(question))
    }

    fn leases(&self) -> Vec<i64> {
        let book = workers::lock(&self.inner.lease_book);
        let now = Instant::now();
        self.inner.machine.with_state(|state| {
            let book = book
                .as_ref()
                .filter(|(tenure, _)| *tenure == lease_book::Tenure::of(state))
                .map(|(_, book)| book);
            lease_book::by_expiry(book, state.leases(), now)
        })
    }

    fn lease_keys(&self, id: i64) -> Vec<Bytes> {
        let keys = |state: &State| {
            let lease = state.leases().get(id);
            lease.map(|lease| lease.keys().map(Bytes::copy_from_slice).collect()).unwrap_or_default()
        };
        self.inner.machine.with_state(keys)
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.read_barrier())
    }

    fn range(&self, range: Range) -> BoxFuture<'_, Result<Partial<RangeResult>, Error>> {
        Box::pin(async move {
            let (_reading, machine) = (running::enter(Stage::Read), &self.inner.machine);
            if range.range_end.is_empty() {
                return Ok(Partial { result: machine.get(&range).await?, lists: None });
            }
            let lists = Lists::new(machine, Box::new(machine.list(range).await?));
            Ok(Partial { result: RangeResult::default(), lists: Some(lists) })
        })
    }

    fn range_part(&self, range: Range, bytes: usize) -> BoxFuture<'_, Result<RangeResult, Error>> {
        Box::pin(async move { self.inner.machine.first_pairs(&range, bytes).await })
    }

    fn read_txn<'a>(
        &'a self,
        txn: Txn,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Partial<TxnResult>, Error>> {
        Box::pin(async move {
            if !txn.is_read_only() {
                return Err(Error::Invalid("the transaction is not read-only".into()));
            }
            let (_reading, machine) = (running::enter(Stage::Read), &self.inner.machine);
            let (result, reading) =
                machine.list_txn(&txn, share.unwrap_or_else(|| machine.own_share())).await?;
            Ok(Partial { result, lists: reading.map(|reading| Lists::new(machine, Box::new(reading))) })
        })
    }

    fn hash(&self, revision: i64) -> BoxFuture<'_, Result<StoreHash, Error>> {
        Box::pin(async move {
            let started = Instant::now();
            let hash = self.inner.machine.hash(revision, HashForm::Etcd).await?;
            self.inner.metrics.store.hash_revision_seconds.observe(started.elapsed().as_secs_f64());
            Ok(hash)
        })
    }

    fn hash_all(&self) -> BoxFuture<'_, Result<(u32, i64), Error>> {
        Box::pin(self.hash_whole())
    }

    fn alarms(&self) -> Vec<Alarm> {
        self.inner.machine.alarms()
    }

    fn room_without_history(&self, survey: Option<Duration>) -> BoxFuture<'_, u64> {
        Box::pin(self.surveyed_room(survey))
    }

    fn defragment(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.defragment_for_client())
    }

    fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>> {
        Box::pin(self.make_backup())
    }

    fn restore<'a>(
        &'a self,
        by: Principal,
        mode: RestoreMode,
        head: Head,
        items: Items<'a>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        Box::pin(self.restore_content(by, mode, head, items))
    }

    fn open_for_writes(&self, by: Principal, revision: i64) -> BoxFuture<'_, Result<(Reply, u64), Error>> {
        Box::pin(self.end_following(by, revision))
    }

    fn role(&self) -> BoxFuture<'_, Result<Option<RoleState>, Error>> {
        Box::pin(self.read_role())
    }

    fn is_demoted(&self) -> bool {
        self.machine().is_demoted()
    }

    fn follows(&self) -> bool {
        self.machine().follows()
    }

    fn change_role(&self, by: Principal, turn: u64, change: RoleChange) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(self.propose_role(by, turn, change))
    }

    fn feed(&self, by: Principal, request: FeedRequest) -> BoxFuture<'_, Result<super::store::Feed, Error>> {
        Box::pin(self.open_feed(by, request))
    }

    fn opened(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Only the gate knows what an earlier process may have shown.
    fn is_caught_up(&self) -> bool {
        true
    }

    fn access(&self) -> Option<&AccessState> {
        Some(self.inner.machine.access())
    }

    fn look(&self, look: &mut dyn FnMut(&State)) {
        self.inner.machine.with_state(look);
    }

    fn applied(&self, index: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if wait_applied(&self.inner.machine, index).await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn position(&self) -> Position {
        let leader = self.live_leader();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.get_joint_config();
        let is_learner = !voters.iter().any(|voters| voters.contains(&self.inner.mine.node));
        let is_held_back = is_learner && self.inner.machine.cluster().is_held_back(self.id().ordinal());
        let figures = self.inner.machine.figures();
        Position {
            cluster: self.inner.mine.cluster,
            member: self.inner.mine.node,
            leader,
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.map_or(0, |id| id.index),
            applied_index: self.inner.machine.applied().map_or(0, |id| id.index),
            revision: figures.revision,
            compacted: figures.compacted,
            leases: figures.leases,
            lease_keys: figures.lease_keys,
            is_learner,
            is_held_back,
            failure: match &metrics.running_state {
                Ok(()) | Err(openraft::errors::Fatal::Stopped) => None,
                Err(error) => Some(error.to_string()),
            },
        }
    }

    fn origin(&self) -> Origin {
        let term = self.inner.raft.metrics().borrow_watched().current_term;
        Origin { cluster: self.inner.mine.cluster, member: self.inner.mine.node, term }
    }

    fn member_ids(&self) -> MemberIds {
        self.inner.machine.member_ids()
    }

    fn is_held_back(&self) -> bool {
        self.inner.mine.node.ordinal() >= FIRST_ADDED && self.position().is_held_back
    }

    fn members(&self) -> Vec<MemberInfo> {
        let membership = self.inner.machine.applied_membership();
        let membership = membership.membership();
        let started = membership.nodes().map(|(id, node)| MemberInfo {
            id: *id,
            name: node.name.clone(),
            peer_urls: vec![self.inner.peers.url(&node.peer_address)],
            client_urls: node.client_urls.clone(),
            is_learner: !membership.voter_ids().any(|voter| voter == *id),
        });
        let mut members: Vec<MemberInfo> = started.collect();
        // Those that were added and have not joined have no name yet, as in etcd.
        let waiting = {
            let cluster = self.inner.machine.cluster();
            let waits = |ordinal| !members.iter().any(|member| member.id.ordinal() == ordinal);
            let added = cluster.added().filter(|(ordinal, _)| waits(*ordinal));
            let info = added.filter_map(|(ordinal, added)| {
                Some(MemberInfo {
                    id: cluster.admissions.get(&ordinal)?.id,
                    name: String::new(),
                    peer_urls: added.peer_urls.clone(),
                    client_urls: Vec::new(),
                    is_learner: added.learner,
                })
            });
            info.collect::<Vec<_>>()
        };
        members.extend(waiting);
        members
    }

    fn events(&self) -> Vec<EventInfo> {
        let info = |(number, event): (u64, &ClusterEvent)| EventInfo {
            number,
            at_millis: event.at_millis,
            source: event.source.clone(),
            text: event.text.clone(),
        };
        self.inner.machine.cluster().events.iter().map(info).collect()
    }

    fn disk_use(&self) -> DiskUse {
        let (engine, figures) = (self.inner.machine.engine(), self.inner.machine.figures());
        DiskUse {
            state: self.inner.machine.file_bytes().max(figures.history_bytes),
            // Clients compare it with the quota, which counts only the records with `--compact-near-quota`.
            state_in_use: if self.inner.room.headroom.is_enabled() {
                figures.history_bytes
            } else {
                engine.occupied(figures.history_bytes)
            },
            keys: figures.keys as u64,
            log: self.inner.log.bytes(),
            snapshots: self.inner.snapshots.bytes(),
        }
    }
}
