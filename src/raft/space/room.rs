//! Free space for requests that make the store grow: the quota, and this member's volume. Alarms refuse
//! requests in addition ([`crate::mvcc::alarm`]).
//!
//! As in etcd, the quota applies to the size of this member's store. The stores of the members differ a
//! little, and the member that receives the write raises the alarm for all of them. The engine is asked for
//! the size a few times a second at most. What the history has grown since then is added to it, and
//! [`Headroom`] counts the writes that have no answer yet.
//!
//! `duties::space` checks the volume periodically, and at once if more bytes were proposed than were free at
//! the last check.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::headroom::Headroom;
use crate::backups;
use crate::error::Error;
use crate::limits;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::Command;
use crate::raft::machine::Machine;
use crate::raft::types::Raft;
use crate::storage::Reserve;

/// Why a member reclaims space, from the weakest reason to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// The log and old files take more than is left beside them.
    Tight,
    /// Writes are refused, or a copy waits for space.
    Short,
    /// Compaction has spent its part of a round.
    Round,
}

/// The free space of a member.
#[derive(Debug)]
pub(crate) struct Room {
    /// In bytes; `None` without a quota.
    pub(in crate::raft) quota: Option<u64>,
    /// The last answer of the engine.
    size: Mutex<Option<KnownSize>>,
    /// Whether the volume is nearly full.
    is_low: AtomicBool,
    /// Number of bytes proposed since the start.
    proposed: AtomicU64,
    /// Maximum of `proposed` until the next check of the volume.
    proposed_most: AtomicU64,
    /// What the last check of the volume has found.
    copies: Mutex<RoomForCopies>,
    /// Whether a restore has waited for space since the last check of the volume.
    is_wanted: AtomicBool,
    pub(in crate::raft) reserve: Reserve,
    /// The part of the reserve that deletes must leave to compaction, in bytes.
    bytes_for_round: AtomicU64,
    /// What the checks of the volume have asked for, and `reclaiming` has not taken yet.
    need: Mutex<Option<Need>>,
    needed: Notify,
    /// Held while space is reclaimed. Has the time before which that makes no further snapshot.
    pub(in crate::raft) reclaiming: tokio::sync::Mutex<Option<Instant>>,
    check_request: Notify,
    checked: Notify,
    /// Held while the alarm for the quota is being raised.
    pub(in crate::raft) raising: tokio::sync::Mutex<()>,
    pub(crate) headroom: Headroom,
    /// Time since which each check has found this standby without room below its quota.
    pub(in crate::raft) full_since: Mutex<Option<Instant>>,
}

/// The sizes of the store and of its history at one time, in bytes.
#[derive(Clone, Copy, Debug)]
struct KnownSize {
    at: Instant,
    store: u64,
    history: u64,
}

/// What restores and the log need to know about the volume, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoomForCopies {
    /// Stored size of the largest content that can be restored beside the present content.
    pub(crate) restorable: u64,
    /// Whether the free space is known, so that the log is cut before it fills the volume.
    pub(crate) is_watched: bool,
    /// `None` if the free space is not known.
    pub(crate) spare: Option<Spare>,
}

/// The space that a restore can take now without making the member refuse writes, in bytes. Unlike
/// [`RoomForCopies::restorable`], it lacks what the member has yet to reclaim.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spare {
    /// [`Room::proposed`] before the check.
    pub(crate) proposed: u64,
    /// Space for the log and the new content together. The content may use the room that is reserved for a copy.
    pub(crate) for_both: u64,
    /// Space for the log, which may not.
    pub(crate) for_log: u64,
    /// Size of a segment of the log, which takes all of its space when it is created.
    pub(crate) segment: u64,
    /// Unused part of the newest segment.
    pub(crate) in_segment: u64,
}

impl Spare {
    /// Returns whether entries of `bytes` fit, after `staged` bytes of the new content. The check may have missed the
    /// last piece of those in the log, and two batches in the engine.
    fn takes(self, bytes: u64, staged: u64) -> bool {
        let entries = bytes + staged.min(limits::RESTORE_PIECE_BYTES as u64);
        let unwritten = staged.min(2 * limits::ENGINE_WRITE_BYTES as u64);
        let log = entries.saturating_sub(self.in_segment).next_multiple_of(self.segment.max(1));
        log + entries + unwritten <= self.for_both && (log == 0 || log + unwritten <= self.for_log)
    }
}

