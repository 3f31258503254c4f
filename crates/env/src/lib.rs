//! The outside world as traits, with the implementations for production. It is not a public API.
//!
//! Only `node` chooses the implementations; every other part takes an [`Env`]. Monotonic time and timers come
//! from `tokio::time`, which a simulation replaces. Everything else that is not a pure function goes through
//! these traits. A client needs them only to connect through an [`Env`], so it has no feature `system`.
//!
//! * `clock`: wall-clock time, for display
//! * `random`: random numbers
//! * `files`: the file system; `real_files`, `unsynced_files` and `memory_files` implement it
//! * `inputs`: files and pipes that the user names; `text`: the one reader of text files
//! * `network`: sockets; `tcp`, `unix_sockets`: those of the operating system
//! * `names`: DNS; `real_names` queries name servers, `system_names` also reads the system's files; `late_answers`
//!   lets both use a slow server
//! * `tasks`: blocking work; `slices`: scheduler time slices of its threads; `workers`: waits in async tasks
//! * `steps`: long work under a lock, which lets waiting threads in
//! * `log_filter`: the filter of the process's log; `log_file`: the file of the audit log
//! * `process`: what the operating system counts for this process; `cgroup`: its memory limit; `heap`: its freed memory
//! * `mounts`: whether a directory is on the mount of `/`
//! * `observer`: probes that report what happens inside a member; empty without the feature `simulation`

// A part has no users beside the other packages of Setstone, so an item whose name says enough needs no comment.
#![allow(missing_docs)]
// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod clock;
pub mod files;
pub mod inputs;
pub mod names;
pub mod network;
pub mod random;
pub mod tasks;
pub mod unix_sockets;

#[cfg(feature = "system")]
pub mod cgroup;
#[cfg(feature = "system")]
pub mod heap;
#[cfg(feature = "system")]
mod late_answers;
#[cfg(feature = "system")]
pub mod log_file;
#[cfg(feature = "system")]
pub mod log_filter;
#[cfg(feature = "system")]
pub mod memory_files;
#[cfg(feature = "system")]
pub mod mounts;
#[cfg(feature = "system")]
pub mod observer;
#[cfg(feature = "system")]
pub mod process;
#[cfg(feature = "system")]
pub mod real_files;
#[cfg(feature = "system")]
pub mod real_names;
#[cfg(all(feature = "system", target_os = "linux"))]
mod slices;
#[cfg(feature = "system")]
pub mod steps;
#[cfg(feature = "system")]
pub mod system_names;
#[cfg(feature = "system")]
pub mod tcp;
#[cfg(feature = "system")]
pub mod text;
#[cfg(feature = "system")]
pub mod unsynced_files;
#[cfg(feature = "system")]
pub mod workers;

use std::sync::Arc;

#[cfg(feature = "system")]
use setstone_types::limits;

pub use clock::Clock;
pub use files::{File, Files};
pub use names::{Lookup, Names};
pub use network::{Listener, Network, Stream};
pub use random::Random;
#[cfg(feature = "system")]
pub use tasks::run_blocking;
pub use tasks::{Tasks, Work};

/// One environment: an implementation of each trait. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    /// Wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Arc<dyn Random>,
    /// The file system.
    pub files: Arc<dyn Files>,
    /// Sockets.
    pub network: Arc<dyn Network>,
    /// DNS.
    pub names: Arc<dyn Names>,
    /// Blocking work.
    pub tasks: Arc<dyn Tasks>,
}
