//! Members compare their clocks.

use std::sync::Arc;

use super::corruption_tests::three_written;
use super::harness::*;
use crate::duties::compare_clocks;
use crate::env::Clock;
use crate::env::clock::SystemClock;

#[derive(Debug)]
struct Ahead(u64);

impl Clock for Ahead {
    fn unix_millis(&self) -> u64 {
        SystemClock.unix_millis() + self.0
    }
}

#[apply(story!)]
async fn a_member_notices_that_its_clock_differs() {
    let (cluster, leader) = three_written().await;
    let follower = &cluster.members[(leader + 1) % 3].consensus;
    compare_clocks(&follower.core, &follower.peers, Arc::new(Ahead(3_600_500)));
    wait_for("the metric shows it", || {
        (follower.core.metrics().changes.clock_difference.get() == 3_600).then_some(())
    })
    .await;
}
