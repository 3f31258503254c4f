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
//! The values that clients also use are in `crates/types/src/mvcc`: requests, results, refusals, their checks, and `queue`.
//!
//! The modules from bottom to top. Each uses only those before it, and each folder's `mod.rs` lists its files.
//!
//! | Modules | Job |
//! |---|---|
//! | `dense_map` | an ordered map that wastes little memory |
//! | `compression` | LZ4 and zstd for values |
//! | `reply` | replies to commands |
//! | `cluster_state` | replicated state that is not a key: members, alarms, conditions, the role |
//! | `times` | the times of revisions |
//! | `records` | the history, as records in the engine |
//! | `key_index` | every key with its revisions, in memory |
//! | `lease`, `auth` | leases and their keys; users, roles and permissions |
//! | `restore`, `command` | the commands in the log |
//! | `state` | [`State`] and its parts |
//! | `persistence` | stores and loads the state |
//! | `migrations` | reads what releases below level 5 have stored |
//! | `reads` | ranges and events |
//! | `space` | usage and compaction |
//! | `checks` | digests, hashes and damage |
//! | `rules`, `writes` | whether a command may run; its execution |

// A part has no users beside the other packages of Setstone, so an item whose name says enough needs no comment.
#![allow(missing_docs)]
// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod auth;
pub mod checks;
mod cluster_state;
pub mod command;
pub mod compression;
pub mod dense_map;
mod key_index;
pub mod lease;
pub mod migrations;
mod persistence;
mod reads;
pub mod records;
mod reply;
pub mod restore;
mod rules;
mod space;
mod state;
#[allow(dead_code)] // Higher parts use the rest, through `harness/fakes`.
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
pub mod times;
mod writes;

mod refusal {
    pub use setstone_types::mvcc::command::Refusal;
}

use setstone_types::{identity, limits};

pub use checks::digest::{Digest, DigestReader};
pub use checks::hash::{HashForm, HashPlan};
pub use checks::salvage::Salvage;
pub use checks::verify::Verified;
pub use cluster_state::alarm;
pub use cluster_state::cluster;
pub use cluster_state::conditions;
pub use cluster_state::role;
pub use cluster_state::timeline;
pub use key_index::prefix_limits;
pub use key_index::sums::KvHash;
pub use persistence::index_copy::{CopiedItems, IndexCopy};
pub use persistence::load::{HistoryReader, LoadError, Reason};
pub use persistence::saved::{SavedState, SavedStateReader};
pub use reads::events::{EventsRead, read_events};
pub use reads::interests::Interests;
pub use reads::range::RangePlan;
pub use reads::scan::{RecentPairs, Scan};
pub use reads::watching::{EmptyRange, WatchOptions, WatchedKeys};
pub use records::area::{Area, AreaHistory};
pub use records::frames::Frames;
pub use records::history::{Changes, History, HistoryError};
pub use records::layout;
pub use records::record::Entry;
pub use records::record::StoredValue;
pub use records::revision::Revision;
pub use records::sealed::Damage;
pub use records::tally::Tally;
pub use rules::check;
pub use setstone_types::mvcc::{EventKind, KeyValue, next_part_pairs, queue};
pub use space::survey::{Measure, Survey};
pub use space::usage;
pub use state::State;
pub use state::ToLoad;
pub use writes::apply::EntryResult;
pub use writes::command_reads::{Fill, has_spans, returns_pairs};
pub use writes::dating::Undated;
pub use writes::treatment::{Deferred, Treatment};
pub use writes::txn::{holds_for, holds_without_keys};

/// One change, as watchers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// The pair after the change. For a deletion only key and mod revision are set, as in etcd.
    pub kv: KeyValue,
}
