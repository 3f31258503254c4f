//! The frozen shell: the hidden public items of the releases, at their paths. The product uses nothing from here.
//!
//! Each module lists the items that it shares with the core. Where the core has moved on, the released item is defined
//! here, as a conversion into the core. Nothing is added: `.ci/api` compares the lists with the releases.

// The items are hidden from the documentation.
#![allow(missing_docs)]

pub mod api;
mod api_builder;
pub mod backups;
mod commands;
pub mod discovery;
pub mod env;
pub mod identity;
pub mod limits;
pub mod membership;
mod membership_tasks;
pub mod metrics;
pub mod mvcc;
mod newer;
pub mod node;
mod owner;
mod peer_services;
pub mod proto;
pub mod raft;
mod restore_commands;
pub mod storage;
mod store;
pub mod transport;
pub mod watch;

pub mod error {
    pub use crate::core::error::{Error, ErrorKind};
}
