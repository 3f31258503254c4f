//! The released module `setstone::membership`.

pub use crate::core::membership::{
    Action, AdmitRefusal, Admitted, Answer, Answers, Applicant, Asked, Change, ConsensusView, Described,
    Desired, Disk, Facts, Founder, Gate, Held, Journal, JournalKeeper, Lead, Leading, Local, Located, LogId,
    Member, Membership, MembershipService, Needed, Operate, Operator, Outlook, Own, PrepareLock,
    PrepareRefusal, Prepared, Readiness, Reconciler, Retiring, Rules, Service, Size, SizeKeeper, SizeSource,
    StartState, Starter, StarterConfig, Step, Update, Verdict, Vote, What, Wish, WishRefusal, below_mark,
    decide, leave, locate, may_join, needed, peers_to_ask, plan, publish, readiness, verdict, whom_to_ask,
};

pub mod ready {
    pub use crate::core::membership::ready::{Clause, Look, Readiness, readiness};
}
