//! Whole nodes with real files and sockets, in this process or in their own.

#![allow(clippy::pedantic, clippy::type_complexity)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    clippy::panic,
    dead_code,
    missing_docs
)]

mod addresses;
mod backups;
mod compression;
mod disks;
mod failing_disks;
mod habits;
mod heavy;
mod library;
mod limits;
mod loading;
mod maintenance;
mod members;
mod monitoring;
mod pages;
mod process;
mod repairs;
mod replaced;
mod restarts;
mod room;
mod seeds;
mod sharing;
mod signals;
mod snapshots;
#[path = "../support/mod.rs"]
mod support;
mod sweep;
mod traces;
mod unknown;
mod volumes;
mod watch;
