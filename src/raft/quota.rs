//! [`QuotaKeeper`]: the check of the quota and the alarms before a write is proposed. With
//! `--compact-near-quota`, a write that does not fit waits for `duties::quota` instead.
//!
//! A member takes a read index before it refuses a write because of an alarm, so a disarmed alarm refuses nothing. This
//! part only answers that the store is full, and `Writes` raises the alarm, which avoids a circle between them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::core::Core;
use super::machine::quota_alarm;
use super::reads::Reads;
use super::space::free_space::FreeSpace;
use super::space::headroom::Reservation;
use super::space::room::Room;
use super::store::DiskUse;
use crate::error::Error;
use crate::limits;
use crate::metrics::running::{self, Stage};
use crate::mvcc::alarm::Alarm;
use crate::mvcc::command::{Command, Refusal};
use crate::mvcc::restore::RestoreCommand;
use crate::status::{Quota, QuotaUse};

/// Time for which a delete waits for a round of reclaiming to refill the reserve. It is shorter than etcdctl's time-out.
const RESERVE_PATIENCE: Duration = Duration::from_secs(3);
/// Room below its quota without which a standby counts as full, in bytes: the cost of a small write.
const STANDBY_LEAST_ROOM_BYTES: u64 = 1 << 10;

/// Whether a write fits below the quota.
pub(super) enum Fit<'a> {
    /// The caller keeps the reservation until the write has its answer.
    Fits(Option<Reservation<'a>>),
    /// The caller raises the alarm, which is a write itself.
    Full,
}

/// The quota of a member, and the writes that wait for room.
pub(crate) struct QuotaKeeper {
    core: Arc<Core>,
    reads: Arc<Reads>,
    free_space: Arc<FreeSpace>,
    room: Room,
}

impl QuotaKeeper {
    /// `quota` is in bytes; a negative number means none.
    pub(super) fn new(
        core: &Arc<Core>,
        reads: &Arc<Reads>,
        free_space: &Arc<FreeSpace>,
        quota: i64,
    ) -> Arc<Self> {
        Arc::new(Self {
            core: core.clone(),
            reads: reads.clone(),
            free_space: free_space.clone(),
            room: Room::new(quota),
        })
    }

    /// The room below the quota.
    pub(crate) fn room(&self) -> &Room {
        &self.room
    }

