//! [`StateKeeper`]: the upkeep of a member's state. It compacts and defragments the engine, copies the key index, and trims
//! the cache of pairs.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};

use super::compaction_pace::{self, CompactionPace};
use super::core::Core;
use super::machine::{MachineError, When};
use super::quota::QuotaKeeper;
use super::reclaiming::CompactionRounds;
use super::space::free_space::FreeSpace;
use crate::env::{heap, run_blocking};
use crate::error::Error;
use crate::limits;
use crate::mvcc::command::Refusal;
use crate::storage::engine::EngineError;
use crate::supervisor::{Rounds, ShortDuty, Task};

/// Time for which the removal of compacted records may wait for readers, such as a slow backup.
const COMPACTION_BLOCKED: Duration = Duration::from_hours(1);
/// Time between two checks of the cache of pairs.
const CACHE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks whether the key index should be copied.
const INDEX_INTERVAL: Duration = Duration::from_secs(5);
/// Time until the next attempt after compaction had to wait for a snapshot, or for space.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(1);
/// Time until the next attempt after the key index could not be copied.
const INDEX_RETRY: Duration = Duration::from_secs(30);
/// Longest time for which a defragmentation waits for compaction. etcdctl gives the whole call 5 s by default.
const COMPACTION_PATIENCE: Duration = Duration::from_secs(2);

/// The engine, the key index and the cache of a member.
pub(crate) struct StateKeeper {
    core: Arc<Core>,
    quota: Arc<QuotaKeeper>,
    free_space: Arc<FreeSpace>,
}

impl StateKeeper {
    pub(super) fn start(
        core: &Arc<Core>,
        quota: &Arc<QuotaKeeper>,
        free_space: &Arc<FreeSpace>,
        rounds: CompactionRounds,
    ) -> Arc<Self> {
        let keeper =
            Arc::new(Self { core: core.clone(), quota: quota.clone(), free_space: free_space.clone() });
        core.spawn(Task::Compaction, compact(keeper.clone(), rounds));
        core.spawn(Task::IndexCopy, copy_index(keeper.clone()));
        core.ticker().add(ShortDuty::Cache, CACHE_INTERVAL, |rounds| trim_cache(keeper.clone(), rounds));
        keeper
    }

    /// Defragments the engine. Clients compact first, so a compaction that has paused for writes may catch up.
    pub(crate) async fn defragment(&self) -> Result<(), Error> {
        let machine = self.core.machine();
        let compacted = machine.figures().compacted;
        machine.hurry_compaction(compacted);
        let _ = tokio::time::timeout(COMPACTION_PATIENCE, machine.wait_compacted_on_disk(compacted)).await;
        self.defragment_engine().await
    }

    /// Rewrites the engine's files without dead data. Reads and writes continue.
    pub(super) async fn defragment_engine(&self) -> Result<(), Error> {
        // Before the engine writes its buffered changes, for which it would take from the reserve.
        self.core.snapshots().files().check_room(0).map_err(|_| Refusal::NoSpace)?;
        let (engine, metrics) = (self.core.machine().engine().clone(), self.core.metrics().store.clone());
        let defragment = move || {
            metrics.defragmenting.inc();
            let started = Instant::now();
            let done = engine.defragment();
            metrics.defragment_seconds.observe(started.elapsed().as_secs_f64());
            metrics.defragmenting.dec();
            done
        };
        let done = self.core.blocking(defragment).await?;
        self.quota.room().forget_size();
        // Also after an error: some of the files may have been rewritten.
        self.core.snapshots().note_defragmentation();
        done.map_err(|error| match error {
            EngineError::Closed => Error::Stopped,
            EngineError::Io(error) if error.kind() == std::io::ErrorKind::StorageFull => {
                Refusal::NoSpace.into()
            }
            error => Error::Storage(error.to_string()),
        })
    }

    /// Whether a pass that began for the compaction at `revision` may pause. It may not if the next compaction has
    /// overtaken it, if a client or a repair waits for it, or if the member needs what it frees.
    fn compaction_has_time(&self, revision: i64) -> bool {
        let figures = self.core.machine().figures();
        figures.is_compacting()
            && figures.compacted == revision
            && !self.core.machine().is_compaction_hurried(revision)
            && !self.core.machine().is_damaged()
            && !self.quota.is_short_of_room()
    }
}

