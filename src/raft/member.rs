//! Assembly of a member: builds openraft and the queues from [`Parts`], and starts the tasks.
//! Everything else in `raft` is below this file, except what takes requests from
//! outside: `gate` and `service`.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::FutureExt;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::adapters::log_store::LogStore;
use super::adapters::state_machine::StateMachine;
use super::adapters::stop_switch::StopSwitch;
use super::backups::restore;
use super::callers::CallerKind;
use super::disk::mark_writer;
use super::entry_times::EntryTimes;
use super::floor;
use super::handle::{Consensus, Inner, Parts, Queues, Waiter};
use super::housekeeping;
use super::leadership::{failover, fitness_watch, timers};
use super::lease_timers::lease_queue::PendingQuestion;
use super::leases::lease_keeper;
use super::linearizable::read_index;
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
use super::reclaiming::CompactionRounds;
use super::space::free_space::FreeSpace;
use super::space::plan::Settings;
use super::space::room::Room;
use super::types::Raft;
use crate::config::Tuning;
use crate::env::simulated;
use crate::error::{Error, StartError};
use crate::limits;
use crate::mvcc::command::{Reply, Request};
use crate::seams::consensus;
use crate::supervisor::{ShortDuty, Task, Ticker};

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
    Box::pin(openraft::Raft::new(parts.mine.node, config, factory, store, machine))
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
    space: &Arc<FreeSpace>,
    times: (EntryTimes, RoundTrips),
    tasks: &TaskTracker,
    cancel: &CancellationToken,
) -> (Queues, mpsc::Receiver<Waiter>, mpsc::Receiver<PendingQuestion>) {
    let (proposals, proposals_queue) = proposer::queue();
    let (reads, reads_queue) = mpsc::channel(limits::WAITING_READS);
    let (questions, questions_queue) = mpsc::channel(limits::LEASE_QUESTIONS);

    let (free, machine, of) = (space.clone(), parts.machine.clone(), liveness.clone());
    let space =
        (space.clone(), move || free.stops_writes(&of) || proposer::alarm_refuses(&machine, &of.raft));
    let proposing =
        proposer::run(liveness.clone(), proposals_queue, space, parts.metrics.clone(), times, cancel.clone());
    parts.supervisor.spawn(Task::Proposer, tasks, proposing.boxed());

    let [forwards, forwarded_questions] = [Lane::Data, Lane::Heartbeat].map(|lane| {
        let (forwards, queue) = mpsc::channel(limits::PROPOSER_QUEUE_REQUESTS);
        let owner = (parts.supervisor.clone(), tasks.clone());
        let forwarding = forward::run((peers.clone(), lane), queue, owner, cancel.clone());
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
    /// and campaigns from now on. Otherwise it waits for a leader that adds it.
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
        let free_space = Arc::new(FreeSpace::new(parts.mine.node, parts.snapshots.files().reserve().clone()));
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
            start_queues(&parts, &liveness, &peers, &free_space, times, &tasks, &cancel);
        let (step_downs, step_down_calls) = mpsc::channel(limits::STEP_DOWN_REQUESTS);
        let (ticker, ticking) = Ticker::new(parts.supervisor.clone());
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
            serves_when_slow: parts.clients.stay_when_slow,
            findings: watch::Sender::default(),
            step_downs,
            answered_early: 0.into(),
            lease_book: Arc::default(),
            lease_checkpoints: std::sync::OnceLock::new(),
            followers: Followers::default(),
            random: parts.random,
            clock: parts.clock,
            metrics: parts.metrics.clone(),
            room: Room::new(parts.tuning.maintenance.quota()),
            free_space,
            backups: Arc::new(Semaphore::new(limits::SNAPSHOT_CLIENTS)),
            offered_timers: parking_lot::Mutex::default(),
            peers,
            supervisor: parts.supervisor,
            ticker,
            tasks,
            cancel,
        };
        let consensus = Self { inner: Arc::new(inner) };
        consensus.spawn(Task::Votes, timers::watch_votes(consensus.clone(), leader_changes));
        consensus
            .spawn(Task::ReadIndex, read_index::run(consensus.clone(), readers, parts.tuning.election_max));
        consensus.spawn(Task::Fitness, fitness_watch::run(consensus.clone(), parts.clients, step_down_calls));
        consensus.start_tasks(lease_questions, &parts.tuning);
        consensus.spawn(Task::Ticker, ticking);
        consensus.add_short_duties(&parts.tuning);
        Ok(consensus)
    }

    fn add_short_duties(&self, tuning: &Tuning) {
        let ticker = self.ticker();
        ticker.add(ShortDuty::Cache, housekeeping::CACHE_INTERVAL, |rounds| {
            housekeeping::trim_cache(self.clone(), rounds)
        });
        ticker.add(ShortDuty::FormerPeers, housekeeping::FORMER_PEERS_INTERVAL, |rounds| {
            housekeeping::forget_former_peers(self.clone(), rounds)
        });
        ticker.add(ShortDuty::Marks, mark_writer::INTERVAL, |rounds| mark_writer::run(self.clone(), rounds));
        ticker.add(ShortDuty::Level, levels::INTERVAL, |rounds| {
            levels::run(self.clone(), tuning.level_delay, rounds)
        });
        ticker.add(ShortDuty::IdleRestores, limits::RESTORE_LOOK_INTERVAL, |rounds| {
            restore::abandon_idle(self.clone(), rounds)
        });
    }

    fn start_tasks(&self, lease_questions: mpsc::Receiver<PendingQuestion>, tuning: &Tuning) {
        lease_keeper::start(self, lease_questions, tuning);
        self.spawn(
            Task::Commits,
            self.inner.peers.commits.clone().pass_on(self.raft().clone(), self.log().clone()),
        );
        self.spawn(Task::Snapshots, housekeeping::watch_log_size(self.clone(), tuning.clone()));
        let (margin, segment) = (tuning.maintenance.disk_reserve_bytes, tuning.log_segment_bytes);
        let (steps, requests) = mpsc::channel(1);
        self.spawn(
            Task::Compaction,
            housekeeping::compact(self.clone(), CompactionRounds::new(segment, steps)),
        );
        self.spawn(Task::Space, super::volume::run(self.clone(), Settings { margin, segment }, requests));
        self.spawn(Task::IndexCopy, housekeeping::copy_index(self.clone()));
        self.spawn(Task::Failover, failover::run(self.clone()));
        self.spawn(Task::Job, floor::run(self.clone()));
        self.spawn(Task::Heartbeats, timers::send_heartbeats(self.clone(), tuning.heartbeat));
        self.spawn(Task::Elections, timers::hold_elections(self.clone(), tuning.heartbeat));
    }

    /// Proposes a request of this member itself, and returns the whole reply with its term.
    pub(crate) async fn propose(&self, request: Request) -> Result<(Reply, u64), Error> {
        self.write_for(CallerKind::Member, request, None).await?.whole().await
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
