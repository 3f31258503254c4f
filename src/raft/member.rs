//! [`Consensus`]: the parts of a running member, their launch and their shutdown.

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};
use tokio::sync::{mpsc, watch};

use super::adapters::log_store::LogStore;
use super::adapters::state_machine::StateMachine;
use super::adapters::stop_switch::StopSwitch;
use super::backups::Backups;
use super::core::{Core, CoreSetup};
use super::disk::repair::Repairer;
use super::entry_times::EntryTimes;
use super::leadership::{Clients, Leadership, LeadershipSetup};
use super::leases::Leases;
use super::log_keeper::LogKeeper;
use super::membership::Members;
use super::messages::boots::{Boots, Sender};
use super::peers::Peers;
use super::peers::connections::Dial;
use super::peers::network::Factory;
use super::peers::peer_state::PeerState;
use super::quota::QuotaKeeper;
use super::reads::Reads;
use super::reclaiming::{CompactionRounds, Reclaimer, StepRequest};
use super::space::free_space::FreeSpace;
use super::space::plan::Settings;
use super::state_keeper::StateKeeper;
use super::types::Raft;
use super::volume::{self, VolumeParts};
use super::writes::{Writes, WritesSetup};
use crate::audit::Audit;
use crate::compression::Codec;
use crate::config::Tuning;
use crate::error::{Error, StartError};
use crate::seams::consensus;
use crate::supervisor::Task;
use crate::{limits, storage};

/// Everything that [`Consensus::launch`] needs.
pub(crate) struct Launch {
    pub(crate) core: CoreSetup,
    /// Last entry that the log recorded as committed.
    pub(crate) committed: Option<storage::LogId>,
    /// Connections to peers.
    pub(crate) dial: Arc<dyn Dial>,
    /// Newest boot of each member that this process has heard of.
    pub(crate) boots: Boots,
    /// Timings and sizes.
    pub(crate) tuning: Tuning,
    /// How this member compresses the values that it proposes. With `None`, it compresses no upload either.
    pub(crate) codec: Option<Codec>,
    /// Gets a line for each lease that expires.
    pub(crate) audit: Option<Audit>,
    pub(crate) clients: Clients,
}

/// A running member. Each part uses only parts that are listed before it, and none holds the whole. Cheap to clone.
#[derive(Clone)]
pub struct Consensus {
    pub(crate) core: Arc<Core>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) free_space: Arc<FreeSpace>,
    pub(crate) reads: Arc<Reads>,
    pub(crate) quota: Arc<QuotaKeeper>,
    pub(crate) writes: Arc<Writes>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) log_keeper: Arc<LogKeeper>,
    pub(crate) state_keeper: Arc<StateKeeper>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) members: Arc<Members>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) repairer: Arc<Repairer>,
    state_switch: StopSwitch,
}

/// The settings of openraft. Section "Consensus" of `docs/design/write.md` gives the reasons for them.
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
        // `log_keeper` makes snapshots and cuts the log. It looks at bytes, and openraft only at the number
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

/// Starts openraft on the log and the state of `launch`.
async fn start_raft(
    launch: &Launch,
    state: &PeerState,
    times: &EntryTimes,
    switch: &StopSwitch,
) -> Result<(Raft, watch::Sender<()>), StartError> {
    let core = &launch.core;
    let config = Arc::new(raft_config(&core.mine, &launch.tuning)?);
    core.machine.access().replays_up_to(core.log.last().map_or(0, |last| last.index));
    let store =
        LogStore::new(core.log.clone(), launch.committed).noting(times.clone(), state.appended.clone());
    let machine =
        StateMachine::new(core.machine.clone(), core.snapshots.clone(), &core.log, core.metrics.clone())
            .noting(times.clone())
            .stopped_by(switch.clone());
    let (store, machine) = consensus::storages(core.mine.node, store, machine);
    let factory = Factory::new(
        core.mine,
        launch.dial.clone(),
        launch.boots.clone(),
        (core.log.clone(), core.snapshots.clone()),
        core.machine.clone(),
        state.clone(),
        core.metrics.clone(),
    );
    Box::pin(openraft::Raft::new(core.mine.node, config, factory, store, machine))
        .await
        .map(Raft::new)
        .map_err(|error| Error::Start(format!("consensus did not start: {error}")).into())
}

