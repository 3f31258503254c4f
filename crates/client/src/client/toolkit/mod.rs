//! Calls for services: ranges with a limit, a work queue, and values as text.
//!
//! The [prelude](crate::prelude) imports the items of this table. Everything works with every store, and on etcd.
//!
//! | Need | Import | Call |
//! |---|---|---|
//! | the first or last keys of a range | [`Ranges`] | `store.range("a".."m").rev().limit(10)` |
//! | jobs that each take effect once | [`Queue`] | `push`, [`Queue::work`], [`Job::complete`] |
//! | delays, limits and failed jobs | [`Queue`] | `push_after`, `with_max_attempts`, [`Job::postpone`], [`Job::fail_with`] |
//! | a value as text | [`Text`] | `text` |

// From bottom to top:
// * `text`: bytes as text
// * `ranges`: ranges with a limit and a direction
// * `layout`: the keys and transactions of a work queue (pure)
// * `policy`: what follows a failure of a job (pure)
// * `worker`: the lease on which a claim rests
// * `room`: refuses pushes that would leave no room for claims
// * `timer`: the delayed jobs that are due
// * `retention`: deletes old failed jobs
// * `rescue`: finds the jobs of dead workers, and those that others cannot decode
// * `finder`: finds the next jobs
// * `claim`: the task that claims a job, holds it and gives it back
// * `commit`: the transaction that completes or fails a job
// * `job`: a claimed job, and the ways to end its attempt
// * `work`: the loop that runs handlers
// * `backlog`: counts, lists and removes jobs
// * `queue`: pushes and claims

mod backlog;
mod claim;
mod commit;
mod finder;
mod job;
mod layout;
mod policy;
mod queue;
mod ranges;
mod rescue;
mod retention;
mod room;
mod text;
mod timer;
mod work;
mod worker;

pub use backlog::{FailedJob, JobCounts};
pub use job::Job;
pub use queue::Queue;
pub use ranges::{Ranges, Scan};
pub use text::Text;
pub use work::Work;

pub use super::coordination::singleton::{Runner, cloned};
pub use super::keys::selection::KeyRange;

/// Another path of the types that describe the jobs of a [`Queue`].
pub mod queue_ext {
    #[doc(no_inline)]
    pub use super::{FailedJob, JobCounts};
}
