//! Leases, and what rests on them: locks, elections and single tasks.
//!
//! From bottom to top:
//! * `lease`: a lease that is renewed in the background; `guard`: the fence that rests on one
//! * `single_tasks`: those of a member, which end with it
//! * `failures`: errors and panics of a program's tasks
//! * `queue`: a place in a queue of keys
//! * `lock`, `election`: a lock or leadership is the first place
//! * `singleton`: a task that runs while it has the first place
//! * `periodic`: such a task once per interval or day; `clock`: the time by which it is due

pub(crate) mod clock;
pub(crate) mod election;
pub(crate) mod failures;
pub(crate) mod guard;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod periodic;
pub(crate) mod queue;
pub(crate) mod single_tasks;
pub(crate) mod singleton;
