//! Members compare their clocks.

use std::sync::Arc;

use super::corruption_tests::at_level;
use super::harness::*;
use crate::core::duties::compare_clocks;
use crate::core::env::Clock;
use crate::core::env::clock::SystemClock;
use crate::core::identity::Level;

#[derive(Debug)]
struct Ahead(u64);

impl Clock for Ahead {
    fn unix_millis(&self) -> u64 {
        SystemClock.unix_millis() + self.0
    }
}

#[apply(story!)]
async fn a_member_notices_that_its_clock_differs() {
    let (cluster, leader) = at_level(Level::NEWEST).await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    follower.spawn(
        crate::core::supervisor::Task::Clocks,
        compare_clocks(follower.clone(), Arc::new(Ahead(3_600_500))),
    );
    wait_for("the metric shows it", || {
        (follower.metrics().changes.clock_difference.get() == 3_600).then_some(())
    })
    .await;
}
