//! Rounds of reclaiming, and the reserve that pays for them (`docs/design/space.md`).
//!
//! Giving space back first takes some. A page that keeps a record is written anew, a file is removed only when its last
//! page has moved, and the snapshot keeps old files and the log until another one replaces it. So a member owns the space
//! for one round, and a round never ends with less than it began with.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::handle::Consensus;
use super::space::room::Need;
use crate::env::files::Space;
use crate::limits;
use crate::storage::engine::RoundCost;
use crate::supervisor::Task;

/// Bytes of pages that the engine may write anew for the steps that it has buffered: a page for each of the 8,000
/// deletions in a batch and an eighth.
const BUFFERED_REWRITES: u64 = 36 << 20;
/// Longest wait for a snapshot, beside the time to read the store.
const PATIENCE: Duration = Duration::from_secs(5);

/// Returns the length of the whole reserve in bytes. `present` is its length so far, and `space` includes it.
///
/// It has one round of the engine, two segments of the log, and a quarter of one for the batches on their way. The
/// reserve of a small volume, and that for a file of unusual size, take only what the room for a copy of the `store` leaves.
fn reserve_size(cost: RoundCost, segment: u64, store: u64, space: Space, present: u64) -> u64 {
    let beside_file = cost.lists + cost.slack + 2 * segment + segment / 4;
    let with_file = |file: u64| (file + beside_file).next_multiple_of(segment.div_ceil(8));
    let usual = with_file(cost.file.min(limits::PAGE_FILE_BYTES)).min(space.total / 4);
    let surplus = space.free.saturating_sub(store + limits::DISK_RESERVE_BYTES + 2 * segment);
    with_file(cost.file).min(usual.max(surplus).max(present))
}

/// Keeps the reserve whole, and reclaims space when it is drawn or `duties::space` asks. `segment` is the size of one file
/// of the log.
pub(super) async fn keep_reserve(consensus: Consensus, segment: u64) {
    let (duty, reserve) = (consensus.duty(Task::Reserve), consensus.reserve());
    loop {
        match consensus.resize_reserve(segment).await {
            Ok(()) => duty.succeeded(limits::DISK_LOOK_INTERVAL),
            Err(error) => duty.failed(&error),
        }
        let need = consensus.room().take_need().max(reserve.is_drawn().then_some(Need::Short));
        if let Some(need) = need
            && consensus.reclaim(need, segment).await
        {
            continue;
        }
        // No event announces that the store has grown, or that another program has freed space.
        let pause =
            if reserve.is_drawn() { limits::DISK_LOOK_INTERVAL_NEAR } else { limits::DISK_LOOK_INTERVAL };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = consensus.room().needed() => {}
            () = reserve.drawn() => consensus.room().request_check(),
        }
    }
}

/// The rounds of physical compaction on a volume that is short of room.
#[derive(Debug)]
pub(super) struct CompactionRounds {
    segment: u64,
    /// The most free bytes in the present round; `None` while there is plenty. It outlasts a compaction, because many
    /// small ones add up.
    began_with: Option<u64>,
    is_waiting: bool,
}

impl CompactionRounds {
    pub(super) fn new(segment: u64) -> Self {
        Self { segment, began_with: None, is_waiting: false }
    }

    /// Ends the round if it has spent its part. Returns false if the volume has no room for a step.
    pub(super) async fn prepare_step(&mut self, consensus: &Consensus) -> bool {
        let figures = consensus.machine().figures();
        if !figures.is_compacting() && self.began_with.is_none() {
            return true;
        }
        let buffered = BUFFERED_REWRITES.min(figures.stored_bytes);
        if available(consensus) > consensus.room().bytes_for_round().saturating_add(self.segment + buffered) {
            (self.began_with, self.is_waiting) = (None, false);
            return true;
        }
        let may_step = !figures.is_compacting() || self.make_room(consensus).await;
        if !may_step && !self.is_waiting {
            tracing::warn!("compaction waits for free space on the volume");
        }
        self.is_waiting = !may_step;
        may_step
    }

    async fn make_room(&mut self, consensus: &Consensus) -> bool {
        let (reserve, engine) = (consensus.reserve().clone(), consensus.machine().engine().clone());
        // What the last step has cost shows only when the engine has written it.
        let step_bytes = self.segment / 8;
        let write = move || reserve.has_room(step_bytes) && engine.flush().is_ok();
        let has_room = consensus.blocking(write).await.unwrap_or(false);
        let began_with = *self.began_with.insert(available(consensus).max(self.began_with.unwrap_or(0)));
        if !has_room || began_with.saturating_sub(available(consensus)) > self.segment.min(began_with / 3) {
            while (!has_room || available(consensus) < began_with)
                && consensus.reclaim(Need::Round, self.segment).await
            {}
            self.began_with = Some(available(consensus));
        }
        has_room
    }
}

/// Returns the free bytes of the volume with those of the reserve. A volume that cannot be measured has none.
fn available(consensus: &Consensus) -> u64 {
    consensus.reserve().space().map_or(0, |space| space.free)
}

