//! The released module `setstone::membership`.

pub use crate::core::membership::{
    Action, AdmitRefusal, Admitted, Answer, Answers, Applicant, Asked, Change, ConsensusView, Described,
    Desired, Disk, Facts, Founder, Held, Journal, JournalKeeper, Lead, Leading, Local, Located, LogId,
    Member, Membership, MembershipService, Needed, Operate, Operator, Outlook, Own, PrepareLock,
    PrepareRefusal, Prepared, Readiness, Reconciler, Retiring, Rules, Service, Size, SizeKeeper, SizeSource,
    StartState, Starter, StarterConfig, Step, Update, Verdict, Vote, What, Wish, WishRefusal, below_mark,
    decide, leave, locate, may_join, needed, peers_to_ask, plan, readiness, verdict,
};

pub mod ready {
    pub use crate::core::membership::ready::{Clause, Look, Readiness, readiness};
}

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::proto::peer::membership_server::MembershipServer;
use crate::core::env::owner::Seen;
use crate::core::identity::OrdinalRange;
use crate::core::limits;
use crate::core::membership::{Exchanges, Publisher};
pub use crate::core::membership::{PrepareLock as Gate, peers_to_ask as whom_to_ask};

impl Starter {
    pub fn service(&self) -> MembershipServer<MembershipService> {
        MembershipServer::new(self.answerer())
            .max_decoding_message_size(limits::HELLO_BYTES)
            .max_encoding_message_size(limits::HELLO_BYTES)
    }
}

impl Reconciler {
    /// Runs until `cancel`. Without a survey no spare is well, so it exchanges no votes.
    pub async fn run(self, cancel: CancellationToken) {
        let exchanges = Exchanges {
            move_after: limits::MOVE_VOTE_AFTER,
            survey: tokio::sync::watch::Sender::default().subscribe(),
            is_first_membership: Box::new(|| false),
        };
        self.reconcile(exchanges, cancel).await;
    }
}

impl SizeSource {
    pub async fn look(&self, recorded: Option<OrdinalRange>) -> Seen {
        self.look_within(recorded, limits::OWNER_TIMEOUT).await
    }
}

/// Publishes this process's name and client URLs, once.
pub async fn publish(operator: Arc<dyn Operate>, local: Arc<dyn Local>, own: Own) {
    Publisher { operator, local, own, moves_by_hand: true }.publish().await;
}
