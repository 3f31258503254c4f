//! The timers of Raft: heartbeats, and elections with their pre-votes (`docs/design/time.md`).
//!
//! openraft's own timers are off. They are fixed at the start, and each is also the deadline of a call, so they cannot
//! be both quick on a fast network and patient on a slow one.
//!
//! The first voter loses its turn if it asks before the timeouts of the others have ended. Heartbeats
//! continue beside entries, because the answer to an entry includes a flush, and so does not measure the
//! distance.
//!
//! After 4.8 s without a quorum, the longest possible timeout, a leader withholds its heartbeats for three times as
//! long, and then alternates between sending and withholding them. It keeps sending entries, because a follower that
//! lacks them cannot be elected. openraft's `quorum_loss_probe_interval` would withhold both, and is off.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, sleep};

use super::Leadership;
use crate::identity::NodeId;
use crate::raft::peers::majority::is_majority;
use crate::raft::peers::statement;
use crate::raft::types::{self, TypeConfig};

/// Time for one follower to be elected on a fast network, before the next one tries.
pub(in crate::raft) const TURN: Duration = Duration::from_millis(100);
/// Number of election steps in which a member lets another candidate go first only once. That one may never win.
const STEPS_PER_YIELD: u32 = 3;
/// Number of election steps for which a member in quarantine leaves the election to the others.
const QUARANTINE_STEPS: u32 = 4;
/// Length of a leader's quiet period, in the longest timeouts: one for the followers to miss it, two for their election.
const QUIET_TIMEOUTS: u32 = 3;

/// Sends heartbeats whenever this member leads, except in its quiet periods.
pub(super) async fn send_heartbeats(leadership: Arc<Leadership>, interval: Duration) {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let longest = leadership.peers.liveness().longest_timeout();
    let (mut term, mut had_quorum) = (0, Instant::now());
    while leadership.core.wait_until_leader().await {
        let now = leadership.core.leader_and_term().1;
        if std::mem::replace(&mut term, now) != now || leadership.peers.leader_is_alive() {
            had_quorum = Instant::now();
        }
        let is_quiet = is_quiet(had_quorum.elapsed(), longest);
        leadership.peers.state().is_quiet.store(is_quiet, Ordering::Relaxed);
        // The first answers to a new leader take up to one step.
        let lacks_quorum = had_quorum.elapsed() > leadership.peers.liveness().election_step();
        leadership.peers.state().statement.note(
            leadership.core.id(),
            leadership.spared_members(),
            lacks_quorum,
        );
        if leadership.core.raft().trigger().heartbeat().await.is_err() {
            return;
        }
        ticks.tick().await;
    }
}

/// Returns whether a leader that has had no quorum for `time` holds back its heartbeats, so that the followers that it
/// still reaches can elect another one. `longest` is the longest timeout that a follower can have.
///
/// Its entries are still sent: a follower that lacks them cannot be elected, and its answer restores the quorum.
fn is_quiet(time: Duration, longest: Duration) -> bool {
    let periods = |time: Duration| time.as_millis() / (QUIET_TIMEOUTS * longest).as_millis();
    time.checked_sub(longest).is_some_and(|time| periods(time).is_multiple_of(2))
}

