//! The released module `setstone::membership`.

pub use crate::core::membership::{
    Action, AdmitRefusal, Admitted, Answer, Answers, Applicant, Asked, Change, ConsensusView, Described,
    Desired, Disk, Facts, Founder, Held, Journal, JournalKeeper, Lead, Leading, Local, Located, LogId,
    Member, Membership, MembershipService, Needed, Operate, Own, PrepareLock, PrepareRefusal, Prepared,
    Readiness, Retiring, Rules, Service, StartState, Starter, Step, Update, Verdict, Vote, What, Wish,
    WishRefusal, below_mark, decide, leave, locate, may_join, needed, peers_to_ask, plan, readiness, verdict,
};

pub mod ready {
    pub use crate::core::membership::probes::ready::{Clause, Look, Readiness, readiness};
}

use std::sync::Arc;

pub use super::membership_tasks::{
    Operator, Outlook, Reconciler, Size, SizeKeeper, SizeSource, StarterConfig,
};
use super::proto::peer::membership_server::MembershipServer;
use crate::core::limits;
use crate::core::membership::Publisher;
pub use crate::core::membership::{PrepareLock as Gate, peers_to_ask as whom_to_ask};

impl Starter {
    pub fn service(&self) -> MembershipServer<MembershipService> {
        MembershipServer::new(self.answerer())
            .max_decoding_message_size(limits::HELLO_BYTES)
            .max_encoding_message_size(limits::HELLO_BYTES)
    }
}

/// Publishes this process's name and client URLs, once.
pub async fn publish(operator: Arc<dyn Operate>, local: Arc<dyn Local>, own: Own) {
    Publisher { operator, local, own, moves_by_hand: true }.publish().await;
}
