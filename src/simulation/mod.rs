//! The part of the simulator that must be inside the library, because it implements openraft's traits with private
//! types. The package `setstone-simulator` has the rest. Only the feature `simulation` compiles it.
//!
//! * `consensus`, `runtime`: the runtime and the storages under openraft
//! * `watched_log`, `watched_state`, `lease_ends`, `recount`: wrappers that report what the storages do
//! * `bugs`, `run`: the bugs that a run can plant; the bug and the seed of the present run
//! * `access`: the private calls that the simulator makes

pub mod access;
mod bugs;
pub(crate) mod consensus;
mod lease_ends;
mod recount;
pub mod run;
mod runtime;
mod watched_log;
mod watched_state;

pub use bugs::Bug;
pub use consensus::{DELAYS_OF_OLD_STORES, founded_at};
