//! A quick tour with real processes of `setstone`. `tests/cluster` and `tests/cli` cover each step in depth.
//!
//! * `pods.rs`: a founding, a failover, scaling, a lost volume and a restore
//! * `regions.rs`: a switchover to a standby
//! * `checker.rs`: the check of a load's history finds each kind of violation

#![allow(clippy::pedantic)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod checker;
// The tour uses only a part of the fixture and the load of `tests/cluster`.
#[allow(dead_code)]
#[path = "../cluster/load.rs"]
mod load;
mod pods;
mod regions;
#[path = "../support/mod.rs"]
mod support;
#[allow(dead_code)]
#[path = "../cluster/world.rs"]
mod world;

use harness::command::{run_async, said};

/// Number of writers of a load. More would take the processor from the members.
const WRITERS: usize = 2;
/// Number of acknowledged writes which show that a cluster works after a step.
const WRITES: usize = 20;

/// Runs a command of `setstone`, which must succeed.
async fn must(arguments: &[&str]) {
    let done = run_async(support::setstone(arguments)).await;
    assert!(done.status.success(), "{arguments:?}: {}", said(&done));
}
