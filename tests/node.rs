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

#[path = "node/addresses.rs"]
mod addresses;
#[path = "node/backups.rs"]
mod backups;
#[path = "node/compression.rs"]
mod compression;
#[path = "node/disks.rs"]
mod disks;
#[path = "../examples/embedded.rs"]
mod embedded;
#[path = "node/failing_disks.rs"]
mod failing_disks;
#[path = "node/habits.rs"]
mod habits;
#[path = "node/heavy.rs"]
mod heavy;
#[path = "node/library.rs"]
mod library;
#[path = "node/limits.rs"]
mod limits;
#[path = "node/loading.rs"]
mod loading;
#[path = "node/maintenance.rs"]
mod maintenance;
#[path = "node/members.rs"]
mod members;
#[path = "node/monitoring.rs"]
mod monitoring;
#[path = "node/pages.rs"]
mod pages;
#[path = "node/process.rs"]
mod process;
#[path = "node/released.rs"]
mod released;
#[path = "node/repairs.rs"]
mod repairs;
#[path = "node/replaced.rs"]
mod replaced;
#[path = "node/restarts.rs"]
mod restarts;
#[path = "node/room.rs"]
mod room;
#[path = "node/seeds.rs"]
mod seeds;
#[path = "node/sharing.rs"]
mod sharing;
#[path = "node/signals.rs"]
mod signals;
#[path = "node/snapshots.rs"]
mod snapshots;
mod support;
#[path = "node/sweep.rs"]
mod sweep;
#[path = "node/traces.rs"]
mod traces;
#[path = "node/unknown.rs"]
mod unknown;
#[path = "node/volumes.rs"]
mod volumes;
#[path = "node/watch.rs"]
mod watch;
#[path = "../examples/watch.rs"]
mod watch_example;
