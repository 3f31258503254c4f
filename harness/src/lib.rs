//! Tools that the tests of Setstone share. They panic on errors and at deadlines, which fails the test.

// The lists in clippy.toml and the rules against panics are for the product.
#![allow(clippy::disallowed_methods, clippy::missing_panics_doc)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

pub mod blocking;
pub mod bystander;
#[cfg(feature = "certificates")]
pub mod certificates;
pub mod cluster;
pub mod command;
mod dice;
pub mod disasters;
pub mod etcd;
pub mod files;
pub mod firewall;
pub mod frames;
pub mod history;
mod member;
pub mod metrics;
pub mod mock;
#[cfg(feature = "object-store")]
pub mod object_store;
pub mod ports;
mod process;
pub mod releases;
#[path = "../../src/status.rs"]
#[allow(missing_docs)]
pub mod status;
pub mod usage;
mod volume;
pub mod waiting;
pub mod web;

pub use cluster::Cluster;
pub use dice::{Dice, noise, prose};
pub use member::Member;
pub use process::{Process, signal_to};
pub use rustix::process::Signal;
pub use volume::Volume;
