//! Membership: what a pod does at its start, when it is ready, what its stop means, and which membership
//! change comes next. This folder knows the peers and their answers. Of consensus it knows only what
//! consensus reports.
//!
//! The modules from bottom to top. Each uses only modules in rows above its own, or earlier in its row.
//!
//! | Layer | Modules |
//! |---|---|
//! | Values | `text`, `disk`, `answers`, `facts`, `action`, `leading`, `wish`, `own` |
//! | Start and stop: pure | `marks`, `evidence`, `recovery`, `resume`, `wait`, `start`, `claims`, `stop` |
//! | Membership changes: pure | `by_hand`, `scale`, `survival`, `exchange`, `steadiness`, `plan`, `admission`, `grant`, `explain` |
//! | Ports to the pod's disk and consensus | `local` |
//! | Messages to peers | `wire`, `leader_client` |
//! | Tasks on the leader | `journal`, `size`, `reconcile`, `operator` |
//! | Probes: pure | `needed`, `ready` |
//! | Service and requests between members | `locate`, `publish`, `service`, `leave` |
//! | Start of a pod | `asking`, `founding`, `joining`, `start_state`, `starter` |

mod action;
mod admission;
mod answers;
mod asking;
mod by_hand;
mod claims;
mod disk;
mod evidence;
mod exchange;
mod explain;
mod facts;
mod founding;
mod grant;
mod joining;
mod journal;
mod leader_client;
mod leading;
mod leave;
mod local;
mod locate;
mod marks;
mod needed;
mod operator;
mod own;
mod plan;
mod publish;
pub mod ready;
mod reconcile;
mod recovery;
mod resume;
mod scale;
mod service;
mod size;
mod start;
mod start_state;
mod starter;
mod steadiness;
mod stop;
mod survival;
mod text;
#[cfg(test)]
mod transcripts;
mod wait;
mod wire;
mod wish;

pub use action::{Action, Founder};
pub use admission::{AdmitRefusal, Applicant, may_join};
pub use answers::{Answer, Answers, Asked, ConsensusView, Described, Service};
pub use disk::{Disk, Held, LogId, Vote, What};
pub use evidence::peers_to_ask;
#[cfg(feature = "simulation")]
pub use exchange::Observed;
pub use facts::{Desired, Facts};
pub use journal::{Journal, JournalKeeper};
pub use leading::{Change, Leading, Rules};
pub use leave::leave;
pub use local::{Admitted, Lead, Local, PrepareLock, PrepareRefusal, Prepared};
pub use locate::{Located, locate};
pub use marks::below_mark;
pub use needed::{Needed, needed};
pub use operator::Operate;
pub(crate) use operator::Operator;
pub use own::Own;
#[cfg(feature = "simulation")]
pub use plan::next_step;
pub use plan::plan;
pub(crate) use publish::Publisher;
pub use ready::{Readiness, readiness};
pub use reconcile::Retiring;
pub(crate) use reconcile::{Outlook, Reconciler};
pub use service::MembershipService;
pub(crate) use size::{Size, SizeKeeper, SizeSource};
pub use start::decide;
pub use start_state::{StartState, Step};
pub use starter::Starter;
pub(crate) use starter::StarterConfig;
pub use stop::{Verdict, verdict};
pub(crate) use survival::{Survey, survival};
pub use wish::{Update, Wish, WishRefusal};

pub use crate::core::identity::{Member, Membership};
