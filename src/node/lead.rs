//! Consensus, as `membership` needs it on the leader.

use futures::future::BoxFuture;

use crate::error::Error;
use crate::identity::{NodeId, OrdinalRange};
use crate::membership::{AdmitRefusal, Applicant, Change, Lead, Leading};
use crate::mvcc::cluster::{Adding, ClusterCommand, ClusterEvent};
use crate::mvcc::command::{Command, Outcome, Request};
use crate::raft::fitness::Cause;
use crate::raft::{Consensus, Gate, MembersSeen, peer_node};

/// Access to consensus, once it runs.
pub(super) struct Leader(pub(super) Gate);

impl Leader {
    fn seen(&self) -> Option<(&Consensus, MembersSeen)> {
        let consensus = self.0.consensus()?;
        Some((consensus, consensus.members.members_seen()?))
    }

    /// Returns whether this member leads the membership of the first bootstrap, which precedes the first term.
    pub(super) fn has_first_membership(&self) -> bool {
        self.seen().and_then(|(_, seen)| seen.at).is_some_and(|at| at.leader_id.term == 0)
    }

    pub(super) fn term(&self) -> u64 {
        self.0.position().term
    }

    fn commit(&self, command: ClusterCommand) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some(consensus) = self.0.consensus() else { return Err("consensus is not running".into()) };
            let committed = consensus.writes.propose(Request::anonymous(Command::Cluster(command))).await;
            committed.map(drop).map_err(|error| error.to_string())
        })
    }

    async fn admit_now(&self, applicant: Applicant) -> Result<NodeId, AdmitRefusal> {
        let Some(consensus) = self.0.consensus() else { return Err(AdmitRefusal::NotLeader) };
        let not_committed = |reason: String| AdmitRefusal::NotCommitted(reason);
        let Applicant { nonce, ordinal, member, reads, .. } = applicant;
        let _level = consensus
            .members
            .admitting(reads)
            .await
            .map_err(|error| AdmitRefusal::TooOld(error.to_string()))?;
        let command = Command::Cluster(ClusterCommand::Admit { ordinal, nonce });
        let (reply, _) = consensus
            .writes
            .propose(Request::anonymous(command))
            .await
            .map_err(|error| not_committed(error.to_string()))?;
        let Outcome::Admitted(Some(id)) = reply.outcome else {
            return Err(not_committed("another disk of this ordinal was admitted".into()));
        };
        // Read the membership after the admission. A newer disk that was admitted before would have made the
        // admission fail. One that is added later makes the change below fail.
        let (consensus, seen) = self.seen().ok_or(AdmitRefusal::NotLeader)?;
        consensus
            .members
            .add_learner(id, peer_node(member), &seen)
            .await
            .map_err(|error| not_committed(error.to_string()))?;
        Ok(id)
    }
}

impl Lead for Leader {
    fn leading(&self) -> Option<Leading> {
        let (consensus, seen) = self.seen()?;
        let MembersSeen { configs, members, committed, answering, caught_up, .. } = seen;
        let (admissions, by_hand) = (consensus.members.admissions(), consensus.members.by_hand());
        let described = consensus.core.membership().unwrap_or_default().members;
        let id = consensus.core.mine().node;
        Some(Leading {
            id,
            configs,
            members,
            committed,
            answering,
            caught_up,
            admissions,
            by_hand,
            described: described.into_iter().map(|member| (member.node_id, member)).collect(),
            ..Leading::default()
        })
    }

    fn admit(&self, applicant: Applicant) -> BoxFuture<'_, Result<NodeId, AdmitRefusal>> {
        Box::pin(self.admit_now(applicant))
    }

    fn record(&self, range: OrdinalRange) -> BoxFuture<'_, Result<(), String>> {
        self.commit(ClusterCommand::Resize(range))
    }

    fn note(&self, event: ClusterEvent) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            // Events from the time of the start wait until consensus runs.
            self.0.opened().await;
            self.commit(ClusterCommand::Note(event)).await
        })
    }

    fn add(&self, adding: Adding) -> BoxFuture<'_, Result<Option<NodeId>, String>> {
        Box::pin(async move {
            let Some(consensus) = self.0.consensus() else { return Err("consensus is not running".into()) };
            let command = Command::Cluster(ClusterCommand::Add(adding));
            let (reply, _) = consensus
                .writes
                .propose(Request::anonymous(command))
                .await
                .map_err(|error| error.to_string())?;
            match reply.outcome {
                Outcome::Admitted(id) => Ok(id),
                other => Err(format!("unexpected outcome of adding a member: {other:?}")),
            }
        })
    }

    fn change(&self, change: Change) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let Some((consensus, seen)) = self.seen() else { return Err("this member does not lead".into()) };
            let changed = match change {
                Change::Voters(voters) => consensus.members.set_voters(voters, &seen).await,
                Change::Demote(voters) => consensus.members.demote_others(voters, &seen).await,
                Change::Remove(ids) => consensus.members.remove_learners(ids, &seen).await,
                Change::HandOver(to) => {
                    consensus.leadership.step_down(Cause::Membership, Some(to.clone())).await;
                    // If all of them refused, another member may have taken over.
                    let moved = consensus.core.leader().is_some_and(|leader| to.contains(&leader));
                    moved.then_some(()).ok_or(Error::Invalid("no member took over leadership in time".into()))
                }
                Change::Dismiss(ordinal) => return self.commit(ClusterCommand::Dismiss(ordinal)).await,
                Change::Expect(ordinal, peer_urls) => {
                    return self.commit(ClusterCommand::Expect { ordinal, peer_urls }).await;
                }
                Change::Describe(member) => {
                    consensus.members.describe(member.node_id, peer_node(member), &seen).await
                }
            };
            changed.map_err(|error| error.to_string())
        })
    }
}