impl Room {
    /// `quota` is in bytes; a negative number means none.
    pub(in crate::raft) fn new(quota: i64, reserve: Reserve) -> Self {
        Self {
            quota: u64::try_from(quota).ok(),
            size: Mutex::new(None),
            is_low: AtomicBool::new(false),
            proposed: AtomicU64::new(0),
            proposed_most: AtomicU64::new(u64::MAX),
            copies: Mutex::new(RoomForCopies { restorable: u64::MAX, ..RoomForCopies::default() }),
            is_wanted: AtomicBool::new(false),
            reserve,
            bytes_for_round: AtomicU64::new(0),
            need: Mutex::default(),
            needed: Notify::new(),
            reclaiming: tokio::sync::Mutex::default(),
            check_request: Notify::new(),
            checked: Notify::new(),
            raising: tokio::sync::Mutex::new(()),
            headroom: Headroom::default(),
            full_since: Mutex::default(),
        }
    }

    /// Returns the size of the store in bytes. `history` is the present size of its history, and `size` asks the engine.
    pub(in crate::raft) fn used(&self, history: u64, size: impl FnOnce() -> u64) -> u64 {
        let mut known = self.size.lock();
        let known = match *known {
            Some(known) if known.at.elapsed() < limits::QUOTA_SIZE_AGE => known,
            _ => *known.insert(KnownSize { store: size(), at: Instant::now(), history }),
        };
        known.store.saturating_add(history.saturating_sub(known.history))
    }

    /// Refuses a content that takes `bytes` stored bytes, if it is too large for this member's volume beside the present content.
    /// The last check may have counted a copy that is being removed.
    pub(in crate::raft) async fn check_restore(&self, bytes: u64) -> Result<(), Error> {
        let bytes = bytes.min(self.quota.unwrap_or(u64::MAX));
        let restorable = || if self.is_low() { 0 } else { self.for_copies().restorable };
        let deadline = Instant::now() + limits::RESTORE_ROOM_PATIENCE;
        while self.is_low() || bytes > restorable() {
            let checked = self.checked.notified();
            if tokio::time::timeout_at(deadline, checked).await.is_err() {
                return Err(Error::Invalid(format!(
                    "the volume of this member has no room for {bytes} bytes of a backup beside the present content, \
                     only for {}: both are on it for a while, and the log",
                    restorable()
                )));
            }
        }
        Ok(())
    }

    /// Waits until the volume can take a piece of `bytes` after `staged` stored bytes of a restore, and still has the
    /// space that other writes need.
    pub(in crate::raft) async fn check_piece(&self, bytes: u64, staged: u64) -> Result<(), Error> {
        let deadline = Instant::now() + limits::RESTORE_RECLAIM_PATIENCE;
        loop {
            let (checked, spare) = (self.checked.notified(), self.for_copies().spare);
            let since_check = spare.map_or(0, |spare| self.proposed().saturating_sub(spare.proposed));
            let takes = |bytes| !self.is_low() && spare.is_none_or(|spare| spare.takes(bytes, staged));
            if takes(since_check + bytes) {
                return Ok(());
            }
            self.is_wanted.fetch_or(!takes(bytes), Ordering::Relaxed);
            if tokio::time::timeout_at(deadline, checked).await.is_err() {
                return Err(Error::Invalid(format!(
                    "the volume of this member has no room for more than {staged} bytes of a backup beside the present \
                     content: both are on it for a while, and the log"
                )));
            }
        }
    }

    /// Returns whether a restore has waited for space since the last call.
    pub(crate) fn take_wanted(&self) -> bool {
        self.is_wanted.swap(false, Ordering::Relaxed)
    }

    /// Refuses a content that is too large for the quota, as [`backups::check_quota`] does.
    pub(in crate::raft) fn check_quota(&self, bytes: u64) -> Result<(), Error> {
        self.quota.map_or(Ok(()), |quota| backups::check_quota(bytes, quota).map_err(Error::Invalid))
    }

