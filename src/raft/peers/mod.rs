//! [`Peers`]: what a member sends to its peers, and what it knows about them.
//!
//! * `connections`: the connections, and the calls that openraft does not make
//! * `network`: openraft's messages
//! * `dialogue`: the streams of heartbeats, read indexes and terms
//! * `commits`: the commits that a follower learns from the leader's answers
//! * `pipeline`: the appends that are on their way to a peer
//! * `peer_state`: what a leader learns from its peers' answers
//! * `leader`: what a member knows about its leader
//! * `evidence`: whether the leader's process has ended
//! * `route`: the leader that gets the requests of clients
//! * `liveness`: whether leader and peers are alive, by timeouts that follow measurements
//! * `statement`: the members without which a leader has a majority
//! * `majority`: whether some members are a majority of the voters
//! * `questions`: the time, hashes, digests and timers of a peer, for the duties

pub(super) mod commits;
pub(super) mod connections;
pub(super) mod dialogue;
pub(super) mod evidence;
pub(super) mod leader;
pub(super) mod liveness;
pub(super) mod majority;
pub mod network;
pub(super) mod peer_state;
mod pipeline;
mod questions;
pub(super) mod route;
pub(super) mod statement;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use self::connections::{Dial, PeerChannels};
use self::leader::{KnownLeader, LastContact};
use self::liveness::{Liveness, Times};
use self::peer_state::PeerState;
use self::route::Route;
use super::core::Core;
use super::messages::boots::{Boots, WrongMessage};
use super::types::Metrics;
use crate::config::Tuning;
use crate::error::Error;
use crate::identity::{NodeId, is_same_or_older};
use crate::proto::disks::Timers;
use crate::proto::peer::Envelope;
use crate::supervisor::{Rounds, ShortDuty, Task};

/// Time between two removals of the metrics of former peers.
const FORMER_PEERS_INTERVAL: Duration = Duration::from_secs(10);

/// The connections to the other members, and whether these are alive.
pub(crate) struct Peers {
    core: Arc<Core>,
    channels: PeerChannels,
    boots: Boots,
    state: PeerState,
    liveness: Arc<Liveness>,
    /// The timers of this member's duties, for new members.
    offered_timers: Mutex<Timers>,
}

impl Peers {
    /// `boots` and `state` are those that openraft's connections fill.
    pub(super) fn start(
        core: &Arc<Core>,
        dial: Arc<dyn Dial>,
        boots: Boots,
        state: PeerState,
        tuning: &Tuning,
    ) -> Arc<Self> {
        let (raft, log) = (core.raft(), core.log());
        let channels =
            PeerChannels::new(core.mine(), boots.clone(), dial, raft.clone(), core.metrics().clone());
        let liveness = Arc::new(Liveness {
            mine: core.id(),
            raft: raft.clone(),
            log: log.clone(),
            route: Route::new(raft.clone(), log.clone(), state.evidence.clone()),
            delays: state.delays.clone(),
            election_min: tuning.election_min,
            election_max: tuning.election_max,
            last_contact: LastContact::default(),
            last_vote: LastContact::default(),
            last_yield: LastContact::default(),
        });
        core.spawn(Task::Commits, channels.commits.clone().pass_on(raft.clone(), log.clone()));
        core.ticker().add(ShortDuty::FormerPeers, FORMER_PEERS_INTERVAL, |rounds| {
            forget_former_peers(core.clone(), rounds)
        });
        Arc::new(Self {
            core: core.clone(),
            channels,
            boots,
            state,
            liveness,
            offered_timers: Mutex::default(),
        })
    }

    pub(super) fn channels(&self) -> &PeerChannels {
        &self.channels
    }

    /// Returns what openraft's connections have learned.
    pub(super) fn state(&self) -> &PeerState {
        &self.state
    }

    pub(super) fn liveness(&self) -> &Arc<Liveness> {
        &self.liveness
    }

    /// Newest boot of each member that this process has heard of.
    pub(crate) fn boots(&self) -> &Boots {
        &self.boots
    }

    /// Checks the envelope of a message; returns its sender.
    pub(super) fn admit(&self, envelope: Option<&Envelope>) -> Result<NodeId, WrongMessage> {
        self.boots.check(&self.core.mine(), envelope)
    }

    /// Notes that a client of a follower waits until the follower has applied the entry `index`.
    pub(crate) fn note_awaited(&self, index: u64) {
        self.state.awaited.raise(index);
    }

    /// The leader that gets the writes and renewals of clients.
    pub(super) fn route(&self) -> &Route {
        &self.liveness.route
    }

    /// Whether this member has heard from the leader within the timeout in effect. On the leader: whether a
    /// quorum has answered it.
    pub fn leader_is_alive(&self) -> bool {
        self.liveness.leader_is_alive()
    }

    /// Whether the leader is alive, and has not stated that it lacks a quorum. Only such a leader serves clients.
    pub(crate) fn leader_has_quorum(&self) -> bool {
        self.known_leader() == KnownLeader::WithQuorum
    }

    pub(super) fn known_leader(&self) -> KnownLeader {
        let statement = &self.state.statement;
        match self.core.leader().filter(|_| self.leader_is_alive()) {
            None => KnownLeader::None,
            Some(leader) if leader != self.core.id() && statement.lacks_quorum(leader) => {
                KnownLeader::WithoutQuorum
            }
            Some(_) => KnownLeader::WithQuorum,
        }
    }

    /// Notes that this member accepted a message of its leader.
    pub(crate) fn note_leader(&self) {
        self.liveness.last_contact.note();
    }

    /// Returns the round trips and the flush time, and the timeouts in effect.
    pub(crate) fn times(&self) -> Times {
        self.liveness.times()
    }

    /// As [`Core::wait_for_another_leader`], for a request that follows [`Peers::route`].
    pub(super) async fn wait_for_another_route(
        &self,
        leader: Option<NodeId>,
        deadline: Instant,
        late: Error,
    ) -> Result<(), Error> {
        // Boxed, because it would enlarge the future of every write.
        Box::pin(self.core.wait_before_retry(
            leader,
            self.route().wait_for(|now| now != leader),
            deadline,
            late,
        ))
        .await
    }

    /// The peers that have answered this leader within their timeouts.
    pub(super) fn answering<'a>(&'a self, metrics: &'a Metrics) -> impl Iterator<Item = NodeId> + 'a {
        let peers = metrics.heartbeat.iter().flat_map(BTreeMap::keys).copied();
        peers.filter(|id| self.liveness.answers(metrics, *id))
    }

    /// Sets the timers that peers get.
    pub(crate) fn offer_timers(&self, timers: Timers) {
        *self.offered_timers.lock() = timers;
    }

    /// Returns what this member has last offered.
    pub(crate) fn offered_timers(&self) -> Timers {
        self.offered_timers.lock().clone()
    }
}

/// Removes the metrics of former peers. It repeats, because a late message brings them back.
async fn forget_former_peers(core: Arc<Core>, rounds: Rounds) {
    loop {
        rounds.wait().await;
        let (members, removed) = (core.membership().unwrap_or_default().ids(), core.removed());
        // A peer that is merely unknown may have joined while this member lagged.
        core.metrics().forget_peers(|id| {
            let peer = NodeId(id);
            !members.contains(&peer) && members.union(&removed).any(|other| is_same_or_older(peer, *other))
        });
        rounds.duty.succeeded(FORMER_PEERS_INTERVAL);
    }
}