impl Consensus {
    /// Starts consensus on a log and a state that fit together. If they hold a membership, the member votes
    /// and campaigns from now on. Otherwise it waits for a leader that adds it.
    pub(crate) async fn launch(launch: Launch) -> Result<Self, StartError> {
        let peer_state = PeerState::default();
        let times = EntryTimes::default();
        let state_switch = StopSwitch::default();
        let (raft, leader_changes) = start_raft(&launch, &peer_state, &times, &state_switch).await?;
        let Launch { core, dial, boots, tuning, codec, audit, clients, .. } = launch;
        core.machine.bind_metrics(core.metrics.clone());
        let sickness = watch::Sender::new(None);
        let (steps, step_requests) = mpsc::channel(1);

        let core = Core::start(core, raft);
        let peers = Peers::start(&core, dial, boots, peer_state, &tuning);
        let free_space = Arc::new(FreeSpace::new(core.id(), core.snapshots().files().reserve().clone()));
        let reads = Reads::start(&core, &peers, sickness.subscribe(), tuning.election_max);
        let quota = QuotaKeeper::new(&core, &reads, &free_space, tuning.maintenance.quota());
        let setup = WritesSetup { sickness: sickness.subscribe(), times, codec };
        let writes = Writes::start(&core, &peers, &reads, &quota, &free_space, setup);
        let leases = Leases::start(&core, &peers, &reads, &writes, tuning.lease_checkpoint, audit);
        let log_keeper = LogKeeper::start(&core, &peers, &free_space, &tuning);
        let rounds = CompactionRounds::new(tuning.log_segment_bytes, steps);
        let state_keeper = StateKeeper::start(&core, &quota, &free_space, rounds);
        let backups = Backups::start(&core, &peers, &reads, &quota, &writes, &log_keeper, &free_space);
        let members = Members::start(&core, &peers, &writes, tuning.level_delay);
        let setup = LeadershipSetup { sickness, leader_changes, heartbeat: tuning.heartbeat, clients };
        let leadership = Leadership::start(&core, &peers, &reads, &leases, &free_space, setup);
        let repairer = Repairer::new(&core, &peers, &log_keeper);
        let consensus = Self {
            core,
            peers,
            free_space,
            reads,
            quota,
            writes,
            leases,
            log_keeper,
            state_keeper,
            backups,
            members,
            leadership,
            repairer,
            state_switch,
        };
        consensus.start_volume(&tuning, step_requests);
        Ok(consensus)
    }

    /// Starts the task that owns the volume. It stands on all parts, and none calls it.
    fn start_volume(&self, tuning: &Tuning, requests: mpsc::Receiver<StepRequest>) {
        let Self { core, peers, free_space, quota, writes, log_keeper, backups, members, leadership, .. } =
            self.clone();
        let reclaimer = Reclaimer::new(&core, &quota, &log_keeper, &free_space);
        let parts = VolumeParts { core, peers, free_space, writes, log_keeper, backups, members, leadership };
        let settings =
            Settings { margin: tuning.maintenance.disk_reserve_bytes, segment: tuning.log_segment_bytes };
        self.core.spawn(Task::Space, volume::run(parts, settings, reclaimer, requests));
    }

    /// Stops consensus: first the queues and tasks, then openraft and its changes to the state, then the log.
    pub async fn shutdown(&self) {
        self.core.end_tasks().await;
        self.peers.channels().close();
        if let Err(error) = self.core.raft().try_shutdown().await {
            tracing::warn!(%error, "consensus did not stop cleanly");
        }
        self.peers.state().stopped.cancel();
        self.state_switch.stop().await;
        self.core.log().close().await;
    }
}
