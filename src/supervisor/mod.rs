//! The tasks and threads of a member: which run, which have panicked, and when each duty last succeeded
//! (docs/design/tasks.md).
//!
//! * `tasks`: the list, with the consequence of each task's panic
//! * `duty`: the row in which a periodic task records its rounds
//! * `registry`: starts the tasks, and keeps their rows and panics
//! * `threads`: the same for threads
//! * `ticker`: one task for many short duties

mod duty;
#[cfg(test)]
pub(crate) mod faults;
mod registry;
mod tasks;
mod threads;
mod ticker;

pub(crate) use duty::Duty;
pub(crate) use registry::{Supervisor, catch_panic};
#[cfg(test)]
pub(crate) use tasks::Supervised;
pub(crate) use tasks::{ShortDuty, Task};
pub(crate) use ticker::{Rounds, Ticker};
