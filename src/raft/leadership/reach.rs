//! The probes by which followers find that they cannot reach their leader.
//!
//! A leader opens the connections that carry its entries and heartbeats, so consensus works even if no
//! follower can open a connection to the leader. Requests and reads of the followers' clients need such a
//! connection, and would fail as long as that lasts. Therefore each follower tries to reach its leader
//! ([`watch_leader`]), and says in its answers to heartbeats if it cannot. If a majority cannot, the leader
//! hands over to one of them (`fitness`). The same holds if only small packets reach the leader, as with a
//! wrong MTU ([`watch_large_packets`]).
//!
//! etcd needs no such rule: there the followers open the connections on which they hear the leader, and elect
//! another one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::Leadership;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::peers::majority::is_majority;

/// Returns whether one of two attempts succeeds within `limit`. The first may fail only because its connection breaks.
///
/// A late failure is final. A large packet that is lost blocks its connection until the pings end that, and a second one
/// would block the next connection too.
async fn in_two_attempts<F: Future<Output = bool>>(limit: Duration, attempt: impl Fn() -> F) -> bool {
    let late = Instant::now() + limits::PEER_ANSWER_TIMEOUT;
    let attempts = async { attempt().await || (Instant::now() < late && attempt().await) };
    tokio::time::timeout(limit, attempts).await.unwrap_or(false)
}

/// Returns the leader that this member follows. A new member learns its address only with the first entries.
fn leader_to_check(leadership: &Leadership) -> Option<NodeId> {
    leadership
        .core
        .leader()
        .filter(|id| *id != leadership.core.id() && leadership.peers.channels().address(*id).is_some())
}

/// Tries to reach the leader, again and again, while this member follows one.
pub(super) async fn watch_leader(leadership: Arc<Leadership>) {
    let mut ticks = tokio::time::interval(limits::REACH_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (peers, delays) = (leadership.peers.channels(), &leadership.peers.liveness().delays);
    let reach = |leader| in_two_attempts(limits::PEER_ANSWER_TIMEOUT, move || peers.reach(leader, delays));
    loop {
        ticks.tick().await;
        let mut unreached = None;
        if let Some(leader) = leader_to_check(&leadership) {
            leadership.unanswered.ask(leader);
            tokio::select! {
                biased;
                is_reached = reach(leader) => unreached = (!is_reached).then_some(leader),
                // An attempt to reach a former leader must not delay the first one to its successor.
                true = leadership.core.wait_for_leader_change(Some(leader)) => ticks.reset_immediately(),
            }
        }
        if unreached.is_none() {
            leadership.unanswered.clear();
        }
        leadership.cut_off.set(unreached);
    }
}

/// Tries to reach the leader with a large packet, again and again, while this member follows one.
pub(super) async fn watch_large_packets(leadership: Arc<Leadership>) {
    let peers = leadership.peers.channels();
    let reach = |leader| in_two_attempts(limits::REQUEST_TIMEOUT, move || peers.reach_with_large(leader));
    loop {
        // The packets that are lost show no error, so nothing announces the fault.
        tokio::time::sleep(limits::LARGE_REACH_INTERVAL).await;
        let unreached = match leader_to_check(&leadership) {
            Some(leader) if reach(leader).await => None,
            Some(leader) if would_do_better(&leadership, leader).await => Some(leader),
            _ => None,
        };
        leadership.cut_off_for_large.set(unreached);
    }
}

/// Returns whether large packets of this member reach a majority without `leader`. If not, a hand-over would cure nothing.
pub(in crate::raft) async fn would_do_better(leadership: &Leadership, leader: NodeId) -> bool {
    let voters =
        leadership.core.raft().metrics().borrow_watched().membership_config.get_joint_config().clone();
    let others: BTreeSet<NodeId> = voters.iter().flatten().copied().filter(|id| *id != leader).collect();
    let reach = async |id| {
        (id == leadership.core.id() || leadership.peers.channels().reach_with_large(id).await).then_some(id)
    };
    let reached = join_all(others.into_iter().map(reach)).await;
    is_majority(&voters, |id| reached.contains(&Some(id)))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_check_is_not_repeated_if_pings_have_ended_its_connection() {
        for (time, expected) in [(limits::REACH_INTERVAL, 2), (limits::PEER_PING_TIMEOUT, 1)] {
            let attempts = Cell::new(0);
            let fail = || async {
                attempts.set(attempts.get() + 1);
                tokio::time::advance(time).await;
                false
            };
            assert!(!in_two_attempts(limits::REQUEST_TIMEOUT, fail).await);
            assert_eq!(attempts.get(), expected);
        }
    }
}
