//! The election that follows at once when the process of the leader has ended (`docs/design/time.md`).
//!
//! It is one attempt, before the timeouts. An attempt without a majority changes none of the `timers`, so it delays no
//! election.
//!
//! A connection that breaks in its TLS handshake is no evidence, and is dialled once more. If the leader
//! returns with new entries between the pre-vote and the vote, the election fails, and the next one follows a
//! timeout.
//!
//! The lowest id breaks a tie between logs. The other voters wait 100 ms plus the slack for each one that is ahead of
//! them or has not answered. Reset connections, or a firewall that rejects a minority, cause no election, although
//! repeated resets can cause a hand-over.
//!
//! A proxy that restarts in front of the leader can cause an election, at most once a minute.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Leadership;
use super::timers::TURN;
use crate::identity::NodeId;
use crate::limits;
use crate::raft::peers::evidence::{LeaderFacts, LeaderProcess, Probe, shows_end};
use crate::raft::peers::majority::is_majority;
use crate::raft::types::{self, TypeConfig};

/// First pause between the probes of a leader whose streams have ended. It doubles up to the default heartbeat interval.
const PROBE_PAUSE: Duration = Duration::from_millis(1);

/// A voter's answer to a request for its pre-vote. `L` is the end of a log.
#[derive(Clone, Copy, Debug)]
enum Ballot<L> {
    Awaited,
    Failed,
    Cast { is_granted: bool, last: L },
}

/// Returns the number of turns for which a candidate lets other voters go first; `None` if it has no majority.
///
/// All voters ask at the same time, and several can get a majority. The longest log goes first, then the lowest id. A
/// voter that has not answered may have either.
fn turns_to_wait<L: Ord + Copy>(
    voters: &[BTreeSet<NodeId>],
    (mine, my_last): (NodeId, L),
    ballots: &BTreeMap<NodeId, Ballot<L>>,
) -> Option<u32> {
    let grants = |id| id == mine || matches!(ballots.get(&id), Some(Ballot::Cast { is_granted: true, .. }));
    let ahead = ballots.iter().filter(|(id, ballot)| match ballot {
        Ballot::Awaited => true,
        Ballot::Failed => false,
        Ballot::Cast { last, .. } => (*last, Reverse(**id)) > (my_last, Reverse(mine)),
    });
    is_majority(voters, grants).then(|| ahead.count() as u32)
}

/// Looks for evidence whenever the streams of the leader have ended, and campaigns if there is some.
pub(super) async fn run(leadership: Arc<Leadership>) {
    let evidence = &leadership.peers.state().evidence;
    let mut changes = evidence.subscribe();
    while changes.changed().await.is_ok() {
        let Some((leader, has_ended)) = leadership.investigate(&mut changes).await else { continue };
        evidence.note_suspect(leader, has_ended);
        if changes.borrow_and_update().ended(leader.term).is_some() {
            tokio::select! {
                () = leadership.campaign_early(leader) => {}
                _ = changes.changed() => changes.mark_changed(),
            }
        }
    }
}

impl Leadership {
    /// Probes a leader without streams, until it returns, is replaced or times out. Returns it if it seems to have ended,
    /// and whether that counts as evidence.
    async fn investigate(&self, changes: &mut watch::Receiver<LeaderFacts>) -> Option<(LeaderProcess, bool)> {
        let (peers, mut pause) = (self.peers.channels(), PROBE_PAUSE);
        loop {
            let facts = *changes.borrow_and_update();
            let leader =
                facts.disconnected(self.core.witnessed_term()).filter(|_| self.peers.leader_is_alive())?;
            let probe = peers.probe(leader).await;
            if probe != Probe::Inconclusive {
                let earlier = match facts.suspect(Instant::now()).filter(|_| probe == Probe::Refused) {
                    Some(suspect) if suspect.id == leader.id && suspect.boot < leader.boot => {
                        Some(Probe::Restarted)
                    }
                    Some(suspect) => Some(peers.probe(suspect).await),
                    None => None,
                };
                let is_current = !changes.has_changed().ok()? && self.core.witnessed_term() == leader.term;
                return is_current.then(|| (leader, shows_end(probe, earlier)));
            }
            // A process closes its sockets one by one, and nothing announces the last.
            sleep(pause).await;
            pause = (2 * pause).min(limits::HEARTBEAT);
        }
    }

