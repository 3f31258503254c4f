//! The tasks and threads of a member: which run, which have panicked, and when each duty last succeeded
//! (docs/design/tasks.md).
//!
//! * `tasks`: the list, with the consequence of each task's panic
//! * `duty`: the row in which a periodic task records its rounds
//! * `registry`: starts the tasks, and keeps their rows and panics
//! * `threads`: the same for threads

mod duty;
#[cfg(test)]
pub(crate) mod faults;
mod registry;
mod tasks;
mod threads;

pub(crate) use duty::Duty;
pub(crate) use registry::{Supervisor, catch_panic};
pub(crate) use tasks::Task;
