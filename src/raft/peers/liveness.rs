//! Whether the leader and the peers are alive (`docs/design/time.md`).
//!
//! Slow is not dead: each timeout is the configured one, plus a slack that follows the measured delays.
//!
//! The estimate of a peer's delay rises at once, falls by a quarter with each answer, and is forgotten after 10 s
//! without one.
//!
//! While no majority answers, a new leader holds writes for one election step. A follower's answer to a heartbeat
//! waits for its disk only once a sync has taken 2 s, so a follower whose disk hangs counts as silent.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use super::leader::LastContact;
use super::peer_state::Delays;
use super::route::Route;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::core::led_term;
use crate::raft::peers::majority::is_majority;
use crate::raft::types::{Metrics, Raft};
use crate::storage::Log;

/// Maximum number of missing entries of a member that counts as caught up. They arrive within one heartbeat.
const CAUGHT_UP_ENTRIES: u64 = 200;

/// The measurements and timeouts of one member.
pub(in crate::raft) struct Liveness {
    pub(in crate::raft) mine: NodeId,
    pub(in crate::raft) raft: Raft,
    pub(in crate::raft) log: Log,
    pub(in crate::raft) route: Route,
    pub(in crate::raft) delays: Delays,
    pub(in crate::raft) election_min: Duration,
    pub(in crate::raft) election_max: Duration,
    /// The last message of the leader that this member accepted.
    pub(in crate::raft) last_contact: LastContact,
    /// The last step of an election that this member took part in, or its start.
    pub(in crate::raft) last_vote: LastContact,
    /// When this member last let another candidate go first.
    pub(in crate::raft) last_yield: LastContact,
}

/// The measurements of a member, and the timeouts that follow from them.
pub(crate) struct Times {
    pub(crate) flush: Duration,
    /// Time that an election gets after each of its steps.
    pub(crate) election_step: Duration,
    pub(crate) peers: Vec<PeerTimes>,
}

/// The same for one peer.
pub(crate) struct PeerTimes {
    pub(crate) id: NodeId,
    /// Zero without a recent answer.
    pub(crate) round_trip: Duration,
    /// Silence after which the peer counts as gone.
    pub(crate) timeout: Duration,
}

/// Returns the time that a timeout gains if a peer answers after `delay`, and this member's disk after `flush`.
///
/// A heartbeat follows the answer to the one before, and each may wait for a flush. So a sign of life can be two such
/// exchanges old.
fn slack(delay: Duration, flush: Duration) -> Duration {
    (2 * (delay + flush)).min(limits::SLACK_MAX)
}

impl Liveness {
    /// Returns the time of the running flush of the log, or of the last one if that took longer.
    pub(in crate::raft) fn flush(&self) -> Duration {
        let times = self.log.disk_times();
        times.pending.max(times.recent[0])
    }

    /// Returns the silence after which a peer counts as gone.
    pub(in crate::raft) fn timeout(&self, peer: NodeId) -> Duration {
        self.election_max + slack(self.delays.of(peer), self.flush())
    }

    /// Returns the longest timeout that a peer can have.
    pub(in crate::raft) fn longest_timeout(&self) -> Duration {
        self.election_max + limits::SLACK_MAX
    }

    /// Returns the delay of the slowest voter.
    pub(in crate::raft) fn longest_delay(&self) -> Duration {
        let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
        // `voter_ids` would allocate. A voter that comes twice does not change the maximum.
        let others = membership.get_joint_config().iter().flatten().filter(|id| **id != self.mine);
        others.map(|id| self.delays.of(*id)).max().unwrap_or_default()
    }

    /// Returns the slack for a step that may need any voter.
    pub(in crate::raft) fn slack(&self) -> Duration {
        slack(self.longest_delay(), self.flush())
    }

    /// Returns what this member measures now: a leader all its peers, and a follower its leader.
    pub(in crate::raft) fn times(&self) -> Times {
        let (leader, membership) = {
            let metrics = self.raft.server_metrics();
            let now = metrics.borrow_watched();
            (now.current_leader, now.membership_config.clone())
        };
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.mine);
        let measured = others.filter(|id| leader == Some(self.mine) || leader == Some(*id));
        let peers =
            measured.map(|id| PeerTimes { id, round_trip: self.delays.of(id), timeout: self.timeout(id) });
        Times { flush: self.flush(), election_step: self.election_step(), peers: peers.collect() }
    }

    /// Returns whether a peer has answered this leader within its timeout.
    pub(in crate::raft) fn answers(&self, metrics: &Metrics, peer: NodeId) -> bool {
        let sent = metrics.heartbeat.as_ref().and_then(|peers| peers.get(&peer)?.as_ref());
        // Most answers are recent, and need no measurement.
        sent.map(|sent| sent.elapsed()).is_some_and(|age| age < self.election_max || age < self.timeout(peer))
    }

    /// Returns whether this member has heard from the leader within its timeout. On the leader: whether a majority has
    /// answered.
    pub(in crate::raft) fn leader_is_alive(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        match metrics.current_leader {
            None => false,
            Some(leader) if leader == self.mine => {
                let voters = metrics.membership_config.get_joint_config();
                is_majority(voters, |id| id == self.mine || self.answers(&metrics, id))
            }
            Some(leader) => self.last_contact.within(self.timeout(leader)),
        }
    }

    /// Waits until a majority has answered this member, if it has just been elected. Returns whether the leader is alive.
    pub(in crate::raft) async fn wait_for_first_answers(&self) -> bool {
        let mut metrics = self.raft.metrics();
        while !self.leader_is_alive() {
            let left = self.last_vote.left_of(self.election_step());
            let is_new = !left.is_zero() && led_term(&self.raft, self.mine).is_some();
            if !is_new || !matches!(tokio::time::timeout(left, metrics.changed()).await, Ok(Ok(()))) {
                return false;
            }
        }
        true
    }

    /// Returns the time that an election gets after each of its steps.
    pub(in crate::raft) fn election_step(&self) -> Duration {
        self.election_min + self.slack()
    }

    /// Returns whether this member has no leader, and no election is under way.
    pub(in crate::raft) fn wants_election(&self) -> bool {
        !self.leader_is_alive() && !self.last_vote.within(self.election_step())
    }
}

/// The peers that have answered this leader within `time`.
pub(in crate::raft) fn heard_within(metrics: &Metrics, time: Duration) -> impl Iterator<Item = NodeId> + '_ {
    let heard = metrics.heartbeat.iter().flatten();
    heard.filter(move |(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < time)).map(|(id, _)| *id)
}

/// The peers that lack at most `CAUGHT_UP_ENTRIES` entries, each with the index of its last entry.
pub(in crate::raft) fn caught_up(metrics: &Metrics) -> impl Iterator<Item = (NodeId, u64)> + '_ {
    let least = metrics.last_log_index.unwrap_or(0).saturating_sub(CAUGHT_UP_ENTRIES);
    let matched = metrics.replication.iter().flatten();
    let matched = matched.filter_map(|(id, last)| Some((*id, last.as_ref()?.index)));
    matched.filter(move |(_, index)| *index >= least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slack_follows_the_ground_up_to_a_limit() {
        let of = |delay, flush| slack(Duration::from_millis(delay), Duration::from_millis(flush));
        assert_eq!((of(0, 0), of(400, 600)), (Duration::ZERO, Duration::from_secs(2)));
        assert_eq!(of(1, 600_000), limits::SLACK_MAX, "a disk that hangs");
    }
}