    /// Refuses a command that an alarm forbids, or for which this member has no room. A command that passes
    /// may still be refused when it is applied.
    pub(super) async fn check_room(&self, command: &Command) -> Result<Fit<'_>, Error> {
        if self.core.machine().refuses(command).is_some() {
            // This member may lag and not know yet that the alarm was disarmed. A read index shows that, and
            // writes nothing to the log, whose volume may be full.
            self.reads.barrier().await?;
            if let Some(refusal) = self.core.machine().refuses(command) {
                return Err(refusal.into());
            }
        }
        let cost = command.cost();
        let room = &self.room;
        if cost == 0 {
            if matches!(command, Command::DeleteRange(_) | Command::Txn(_)) && self.holds_deletes() {
                // Boxed, as are the waits below, because they would enlarge the future of every write.
                Box::pin(self.wait_for_reserve()).await?;
            }
            return Ok(Fit::Fits(None));
        }
        let is_portion = matches!(command, Command::Restore(RestoreCommand::Portion(_)));
        if is_portion || room.headroom.is_enabled() && self.core.machine().follows() {
            return self.check_room_of_standby().map(|()| Fit::Fits(None));
        }
        if self.awaits_memory() {
            Box::pin(self.wait_for_memory()).await;
        }
        if room.headroom.is_enabled() {
            let reserved = match room.headroom.reserve(cost, self.core.machine().figures().history_bytes) {
                None => Box::pin(self.wait_for_room(command, cost)).await?,
                reserved => reserved,
            };
            if reserved.is_some() {
                return Ok(Fit::Fits(reserved));
            }
        }
        let Some(quota) = room.quota else { return Ok(Fit::Fits(None)) };
        let reserved = match room.headroom.reserve_within(quota, cost, self.used_bytes()) {
            None => Box::pin(self.wait_for_other_writes(quota, cost)).await?,
            reserved => reserved,
        };
        Ok(if reserved.is_some() { Fit::Fits(reserved) } else { Fit::Full })
    }

    /// Without the alarm, the other voters have room, and this member's shortage is not its clients' concern.
    fn holds_deletes(&self) -> bool {
        self.core.machine().is_full() && self.free_space.is_reserve_spent()
    }

    /// Holds a delete while the reserve has only what compaction needs, because a deletion takes space until it is
    /// compacted. Refuses it if the reserve does not recover, and there is history to compact.
    async fn wait_for_reserve(&self) -> Result<(), Error> {
        let deadline = Instant::now() + RESERVE_PATIENCE;
        while self.holds_deletes() {
            if Instant::now() >= deadline {
                let figures = self.core.machine().figures();
                let is_compacted = figures.compacted >= figures.revision && !figures.is_compacting();
                return if is_compacted { Ok(()) } else { Err(Refusal::NoSpace.into()) };
            }
            // The reserve is refilled at this interval.
            tokio::time::sleep(limits::DISK_LOOK_INTERVAL_NEAR).await;
        }
        Ok(())
    }

    /// Refuses changes of a followed store while this one is larger than a source with the same quota can be. Raises no
    /// alarm, because only a compaction of the source makes room.
    fn check_room_of_standby(&self) -> Result<(), Error> {
        let figures = self.core.machine().figures();
        match self.room.check_quota(figures.history_bytes) {
            Ok(()) => Ok(()),
            Err(_) if figures.is_compacting() => Err(Error::TooManyRequests),
            Err(_) => Err(Refusal::NoSpace.into()),
        }
    }

    /// Returns the quota and its use, for the status.
    pub(crate) fn quota_status(&self) -> Option<Quota> {
        let room = &self.room;
        Some(Quota {
            quota_bytes: room.quota?,
            used_bytes: self.used_bytes(),
            compacts: room.headroom.is_enabled(),
        })
    }

    /// Returns the use of the quota if the cluster follows, and this member would have no room for a write as a primary.
    pub(crate) fn standby_excess(&self) -> Option<QuotaUse> {
        let (machine, room) = (self.core.machine(), &self.room);
        let quota_bytes = room.quota.filter(|_| machine.follows())?;
        let used_bytes =
            if room.headroom.is_enabled() { machine.figures().history_bytes } else { self.used_bytes() };
        let seconds = room.full_since.lock().map_or(0, |since| since.elapsed().as_secs());
        (quota_bytes.saturating_sub(used_bytes) < STANDBY_LEAST_ROOM_BYTES).then_some(QuotaUse {
            used_bytes,
            quota_bytes,
            seconds,
        })
    }

    /// Notes whether the standby is full at present. Call it periodically.
    pub(crate) fn note_standby_excess(&self) {
        let (excess, mut since) = (self.standby_excess(), self.room.full_since.lock());
        *since = excess.map(|_| since.unwrap_or_else(Instant::now));
    }

    /// Whether writes may soon be refused or wait: the store has three quarters of its quota, the volume has no room to
    /// restore it, or `duties::memory` is freeing memory.
    pub(super) fn is_short_of_room(&self) -> bool {
        let room = &self.room;
        room.quota.is_some_and(|quota| self.used_bytes() >= quota - quota / 4)
            || self.free_space.is_short()
            || self.free_space.plan().restorable < self.core.machine().figures().stored_bytes
            || room.headroom.index_limit().is_some()
    }

    fn awaits_memory(&self) -> bool {
        self.room
            .headroom
            .index_limit()
            .is_some_and(|limit| self.core.machine().figures().index_bytes > limit)
    }

    /// Gives compaction time to free memory. It runs only between writes, so a fast writer would outrun it.
    async fn wait_for_memory(&self) {
        let (_waiting, deadline) = (running::enter(Stage::Queue), Instant::now() + limits::MEMORY_WAIT);
        while self.awaits_memory() && Instant::now() < deadline {
            // Polls, so that no step of compaction has to signal the size of the index.
            tokio::time::sleep(limits::QUOTA_CHECK_PAUSE).await;
        }
    }

    /// Returns the size of the store, as the quota counts it without `--compact-near-quota`.
    fn used_bytes(&self) -> u64 {
        let machine = self.core.machine();
        self.room.used(machine.figures().history_bytes, || machine.counted_size())
    }

    /// Waits while only the reservations of other writes keep a write from fitting. They are estimates, which must not
    /// raise the alarm. Returns `None` if the store itself has no room for the write.
    async fn wait_for_other_writes(&self, quota: u64, cost: u64) -> Result<Option<Reservation<'_>>, Error> {
        let headroom = &self.room.headroom;
        let _waiting = running::enter(Stage::Queue);
        let wait = async {
            let _first = headroom.first.lock().await;
            loop {
                // An entry that was being applied when the engine was asked may count twice.
                self.room.forget_size();
                let used = self.used_bytes();
                let reserved = headroom.reserve_within(quota, cost, used);
                if reserved.is_some() || used.saturating_add(cost) >= quota {
                    return reserved;
                }
                // Only the first waiting write polls, so that no write has to signal the end of its reservation.
                tokio::time::sleep(limits::QUOTA_CHECK_PAUSE).await;
            }
        };
        let wait = tokio::time::timeout(limits::QUOTA_WAIT, wait);
        let waited = self.core.stopping().run_until_cancelled(wait).await.ok_or(Error::Stopped)?;
        waited.map_err(|_| Error::TooManyRequests)
    }

    /// Waits until a write fits. Returns `None` if this member may not make room for it.
    async fn wait_for_room(&self, command: &Command, cost: u64) -> Result<Option<Reservation<'_>>, Error> {
        let (machine, headroom) = (self.core.machine(), &self.room.headroom);
        // This member may not have applied the deletes that have made room.
        self.reads.barrier().await?;
        let since = machine.figures().revision;
        let _waiting = running::enter(Stage::Queue);
        let wait = async {
            let _first = headroom.first.lock().await;
            loop {
                if let Some(refusal) = machine.refuses(command) {
                    return Err(Error::from(refusal));
                }
                let reserved = headroom.reserve(cost, machine.figures().history_bytes);
                if reserved.is_some() || !machine.may_make_room() {
                    return Ok(reserved);
                }
                if headroom.is_too_large(cost, since) {
                    return Err(Refusal::NoSpace.into());
                }
                headroom.request(cost);
                tokio::time::sleep(limits::QUOTA_CHECK_PAUSE).await;
            }
        };
        let wait = tokio::time::timeout(limits::QUOTA_WAIT, wait);
        let waited = self.core.stopping().run_until_cancelled(wait).await.ok_or(Error::Stopped)?;
        waited.map_err(|_| Error::TooManyRequests)?
    }

    /// See `Gate::room_without_history`.
    pub(super) async fn surveyed_room(&self, survey: Option<Duration>) -> u64 {
        let (machine, headroom) = (self.core.machine(), &self.room.headroom);
        let (since, deadline) = (machine.figures().revision, Instant::now() + survey.unwrap_or_default());
        loop {
            let figures = machine.figures();
            let found = headroom.capacity.lock().filter(|found| found.compacted == figures.compacted);
            if found.is_some_and(|found| found.revision >= since) || Instant::now() >= deadline {
                return found.map_or(0, |found| found.bytes.saturating_sub(figures.history_bytes));
            }
            headroom.capacity_wanted.notify_one();
            // Asks again, because a compaction makes a survey void.
            tokio::time::sleep(limits::QUOTA_CHECK_PAUSE).await;
        }
    }

    /// Returns the alarms that members have raised for their quotas, and that may be disarmed when there is room.
    pub(crate) fn quota_alarms(&self) -> Vec<Alarm> {
        let machine = self.core.machine();
        if !machine.is_full() {
            return Vec::new();
        }
        let mut members = machine.removed();
        members.extend(machine.applied_membership().membership().nodes().map(|(id, _)| *id));
        let alarms = &machine.cluster().alarms;
        quota_alarm::of_quota(&alarms.list(), &alarms.full_volumes(), &members)
    }

    /// The disk space that this member uses.
    pub(crate) fn disk_use(&self) -> DiskUse {
        let (engine, figures) = (self.core.machine().engine(), self.core.machine().figures());
        DiskUse {
            state: self.core.machine().file_bytes().max(figures.history_bytes),
            // Clients compare it with the quota, which counts only the records with `--compact-near-quota`.
            state_in_use: if self.room.headroom.is_enabled() {
                figures.history_bytes
            } else {
                engine.occupied(figures.history_bytes)
            },
            keys: figures.keys as u64,
            log: self.core.log().bytes(),
            snapshots: self.core.snapshots().bytes(),
        }
    }
}
