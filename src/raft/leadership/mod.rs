//! [`Leadership`]: elections, and when and how a leader hands over to another voter.
//!
//! * `timers`: heartbeats, pre-votes and elections
//! * `failover`: the early election after the leader's process has ended
//! * `hand_over`: the hand-over itself
//! * `reach`: notices that the followers cannot reach the leader
//! * `stall`: notices that the leader commits nothing
//! * `disk_watch`: notices a sick disk
//! * `link_watch`: notices that this member is cut off from the leader
//! * `fitness_watch`: runs these four probes, and acts on the verdict of the judge

mod disk_watch;
mod failover;
mod fitness_watch;
mod hand_over;
mod link_watch;
pub(super) mod reach;
mod stall;
pub(super) mod timers;

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::core::Core;
use super::fitness::StepDown;
use super::leases::Leases;
use super::peers::Peers;
use super::peers::leader::{CutOff, Unanswered};
use super::reads::Reads;
use super::sickness::Sickness;
use super::space::free_space::FreeSpace;
use crate::dismissal::{Dismissal, Partition};
use crate::identity::NodeId;
use crate::supervisor::Task;

/// Number of requests for a hand-over that wait for the judge: one for each part that asks.
const STEP_DOWN_REQUESTS: usize = 4;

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
struct Findings {
    partition: Option<Partition>,
    is_stalled: bool,
}

/// A request for a hand-over, and a channel that closes when the attempt has ended.
type StepDownCall = (StepDown, oneshot::Sender<()>);

/// What [`Leadership`] needs beside other parts.
pub(super) struct LeadershipSetup {
    /// Announces the verdicts on the disk to the parts below.
    pub(super) sickness: watch::Sender<Option<Sickness>>,
    /// Announces each change of the vote and of the leader.
    pub(super) leader_changes: watch::Sender<()>,
    pub(super) heartbeat: std::time::Duration,
    pub(super) clients: Clients,
}

/// Whether a member is fit to lead and to serve, and its part in elections.
pub(crate) struct Leadership {
    core: Arc<Core>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    leases: Arc<Leases>,
    free_space: Arc<FreeSpace>,
    cut_off: CutOff,
    /// The same for large packets.
    cut_off_for_large: CutOff,
    unanswered: Unanswered,
    /// Each heartbeat that this member has not answered yet holds a token.
    unanswered_heartbeats: TaskTracker,
    /// `Some` while this member's disk is sick.
    sickness: watch::Sender<Option<Sickness>>,
    serves_when_slow: bool,
    findings: watch::Sender<Findings>,
    step_downs: mpsc::Sender<StepDownCall>,
}

impl Leadership {
    /// Starts the timers of Raft, the probes and the judge.
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        reads: &Arc<Reads>,
        leases: &Arc<Leases>,
        free_space: &Arc<FreeSpace>,
        setup: LeadershipSetup,
    ) -> Arc<Self> {
        let (step_downs, calls) = mpsc::channel(STEP_DOWN_REQUESTS);
        let leadership = Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            reads: reads.clone(),
            leases: leases.clone(),
            free_space: free_space.clone(),
            cut_off: CutOff::default(),
            cut_off_for_large: CutOff::default(),
            unanswered: Unanswered::default(),
            unanswered_heartbeats: TaskTracker::new(),
            sickness: setup.sickness,
            serves_when_slow: setup.clients.stay_when_slow,
            findings: watch::Sender::default(),
            step_downs,
        });
        core.spawn(Task::Votes, timers::watch_votes(leadership.clone(), setup.leader_changes));
        core.spawn(Task::Fitness, fitness_watch::run(leadership.clone(), setup.clients, calls));
        core.spawn(Task::Failover, failover::run(leadership.clone()));
        core.spawn(Task::Heartbeats, timers::send_heartbeats(leadership.clone(), setup.heartbeat));
        core.spawn(Task::Elections, timers::hold_elections(leadership.clone(), setup.heartbeat));
        leadership
    }

    /// Notes a heartbeat, which counts as a sign of the leader's life for as long as the token is kept.
    pub(super) fn begin_heartbeat(&self) -> TaskTrackerToken {
        self.unanswered_heartbeats.token()
    }

    /// Whether this member cannot open a connection to `leader`.
    pub(crate) fn is_cut_off_from(&self, leader: NodeId) -> bool {
        self.cut_off.is_from(leader) || self.cut_off_for_large.is_from(leader)
    }

    /// Whether this member has tried to reach `leader` for longer than a timeout. The slack is that of all voters, because
    /// a new leader is not measured yet.
    pub(super) fn is_unanswered_by(&self, leader: NodeId) -> bool {
        let election_max = self.peers.liveness().election_max;
        // Each heartbeat asks. The first comparison spares most of them the measurement.
        let is_overdue = |time| time > election_max && time > election_max + self.peers.liveness().slack();
        self.unanswered.by(leader).is_some_and(is_overdue)
    }

    /// Whether this member's disk is sick, while those of a majority are sound.
    pub(super) fn is_sick(&self) -> bool {
        self.sickness.borrow().is_some()
    }

    /// Whether this member should leave the lead to another one.
    pub(super) fn shuns_lead(&self) -> bool {
        self.is_sick() || self.core.is_quarantined()
    }

    /// Describes this member's disk, if it is sick while those of a majority are sound.
    pub(crate) fn sick_disk(&self) -> Option<String> {
        self.sickness.borrow().map(|sickness| format!("the disk of {} {sickness}", self.core.id()))
    }
}
