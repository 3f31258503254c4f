//! Setstone is a replicated key-value store with etcd's v3 API. This library runs a member inside your program, and connects to
//! clusters as a client.
//!
//! ```
//! use setstone::prelude::*;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Error> {
//! let node = Node::builder().in_memory().start().await?;
//! let store = node.client();
//! store.put("greeting", "hello").await?;
//! assert_eq!(store.get("greeting").await?.map(|pair| pair.value), Some("hello".into()));
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! | Item | Purpose |
//! |---|---|
//! | [`prelude`] | imports what most programs need |
//! | [`Node`], [`Builder`] | starts, uses and stops a member: alone, in a list of peers, or in a StatefulSet |
//! | [`Config`] | configures a member without the environment |
//! | [`AdminService`] | serves probes and metrics through the program's own server |
//! | [`client::Kv`] | the daily calls of every store: keys, prefixes, transactions, watches, views, single tasks, members |
//! | [`client`] | the clients, embedded and remote; leases, locks, elections and transactions; every option of etcd's API |
//! | [`Error`], [`ErrorKind`] | says whether a request was refused, failed, or has an unknown outcome |
//! | [`testing`] | starts a cluster inside a test |
//!
//! These items and the types in their signatures are stable. Whatever this documentation hides may change in any version.
//!
//! The feature `cli` (default) adds the command line, `clouds` (default) backups in object stores, and `playground` (default) a
//! StatefulSet on one machine. Without default features the library needs neither `protoc` nor compiler flags. The package
//! `setstone-client` has the remote client alone, and needs half the crates. This library exports its types at the same paths.
//!
//! The library compiles for macOS, but has not run there. After a kill, a member then verifies its whole state, and a
//! snapshot that it receives takes its full space until it is installed. The memory budget defaults to 1 GiB, most
//! `process_*` and `os_fd_*` metrics are missing, and an HTTP/1 client that stops reading stays connected. Peers
//! resolve only through `/etc/hosts` and the primary name servers. Members on one machine need different ports, because
//! 127.0.0.1 is the only loopback address. Data directories and backups need a file system with `F_FULLFSYNC`, a member
//! needs a higher `ulimit -n`, and the playground does not start.

// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod api;
mod audit;
mod budget;
pub mod client;
pub mod config;
mod discovery;
mod dismissal;
mod duties;
mod embedded;
#[allow(missing_docs)]
mod env;
mod error;
#[cfg(feature = "simulation")]
mod fuzzing;
#[allow(missing_docs)]
mod identity;
#[doc(hidden)]
pub mod internal;
mod json;
mod membership;
mod metrics;
mod node;
#[allow(missing_docs)]
mod problems;
#[allow(missing_docs)]
mod raft;
mod seams;
#[allow(missing_docs)]
mod settings;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;
#[cfg(feature = "cli")]
#[allow(missing_docs)]
mod standby;
#[allow(missing_docs)]
mod status;
#[cfg(test)]
mod stories;
mod supervisor;
pub mod testing;
mod traces;
mod transport;
mod uploads;
mod watch;

// The parts in `crates` have the same kind of path as those in `src`.
use setstone_backups as backups;
use setstone_mvcc::{self as mvcc, compression};
use setstone_proto as proto;
use setstone_storage::{self as storage, sha256};
use setstone_types::limits;
#[cfg(test)]
use setstone_world as world;

pub use self::api::{Clause, Report};
#[doc(inline)]
pub use self::config::Config;
pub use self::error::{Error, ErrorKind};
pub use self::metrics::Metrics;
pub use self::node::{Addresses, AdminService, Builder, DataDir, Node};

/// The traits and types that most programs need, for `use setstone::prelude::*`.
///
/// It omits [`client::Client`], whose methods have the same names as those of [`client::Kv`].
pub mod prelude {
    pub use setstone_client::prelude::*;

    #[doc(no_inline)]
    pub use crate::{Node, client::Embedded};
}

/// The Rust snippets of the documentation, as tests.
#[cfg(doctest)]
mod snippets {
    #[doc = include_str!("../README.md")]
    mod readme {}
    #[doc = include_str!("../docs/embedding.md")]
    mod embedding {}
    #[doc = include_str!("../docs/queue.md")]
    mod queue {}
}
