//! Client of Setstone and of etcd: keys, watches, leases, locks and elections.
//!
//! ```no_run
//! use setstone_client::prelude::*;
//!
//! # async fn example() -> Result<(), Error> {
//! let store = Remote::new("10.0.0.1:2379,10.0.0.2:2379", &Options::default())?;
//! store.put("greeting", "hello").await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`prelude`], [`client`], [`Error`] and the types in their signatures are stable. The package `setstone` exports the same types at
//! the same paths, beside the embedded member. The other examples therefore call this crate `setstone`, as this
//! dependency does: `setstone = { package = "setstone-client", … }`.
//!
//! The feature `p521` (default) adds certificates with ECDSA on P-521, and those that are signed by ECDSA with SHA-512.

// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod client;
#[doc(hidden)]
pub mod error;
#[doc(hidden)]
pub mod internal;
pub mod prelude;
#[doc(hidden)]
pub mod proto;
mod transport;

use setstone_env as env;
use setstone_types::{identity, limits, mvcc};

#[doc(inline)]
pub use error::{Error, ErrorKind};

/// The example of the README, as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
mod readme {}