    /// Asks each voter once for its pre-vote, and campaigns in this member's turn if a majority grants one.
    async fn campaign_early(&self, leader: LeaderProcess) {
        if self.until_campaign().is_none() || self.shuns_lead() || !self.core.is_at_floor() {
            return;
        }
        let (liveness, mine, begin) = (self.peers.liveness(), self.core.id(), Instant::now());
        let voters = self.core.raft().metrics().borrow_watched().membership_config.get_joint_config().clone();
        let others = voters.iter().flatten().filter(|id| ![mine, leader.id].contains(id));
        let mut ballots: BTreeMap<_, _> = others.map(|id| (*id, Ballot::Awaited)).collect();
        let (term, last) = (leader.term.saturating_add(1), self.core.log().last().map(types::log_id));
        let ask = |id| async move { (id, self.peers.channels().early_pre_vote(id, term, last).await) };
        let mut answers: FuturesUnordered<_> = ballots.keys().copied().map(ask).collect();
        let mut won_at = None;
        loop {
            let due = match turns_to_wait(&voters, (mine, last), &ballots) {
                Some(0) => break,
                Some(turns) => {
                    Some(*won_at.get_or_insert_with(Instant::now) + turns * (TURN + liveness.slack()))
                }
                None => None,
            };
            let (voter, answer) = tokio::select! {
                Some(answer) = answers.next() => answer,
                Some(()) = OptionFuture::from(due.map(sleep_until)) => break,
                else => return,
            };
            let cast = answer
                .map(|answer| Ballot::Cast { is_granted: answer.vote_granted, last: answer.last_log_id });
            ballots.insert(voter, cast.unwrap_or(Ballot::Failed));
        }
        // After the timeout, the voters take their turns in another order.
        if self.leader_has_ended()
            && self.peers.leader_is_alive()
            && !liveness.last_vote.within(begin.elapsed())
        {
            tracing::info!(leader = %leader.id, "the leader's process has ended; this member asks for votes");
            liveness.last_vote.note();
            // Fails only when this member stops.
            let _ = self.core.raft().trigger().elect(false).await;
        }
    }

    /// Returns whether there is evidence of the leader's end, and this member has voted for no successor.
    fn leader_has_ended(&self) -> bool {
        self.peers.state().evidence.facts().ended(self.core.witnessed_term()).is_some()
    }

    /// Answers a candidate that has evidence. Waits for this member's own, which may come a little later.
    pub(in crate::raft) async fn answer_early_pre_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
    ) -> VoteResponse<TypeConfig> {
        let term = request.vote.leader_id.term.saturating_sub(1);
        let mut changes = self.peers.state().evidence.subscribe();
        let evidence = changes.wait_for(|facts| facts.ended(term).is_some());
        let has_evidence = timeout(self.peers.liveness().election_step(), evidence).await.is_ok();
        let last = self.core.log().last().map(types::log_id);
        let grants = has_evidence && self.leader_has_ended() && request.last_log_id >= last;
        VoteResponse::new(self.core.raft().server_metrics().borrow_watched().vote, last, grants)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_log_goes_first_and_then_the_lowest_id() {
        let id = |ordinal| NodeId::new(ordinal, 1);
        let [shorter, equal, longer] = [6, 7, 8].map(|last| Ballot::Cast { is_granted: last <= 7, last });
        let unconvinced = Ballot::Cast { is_granted: false, last: 7 };
        // Member 1 asks 0, 2 and 3. The leader was 4.
        for (ballots, turns) in [
            ([shorter, equal, equal], Some(0)),
            ([Ballot::Failed, equal, equal], Some(0)),
            ([shorter, equal, unconvinced], Some(0)),
            ([equal, equal, equal], Some(1)),
            ([shorter, equal, Ballot::Awaited], Some(1)),
            ([equal, equal, longer], Some(2)),
            ([shorter, unconvinced, Ballot::Awaited], None),
        ] {
            let ballots = [0, 2, 3].map(id).into_iter().zip(ballots).collect();
            assert_eq!(
                turns_to_wait(&[(0..5).map(id).collect()], (id(1), 7), &ballots),
                turns,
                "{ballots:?}"
            );
        }
    }
}
