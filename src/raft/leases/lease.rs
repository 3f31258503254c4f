//! Leases, as far as consensus is concerned: grants, questions about the time left, and what the keeper on
//! the leader needs.
//!
//! Questions and renewals do not go through the log. The keeper (`lease_keeper`) answers them from its
//! memory; a follower forwards them to the leader (`forward`).

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::Leases;
use crate::audit::{Action, Subject};
use crate::budget::Share;
use crate::env::workers;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Lifetime, Outcome, Refusal, Reply, Request};
use crate::mvcc::lease::Granted;
use crate::mvcc::lease::{LeaseCommand, MAX_TTL};
use crate::raft::adapters::state_machine::wait_applied;
use crate::raft::callers::CallerKind;
use crate::raft::core::full_or_closed;
use crate::raft::lease_timers::lease_book;
use crate::raft::lease_timers::lease_queue::CheckpointRequest;
use crate::raft::lease_timers::lease_queue::{Lead, PendingQuestion};
use crate::raft::proposals::proposer::ReplyTo;
use crate::raft::store::LeaseQuestion;

/// Time for one confirmation on a fast network. If this member was deposed, another one leads by then, and the question can
/// be asked again.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_600);

impl Leases {
    /// Grants a lease for `caller`, in the turn of `share`.
    pub(in crate::raft) async fn grant_for(
        &self,
        caller: CallerKind<'_>,
        by: Principal,
        id: i64,
        ttl: i64,
        share: Option<&Share>,
    ) -> Result<(Reply, u64), Error> {
        self.writes
            .write_for(caller, Request::of(by, self.grant_command(id, ttl)?), share)
            .await?
            .whole()
            .await
    }

    /// Returns the command that grants a lease. Replaces an id of 0 by a random one, and a time to live that
    /// is too short by the shortest one. This happens before the command is proposed, so that all members
    /// apply the same.
    fn grant_command(&self, id: i64, ttl: i64) -> Result<Command, Error> {
        if ttl > MAX_TTL {
            return Err(Refusal::LeaseTtlTooLarge.into());
        }
        let mut id = id;
        while id == 0 {
            id = (self.core.random().next_u64() >> 1) as i64;
        }
        Ok(Command::Lease(LeaseCommand::Grant {
            id,
            ttl: ttl.max(least_ttl(self.peers.liveness().election_max)),
        }))
    }

    /// The ids of the leases in the local state. At the leader, the next to expire is the first.
    pub(crate) fn ids(&self) -> Vec<i64> {
        let book = workers::lock(&self.book);
        let now = Instant::now();
        self.core.machine().with_state(|state| {
            let book = book
                .as_ref()
                .filter(|(epoch, _)| *epoch == lease_book::LeaseEpoch::of(state))
                .map(|(_, book)| book);
            lease_book::by_expiry(book, state.leases(), now)
        })
    }

    /// Asks the leader about a lease, and the next leader if that one does not answer, for
    /// [`limits::REQUEST_TIMEOUT`] at most.
    pub(in crate::raft) async fn lifetime(&self, question: LeaseQuestion) -> Result<Lifetime, Error> {
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        self.core.wait_for_floor(deadline).await?;
        let mut slack = self.peers.liveness().slack();
        loop {
            let leader = self.peers.route().leader();
            let asked = Instant::now();
            let attempt = match leader {
                Some(leader) => self.ask_lease_at(leader, question, deadline).await,
                None => Err(Error::NoLeader),
            };
            let is_forwarded_renewal = question.renew && leader != Some(self.core.id());
            match attempt {
                Ok(lifetime) if is_forwarded_renewal && is_stale(lifetime, asked.elapsed(), slack) => {
                    // If the next answer is late too, the leader is slow, and a third one would be no better.
                    slack = Duration::MAX;
                    continue;
                }
                // The question may be asked twice: to renew a lease twice is the same as once.
                Err(Error::NoLeader | Error::OutcomeUnknown(_) | Error::TimedOut) => {}
                result => return result,
            }
            self.peers.wait_for_another_route(leader, deadline, Error::TimedOut).await?;
        }
    }

    async fn ask_lease_at(
        &self,
        leader: NodeId,
        question: LeaseQuestion,
        deadline: Instant,
    ) -> Result<Lifetime, Error> {
        let (reply, answer) = oneshot::channel();
        let reply = ReplyTo::caller(reply);
        if leader == self.core.id() {
            self.enqueue_question(question, reply);
        } else {
            self.writes.forward_question(leader, question, reply)?;
        }
        let answer = tokio::select! {
            // A second question to the same leader would only wait behind this one.
            answer = tokio::time::timeout_at(deadline, answer) => answer,
            // A deposed leader may never answer.
            _ = self.peers.route().wait_for(|now| now != Some(leader)) => return Err(Error::NoLeader),
        };
        let applied = match answer {
            Ok(Ok(proposed)) => proposed?,
            Ok(Err(_)) => return Err(Error::Stopped),
            Err(_) => return Err(Error::TimedOut),
        };
        if !question.renew {
            let seen = wait_applied(self.core.machine(), applied.index);
            tokio::time::timeout_at(deadline, seen).await.map_err(|_| Error::TimedOut)??;
        }
        match applied.reply?.outcome {
            Outcome::Lifetime(lifetime) => Ok(lifetime),
            _ => {
                Err(Error::Invalid("the leader answered a question about a lease with another result".into()))
            }
        }
    }

