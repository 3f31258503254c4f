//! Membership changes that clients request (etcd's `MemberAdd`, `MemberRemove`, `MemberPromote`,
//! `MemberUpdate` and `MoveLeader`).
//!
//! Every member accepts a request and forwards it to the leader. The leader decides it with a pure function
//! (`grant`) and carries it out by the same changes as its own plan: one joint change at a time, which needs
//! a majority of new voters that answer and have caught up.

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout_at};

use super::journal::Journal;
use super::reconcile::Outlook;
use crate::discovery::PeerChannels;
use crate::identity::NodeId;
use crate::limits;
use crate::membership::change_rules::by_hand;
use crate::membership::change_rules::explain::{self, Ages};
use crate::membership::change_rules::grant::grant;
use crate::membership::ports::leader_client::leader_client;
use crate::membership::ports::local::{Lead, Local};
use crate::membership::ports::wire;
use crate::membership::values::leading::{Change, Leading};
use crate::membership::values::requested_change::{ChangeRefusal, Granted, RequestedChange};
use crate::proto::peer::{ChangeRequest, change_response};

/// Accepts membership changes. Every member has one.
pub trait Operate: Send + Sync {
    /// Carries out a change. Returns when it is complete, or fails after [`limits::REQUEST_TIMEOUT`].
    fn fulfil(&self, requested: RequestedChange) -> BoxFuture<'_, Result<(), ChangeRefusal>>;
    /// Adds a member with these peer URLs, outside a `StatefulSet`. Returns its id.
    fn add(&self, _peer_urls: Vec<String>, _learner: bool) -> BoxFuture<'_, Result<NodeId, ChangeRefusal>> {
        Box::pin(async { Err(ChangeRefusal::Against("members cannot be added by hand".into())) })
    }
    /// Hands leadership to this voter. Returns `false` if the voter has not taken over in time, and `None` if
    /// this member is not the leader.
    fn move_leader(&self, to: NodeId) -> BoxFuture<'_, Option<Result<bool, ChangeRefusal>>>;
}

/// Makes one step of a request on the leader.
pub(in crate::membership) async fn step(
    lead: &dyn Lead,
    journal: &Journal,
    view: Leading,
    requested: &RequestedChange,
) -> Result<Granted, ChangeRefusal> {
    if let RequestedChange::Add { peer_urls, learner } = requested {
        return add(lead, journal, &view, peer_urls, *learner).await;
    }
    let granted = grant(&view, requested)?;
    if let Granted::Next(change) = &granted {
        lead.change(change.clone()).await.map_err(ChangeRefusal::NotCommitted)?;
        let text = explain::change(&view, change, &Ages::new());
        tracing::info!("{text}");
        journal.tell_change(&text).await;
        // These changes complete the request. After any other change, the current leader examines the request
        // again.
        let removes_unstarted =
            matches!(requested, RequestedChange::Remove(id) if !view.members.contains(id));
        if removes_unstarted || matches!(change, Change::Demote(_) | Change::Describe(_)) {
            return Ok(Granted::Done);
        }
    }
    Ok(granted)
}

/// Adds a member, exactly once.
async fn add(
    lead: &dyn Lead,
    journal: &Journal,
    view: &Leading,
    peer_urls: &[String],
    learner: bool,
) -> Result<Granted, ChangeRefusal> {
    let adding = by_hand::may_add(view, peer_urls, learner)?;
    // A concurrent request has taken a URL or the last place. The next attempt sees it, and names the reason. A guess
    // would mislead: installers take "the URL exists" for success.
    let overtaken = || ChangeRefusal::NotCommitted("another member was added at the same time".into());
    let id = lead.add(adding).await.map_err(ChangeRefusal::Unknown)?.ok_or_else(overtaken)?;
    let what = if learner { "a learner" } else { "a member" };
    let text = format!("added {what} at {}; it may start now", peer_urls.join(", "));
    tracing::info!("{text}");
    journal.tell_change(&text).await;
    Ok(Granted::Added(id))
}

/// Forwards requests to the leader, or carries them out if this member leads.
pub(crate) struct Operator {
    /// This member's disk and consensus.
    pub(crate) local: Arc<dyn Local>,
    /// Consensus, where this member leads.
    pub(crate) lead: Arc<dyn Lead>,
    /// Inputs of the leader's plan.
    pub(crate) outlook: Outlook,
    /// Receives an event for each change.
    pub(crate) journal: Journal,
    /// Channels to the peers; `None` for a single node.
    pub(crate) channels: Option<PeerChannels>,
}

