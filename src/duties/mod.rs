//! Periodic background tasks of a member. Most of them act on the leader only. Each gets the parts that it uses of
//! `raft`. The module does not depend on the API or on membership.
//!
//! * `volume`: where duties keep their files
//! * `scrub`: finds damage to the state early, and starts its repair; on every member
//! * `compactor`: automatic compaction
//! * `quota`: compaction near the quota, and the end of its alarm; `quota_plan` decides
//! * `memory`: compaction before the indexes outgrow the memory; `history`: the bound on its part; on every member
//! * `corruption`: comparison of the members' stores
//! * `clocks`: comparison of the members' clocks
//! * `progress`: what duties with long periods keep across restarts

mod clocks;
mod compactor;
mod corruption;
mod history;
mod memory;
mod progress;
mod quota;
mod quota_plan;
mod scrub;
mod volume;

#[cfg(test)]
pub(crate) use clocks::start as compare_clocks;
#[cfg(test)]
pub(crate) use corruption::{compare_digests_now, compare_now, digests_periodically};
#[cfg(test)]
pub(crate) use memory::run as free_memory;
pub(crate) use volume::Volume;

use std::sync::Arc;

use crate::config::{HistoryMemory, Maintenance, Tuning};
use crate::env::Clock;
use crate::raft::{Consensus, Core, Peers, Reads, Writes};
use crate::supervisor::Task;
use crate::uploads::Uploading;

/// Starts the background tasks of a member. They end with consensus. The bound on the history spares what `uploads` lack.
pub(crate) fn start(
    consensus: &Consensus,
    tuning: &Tuning,
    compact_near_quota: bool,
    history_memory: HistoryMemory,
    volume: Volume,
    compared_clock: Option<Arc<dyn Clock>>,
    uploads: Option<Uploading>,
) {
    let Consensus { core, peers, reads, writes, .. } = consensus;
    let maintenance = &tuning.maintenance;
    core.spawn(Task::Scrub, scrub::run(consensus.into(), volume.clone()));
    if maintenance.auto_compaction.is_some() || maintenance.corrupt_check_interval.is_some() {
        let timed = start_timed(
            core.clone(),
            peers.clone(),
            reads.clone(),
            writes.clone(),
            consensus.into(),
            maintenance.clone(),
            volume,
        );
        core.spawn(Task::Timers, timed);
    }
    if compact_near_quota {
        quota::start(&consensus.into(), maintenance);
        let bound = history_memory.bytes(maintenance).map(|bytes| history::HistoryBound::new(bytes, uploads));
        core.spawn(Task::IndexMemory, memory::run(consensus.into(), bound));
    } else {
        core.spawn(Task::Defragmentation, quota::defragment_standby(consensus.into(), maintenance.quota()));
    }
    core.spawn(Task::Digests, corruption::digests_periodically(consensus.into()));
    if maintenance.corrupt_check_at_start {
        core.spawn(Task::Job, corruption::at_start(consensus.into()));
    }
    if let Some(clock) = compared_clock {
        clocks::start(core, peers, clock);
    }
}

/// Starts the duties whose periods may be longer than the life of a process, and keeps their timers.
async fn start_timed(
    core: Arc<Core>,
    peers: Arc<Peers>,
    reads: Arc<Reads>,
    writes: Arc<Writes>,
    comparison: corruption::ComparisonParts,
    maintenance: Maintenance,
    volume: Volume,
) {
    let progress = progress::Progress::resume(&core, &peers, &reads, &volume).await;
    if let Some(mode) = maintenance.auto_compaction {
        core.spawn(Task::AutoCompaction, compactor::run(core.clone(), writes, mode, progress.clone()));
    }
    if let Some(interval) = maintenance.corrupt_check_interval {
        core.spawn(Task::Hashes, corruption::periodically(comparison, interval, progress.clone()));
    }
    progress.keep_saving(&core, &peers, volume).await;
}
