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
//! These items and the types in their signatures are stable. The other public items of the releases are hidden from this
//! documentation. They keep working, and get no additions.
//!
//! The feature `cli` (default) adds the command line, `clouds` (default) backups in object stores, and `playground` (default) a
//! StatefulSet on one machine. Without default features the library needs neither `protoc` nor compiler flags. The package
//! `setstone-client` has the remote client alone, and needs half the crates. This library exports its types at the same paths.

// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
pub mod client;
pub mod config;
mod core;
mod lab;
// `.ci/api` also compiles the product without it.
#[cfg(not(core_only))]
mod released;

#[doc(inline)]
pub use self::config::Config;
pub use self::core::api::{Clause, Report};
pub use self::core::error::{Error, ErrorKind};
pub use self::core::metrics::Metrics;
pub use self::core::node::{Addresses, AdminService, Builder, DataDir, Node};
#[cfg(feature = "playground")]
#[doc(hidden)]
pub use self::lab::playground;
#[doc(inline)]
pub use self::lab::testing;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use self::lab::{fuzzing, simulation};
#[cfg(not(core_only))]
#[doc(hidden)]
pub use self::released::{
    api, backups, discovery, env, error, identity, limits, membership, metrics, mvcc, node, proto, raft,
    storage, transport, watch,
};

/// The traits and types that most programs need, for `use setstone::prelude::*`.
///
/// It omits [`client::Client`], whose methods have the same names as those of [`client::Kv`].
pub mod prelude {
    pub use setstone_client::prelude::*;

    #[doc(no_inline)]
    pub use crate::{Node, client::Embedded};
}

/// What `tests/membership_model` needs of the core, and the list of fuzz targets. It is not a public API.
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod internal {
    pub use crate::core::membership::{Observed, next_step};
    pub use crate::core::status::Location;
    pub use crate::lab::fuzzing::all::fuzz_targets;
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