/// Copies the key index now and then, so that a start after a kill is short.
async fn copy_index(keeper: Arc<StateKeeper>) {
    let duty = keeper.core.duty(Task::IndexCopy);
    let mut ticks = tokio::time::interval(INDEX_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let machine = keeper.core.machine();
        if !machine.is_index_copy_due(When::Serving) {
            duty.rests(INDEX_INTERVAL);
            continue;
        }
        duty.begins_step(keeper.core.slowest_pass());
        let copied = machine
            .copy_index_slowly(&**keeper.core.snapshots().tasks(), || keeper.free_space.plan().has_surplus())
            .await;
        machine.resume_compaction();
        match copied {
            // A restore has replaced the content, which gets a copy of its own.
            Ok(()) | Err(MachineError::Torn) => duty.succeeded(INDEX_INTERVAL),
            Err(error) => {
                duty.failed(&error);
                tracing::info!(%error, "the key index was not copied; a start after a kill takes longer");
                // The usual cause is a full disk, and no event announces that it has room again.
                tokio::time::sleep(INDEX_RETRY).await;
            }
        }
    }
}

/// Fits the cache of pairs to the budget, and removes it when it is idle. Returns what the indexes free to the system.
async fn trim_cache(keeper: Arc<StateKeeper>, rounds: Rounds) {
    let mut indexes = heap::Shrinking::default();
    loop {
        // No event announces that ranges have stopped, and the budget changes with every call.
        rounds.wait().await;
        let (machine, tasks) = (keeper.core.machine().clone(), &**keeper.core.snapshots().tasks());
        // These calls fail only if the member stops.
        let has_freed_much = indexes.has_freed_much(machine.figures().index_bytes);
        if machine.has_pair_cache() {
            let _ = run_blocking(tasks, move || machine.trim_pair_cache()).await;
        }
        if has_freed_much {
            let _ = run_blocking(tasks, heap::release_free).await;
        }
        rounds.duty.succeeded(CACHE_INTERVAL);
    }
}

/// Removes compacted records and replaced contents from the engine in bounded steps. Writes can run between two
/// steps, and earn pauses.
async fn compact(keeper: Arc<StateKeeper>, mut rounds: CompactionRounds) {
    let (duty, mut is_blocked) = (keeper.core.duty(Task::Compaction), false);
    let mut ticks = tokio::time::interval(COMPACTION_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut pace = CompactionPace::new(keeper.core.machine().figures().revision);
        tokio::select! {
            _ = ticks.tick() => {}
            () = keeper.core.machine().wait_to_compact() => {}
        }
        let (metrics, started, mut has_removed) = (&keeper.core.metrics().store, Instant::now(), false);
        let (target, mut has_time) = (keeper.core.machine().figures().compacted, true);
        loop {
            if !rounds.prepare_step(&keeper.core, &keeper.free_space).await {
                if !is_blocked {
                    tracing::warn!("compaction waits for free space on the volume");
                }
                break;
            }
            keeper.core.machine().wait_idle().await;
            keeper.core.machine().engine().wait_for_spare_room().await;
            let step = Instant::now();
            match keeper.core.machine().compaction_step() {
                Ok(true) => {
                    (has_removed, is_blocked) = (true, false);
                    duty.succeeded(Duration::ZERO);
                    metrics.compaction_step_millis.observe(millis(step));
                    has_time = has_time && keeper.compaction_has_time(target);
                    if has_time && pace.note_step(step.elapsed(), keeper.core.machine().figures().revision) {
                        // Leaves the lock of the state and the processor to the writes.
                        tokio::time::sleep(compaction_pace::PAUSE).await;
                    } else {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(false) => break,
                Err(error @ MachineError::Unreadable) => {
                    duty.failed(&error);
                    tracing::warn!("compaction has met damage, and waits for the repair");
                    // The scrub stops this member in its turn. Without a sound copy, a later compaction may succeed.
                    tokio::time::sleep(limits::SCRUB_PAUSE).await;
                }
                Err(error) => {
                    tracing::error!(%error, "the state could not be compacted; the store grows until a restart");
                    duty.failed(&error);
                    return;
                }
            }
        }
        if has_removed {
            let seconds = keeper.core.clock().unix_millis() / 1000;
            metrics.last_compaction.set(i64::try_from(seconds).unwrap_or(i64::MAX));
            metrics.compaction_millis.observe(millis(started));
        }
        let was_blocked = std::mem::replace(&mut is_blocked, keeper.core.machine().figures().is_compacting());
        if !is_blocked {
            duty.rests(COMPACTION_INTERVAL);
        } else if !was_blocked {
            duty.begins_step(COMPACTION_BLOCKED);
        }
        if keeper.core.machine().has_space_to_return() {
            duty.begins_step(keeper.core.slowest_pass());
            if let Err(error) = keeper.defragment_engine().await {
                tracing::warn!(%error, "the space of the replaced content was not returned; run `setstone defrag`");
            }
            keeper.core.machine().note_space_returned();
        }
    }
}

fn millis(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}
