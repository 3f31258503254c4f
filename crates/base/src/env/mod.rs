//! The outside world as traits, with the implementations for production. `env` uses no other part of the
//! project.
//!
//! Only `node` chooses the implementations; every other part takes an [`Env`]. Monotonic time and timers come
//! from `tokio::time`, which a simulation replaces. Everything else that is not a pure function goes through
//! these traits. They are defined in `crates/client/src/env`, because a client can connect through an [`Env`].
//!
//! * `clock`: wall-clock time, for display
//! * `random`: random numbers
//! * `files`: the file system; `real_files`, `unsynced_files` and `simulated_files` implement it
//! * `network`, `unix_sockets`: sockets
//! * `names`: DNS; `real_names` queries name servers, `system_names` also reads the system's files; `late_answers`
//!   lets both use a slow server
//! * `tasks`: blocking work; `slices`: scheduler time slices of its threads; `workers`: waits in async tasks
//! * `steps`: long work under a lock, which lets waiting threads in
//! * `log_filter`: the filter of the process's log; `log_file`: the file of the audit log
//! * `process`: what the operating system counts for this process; `cgroup`: its memory limit; `heap`: its freed memory
//! * `mounts`: whether a directory is on the mount of `/`
//! * `kubernetes`: the `StatefulSet` that a pod belongs to; `owner`: plain values about it
//! * `simulated`: hooks through which a simulation observes a node; no-ops without the feature `simulation`

pub mod cgroup;
pub mod heap;
pub mod kubernetes;
mod late_answers;
pub mod log_file;
pub mod log_filter;
pub mod mounts;
pub mod network;
pub mod owner;
pub mod process;
pub mod real_files;
pub mod real_names;
pub mod simulated;
pub mod simulated_files;
#[cfg(target_os = "linux")]
mod slices;
pub mod steps;
pub mod system_names;
pub mod tasks;
pub mod test_files;
pub mod unix_sockets;
pub mod unsynced_files;
pub mod workers;

pub use setstone_client::env::{
    Clock, Env, File, Files, Listener, Lookup, Names, Network, Random, Stream, Tasks, Work, clock, files,
    names, random,
};
pub use tasks::run_blocking;
