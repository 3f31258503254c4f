//! Changes of the membership on the leader, and what the leader knows about the members. `membership::change_rules::plan`
//! decides which change to make.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::sync::oneshot;

use super::Members;
use crate::env::observer::{self, Seen};
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::proto::departures::DrainRequest;
use crate::proto::departures::departures_client::DeparturesClient;
use crate::raft::peers::liveness::caught_up;
use crate::raft::types::{EntryPayload, LogId, Membership, PeerNode, TypeConfig, nodes};
use crate::status::Follower;
use crate::supervisor::Task;

/// Time for which the leader waits for the whole drain.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(4);

/// What the leader knows about the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersSeen {
    /// The voters: one set, or two during a joint change.
    pub configs: Vec<BTreeSet<NodeId>>,
    /// All members.
    pub members: BTreeSet<NodeId>,
    /// Whether the membership and this leader's first entry are committed, and no change is under way. openraft accepts
    /// a change only then.
    pub committed: bool,
    /// The log entry of the membership.
    pub at: Option<LogId>,
    /// Members that have answered within an election time-out, including this one.
    pub answering: BTreeSet<NodeId>,
    /// Members that lack at most [`super::CAUGHT_UP_ENTRIES`] entries, including this one.
    pub caught_up: BTreeSet<NodeId>,
}

impl Members {
    /// Returns what this member knows about the members. `None` if it does not lead, or if no quorum has
    /// answered it within an election time-out.
    pub fn members_seen(&self) -> Option<MembersSeen> {
        if !self.core.is_leader() || !self.peers.leader_is_alive() {
            return None;
        }
        let mine = self.core.id();
        let metrics = self.core.raft().metrics();
        let metrics = metrics.borrow_watched();
        // Between its two steps, a joint change is committed and looks like one that an earlier leader has left. A
        // plan to complete it would race with its second step.
        let is_changing = !self.changing.is_empty();
        let membership = metrics.membership_config.membership();
        let (answering, caught_up) = (self.peers.answering(&metrics), caught_up(&metrics));
        Some(MembersSeen {
            configs: membership.get_joint_config().clone(),
            members: membership.nodes().map(|(id, _)| *id).collect(),
            committed: !is_changing
                && metrics.local_committed.is_some_and(|id| id.leader_id.term == metrics.current_term)
                && metrics.membership_config.log_id() == metrics.committed_membership_config.log_id(),
            at: *metrics.membership_config.log_id(),
            answering: answering.chain([mine]).collect(),
            caught_up: caught_up.map(|(id, _)| id).chain([mine]).collect(),
        })
    }

    /// Returns how far each other voter that answers has come. Empty if this member does not lead.
    pub(crate) fn progress_of_voters(&self) -> Vec<Follower> {
        let receivers = self.core.snapshots().advancing_receivers(limits::LINK_PATIENCE);
        let metrics = self.core.raft().metrics();
        let metrics = metrics.borrow_watched();
        let votes = |id: &NodeId| metrics.membership_config.voter_ids().any(|voter| voter == *id);
        let follower = |id: NodeId| {
            let matched = metrics.replication.as_ref()?.get(&id)?;
            Some(Follower {
                id: id.to_string(),
                matched_index: matched.map_or(0, |last| last.index),
                receives_snapshot: receivers.contains(&id),
            })
        };
        self.peers
            .answering(&metrics)
            .filter(|id| *id != self.core.id() && votes(id))
            .filter_map(follower)
            .collect()
    }

    /// Starts the first election of a cluster whose first state only this member holds (`seed`).
    pub(crate) async fn campaign(&self) -> Result<(), Error> {
        let started = self.core.raft().trigger().elect(false).await;
        started.map_err(|error| Error::Start(format!("the first election did not start: {error}")))
    }

    /// Adds a disk as a learner, unless it is a member already.
    ///
    /// # Errors
    /// If another change is in progress, or if the membership has changed since `seen`.
    pub async fn add_learner(&self, id: NodeId, node: PeerNode, seen: &MembersSeen) -> Result<(), Error> {
        if seen.members.contains(&id) {
            return Ok(());
        }
        self.change(ChangeMembers::AddNodes(nodes([(id, node)])), false, seen).await
    }

    /// Makes `voters` the only voters, by a joint change. Removes the previous voters that are not among
    /// them.
    ///
    /// # Errors
    /// As [`Members::add_learner`].
    pub async fn set_voters(
        self: &Arc<Self>,
        voters: BTreeSet<NodeId>,
        seen: &MembersSeen,
    ) -> Result<(), Error> {
        let before: BTreeSet<_> = seen.configs.iter().flatten().copied().collect();
        self.remove(&before - &voters, ChangeMembers::ReplaceAllVoters(voters), seen).await
    }

    /// Makes `voters` the only voters, by a joint change. Keeps the previous voters that are not among them
    /// as learners.
    ///
    /// # Errors
    /// As [`Members::add_learner`].
    pub async fn demote_others(&self, voters: BTreeSet<NodeId>, seen: &MembersSeen) -> Result<(), Error> {
        self.change(ChangeMembers::ReplaceAllVoters(voters), true, seen).await
    }

