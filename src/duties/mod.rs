//! Periodic background tasks of a member. Most of them act on the leader only. Each gets the parts that it uses of
//! `raft`. The module does not depend on the API or on membership.
//!
//! * `volume`: where duties keep their files
//! * `scrub`: finds damage to the state early, and starts its repair; on every member
//! * `compactor`: automatic compaction
//! * `quota`: compaction near the quota, and the end of its alarm; `quota_plan` decides
//! * `memory`: compaction before the indexes outgrow the memory; `history`: the bound on its part; on every member
//! * `corruption`: comparison of the members' stores
//! * `backups`: backups to a folder; `backup_turns` decides which member makes the next one
//! * `tenure`: the leader's part in that folder, with `changes` and `inspection`; `uploads`: what all these share
//! * `upload_proof`: whether changes are uploaded; on every member
//! * `missing_key`: a member without a key beside encrypted backups; on every member
//! * `role_notes`: what the folder must know about the role of the cluster
//! * `failures`: when a lasting failure of these is reported again
//! * `clocks`: comparison of the members' clocks
//! * `progress`: what duties with long periods keep across restarts

mod backup_turns;
mod backups;
mod changes;
mod clocks;
mod compactor;
mod corruption;
mod failures;
mod history;
mod inspection;
mod memory;
mod missing_key;
mod progress;
mod quota;
mod quota_plan;
mod role_notes;
mod scrub;
mod tenure;
mod upload_proof;
mod uploads;
mod volume;

#[cfg(test)]
pub(crate) use clocks::start as compare_clocks;
#[cfg(test)]
pub(crate) use corruption::{compare_digests_now, compare_now, digests_periodically};
#[cfg(test)]
pub(crate) use memory::run as free_memory;
pub(crate) use uploads::{Surroundings, Uploading};
pub(crate) use volume::Volume;

use crate::backups::folder::Folder;
use crate::config::{HistoryMemory, Maintenance, Tuning};
use crate::env::simulated;
use crate::raft::Consensus;
use crate::supervisor::Task;

/// Starts the background tasks of a member. They end with consensus. Returns the uploads, if there are any.
pub(crate) fn start(
    consensus: &Consensus,
    tuning: &Tuning,
    compact_near_quota: bool,
    history_memory: HistoryMemory,
    volume: Volume,
    surroundings: Surroundings,
) -> Option<Uploading> {
    let Consensus { core, peers, reads, writes, .. } = consensus;
    let maintenance = &tuning.maintenance;
    core.spawn(Task::Scrub, scrub::run(consensus.into(), volume.clone()));
    if maintenance.auto_compaction.is_some() || maintenance.corrupt_check_interval.is_some() {
        core.spawn(Task::Timers, start_timed(consensus.clone(), maintenance.clone(), volume));
    }
    let uploads = maintenance.backups.as_ref().map(|settings| Uploading {
        core: core.clone(),
        peers: peers.clone(),
        reads: reads.clone(),
        writes: writes.clone(),
        backups: consensus.backups.clone(),
        leadership: consensus.leadership.clone(),
        world: surroundings.clone(),
        folder: Folder { places: surroundings.places.clone(), place: settings.to.clone() },
        progress: std::sync::Arc::default(),
    });
    if compact_near_quota {
        quota::start(&consensus.into(), maintenance);
        let bound =
            history_memory.bytes(maintenance).map(|bytes| history::HistoryBound::new(bytes, uploads.clone()));
        core.spawn(Task::IndexMemory, memory::run(consensus.into(), bound));
    } else {
        core.spawn(Task::Defragmentation, quota::defragment_standby(consensus.into(), maintenance.quota()));
    }
    core.spawn(Task::Digests, corruption::digests_periodically(consensus.into()));
    if maintenance.corrupt_check_at_start {
        core.spawn(Task::Job, corruption::at_start(consensus.into()));
    }
    // Nobody reads the warning in a simulation, and further messages would change what each seed does.
    if !simulated::is_running() {
        clocks::start(core, peers, surroundings.clock);
    }
    let Some((settings, member)) = maintenance.backups.as_ref().zip(uploads) else {
        uploads::end_reports(core, reads, writes);
        return None;
    };
    if member.world.keeping.changes {
        core.spawn(Task::FolderWatch, member.clone().keep_looking());
    }
    let (tenure, key) = (tenure::run(member.clone()), member.clone().watch_key());
    core.spawn(Task::Tenure, async {
        tokio::select! {
            () = tenure => {}
            () = key => {}
        }
    });
    core.spawn(Task::Backups, backups::run(member.clone(), settings.clone()));
    Some(member)
}

/// Starts the duties whose periods may be longer than the life of a process, and keeps their timers.
async fn start_timed(consensus: Consensus, maintenance: Maintenance, volume: Volume) {
    let Consensus { core, peers, reads, writes, .. } = &consensus;
    let progress = progress::Progress::resume(core, peers, reads, &volume).await;
    if let Some(mode) = maintenance.auto_compaction {
        core.spawn(
            Task::AutoCompaction,
            compactor::run(core.clone(), writes.clone(), mode, progress.clone()),
        );
    }
    if let Some(interval) = maintenance.corrupt_check_interval {
        core.spawn(Task::Hashes, corruption::periodically((&consensus).into(), interval, progress.clone()));
    }
    progress.keep_saving(core, peers, volume).await;
}
