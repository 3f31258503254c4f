//! The room that the writes of this member reserve below the quota. With `--compact-near-quota`, also what they share
//! with the duty that makes room for them (`duties::quota`).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The room below the quota, and the writes that wait for it.
#[derive(Debug, Default)]
pub(crate) struct Headroom {
    /// The quota in bytes; unset without the setting.
    quota: OnceLock<u64>,
    /// Cost of the writes that were admitted and have no answer yet.
    reserved: AtomicU64,
    /// Held by the first of the writes that wait.
    pub(in crate::raft) first: tokio::sync::Mutex<()>,
    /// Cost of that write, until the duty takes it.
    wanted: AtomicU64,
    request: Notify,
    /// A revision, and the largest cost for which compaction could make room at that revision.
    most: Mutex<Option<(i64, u64)>>,
    /// Size of the indexes above which writes yield to `duties::memory`; 0 while that frees nothing.
    index_limit: AtomicU64,
    /// Result of the last survey that a client has asked for.
    pub(in crate::raft) capacity: Mutex<Option<Capacity>>,
    /// Asks the duty for such a survey.
    pub(crate) capacity_wanted: Notify,
}

/// The size up to which a store can grow before live data fills it, if all growth is live.
#[derive(Clone, Copy, Debug)]
pub(in crate::raft) struct Capacity {
    /// It includes the history at `revision`.
    pub(in crate::raft) bytes: u64,
    pub(in crate::raft) revision: i64,
    /// The compacted revision. The next compaction removes some of that history, and makes the figure void.
    pub(in crate::raft) compacted: i64,
}

/// The room of one write. Dropping it gives the room back.
#[derive(Debug)]
pub(in crate::raft) struct Reservation<'a> {
    headroom: &'a Headroom,
    cost: u64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.headroom.reserved.fetch_sub(self.cost, Ordering::AcqRel);
    }
}

impl Headroom {
    /// Turns the setting on, with a quota in bytes. Call it once, before the member serves.
    pub(crate) fn enable(&self, quota: u64) {
        self.quota.get_or_init(|| quota);
    }

    /// Whether the setting is on.
    pub(in crate::raft) fn is_enabled(&self) -> bool {
        self.quota.get().is_some()
    }

    /// Like [`Headroom::reserve_within`], with the quota of the setting.
    pub(in crate::raft) fn reserve(&self, cost: u64, used: u64) -> Option<Reservation<'_>> {
        self.reserve_within(*self.quota.get()?, cost, used)
    }

    /// Reserves room for a write, if it fits beside `used` bytes and the other reservations.
    pub(in crate::raft) fn reserve_within(
        &self,
        quota: u64,
        cost: u64,
        used: u64,
    ) -> Option<Reservation<'_>> {
        let add = |reserved: u64| reserved.checked_add(cost).filter(|all| used.saturating_add(*all) < quota);
        self.reserved.try_update(Ordering::AcqRel, Ordering::Acquire, add).ok()?;
        Some(Reservation { headroom: self, cost })
    }

    /// Slows writes down while the indexes exceed `bytes`; `None` ends that.
    pub(crate) fn set_index_limit(&self, bytes: Option<u64>) {
        self.index_limit.store(bytes.unwrap_or(0), Ordering::Relaxed);
    }

    pub(in crate::raft) fn index_limit(&self) -> Option<u64> {
        Some(self.index_limit.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Asks the duty to make room for a write.
    pub(in crate::raft) fn request(&self, cost: u64) {
        self.wanted.store(cost, Ordering::Release);
        self.request.notify_one();
    }

    /// Waits until a write asks for room.
    pub(crate) async fn requested(&self) {
        self.request.notified().await;
    }

    /// Returns the cost of the write that has asked for room since the last call; 0 if none has.
    pub(crate) fn take_wanted(&self) -> u64 {
        self.wanted.swap(0, Ordering::AcqRel)
    }

    /// Notes the result of a survey that a client has asked for.
    pub(crate) fn set_capacity(&self, revision: i64, compacted: i64, bytes: u64) {
        *self.capacity.lock() = Some(Capacity { bytes, revision, compacted });
    }

    /// Notes that at `revision` no compaction makes room for a write that costs more than `most`.
    pub(crate) fn set_most(&self, revision: i64, most: u64) {
        *self.most.lock() = Some((revision, most));
    }

    /// Whether the duty has found, at the revision `since` or later, that a write of this cost cannot get room.
    pub(in crate::raft) fn is_too_large(&self, cost: u64, since: i64) -> bool {
        self.most.lock().is_some_and(|(revision, most)| revision >= since && cost > most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_counts_until_it_has_its_answer() {
        let headroom = Headroom::default();
        headroom.enable(1_000);
        let first = headroom.reserve(600, 300);
        assert!(first.is_some() && headroom.reserve(100, 300).is_none());
        assert!(headroom.reserve(99, 300).is_some());
        drop(first);
        assert!(headroom.reserve(699, 300).is_some());
    }

    #[test]
    fn a_finding_from_before_a_write_does_not_refuse_it() {
        let headroom = Headroom::default();
        assert!(!headroom.is_too_large(u64::MAX, 1));
        headroom.set_most(7, 100);
        assert!(headroom.is_too_large(101, 7));
        assert!(!headroom.is_too_large(100, 7) && !headroom.is_too_large(101, 8));
    }
}
