//! Membership: what a pod does at its start, when it is ready, what its stop means, and which membership
//! change comes next. This folder knows the peers and their answers. Of consensus it knows only what
//! consensus reports.
//!
//! The modules from bottom to top. Each uses only those before it, and each folder's `mod.rs` lists its files.
//!
//! | Modules | Job |
//! |---|---|
//! | `values` | disks, answers, actions and the leader's view |
//! | `start_rules` | what a pod does at its start. Pure |
//! | `change_rules` | who joins, votes and leaves. Pure |
//! | `ports` | the pod's disk and consensus, and messages to peers |
//! | `tasks` | follow the desired size, and change the membership |
//! | `probes` | liveness and readiness. Pure |
//! | `peers` | the service and the requests between members |
//! | `startup` | carries out the start of a pod |

mod change_rules;
mod peers;
mod ports;
pub(crate) mod probes;
mod start_rules;
mod startup;
mod tasks;
#[cfg(test)]
mod transcripts;
mod values;

pub use change_rules::admission::{AdmitRefusal, Applicant, may_join};
#[cfg(feature = "simulation")]
pub use change_rules::exchange::Observed;
#[cfg(feature = "simulation")]
pub use change_rules::plan::next_step;
pub(crate) use change_rules::preference::LeaderPreference;
pub use change_rules::stop::{Verdict, verdict};
pub(crate) use change_rules::survival::{Survey, survival};
pub use peers::leave::leave;
pub use peers::locate::locate;
pub(crate) use peers::publish::Publisher;
pub use peers::service::MembershipService;
pub(crate) use ports::founding::FoundingCheck;
pub use ports::local::{Admitted, Lead, Local, PrepareRefusal, Prepared};
pub use probes::needed::{Needed, needed};
pub use probes::ready::{Look, Readiness, readiness};
pub use start_rules::evidence::peers_to_ask;
pub use start_rules::marks::below_mark;
pub use start_rules::start::decide;
pub use startup::start_state::{StartState, Step};
pub use startup::starter::Starter;
pub(crate) use startup::starter::StarterConfig;
pub use tasks::journal::{Journal, JournalKeeper};
pub use tasks::operator::Operate;
pub(crate) use tasks::operator::Operator;
pub(crate) use tasks::reconcile::{Outlook, Reconciler};
pub(crate) use tasks::size::{Size, SizeKeeper, SizeSource};
pub use values::action::Action;
pub use values::answers::{Answer, Answers, Asked, ConsensusView, Described, Service};
pub use values::disk::{Disk, Held, LogId, Vote, What};
pub use values::facts::{Desired, Facts};
pub use values::leading::{Change, Leading, Rules};
pub(crate) use values::objection::{Objection, Obstacle};
pub use values::own::Own;
pub use values::requested_change::{ChangeRefusal, RequestedChange, Update};
pub(crate) use values::text::name_in;
