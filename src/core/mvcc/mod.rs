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
//! From bottom to top:
//!
//! | Module | Contents |
//! |---|---|
//! | `revision`, `key`, `versions`, `blocks`, `sections`, `index` | the key index |
//! | `prefix_limits`, `net_effect` | limits of prefixes with their use, and what a command would add to it |
//! | `refusal`, `alarm`, `reply` | reasons for refusals, raised alarms, and replies to commands |
//! | `history` | port through which the state machine reads the engine, and the changes to write |
//! | `layout`, `area` | keys in the engine; contents side by side, while one replaces the other |
//! | `sealed`, `frames`, `record`, `record_reader` | encoding of values in the engine, and reads of the history |
//! | `sums`, `tally` | checksums of changes, and sums of checksums |
//! | `lease` | granted leases, and the keys attached to them |
//! | `auth` | users, roles, permissions and their checks |
//! | `event_log` | log of the members' decisions, for people |
//! | `timeline` | the name under which the leader uploads to the folder of backups |
//! | `conditions`, `condition_item` | failing backups, a level that is held back, the lag and halt of a standby; their encoding |
//! | `cluster` | replicated cluster state that is not a key |
//! | `by_hand`, `admission` | changes of it: members added or removed by hand, everything else |
//! | `restore` | commands that replace the content by that of a backup, or repeat another store |
//! | `command` | commands in the log |
//! | `cost`, `check` | how much a command grows the store, and its validation before it is proposed |
//! | `state` | [`State`] and its parts |
//! | `small`, `stored` | encoding of everything but the history, and the whole state as it is stored |
//! | `load` | rebuilding the state from the engine, with a check of every record |
//! | `index_copy` | the key index as items, with which loading is short |
//! | `digest`, `verify` | the digest of the content, and its verification in bounded steps |
//! | `saved` | the small state of a snapshot, for backups |
//! | `ranking`, `range_rules` | sorting, and what else a range means |
//! | `range`, `scan` | reads of few keys; reads of any size, in bounded steps |
//! | `events`, `indexed_events` | events read back from the history, and found by the index |
//! | `hash`, `compaction` | comparison of stores, and the removal of dead revisions, in bounded steps |
//! | `survey` | how many bytes a compaction at each revision would free |
//! | `usage` | keys, live bytes and history by prefix, in bounded steps |
//! | `recount`, `salvage` | the proof that a damaged page holds only dead revisions; a state of what damage has left |
//! | `permit` | whether permissions, alarms and the following of another store let a command run |
//! | `staged` | execution of restores |
//! | `view`, `treatment`, `entry_run` | the state as a running command sees it, what it reads for its answer, and the writes of one log entry |
//! | `command_reads` | what apply reads for answers, and how much work commands are |
//! | `txn` | execution of transactions |
//! | `old_conditions`, `condition_run` | the forms of the conditions below level 5; reading and changing them at any level |
//! | `role`, `role_run` | whether the cluster is a primary or a standby; the steps that change that |
//! | `follow`, `fingerprint` | repeating the changes of another store; comparing the keys of both |
//! | `apply` | execution of all commands of a log entry |
//! | `queue` | transactions of locks and elections |
//! | `watching`, `interests` | key ranges and options of watchers, and the lookup of watchers by key |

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