    /// Tells the simulator about the next voters.
    fn report_voters(&self, voters: &BTreeSet<NodeId>) {
        observer::tell(|| Seen::Votes {
            node: self.core.id().0,
            voters: voters.iter().map(|id| id.0).collect(),
        });
    }

    /// Removes learners.
    ///
    /// # Errors
    /// As [`Members::add_learner`].
    pub async fn remove_learners(
        self: &Arc<Self>,
        ids: BTreeSet<NodeId>,
        seen: &MembersSeen,
    ) -> Result<(), Error> {
        self.remove(ids.clone(), ChangeMembers::RemoveNodes(ids), seen).await
    }

    /// Changes the name, address and URLs of a member.
    ///
    /// # Errors
    /// As [`Members::add_learner`], and if `id` is not a member.
    pub async fn describe(&self, id: NodeId, node: PeerNode, seen: &MembersSeen) -> Result<(), Error> {
        if !seen.members.contains(&id) {
            return Err(Error::Invalid(format!("{id} is not a member")));
        }
        self.change(ChangeMembers::SetNodes(nodes([(id, node)])), false, seen).await
    }

    /// Drains members, and makes the change that removes them, unless the facts that allowed it have changed meanwhile. A
    /// drain cannot be undone, so this continues if the caller gives up.
    async fn remove(
        self: &Arc<Self>,
        leaving: BTreeSet<NodeId>,
        change: ChangeMembers<NodeId, Arc<PeerNode>>,
        seen: &MembersSeen,
    ) -> Result<(), Error> {
        let (changing, admissions) = (self.changing.token(), self.admissions());
        let (this, seen) = (self.clone(), seen.clone());
        let removal = async move {
            this.drain(&leaving, &seen).await?;
            let fit = |seen: &MembersSeen| &(&seen.answering & &seen.caught_up) - &leaving;
            let now = this.members_seen().ok_or(Error::NoLeader)?;
            if !fit(&seen).is_subset(&fit(&now)) || admissions != this.admissions() {
                return Err(Error::Invalid("the other members have changed during the drain".into()));
            }
            this.change(change, false, &seen).await
        };
        let (report, outcome) = oneshot::channel();
        self.core.spawn(Task::Job, async move {
            let removed = tokio::time::timeout(limits::MEMBERSHIP_CHANGE_TIMEOUT, removal).await;
            drop(changing);
            report.send(removed.unwrap_or(Err(Error::TimedOut))).ok();
        });
        outcome.await.map_err(|_| Error::Stopped)?
    }

    /// Lets members finish the calls of their clients, which they could not do after their removal.
    async fn drain(&self, leaving: &BTreeSet<NodeId>, seen: &MembersSeen) -> Result<(), Error> {
        let liveness = self.peers.liveness();
        let first_answers = liveness.last_vote.left_of(liveness.election_max + liveness.slack());
        if !first_answers.is_zero() && !leaving.is_subset(&seen.answering) {
            // A new leader has heard only from a majority, which may lack its predecessor.
            tokio::time::sleep(first_answers).await;
        }
        let running = leaving & &self.members_seen().ok_or(Error::NoLeader)?.answering;
        // No failure prevents the removal.
        let drained = join_all(running.into_iter().map(|id| self.request_drain(id)));
        tokio::time::timeout(DEPARTURE_TIMEOUT, drained).await.ok();
        Ok(())
    }

    async fn request_drain(&self, member: NodeId) {
        if let Ok((channel, envelope)) = self.peers.channels().channel(member) {
            DeparturesClient::new(channel).drain(DrainRequest { envelope: Some(envelope) }).await.ok();
        }
    }

    async fn change(
        &self,
        change: ChangeMembers<NodeId, Arc<PeerNode>>,
        retain: bool,
        seen: &MembersSeen,
    ) -> Result<(), Error> {
        let _changing = self.changing.token();
        if let ChangeMembers::ReplaceAllVoters(voters) = &change {
            self.report_voters(voters);
        }
        let follows = |at| [Precondition::LastMembershipLogId { last_membership_log_id: at }];
        let (raft, mut at) = (self.core.raft(), seen.at);
        // openraft skips the joint step where the quorums intersect. `tests/membership_model` checks starts and
        // recoveries only with that step.
        if let ChangeMembers::ReplaceAllVoters(voters) = &change
            && let [before] = &seen.configs[..]
            && before != voters
        {
            let current = raft.metrics().borrow_watched().membership_config.clone();
            let nodes: BTreeMap<_, _> = current.nodes().map(|(id, node)| (*id, node.clone())).collect();
            let joint = Membership::new(vec![before.clone(), voters.clone()], nodes)
                .map_err(|error| Error::Invalid(error.to_string()))?;
            let appended = raft.append_membership(joint, EntryPayload::Blank, follows(at)).await;
            at = Some(appended.map_err(change_error)?.log_id);
        }
        raft.change_membership_if(change, retain, follows(at)).await.map(drop).map_err(change_error)
    }
}

fn change_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Error {
    match error {
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(_)
            | ClientWriteError::ChangeMembershipError(ChangeMembershipError::UncommittedLeaderLog(_)),
        ) => Error::NoLeader,
        RaftError::APIError(other) => Error::Invalid(other.to_string()),
        RaftError::Fatal(_) => Error::Stopped,
    }
}
