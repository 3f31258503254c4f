//! Writes yield to a compaction that frees memory.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::*;
use crate::duties::free_memory;
use crate::limits::MEMORY_WAIT;
use crate::supervisor::Task;

#[apply(story!)]
async fn a_write_waits_for_memory_only_while_compaction_lags_and_is_not_refused() {
    let cluster = Cluster::with(1, Setup::default()).await;
    let consensus = cluster.members[0].consensus.clone();
    for _ in 0..100 {
        consensus.writes.propose(put("k", "v")).await.unwrap();
    }
    let mut pin = Some(consensus.core.machine().pin_for_backup().unwrap());
    consensus.core.machine().own_share().budget().set_index_room(2_000);
    consensus.core.spawn(Task::IndexMemory, free_memory((&consensus).into(), None));
    for wait in [MEMORY_WAIT, Duration::ZERO] {
        advance(MOMENT).await;
        let begin = Instant::now();
        consensus.writes.propose(put("k", "v")).await.unwrap();
        assert_took(begin, wait..=wait + MOMENT);
        drop(pin.take());
    }
    cluster.stop().await;
}