    /// Forgets the size of the store, so that the engine is asked again.
    pub(in crate::raft) fn forget_size(&self) {
        *self.size.lock() = None;
    }

    /// Sets whether the volume is nearly full.
    pub(crate) fn set_low(&self, is_low: bool) {
        self.is_low.store(is_low, Ordering::Relaxed);
    }

    /// Notes what a check of the volume has found.
    pub(crate) fn set_for_copies(&self, room: RoomForCopies) {
        *self.copies.lock() = room;
    }

    /// What the last check of the volume has found.
    pub(crate) fn for_copies(&self) -> RoomForCopies {
        *self.copies.lock()
    }

    /// Whether the volume is nearly full.
    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed) || self.reserve.is_drawn()
    }

    /// Whether the last check has left a segment of the log beyond all that the member needs free. A copy of the key index
    /// takes only such space, because it stays.
    pub(in crate::raft) fn has_surplus(&self) -> bool {
        !self.is_low() && self.for_copies().spare.is_none_or(|spare| spare.for_log >= spare.segment)
    }

    /// Asks `reclaiming` to give space back.
    pub(crate) fn ask_to_reclaim(&self, need: Need) {
        *self.need.lock() = Some(need);
        self.needed.notify_one();
    }

    /// Waits for [`Room::ask_to_reclaim`].
    pub(in crate::raft) async fn needed(&self) {
        self.needed.notified().await;
    }

    /// Returns what was asked for since the last call.
    pub(in crate::raft) fn take_need(&self) -> Option<Need> {
        self.need.lock().take()
    }

    /// Returns the bytes that one round of reclaiming takes at most.
    pub(in crate::raft) fn bytes_for_round(&self) -> u64 {
        self.bytes_for_round.load(Ordering::Relaxed)
    }

    pub(in crate::raft) fn set_bytes_for_round(&self, bytes: u64) {
        self.bytes_for_round.store(bytes, Ordering::Relaxed);
    }

    /// Whether writes have left of the reserve no more than a round needs.
    pub(in crate::raft) fn is_reserve_spent(&self) -> bool {
        self.reserve.is_drawn() && self.reserve.length() < self.bytes_for_round()
    }

    /// Counts bytes that are about to be proposed. If they may need more than was free at the last check of
    /// the volume, waits for the next check, which can be late on a slow machine.
    pub(in crate::raft) async fn propose(&self, bytes: u64) {
        self.proposed.fetch_add(bytes, Ordering::Relaxed);
        loop {
            let checked = self.checked.notified();
            if self.proposed.load(Ordering::Relaxed) <= self.proposed_most.load(Ordering::Acquire) {
                return;
            }
            self.request_check();
            checked.await;
        }
    }

    /// Asks for a check of the volume at once.
    pub(in crate::raft) fn request_check(&self) {
        self.check_request.notify_one();
    }

    /// Waits until [`Room::propose`] needs a check of the volume at once.
    pub(crate) async fn check_requested(&self) {
        self.check_request.notified().await;
    }

    /// Number of bytes proposed since the start. Read it before a check of the volume.
    pub(crate) fn proposed(&self) -> u64 {
        self.proposed.load(Ordering::Relaxed)
    }

    /// Notes a check of the volume. [`Room::proposed`] may reach `proposed_most` before the next check.
    pub(crate) fn note_check(&self, proposed_most: u64) {
        self.proposed_most.store(proposed_most, Ordering::Release);
        self.checked.notify_waiters();
    }

    /// Whether the leader refuses requests that make the store grow before it proposes them. All members
    /// would refuse them on apply, but then they would already take space in the logs.
    pub(in crate::raft) fn is_full(&self, machine: &Machine, raft: &Raft) -> bool {
        // Until this member has applied an entry of the current term, the alarm in its state may have been
        // disarmed already.
        let is_recent = || {
            let term = raft.metrics().borrow_watched().current_term;
            machine.applied().is_some_and(|applied| applied.leader_id.term == term)
        };
        // A standby takes portions in spite of the alarm.
        self.is_low() || (machine.is_full() && !machine.follows() && is_recent())
    }
}

