//! The steps that give space back, and compaction's rounds of them (`docs/design/space.md`).
//!
//! Giving space back first takes some. A page that keeps a record is written anew, a file is removed only when its last
//! page has moved, and the snapshot keeps old files and the log until another one replaces it. So a member owns the space
//! for one round, and a round never ends with less than it began with.
//!
//! A member reclaims while its reserve is in use, when it has been short for a second, and when compaction asks. With
//! little more than the reserve left, compaction stops after it has spent a log segment or a third of the space.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::core::Core;
use super::log_keeper::LogKeeper;
use super::quota::QuotaKeeper;
use super::space::free_space::FreeSpace;
use super::space::plan::Step;
use crate::env::files::Space;
use crate::limits;

/// Longest wait for a snapshot, beside the time to read the store.
const PATIENCE: Duration = Duration::from_secs(5);

/// Compaction's request for a step. The answer says whether the step has freed anything.
pub(super) type StepRequest = oneshot::Sender<bool>;

/// The rounds of physical compaction on a volume that is short of room.
#[derive(Debug)]
pub(super) struct CompactionRounds {
    segment: u64,
    requests: mpsc::Sender<StepRequest>,
    /// The most free bytes in the present round; `None` while there is plenty. It outlasts a compaction, because many
    /// small ones add up.
    began_with: Option<u64>,
}

impl CompactionRounds {
    pub(super) fn new(segment: u64, requests: mpsc::Sender<StepRequest>) -> Self {
        Self { segment, requests, began_with: None }
    }

    /// Ends the round if it has spent its part. Returns false if the volume has no room for a step.
    pub(super) async fn prepare_step(&mut self, core: &Core, space: &FreeSpace) -> bool {
        let is_compacting = core.machine().figures().is_compacting();
        // Each step needs the present figure, and a whole measurement takes longer than a step.
        let free = || space.reserve.space().unwrap_or(Space::UNKNOWN).free;
        let has_rounds = (is_compacting || self.began_with.is_some()) && free() <= space.plan().rounds_below;
        self.began_with = self.began_with.filter(|_| has_rounds);
        if !has_rounds || !is_compacting {
            return true;
        }
        // What the last step has cost shows only when the engine has written it.
        let (reserve, engine) = (space.reserve.clone(), core.machine().engine().clone());
        let step_bytes = self.segment / 8;
        let write = move || reserve.has_room(step_bytes) && engine.flush().is_ok();
        let has_room = core.blocking(write).await.unwrap_or(false);
        let began_with = *self.began_with.insert(free().max(self.began_with.unwrap_or(0)));
        if !has_room || began_with.saturating_sub(free()) > self.segment.min(began_with / 3) {
            while (!has_room || free() < began_with) && self.request_step().await {}
            self.began_with = Some(free());
        }
        has_room
    }

    async fn request_step(&self) -> bool {
        let (request, answer) = oneshot::channel();
        self.requests.send(request).await.is_ok() && answer.await == Ok(true)
    }
}

/// Takes steps, one at a time.
pub(super) struct Reclaimer {
    core: Arc<Core>,
    quota: Arc<QuotaKeeper>,
    log_keeper: Arc<LogKeeper>,
    free_space: Arc<FreeSpace>,
    /// No snapshot is made before this time.
    paused_until: Instant,
}

impl Reclaimer {
    pub(super) fn new(
        core: &Arc<Core>,
        quota: &Arc<QuotaKeeper>,
        log_keeper: &Arc<LogKeeper>,
        free_space: &Arc<FreeSpace>,
    ) -> Self {
        Self {
            core: core.clone(),
            quota: quota.clone(),
            log_keeper: log_keeper.clone(),
            free_space: free_space.clone(),
            paused_until: Instant::now(),
        }
    }

    /// Gives back the log and the files that only snapshots keep, or else the dead pages of one file. Returns whether it
    /// has found any. For compaction, a single dead page is worth the move.
    pub(super) async fn take(&mut self, step: Step, is_for_compaction: bool) -> bool {
        let snapshots = Arc::clone(self.core.snapshots());
        self.log_keeper.cut_all_of_log().await;
        snapshots.release_for_room(step.most_held).await;
        if step.removes_index_copy {
            let machine = self.core.machine().clone();
            // If this fails, the next copy removes it.
            let _ = self.core.blocking(move || machine.remove_outdated_index_copy()).await;
        }
        let gains = self.gain_of_snapshot().await > step.least_gain;
        let has_emptied = !gains && step.moves_pages && self.empty_one_file(is_for_compaction).await;
        // A linked snapshot keeps the emptied file.
        if !(gains || has_emptied && snapshots.is_linked()) {
            return has_emptied;
        }
        let has_replaced = self.replace_snapshot().await;
        snapshots.release_for_room(step.most_held).await;
        self.log_keeper.cut_all_of_log().await;
        has_replaced
    }

    /// Returns the bytes that another snapshot would free.
    async fn gain_of_snapshot(&self) -> u64 {
        let (log, snapshots) = (self.core.log(), Arc::clone(self.core.snapshots()));
        let after = log.bytes_from(snapshots.newest_index().map_or(0, |newest| newest + 1));
        let old_log = after.saturating_sub(log.newest_segment_bytes());
        let old_log = if self.log_keeper.has_newer_than_snapshot() { old_log } else { 0 };
        if snapshots.links() {
            // Fails only if the member stops.
            return old_log + self.core.blocking(move || snapshots.bytes_beyond_state()).await.unwrap_or(0);
        }
        (old_log + snapshots.bytes()).saturating_sub(self.core.machine().figures().stored_bytes)
    }

    /// Moves the live pages out of the file with the largest share of dead ones. Returns whether there was such a file.
    async fn empty_one_file(&self, is_urgent: bool) -> bool {
        let (reserve, engine) = (self.free_space.reserve.clone(), self.core.machine().engine().clone());
        let empty = move || {
            // The pages of a small compaction die only when the engine writes its buffer.
            let cost = engine.round_cost();
            if reserve.has_room(cost.of_flush()) {
                engine.flush()?;
            }
            engine.empty_one_file(reserve.space()?.free.saturating_sub(cost.lists), is_urgent)
        };
        // A failure of the engine stops the member at its next commit.
        let has_emptied = matches!(self.core.blocking(empty).await, Ok(Ok(true)));
        self.quota.room().forget_size();
        has_emptied
    }

    /// Returns whether a new snapshot was made. It removes the one before, unless a reader holds that.
    async fn replace_snapshot(&mut self) -> bool {
        let snapshots = Arc::clone(self.core.snapshots());
        if Instant::now() < self.paused_until {
            return false;
        }
        let before = snapshots.generation();
        let made = self.log_keeper.make_snapshot_until(|| (snapshots.generation() != before).then_some(()));
        // The snapshot logs its own failure.
        let is_made = matches!(timeout(PATIENCE + self.core.slowest_pass(), made).await, Ok(Ok(Some(()))));
        if !is_made || !snapshots.links() {
            let pause =
                if snapshots.links() { limits::DISK_LOOK_INTERVAL } else { limits::DISK_CUT_INTERVAL };
            self.paused_until = Instant::now() + pause;
        }
        is_made
    }
}
