//! Questions about leases that wait for the keeper on the leader (`lease_keeper`).

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::Error;
use crate::mvcc::command::{Lifetime, Outcome, Reply};
use crate::raft::entry_times::WriteTimes;
use crate::raft::messages::wire::Applied;
use crate::raft::proposals::proposer::ReplyTo;
use crate::raft::store::LeaseQuestion;

/// A question and the way back for its answer.
pub(crate) struct PendingQuestion {
    pub(crate) question: LeaseQuestion,
    reply: ReplyTo,
}

impl PendingQuestion {
    pub(in crate::raft) fn new(question: LeaseQuestion, reply: ReplyTo) -> Self {
        Self { question, reply }
    }

    /// Whether the caller has stopped waiting for the answer.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.reply.is_abandoned()
    }

    /// Answers the question. `lead` is the confirmation, taken after the question came, that this member
    /// leads.
    pub(crate) fn answer(self, lifetime: Lifetime, lead: Lead) {
        // A follower waits until it has applied this index, so that its client can read the lease's keys
        // next. A client that renews reads nothing, and index 0 spares it the wait.
        let index = if self.question.renew { 0 } else { lead.index };
        let reply = Ok(Reply { revision: 0, outcome: Outcome::Lifetime(lifetime) });
        self.reply.answer(Ok(Applied { term: lead.term, index, reply, times: WriteTimes::default() }));
    }

    /// Answers with an error. After [`Error::NoLeader`] the member that took the question asks the next
    /// leader.
    pub(crate) fn refuse(self, error: Error) {
        self.reply.answer(Err(error));
    }
}

/// Asks the keeper to record the remaining time of all leases, before a hand-over.
pub(in crate::raft) struct CheckpointRequest {
    /// Time after which the keeper proposes no further entry for it.
    pub(in crate::raft) deadline: Instant,
    /// Dropped when the keeper is done.
    pub(in crate::raft) _done: oneshot::Sender<()>,
}

/// Proof that this member led at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lead {
    /// The term in which it led.
    pub(crate) term: u64,
    /// An entry of that term. This member has applied it, and with it everything that was acknowledged before
    /// that moment.
    pub(crate) index: u64,
}