/// The effect of a request on free space. When space gets scarce, many requests may be waiting, and must not
/// fill the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Growth {
    /// The store grows. A waiting request is refused when space gets scarce.
    Grows,
    /// The store does not grow; the request may even free space.
    Stays,
    /// The request raises or disarms an alarm, and goes before all others.
    Alarm,
}

impl Growth {
    /// The effect of a command.
    pub(crate) fn of(command: &Command) -> Self {
        if matches!(command, Command::Cluster(ClusterCommand::Alarm(_))) {
            Self::Alarm
        } else if command.cost() > 0 {
            Self::Grows
        } else {
            Self::Stays
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use super::*;
    use crate::env::simulated_files::SimulatedFiles;

    fn with_quota(quota: i64) -> Room {
        Room::new(quota, Reserve::new(std::sync::Arc::new(SimulatedFiles::new(0)), "/".as_ref()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_restore_is_not_refused_for_a_copy_that_is_being_removed() {
        let room = with_quota(-1);
        room.set_for_copies(RoomForCopies { restorable: 9, ..RoomForCopies::default() });
        let mut asked = pin!(room.check_restore(10));
        assert!(futures::poll!(&mut asked).is_pending());
        room.set_for_copies(RoomForCopies { restorable: 10, ..RoomForCopies::default() });
        room.note_check(u64::MAX);
        assert_eq!(asked.await, Ok(()));
        assert!(room.check_restore(11).await.is_err_and(|error| error.to_string().contains("only for 10")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_piece_waits_for_the_space_of_the_segment_that_it_begins() {
        let room = with_quota(-1);
        let find = |for_both, for_log| {
            let spare =
                Spare { proposed: room.proposed(), for_both, for_log, segment: 1_000, in_segment: 100 };
            room.set_for_copies(RoomForCopies { spare: Some(spare), ..RoomForCopies::default() });
            room.note_check(u64::MAX);
        };
        find(100, 0);
        assert_eq!((room.check_piece(100, 0).await, room.take_wanted()), (Ok(()), false));
        let mut asked = pin!(room.check_piece(101, 0));
        for (for_both, for_log) in [(1_100, 1_000), (1_101, 999)] {
            find(for_both, for_log);
            assert!(futures::poll!(&mut asked).is_pending() && room.take_wanted());
        }
        find(1_101, 1_000);
        assert_eq!(asked.await, Ok(()));
        room.propose(1).await;
        assert!(
            room.check_piece(101, 0).await.is_err_and(|error| error.to_string().contains("has no room for"))
        );
        assert!(!room.take_wanted(), "only the check was missing");
    }

    #[tokio::test(start_paused = true)]
    async fn the_growth_of_the_history_counts_until_the_size_is_asked_for_again() {
        let room = with_quota(1_000);
        assert_eq!(room.used(100, || 300), 300);
        assert_eq!(room.used(700, || 0), 900, "also what other members have admitted");
        assert_eq!(room.used(50, || 0), 300, "a compaction makes no file smaller at once");
        tokio::time::advance(limits::QUOTA_SIZE_AGE).await;
        assert_eq!(room.used(700, || 800), 800);
        room.forget_size();
        assert_eq!(room.used(700, || 750), 750);
    }

    #[tokio::test(start_paused = true)]
    async fn more_than_was_free_waits_for_the_next_look() {
        let room = with_quota(-1);
        room.propose(1_000).await;
        room.note_check(room.proposed() + 100);
        room.propose(100).await;
        let (wait, mut more) = (Duration::from_secs(1), pin!(room.propose(50)));
        assert!(tokio::time::timeout(wait, &mut more).await.is_err());
        tokio::time::timeout(wait, room.check_requested()).await.unwrap();
        // One that had begun before.
        room.note_check(1_100);
        assert!(tokio::time::timeout(wait, &mut more).await.is_err());
        tokio::time::timeout(wait, room.check_requested()).await.unwrap();
        room.note_check(room.proposed());
        more.await;
    }

    #[test]
    fn without_a_quota_everything_fits() {
        assert_eq!(with_quota(-1).check_quota(u64::MAX), Ok(()));
        assert!(with_quota(0).check_quota(1).is_err());
    }
}