impl Consensus {
    async fn resize_reserve(&self, segment: u64) -> Result<(), String> {
        let (reserve, machine) = (self.reserve().clone(), self.machine().clone());
        let resize = move || {
            let (cost, store) = (machine.engine().round_cost(), machine.figures().stored_bytes);
            let size = |space| reserve_size(cost, segment, store, space, reserve.size());
            (cost, reserve.space().and_then(|space| reserve.resize(size(space))))
        };
        let (cost, resized) = self.blocking(resize).await.map_err(|error| error.to_string())?;
        self.room().set_bytes_for_round(cost.file + cost.lists + segment);
        self.metrics().reserve_file_bytes.set(i64::try_from(self.reserve().length()).unwrap_or(i64::MAX));
        resized.map_err(|error| format!("the reserve file cannot be allocated: {error}"))
    }

    /// Gives back the log and the files that only snapshots keep, or else the dead pages of one file. Returns whether it
    /// has found any.
    async fn reclaim(&self, need: Need, segment: u64) -> bool {
        let mut paused_until = self.room().reclaiming.lock().await;
        let (snapshots, is_compacting) = (self.snapshots(), self.machine().figures().is_compacting());
        let is_urgent = need == Need::Round || self.reserve().is_drawn();
        self.cut_all_of_log().await;
        if need > Need::Tight {
            let machine = self.machine().clone();
            // If this fails, the next copy removes it.
            let _ = self.blocking(move || machine.remove_outdated_index_copy()).await;
        }
        let least = match need {
            Need::Short | Need::Round if self.links_snapshots() && (is_urgent || !is_compacting) => 0,
            Need::Tight | Need::Short | Need::Round => 2 * segment,
        };
        let gain = self.gain_of_snapshot().await;
        // Otherwise compaction would write the moved pages once more, or a reader would lose its snapshot without need.
        let may_move = need == Need::Round || need == Need::Short && !is_compacting && !snapshots.is_held();
        let has_emptied = gain <= least && may_move && self.empty_one_file(need).await;
        let may_try = paused_until.is_none_or(|until| Instant::now() >= until);
        let has_replaced = (gain > least || has_emptied && snapshots.is_linked()) && may_try && {
            let has_replaced = self.replace_snapshot().await;
            let pause =
                if self.links_snapshots() { limits::DISK_LOOK_INTERVAL } else { limits::DISK_CUT_INTERVAL };
            *paused_until = (!has_replaced || !self.links_snapshots()).then(|| Instant::now() + pause);
            has_replaced
        };
        if is_urgent {
            snapshots.release_for_room(segment / 8).await;
        }
        if has_replaced {
            self.cut_all_of_log().await;
        }
        has_replaced || has_emptied && !snapshots.is_linked()
    }

    /// Returns the bytes that another snapshot would free.
    async fn gain_of_snapshot(&self) -> u64 {
        let (log, snapshots) = (self.log(), self.snapshots());
        let after = log.bytes_from(snapshots.newest_index().map_or(0, |newest| newest + 1));
        let old_log = after.saturating_sub(log.newest_segment_bytes());
        let old_log = if self.has_newer_than_snapshot() { old_log } else { 0 };
        if self.links_snapshots() {
            let store = Arc::clone(snapshots);
            // Fails only if the member stops.
            return old_log + self.blocking(move || store.bytes_beyond_state()).await.unwrap_or(0);
        }
        (old_log + snapshots.bytes()).saturating_sub(self.machine().figures().stored_bytes)
    }

    /// Moves the live pages out of the file with the largest share of dead ones. Returns whether there was such a file.
    async fn empty_one_file(&self, need: Need) -> bool {
        let (reserve, engine) = (self.reserve().clone(), self.machine().engine().clone());
        let empty = move || {
            // The pages of a small compaction die only when the engine writes its buffer.
            let cost = engine.round_cost();
            if reserve.has_room(cost.of_flush()) {
                engine.flush()?;
            }
            let room = reserve.space()?.free.saturating_sub(cost.lists);
            engine.empty_one_file(room, need == Need::Round)
        };
        // A failure of the engine stops the member at its next commit.
        let has_emptied = matches!(self.blocking(empty).await, Ok(Ok(true)));
        self.room().forget_size();
        has_emptied
    }

    /// Waits until a snapshot is made or has failed. A snapshot removes the one before, unless a reader holds that.
    async fn replace_snapshot(&self) -> bool {
        let made = || self.metrics().snapshots_made.get();
        let before = made();
        let replaced = self.make_snapshot_until(|| (made() != before).then_some(()));
        // The snapshot logs its own failure.
        matches!(timeout(PATIENCE + self.slowest_pass(), replaced).await, Ok(Ok(Some(()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_follows_the_store_and_leaves_room_for_a_copy() {
        // All in MiB: the largest file, the lists, the store, the volume, its free space, the size so far.
        for ([file, lists, store, total, free, present], expected) in [
            ([0, 0, 0, 8_000, 8_000, 0], 36),
            ([32, 48, 2_000, 8_000, 5_000, 36], 116),
            ([32, 48, 2_000, 8_000, 10, 36], 116),
            ([0, 0, 0, 64, 48, 0], 16),
            ([2_000, 48, 2_000, 8_000, 5_000, 36], 2_084),
            ([2_000, 48, 2_000, 4_200, 2_100, 36], 148),
            ([2_000, 48, 2_000, 8_000, 2_084, 2_084], 2_084),
            ([32, 48, 2_000, 8_000, 2_084, 2_084], 116),
        ] {
            let cost = RoundCost { file: file << 20, lists: lists << 20, ..RoundCost::default() };
            let space = Space { total: total << 20, free: free << 20 };
            assert_eq!(reserve_size(cost, 16 << 20, store << 20, space, present << 20) >> 20, expected);
        }
    }
}
