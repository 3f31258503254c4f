//! State machine of etcd's data model. It is pure: no async, no I/O, no clock, no openraft, no protobuf.
//!
//! `raft` feeds it the commands of the log and persists the changes that it returns. `raft` and `api` read
//! through it.
//!
//! Rules for the caller:
//! 1. Write the changes that [`State::apply_entry`] returns to the engine in one atomic batch, together with the
//!    applied index. Do so before calling anything else of the state with that engine, because reads expect
//!    their records there.
//! 2. Write the changes that [`State::compaction_step`] returns before the next step.
//! 3. A reply of [`command::Refusal::Unreadable`] means that this member's state is lost. The member must
//!    write nothing of that entry, and stop.
//! 4. The same commands give the same bytes, events and replies on every member.
//!
//! The values that clients also use are in `client/src/mvcc`: requests, results, refusals, their checks, and `queue`.
//!
//! The modules from bottom to top. Each uses only those before it, and each folder's `mod.rs` lists its files.
//!
//! | Modules | Job |
//! |---|---|
//! | `reply` | replies to commands |
//! | `cluster_state` | replicated state that is not a key: members, alarms, conditions, the role |
//! | `records` | the history, as records in the engine |
//! | `key_index` | every key with its revisions, in memory |
//! | `lease`, `auth` | leases and their keys; users, roles and permissions |
//! | `restore`, `command` | the commands in the log |
//! | `state` | [`State`] and its parts |
//! | `persistence` | stores and loads the state |
//! | `reads` | ranges and events |
//! | `space` | usage and compaction |
//! | `checks` | digests, hashes and damage |
//! | `rules`, `writes` | whether a command may run; its execution |

pub mod auth;
pub(crate) mod checks;
mod cluster_state;
pub mod command;
mod key_index;
pub mod lease;
mod persistence;
mod reads;
pub(crate) mod records;
mod reply;
pub mod restore;
mod rules;
mod space;
mod state;
#[cfg(test)]
pub(crate) mod tests;
mod writes;

mod refusal {
    pub use setstone_client::mvcc::command::Refusal;
}

pub(crate) use checks::digest::{Digest, DigestReader};
pub use checks::hash::{HashForm, HashPlan};
pub(crate) use checks::salvage::Salvage;
pub(crate) use checks::verify::Verified;
pub use cluster_state::alarm;
pub use cluster_state::cluster;
pub(crate) use cluster_state::conditions;
pub(crate) use cluster_state::role;
pub(crate) use cluster_state::timeline;
pub(crate) use key_index::prefix_limits;
pub use key_index::sums::KvHash;
pub use persistence::index_copy::{CopiedItems, IndexCopy};
pub use persistence::load::{HistoryReader, LoadError, Reason};
pub use persistence::saved::{SavedState, SavedStateReader};
pub use reads::events::{EventsRead, read_events};
pub use reads::interests::Interests;
pub use reads::range::RangePlan;
pub(crate) use reads::scan::{RecentPairs, Scan};
pub use reads::watching::{EmptyRange, WatchOptions, WatchedKeys};
pub use records::area::{Area, AreaHistory};
pub(crate) use records::frames::Frames;
pub use records::history::{Changes, History, HistoryError};
pub use records::layout;
pub use records::record::Entry;
pub(crate) use records::record::StoredValue;
pub use records::revision::Revision;
pub use records::sealed::Damage;
pub(crate) use records::tally::Tally;
pub use rules::check;
pub use setstone_client::mvcc::{EventKind, KeyValue, next_part_pairs, queue};
pub(crate) use space::survey::{Measure, Survey};
pub(crate) use space::usage;
pub use state::State;
pub(crate) use state::ToLoad;
#[cfg(test)]
pub(crate) use writes::apply::EntryResult;
pub(crate) use writes::command_reads::{Fill, has_spans, returns_pairs};
pub(crate) use writes::old_conditions;
pub(crate) use writes::treatment::{Deferred, Treatment};
pub(crate) use writes::txn::{holds_for, holds_without_keys};

/// One change, as watchers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// The pair after the change. For a deletion only key and mod revision are set, as in etcd.
    pub kv: KeyValue,
}
