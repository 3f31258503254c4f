//! Calls for services: ranges with a limit, a work queue, and additions to stores, views and pairs.
//!
//! The [prelude](crate::prelude) imports all of these. Everything works with every store, and on etcd.
//!
//! | Need | Import | Call |
//! |---|---|---|
//! | the first or last keys of a range | [`Ranges`] | `store.range("a".."m").rev().limit(10)` |
//! | jobs that each take effect once | [`Queue`] | `push`, `claim`, [`Job::complete`] |
//! | delays, limits and failed jobs | [`queue_ext::QueueExt`], [`queue_ext::JobExt`] | `push_after`, `with_max_attempts`, `retry_after` |
//! | a key that expires, in a transaction | [`tx_ext::TxExt`] | `put_with_ttl` |
//! | a transaction that owns its keys | [`KvExt`] | `transact_owned` |
//! | the instance that runs a single task | [`KvExt`] | `singleton_runner` |
//! | the next change of a view | [`ViewExt`] | `changed` |
//! | a value as text | [`Text`] | `text` |
//!
//! These calls are not methods of [`Kv`](super::Kv) or of the types themselves, because a program may have its own traits
//! with methods of the same names. Such a program keeps compiling until it imports a trait of this module. For the same
//! reason, `toolkit::*` does not import the traits of [`queue_ext`] and [`tx_ext`].

// From bottom to top:
// * `calls`: the additions to stores, views and pairs
// * `ranges`: ranges with a limit and a direction
// * `tx_ext`: keys that expire, in a transaction
// * `layout`: the keys and transactions of a work queue (pure)
// * `policy`: what follows a failure of a job (pure)
// * `worker`: the lease on which a claim rests
// * `room`: refuses pushes that would leave no room for claims
// * `timer`: the clock, and the delayed jobs that are due
// * `rescue`: returns the jobs of dead workers to their queue
// * `finder`: finds the next jobs
// * `claim`: the task that claims a job, holds it and gives it back
// * `job`: a claimed job, and its completion
// * `backlog`: counts, lists and removes jobs
// * `queue`: pushes and claims
// * `queue_ext`: the further calls of queues and jobs

mod backlog;
mod calls;
mod claim;
mod finder;
mod job;
mod layout;
mod policy;
mod queue;
pub mod queue_ext;
mod ranges;
mod rescue;
mod room;
mod timer;
pub mod tx_ext;
mod worker;

pub use calls::{KvExt, Runner, Text, ViewExt};
pub use job::Job;
pub use queue::Queue;
pub use ranges::{KeyRange, Ranges, Scan};