/// Notes each change of this member's vote as a step of an election. Announces it, and each change of the leader, which
/// it also counts and logs.
pub(super) async fn watch_votes(leadership: Arc<Leadership>, changes: watch::Sender<()>) {
    let (mut metrics, mut seen) = (leadership.core.raft().server_metrics(), (None, None));
    loop {
        let now = {
            let metrics = metrics.borrow_watched();
            (Some(metrics.vote), metrics.current_leader)
        };
        if now.0 != seen.0 {
            leadership.peers.liveness().last_vote.note();
        }
        if now.1 != seen.1 {
            leadership.core.metrics().leader_changes.inc_by(now.1.is_some().into());
            let leader = now.1.map_or_else(|| "none".to_owned(), |id| id.to_string());
            tracing::info!(leader, "the leader changed");
        }
        if std::mem::replace(&mut seen, now) != now {
            changes.send_replace(());
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

/// Campaigns whenever this member has no leader, and a majority would vote for it. Looks at least every `interval`.
pub(super) async fn hold_elections(leadership: Arc<Leadership>, interval: Duration) {
    let is_due = || leadership.until_campaign().is_some_and(|time| time.is_zero());
    loop {
        while !is_due() {
            // The time changes with each message and each measurement, so nothing announces it.
            sleep(leadership.until_campaign().map_or(interval, |time| time.min(interval))).await;
        }
        let superseded = async {
            while is_due() {
                sleep(interval).await;
            }
        };
        tokio::select! {
            () = leadership.win_pre_vote() => {}
            () = superseded => continue,
        }
        if leadership.core.raft().server_metrics().borrow_watched().state.is_candidate() {
            // Candidates that wait for the same slow voter win their pre-votes together, and would split the votes again.
            sleep(Duration::from_millis(leadership.core.random().next_u64() % TURN.as_millis() as u64)).await;
        }
        if is_due() {
            tracing::info!("there is no leader; this member asks for votes");
            leadership.peers.liveness().last_vote.note();
            if leadership.core.raft().trigger().elect(false).await.is_err() {
                return;
            }
            // The only voter is due again until openraft reports its campaign.
            sleep(interval).await;
        }
    }
}

/// Returns how many of `voters` try to replace `leader` before this member does.
fn turn(voters: impl Iterator<Item = NodeId>, mine: NodeId, leader: Option<NodeId>) -> u32 {
    voters.filter(|id| Some(*id) != leader && *id < mine).count() as u32
}

impl Leadership {
    /// Returns the members without which a majority answers this leader, and reaches it.
    fn spared_members(&self) -> Vec<NodeId> {
        let metrics = self.core.raft().metrics();
        let now = metrics.borrow_watched();
        let peers = || now.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != self.core.id());
        let supports =
            |id: &NodeId| self.peers.liveness().answers(&now, *id) && !self.peers.state().unanswered.has(*id);
        let supporters: Vec<_> = peers().filter(supports).chain([self.core.id()]).collect();
        statement::spared(now.membership_config.get_joint_config(), peers(), &supporters)
    }

    /// Returns the time until this member campaigns if it hears nothing; `None` if it does not. The voters take turns,
    /// because those that start at the same time split the votes.
    pub(in crate::raft) fn until_campaign(&self) -> Option<Duration> {
        let (liveness, mine) = (self.peers.liveness(), self.core.id());
        let (leader, state, effective, committed) = {
            let metrics = self.core.raft().metrics();
            let now = metrics.borrow_watched();
            (
                now.current_leader,
                now.state,
                now.membership_config.clone(),
                now.committed_membership_config.clone(),
            )
        };
        // A voter whose removal is not committed may have the longest log.
        let votes = effective.voter_ids().chain(committed.voter_ids()).any(|id| id == mine);
        if !votes || leader == Some(mine) || self.is_sick() {
            return None;
        }
        if effective.voter_ids().eq([mine]) && !state.is_candidate() {
            return Some(Duration::ZERO);
        }
        let mut turn = turn(effective.voter_ids(), mine, leader) * (TURN + liveness.longest_delay());
        if self.core.is_quarantined() {
            // It may have the longest log. Then it must win, and hands over when another voter has its entries.
            turn += QUARANTINE_STEPS * liveness.election_step();
        }
        let after_vote = liveness.last_vote.left_of(liveness.election_step() + turn);
        let after_contact = leader.map_or(Duration::ZERO, |leader| {
            // A leader that refuses connections has ended. One that is only silent may be slow.
            let doubt = if self.is_cut_off_from(leader) { Duration::ZERO } else { liveness.election_min };
            liveness.last_contact.left_of(liveness.timeout(leader) + doubt + turn)
        });
        Some(after_vote.max(after_contact).max(liveness.last_yield.left_of(liveness.election_step())))
    }

    /// Asks the voters again and again, and returns when a majority would vote for this member.
    async fn win_pre_vote(&self) {
        let voters = self.core.raft().metrics().borrow_watched().membership_config.get_joint_config().clone();
        let others: BTreeSet<NodeId> =
            voters.iter().flatten().copied().filter(|id| *id != self.core.id()).collect();
        let mut answers =
            futures::stream::select_all(others.into_iter().map(|id| Box::pin(self.pre_votes_of(id))));
        let mut granted = BTreeSet::from([self.core.id()]);
        while !is_majority(&voters, |id| granted.contains(&id))
            && let Some((voter, grants)) = answers.next().await
        {
            if grants {
                granted.insert(voter);
            } else {
                granted.remove(&voter);
            }
        }
    }

    /// Returns whether `voter` would vote for this member, again and again.
    fn pre_votes_of(&self, voter: NodeId) -> impl Stream<Item = (NodeId, bool)> + '_ {
        futures::stream::unfold(Duration::ZERO, move |pause| async move {
            sleep(pause).await;
            let term = self.core.leader_and_term().1.saturating_add(1);
            let last = self.core.log().last().map(types::log_id);
            let answer =
                self.peers.channels().pre_vote(voter, term, last, &self.peers.liveness().delays).await;
            let grants = answer.is_some_and(|answer| answer.vote_granted);
            Some(((voter, grants), self.peers.liveness().election_min / 2))
        })
    }

    /// Answers whether this member would vote for a candidate. A term that is too low is no reason to refuse: the
    /// candidate learns the right one from its first election.
    pub(in crate::raft) fn answer_pre_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
    ) -> VoteResponse<TypeConfig> {
        let last = self.core.log().last().map(types::log_id);
        let liveness = self.peers.liveness();
        let grants = liveness.wants_election() && request.last_log_id >= last;
        // On a slow network a candidate may still ask when the next turn begins. Both would win their pre-votes.
        let goes_first = grants && request.vote.leader_id.voted_for < self.core.id();
        if goes_first && !liveness.last_yield.within(STEPS_PER_YIELD * liveness.election_step()) {
            liveness.last_yield.note();
        }
        VoteResponse::new(self.core.raft().server_metrics().borrow_watched().vote, last, grants)
    }

    /// Prepares a candidate's request for openraft, which refuses it during a leader's lease. That lease is longer than
    /// this member's timeout, and a request that is marked as a transfer from that leader passes it. No read relies on
    /// the lease.
    pub(in crate::raft) fn admit_vote(&self, request: &mut VoteRequest<TypeConfig>, is_transfer: bool) {
        // Also if the suspect has returned since the pre-vote: the candidate's term deposes it anyway.
        let suspect = self.peers.state().evidence.facts().suspect(Instant::now());
        let has_no_leader = !self.peers.leader_is_alive()
            || suspect.is_some_and(|leader| leader.term == self.core.witnessed_term());
        if has_no_leader {
            self.peers.liveness().last_vote.note();
        }
        if has_no_leader || is_transfer {
            request.leadership_transfer_from = self.core.log().vote().map(types::vote);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_quorum_alternates_between_silence_and_heartbeats() {
        let quiet =
            [0, 4, 5, 19, 20, 34, 35].map(|at| is_quiet(Duration::from_secs(at), Duration::from_secs(5)));
        assert_eq!(quiet, [false, false, true, true, false, false, true]);
    }

    #[test]
    fn followers_replace_their_leader_in_turn() {
        let id = |ordinal| NodeId::new(ordinal, 1);
        let turns =
            |leader: Option<u16>| [0, 1, 2].map(|mine| turn((0..3).map(id), id(mine), leader.map(id)));
        assert_eq!(turns(Some(0))[1..], [0, 1]);
        assert_eq!([turns(Some(1))[0], turns(Some(1))[2]], [0, 1]);
        assert_eq!(turns(None), [0, 1, 2]);
    }
}
