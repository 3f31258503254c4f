//! The commands that read and write data.
//!
//! * `get`, `put`, `del`: keys
//! * `reader`: reads that also work at a standby
//! * `prefix_read`, `ls`, `export`: one level of a prefix, and all of its keys as text
//! * `txn_script`, `txn`: transactions
//! * `watch`, `watch_lines`: watches, from arguments and from standard input
//! * `lease`, `lock_guard`, `lock`, `elect`: leases, locks and elections
//! * `history`, `compact`: the changes of keys, and their removal
//! * `limit`, `du`: prefix limits, and what fills the store

pub(super) mod compact;
pub(super) mod del;
pub(super) mod du;
pub(super) mod elect;
pub(super) mod export;
pub(super) mod get;
pub(super) mod history;
pub(super) mod lease;
pub(super) mod limit;
pub(super) mod lock;
pub(super) mod lock_guard;
pub(super) mod ls;
mod prefix_read;
pub(super) mod put;
mod reader;
pub(super) mod txn;
pub(crate) mod txn_script;
pub(super) mod watch;
pub(super) mod watch_lines;
