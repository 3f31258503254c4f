//! The space that physical compaction takes before it frees any.
//!
//! Compaction writes anew each page that keeps a record, and the snapshot keeps the old files. So on a volume that is
//! short of room, compaction has the snapshot replaced whenever it has emptied a file. It goes on if that frees nothing,
//! because most compactions only drop pages, and may be the operator's only way to make room. The readers of the old
//! snapshot may keep it until the free space falls.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::handle::Consensus;
use crate::core::mvcc::State;

/// Bytes of pages that the engine may still write anew for the steps that it has buffered: a page for each of the 8,000
/// deletions in a batch and an eighth.
const BUFFERED_REWRITES: u64 = 36 << 20;
/// The list of pages in a snapshot and the engine's tree together take less than the store divided by this.
const LISTS_SHARE: u64 = 32;
/// Longest wait for a snapshot, beside the time to read the store.
const PATIENCE: Duration = Duration::from_secs(5);

/// What compaction knows about the volume.
#[derive(Debug)]
pub(super) struct CompactionRoom {
    /// The size of one file of the log. No reader loses its snapshot for fewer bytes.
    segment: u64,
    shortage: Option<Shortage>,
    is_waiting: bool,
}

/// What the steps have found since the volume last had room. It outlasts a compaction, because many small ones add up.
#[derive(Debug, Default)]
struct Shortage {
    /// The most free bytes before a step.
    most_free: u64,
    /// Bytes of pages that only snapshots had at the last step. Even a new snapshot may have some.
    kept: u64,
}

impl CompactionRoom {
    pub(super) fn new(segment: u64) -> Self {
        Self { segment, shortage: None, is_waiting: false }
    }

    /// Frees what it can if the volume is short of room. Returns false if the volume is full, so that the step would stop
    /// the member.
    pub(super) async fn prepare_step(&mut self, consensus: &Consensus) -> bool {
        let may_step = self.make_room(consensus).await;
        if !may_step && !self.is_waiting {
            tracing::warn!("compaction waits for free space on the volume");
        }
        self.is_waiting = !may_step;
        may_step
    }

    async fn make_room(&mut self, consensus: &Consensus) -> bool {
        let (figures, files) = (consensus.machine().figures(), consensus.snapshots().files());
        if !figures.is_compacting() && self.shortage.is_none() {
            return true;
        }
        let lists = figures.stored_bytes / LISTS_SHARE;
        let has_room = files.check_room(figures.stored_bytes.min(BUFFERED_REWRITES) + lists).is_ok();
        // The removal of a replaced content comes first, and drops whole pages.
        if has_room || consensus.machine().with_state(State::has_leftovers) {
            self.shortage = None;
            return true;
        }
        if !figures.is_compacting() {
            return true;
        }
        let shortage = self.shortage.get_or_insert_default();
        shortage.most_free = shortage.most_free.max(files.free_bytes());
        let kept = kept_by_snapshots(consensus).await;
        let has_emptied_file = kept > std::mem::replace(&mut shortage.kept, kept);
        // A snapshot that is refused logs an error.
        if has_emptied_file && (kept > lists || files.check_room(lists).is_ok()) {
            replace_snapshot(consensus).await;
            shortage.kept = kept_by_snapshots(consensus).await;
        }
        let has_fallen = shortage.most_free.saturating_sub(files.free_bytes()) > self.segment;
        if has_fallen || files.check_room(lists).is_err() {
            consensus.snapshots().release_for_room(self.segment).await;
        }
        !files.is_volume_full()
    }
}

/// Waits until a snapshot is made or has failed. A snapshot removes the one before, unless a reader holds that.
async fn replace_snapshot(consensus: &Consensus) {
    let made = || consensus.metrics().snapshots_made.get();
    let before = made();
    let replaced = consensus.make_snapshot_until(|| (made() != before).then_some(()));
    // Compaction goes on without it. The snapshot logs its own failure.
    let _ = timeout(PATIENCE + consensus.slowest_pass(), replaced).await;
}

async fn kept_by_snapshots(consensus: &Consensus) -> u64 {
    let snapshots = Arc::clone(consensus.snapshots());
    // Fails only if the member stops.
    consensus.blocking(move || snapshots.files().unshared_bytes()).await.unwrap_or(0)
}