impl Operator {
    async fn fulfil_until(
        &self,
        requested: &RequestedChange,
        deadline: Instant,
    ) -> Result<Option<NodeId>, ChangeRefusal> {
        let mut reason = "no leader is known".to_owned();
        let mut was_member = requested.member().is_some_and(|id| self.local.disk().membership.contains(id));
        loop {
            match timeout_at(deadline, self.try_step(requested)).await {
                Ok(Ok(Granted::Done)) => return Ok(None),
                Ok(Ok(Granted::Added(id))) => return Ok(Some(id)),
                Ok(Ok(Granted::Next(_))) => {
                    was_member = true;
                    reason = "the first step was done".into();
                }
                Ok(Err(ChangeRefusal::NotCommitted(why))) => reason = why,
                // It was a member when this call began, so this request most likely removed it.
                Ok(Err(ChangeRefusal::NotMember))
                    if was_member && matches!(requested, RequestedChange::Remove(_)) =>
                {
                    return Ok(None);
                }
                Ok(Err(refusal)) => return Err(refusal),
                Err(_) => return Err(ChangeRefusal::NotCommitted(reason)),
            }
            if timeout_at(deadline, sleep(limits::RETIRE_RETRY)).await.is_err() {
                return Err(ChangeRefusal::NotCommitted(reason));
            }
        }
    }

    /// Makes one step, here or on the leader.
    async fn try_step(&self, requested: &RequestedChange) -> Result<Granted, ChangeRefusal> {
        if let Some(view) = self.outlook.of(self.lead.as_ref()) {
            return step(self.lead.as_ref(), &self.journal, view, requested).await;
        }
        let again = |reason: String| ChangeRefusal::NotCommitted(reason);
        let Some(channels) = &self.channels else { return Err(again("no leader is known".into())) };
        let (asked, mut client) = leader_client(self.local.as_ref(), channels).map_err(again)?;
        let cluster_id = self.local.disk().cluster.0;
        let is_addition = matches!(requested, RequestedChange::Add { .. });
        let request = ChangeRequest {
            asked: asked.clone(),
            cluster_id,
            requested: Some(wire::to_requested(requested)),
        };
        let answer = client.change(request).await.map_err(|status| {
            let text = format!("{asked}: {}", status.message());
            // A peer that refuses a precondition has proposed nothing. After any other error the outcome is
            // unknown.
            if is_addition && status.code() != tonic::Code::FailedPrecondition {
                ChangeRefusal::Unknown(text)
            } else {
                again(text)
            }
        })?;
        match answer.into_inner().outcome {
            Some(change_response::Outcome::Done(_)) => Ok(Granted::Done),
            Some(change_response::Outcome::Added(id)) => Ok(Granted::Added(NodeId(id))),
            Some(change_response::Outcome::Again(reason)) => Err(again(format!("{asked}: {reason}"))),
            Some(change_response::Outcome::Refused(refused)) => Err(wire::from_refusal(refused)),
            None => Err(again(format!("the answer of {asked} is empty"))),
        }
    }
}

impl Operate for Operator {
    fn fulfil(&self, requested: RequestedChange) -> BoxFuture<'_, Result<(), ChangeRefusal>> {
        Box::pin(async move {
            self.fulfil_until(&requested, Instant::now() + limits::REQUEST_TIMEOUT).await.map(drop)
        })
    }

    fn add(&self, peer_urls: Vec<String>, learner: bool) -> BoxFuture<'_, Result<NodeId, ChangeRefusal>> {
        Box::pin(async move {
            let requested = RequestedChange::Add { peer_urls, learner };
            let added = self.fulfil_until(&requested, Instant::now() + limits::REQUEST_TIMEOUT).await?;
            added.ok_or_else(|| ChangeRefusal::Unknown("the answer names no member".into()))
        })
    }

    fn move_leader(&self, to: NodeId) -> BoxFuture<'_, Option<Result<bool, ChangeRefusal>>> {
        Box::pin(async move {
            let view = self.outlook.of(self.lead.as_ref())?;
            if !view.configs.iter().all(|voters| voters.contains(&to)) {
                return Some(Err(ChangeRefusal::NotMember));
            }
            if to == view.id {
                return Some(Ok(true));
            }
            Some(Ok(self.lead.change(Change::HandOver([to].into())).await.is_ok()))
        })
    }
}
