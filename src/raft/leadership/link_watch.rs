//! The probe that notices that this member is cut off from its leader. `partition` decides.
//!
//! A heartbeat that waits for this member's disk counts as heard.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use super::Leadership;
use crate::dismissal::{Link, Partition};
use crate::identity::NodeId;
use crate::limits;
use crate::raft::partition::{Check, LinkMonitor};

/// Judges this member's link to and from the leader, again and again.
pub(super) async fn run(leadership: &Leadership) {
    let mut ticks = tokio::time::interval(limits::LINK_CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut asked, mut answers) = (BTreeSet::new(), FuturesUnordered::new());
    let (mut monitor, mut passed_on) = (LinkMonitor::default(), None);
    let mut catching_up = None;
    loop {
        tokio::select! {
            biased;
            Some(barrier) = OptionFuture::from(catching_up.as_mut()) => {
                catching_up = None;
                if Result::is_ok(&barrier) {
                    monitor = LinkMonitor::default();
                    // An answer that has waited for the link would delay the verdict on the next fault.
                    leadership.peers.liveness().delays.clear();
                    publish(leadership, None);
                }
                continue;
            }
            Some((voter, spared_at)) = answers.next() => {
                asked.remove(&voter);
                passed_on = passed_on.max(spared_at);
                continue;
            }
            _ = ticks.tick() => {}
        }
        let check = leadership.check_link(passed_on);
        if !check.hears_leader {
            let voters = leadership.other_voters().into_iter().filter(|voter| asked.insert(*voter));
            answers.extend(voters.map(|voter| async move { (voter, leadership.spared_at(voter).await) }));
        }
        let verdict = monitor.next(check);
        publish(leadership, verdict);
        catching_up = verdict
            .is_some_and(|partition| partition.link == Link::CatchingUp)
            .then(|| catching_up.take().unwrap_or_else(|| Box::pin(leadership.reads.barrier())));
    }
}

impl Leadership {
    /// `passed_on` is the time of the newest statement that spares this member, and has come from a peer.
    fn check_link(&self, passed_on: Option<Instant>) -> Check {
        let slack = self.peers.liveness().slack();
        let fresh = self.peers.liveness().election_max + slack;
        // The leader sends the next heartbeat only after the answer to this one.
        let holds_heartbeat = !self.unanswered_heartbeats.is_empty();
        let hears_leader = holds_heartbeat || self.peers.leader_is_alive();
        Check {
            hears_leader,
            reaches_leader: self.core.leader().is_none_or(|leader| !self.is_unanswered_by(leader)),
            is_spared: self.peers.state().statement.spares(self.core.id(), fresh)
                || (!hears_leader && passed_on.is_some_and(|at| at.elapsed() < fresh)),
            slack,
        }
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let membership = self.core.raft().server_metrics().borrow_watched().membership_config.clone();
        membership.voter_ids().filter(|id| *id != self.core.id()).collect()
    }

    /// Asks a voter for its last statement. Returns the earliest time at which it was made, if it spares this member.
    async fn spared_at(&self, voter: NodeId) -> Option<Instant> {
        let sent = Instant::now();
        let statement = self.peers.channels().statement(voter).await?;
        let made = sent.checked_sub(Duration::from_micros(statement.age_micros))?;
        statement.spared.contains(&self.core.id().0).then_some(made)
    }
}

fn publish(leadership: &Leadership, verdict: Option<Partition>) {
    let mut before = None;
    leadership.findings.send_if_modified(|found| {
        before = std::mem::replace(&mut found.partition, verdict);
        before != verdict
    });
    match (before, verdict) {
        (None, Some(partition)) => tracing::warn!(
            "{partition}; it sends its clients to the other members. Check the network between the peer ports"
        ),
        (Some(_), None) => tracing::info!("this member accepts all calls again"),
        _ => {}
    }
}
