//! Fakes for the tests of every package. They run on real time too; `setstone-world` has virtual time.
//!
//! * `simulated_files`: a file system that loses what was not synced
//! * `no_files`: a file system in which every call fails
//! * `store`: the state machine with an engine in memory, its naive model, and values

// The lists in clippy.toml and the rules against panics are for the product.
#![allow(clippy::disallowed_methods, clippy::missing_panics_doc, missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

pub mod no_files;
pub mod simulated_files;
// The unit tests of `setstone-mvcc` use it too. They are another build of that package, so they cannot use this one.
#[path = "../../../crates/mvcc/src/testing/mod.rs"]
pub mod store;

#[allow(clippy::wildcard_imports)] // `store` names these as `crate::…`.
use setstone_mvcc::*;
use setstone_types::limits;

pub use store::values::{noise, text};
