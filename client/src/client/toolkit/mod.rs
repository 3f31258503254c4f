//! Calls for services: ranges with a limit, a work queue, and additions to stores, views and pairs.
//!
//! Import the traits that you need, or `toolkit::*`. Everything works with every store, and on etcd.
//!
//! | Need | Import | Call |
//! |---|---|---|
//! | the first or last keys of a range | [`Ranges`] | `store.range("a".."m").rev().limit(10)` |
//! | jobs that each take effect once | [`Queue`] | `push`, `claim`, [`Job::complete`] |
//! | a transaction that owns its keys | [`KvExt`] | `transact_owned` |
//! | the instance that runs a single task | [`KvExt`] | `singleton_runner` |
//! | the next change of a view | [`ViewExt`] | `changed` |
//! | a value as text | [`Text`] | `text` |
//!
//! These calls are not methods of [`Kv`](super::Kv) or of the types themselves, because a program may have its own traits
//! with methods of the same names. Such a program keeps compiling until it imports a trait of this module.

// From bottom to top:
// * `calls`: the additions to stores, views and pairs
// * `ranges`: ranges with a limit and a direction
// * `layout`: the keys and transactions of a work queue (pure)
// * `worker`: the lease on which a claim rests
// * `rescue`: returns the jobs of dead workers to their queue
// * `finder`: finds the oldest waiting jobs
// * `job`: a claimed job, and its completion
// * `queue`: pushes and claims

mod calls;
mod finder;
mod job;
mod layout;
mod queue;
mod ranges;
mod rescue;
mod worker;

pub use calls::{KvExt, Runner, Text, ViewExt};
pub use job::Job;
pub use queue::Queue;
pub use ranges::{KeyRange, Ranges, Scan};