    /// Hands a question to the keeper on this member.
    pub(crate) fn enqueue_question(&self, question: LeaseQuestion, reply: ReplyTo) {
        if self.core.is_quarantined() {
            // The next leader answers.
            return reply.answer(Err(Error::NoLeader));
        }
        if let Err(error) = self.questions.try_send(PendingQuestion::new(question, reply)) {
            let refused = full_or_closed(&error);
            let (mpsc::error::TrySendError::Full(asked) | mpsc::error::TrySendError::Closed(asked)) = error;
            asked.refuse(refused);
        }
    }

    /// Confirms with a quorum that this member leads. Then waits until it has applied everything that was
    /// acknowledged before the call, which includes an entry of its own term.
    ///
    /// # Errors
    /// [`Error::NoLeader`] if this member does not lead; [`Error::TimedOut`] if no quorum answers.
    pub(in crate::raft) async fn confirm_lead(&self) -> Result<Lead, Error> {
        let confirm = async {
            let id = self.reads.leader_read_index().await?;
            wait_applied(self.core.machine(), id.index).await?;
            // No lease ages while its owner cannot renew it.
            self.core.floor_reached().await;
            Ok(Lead { term: id.leader_id.term, index: id.index })
        };
        tokio::time::timeout(self.attempt_timeout(), confirm).await.unwrap_or(Err(Error::TimedOut))
    }

    /// Returns the time for one confirmation. It may wait for an earlier one.
    fn attempt_timeout(&self) -> Duration {
        ATTEMPT_TIMEOUT + 2 * self.peers.liveness().slack()
    }

    /// Lets the keeper record the remaining time of all leases, if it writes checkpoints. Waits for that until the deadline.
    pub(in crate::raft) async fn checkpoint_leases(&self, deadline: Instant) {
        let Some(keeper) = &self.checkpoints else { return };
        if self.core.machine().follows() || self.core.machine().with_state(|state| state.leases().is_empty())
        {
            return;
        }
        let (done, ended) = oneshot::channel();
        if keeper.try_send(CheckpointRequest { deadline, _done: done }).is_ok() {
            let _ = tokio::time::timeout_at(deadline, ended).await;
        }
    }

    /// Proposes a decision of the keeper.
    pub(super) async fn commit_leases(&self, command: LeaseCommand) -> Result<(), Error> {
        let (deadline, expiring) =
            (Instant::now() + limits::REQUEST_TIMEOUT, self.audited_expiries(&command));
        let request = Request::anonymous(Command::Lease(command));
        let reply = self.writes.propose_until(request, deadline).await.and_then(|applied| Ok(applied.reply?));
        if let Some(audit) = &self.audit {
            let failure = reply.as_ref().err().map(ToString::to_string);
            let result = failure.as_deref().map_or(Ok(reply.as_ref().ok().map(|reply| reply.revision)), Err);
            for (lease, subject) in expiring {
                // The command of a deposed leader ends no lease.
                let has_ended = || !self.core.machine().with_state(|state| exists(state, lease));
                if reply.as_ref().map_or_else(Error::is_outcome_unknown, |_| has_ended()) {
                    audit.log(Action { user: "", address: "", method: "LeaseExpire", result }, &subject);
                }
            }
        }
        reply.map(drop)
    }

    /// Returns the leases that a command ends, each with its keys, if there is an audit log.
    fn audited_expiries(&self, command: &LeaseCommand) -> Vec<((i64, Granted), Subject)> {
        let (Some(audit), LeaseCommand::Expire { leases, .. }) = (&self.audit, command) else {
            return Vec::new();
        };
        let describe = |state: &State, lease: (i64, Granted)| {
            let mut subject = Subject::of_lease(lease.0);
            audit.add_lease_keys(&mut subject, state, lease.0);
            exists(state, lease).then_some((lease, subject))
        };
        self.core
            .machine()
            .with_state(|state| leases.iter().filter_map(|lease| describe(state, *lease)).collect())
    }
}

/// Returns whether a renewal's answer has taken so long that the lease may expire before the client renews it again. The
/// client counts the time to live from the arrival of the answer. `slack` allows for slow ground, but never for an answer
/// about a lease that may have expired already.
fn is_stale(lifetime: Lifetime, took: Duration, slack: Duration) -> bool {
    let ttl = Duration::from_secs(lifetime.ttl.try_into().unwrap_or(0));
    !ttl.is_zero() && took > (ttl / 2).saturating_add(slack).min(ttl)
}

fn exists(state: &State, (id, granted): (i64, Granted)) -> bool {
    state.leases().get(id).is_some_and(|lease| lease.granted == granted)
}

/// Shortest time to live that is granted, in seconds. It must outlast an election: a client cannot renew its
/// lease during one, and the leader renews all leases only after it. This is etcd's rule.
fn least_ttl(election_max: Duration) -> i64 {
    let millis = i64::try_from(election_max.as_millis()).unwrap_or(i64::MAX / 3);
    (millis.saturating_mul(3).saturating_add(1_999) / 2_000).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_time_to_live_is_one_and_a_half_elections_rounded_up() {
        for (millis, seconds) in [(800, 2), (1_000, 2), (100, 1), (1_333, 2), (1_334, 3), (4_000, 6)] {
            assert_eq!(least_ttl(Duration::from_millis(millis)), seconds, "{millis}");
        }
    }
}
