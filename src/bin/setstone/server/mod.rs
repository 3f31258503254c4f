//! The commands that run a member.
//!
//! * `config`, `log_queue`: its configuration, and the output of its log
//! * `serve`: runs it with our command line
//! * `etcd`: runs it with etcd's

pub(super) mod config;
pub(super) mod etcd;
pub(super) mod log_queue;
pub(crate) mod serve;
