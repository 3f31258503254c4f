//! The check of the quota and the alarms before a write is proposed, and the alarm NOSPACE when the quota is reached. With
//! `--compact-near-quota`, a write that does not fit waits for `duties::quota` instead.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;
use crate::limits;
use crate::metrics::running::{self, Stage};
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Outcome, Refusal, Request};
use crate::mvcc::restore::RestoreCommand;
use crate::raft::handle::Consensus;
use crate::raft::machine::quota_alarm;
use crate::raft::space::headroom::Reservation;
use crate::status::{Quota, QuotaUse};
use crate::supervisor::Task;

impl Consensus {
    /// Refuses a command that an alarm forbids, or for which this member has no room. A command that passes
    /// may still be refused when it is applied. The caller keeps the result until the command has its answer.
    pub(in crate::raft) async fn check_room(
        &self,
        command: &Command,
    ) -> Result<Option<Reservation<'_>>, Error> {
        if let Command::Cluster(ClusterCommand::Alarm(alarm)) = command {
            // Boxed, as is the wait below, because they would enlarge the future of every write.
            Box::pin(self.guard_alarm(*alarm)).await?;
        }
        if self.inner.machine.refuses(command).is_some() {
            // This member may lag and not know yet that the alarm was disarmed. A read index shows that, and
            // writes nothing to the log, whose volume may be full.
            self.barrier().await?;
            if let Some(refusal) = self.inner.machine.refuses(command) {
                return Err(refusal.into());
            }
        }
        let cost = command.cost();
        let room = &self.inner.room;
        if cost == 0 {
            if matches!(command, Command::DeleteRange(_) | Command::Txn(_)) && self.holds_deletes() {
                Box::pin(self.wait_for_reserve()).await?;
            }
            return Ok(None);
        }
        let is_portion = matches!(command, Command::Restore(RestoreCommand::Portion(_)));
        if is_portion || room.headroom.is_enabled() && self.inner.machine.follows() {
            return self.check_room_of_standby().map(|()| None);
        }
        if self.awaits_memory() {
            Box::pin(self.wait_for_memory()).await;
        }
        if room.headroom.is_enabled() {
            let reserved = match room.headroom.reserve(cost, self.inner.machine.figures().history_bytes) {
                None => Box::pin(self.wait_for_room(command, cost)).await?,
                reserved => reserved,
            };
            if reserved.is_some() {
                return Ok(reserved);
            }
        }
        let Some(quota) = room.quota else { return Ok(None) };
        let reserved = match room.headroom.reserve_within(quota, cost, self.used_bytes()) {
            None => Box::pin(self.wait_for_other_writes(quota, cost)).await?,
            reserved => reserved,
        };
        if reserved.is_none() {
            self.raise_for_quota().await;
            return Err(Refusal::NoSpace.into());
        }
        Ok(reserved)
    }

    /// Without the alarm, the other voters have room, and this member's shortage is not its clients' concern.
    fn holds_deletes(&self) -> bool {
        self.inner.machine.is_full() && self.free_space().is_reserve_spent()
    }

    /// Holds a delete while the reserve has only what compaction needs, because a deletion takes space until it is
    /// compacted. Refuses it if the reserve does not recover, and there is history to compact.
    async fn wait_for_reserve(&self) -> Result<(), Error> {
        let deadline = Instant::now() + limits::RESERVE_PATIENCE;
        while self.holds_deletes() {
            if Instant::now() >= deadline {
                let figures = self.inner.machine.figures();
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
        let figures = self.inner.machine.figures();
        match self.inner.room.check_quota(figures.history_bytes) {
            Ok(()) => Ok(()),
            Err(_) if figures.is_compacting() => Err(Error::TooManyRequests),
            Err(_) => Err(Refusal::NoSpace.into()),
        }
    }

    /// Returns the quota and its use, for the status.
    pub(crate) fn quota_status(&self) -> Option<Quota> {
        let room = &self.inner.room;
        Some(Quota {
            quota_bytes: room.quota?,
            used_bytes: self.used_bytes(),
            compacts: room.headroom.is_enabled(),
        })
    }

    /// Returns the use of the quota if the cluster follows, and this member would have no room for a write as a primary.
    pub(crate) fn standby_excess(&self) -> Option<QuotaUse> {
        let (machine, room) = (&self.inner.machine, &self.inner.room);
        let quota_bytes = room.quota.filter(|_| machine.follows())?;
        let used_bytes =
            if room.headroom.is_enabled() { machine.figures().history_bytes } else { self.used_bytes() };
        let seconds = room.full_since.lock().map_or(0, |since| since.elapsed().as_secs());
        (quota_bytes.saturating_sub(used_bytes) < limits::STANDBY_LEAST_ROOM_BYTES).then_some(QuotaUse {
            used_bytes,
            quota_bytes,
            seconds,
        })
    }

    /// Notes whether the standby is full at present. Call it periodically.
    pub(crate) fn note_standby_excess(&self) {
        let (excess, mut since) = (self.standby_excess(), self.inner.room.full_since.lock());
        *since = excess.map(|_| since.unwrap_or_else(Instant::now));
    }

    /// Whether writes may soon be refused or wait: the store has three quarters of its quota, the volume has no room to
    /// restore it, or `duties::memory` is freeing memory.
    pub(in crate::raft) fn is_short_of_room(&self) -> bool {
        let room = &self.inner.room;
        room.quota.is_some_and(|quota| self.used_bytes() >= quota - quota / 4)
            || self.free_space().is_short()
            || self.free_space().plan().restorable < self.inner.machine.figures().stored_bytes
            || room.headroom.index_limit().is_some()
    }

    fn awaits_memory(&self) -> bool {
        self.inner
            .room
            .headroom
            .index_limit()
            .is_some_and(|limit| self.inner.machine.figures().index_bytes > limit)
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
        let machine = &self.inner.machine;
        self.inner.room.used(machine.figures().history_bytes, || machine.counted_size())
    }

    /// Waits while only the reservations of other writes keep a write from fitting. They are estimates, which must not
    /// raise the alarm. Returns `None` if the store itself has no room for the write.
    async fn wait_for_other_writes(&self, quota: u64, cost: u64) -> Result<Option<Reservation<'_>>, Error> {
        let headroom = &self.inner.room.headroom;
        let _waiting = running::enter(Stage::Queue);
        let wait = async {
            let _first = headroom.first.lock().await;
            loop {
                // An entry that was being applied when the engine was asked may count twice.
                self.inner.room.forget_size();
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
        let waited = self.inner.cancel.run_until_cancelled(wait).await.ok_or(Error::Stopped)?;
        waited.map_err(|_| Error::TooManyRequests)
    }

    /// Waits until a write fits. Returns `None` if this member may not make room for it.
    async fn wait_for_room(&self, command: &Command, cost: u64) -> Result<Option<Reservation<'_>>, Error> {
        let (machine, headroom) = (&self.inner.machine, &self.inner.room.headroom);
        // This member may not have applied the deletes that have made room.
        self.barrier().await?;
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
        let waited = self.inner.cancel.run_until_cancelled(wait).await.ok_or(Error::Stopped)?;
        waited.map_err(|_| Error::TooManyRequests)?
    }

    /// See `Gate::room_without_history`.
    pub(in crate::raft) async fn surveyed_room(&self, survey: Option<Duration>) -> u64 {
        let (machine, headroom) = (&self.inner.machine, &self.inner.room.headroom);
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

    /// Raises or disarms the guard of a client's alarm, before the alarm itself ([`quota_alarm`]).
    async fn guard_alarm(&self, command: AlarmCommand) -> Result<(), Error> {
        let Some(guard) = quota_alarm::guard_of(command.alarm) else { return Ok(()) };
        let is_left = !command.raised && self.inner.machine.cluster().alarms.list().contains(&guard);
        if self.inner.room.headroom.is_enabled() || is_left {
            self.set_alarm(AlarmCommand { alarm: guard, ..command }).await?;
        }
        Ok(())
    }

    /// Returns the alarms that members have raised for their quotas, and that may be disarmed when there is room.
    pub(crate) fn quota_alarms(&self) -> Vec<Alarm> {
        let machine = &self.inner.machine;
        if !machine.is_full() {
            return Vec::new();
        }
        let mut members = machine.removed();
        members.extend(machine.applied_membership().membership().nodes().map(|(id, _)| *id));
        let alarms = &machine.cluster().alarms;
        quota_alarm::of_quota(&alarms.list(), &alarms.full_volumes(), &members)
    }

    /// Raises the alarm NOSPACE. Returns at once if another caller is doing it.
    pub(crate) async fn raise_for_quota(&self) {
        let Ok(_raising) = self.inner.room.raising.try_lock() else { return };
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: self.inner.mine.node };
        let until = if self.inner.room.headroom.is_enabled() {
            "keys are deleted or the quota is raised"
        } else {
            "a client disarms it; with --compact-near-quota, history would not fill the store"
        };
        let text = format!("the store has reached its quota; the alarm NOSPACE is raised until {until}");
        tracing::warn!("{text}");
        let command = AlarmCommand { alarm, cause: Cause::Held, raised: true };
        let was_full = self.inner.machine.is_full();
        match self.set_alarm(command).await {
            Ok(_) if was_full => {}
            Ok(_) => self.tell_no_space(text),
            Err(error) => tracing::debug!(%error, "the alarm was not raised; the next write raises it"),
        }
    }

    /// Logs an event about a new NOSPACE alarm, and names the largest prefixes in it.
    pub(crate) fn tell_no_space(&self, text: String) {
        let consensus = self.clone();
        self.spawn(Task::Job, async move {
            let largest = consensus.machine().largest_prefixes().await;
            if !largest.is_empty() {
                tracing::warn!("the alarm NOSPACE is raised{largest}");
            }
            drop(consensus.tell(&(text + &largest)));
        });
    }

    /// Raises or disarms an alarm. Returns it, unless there was none to disarm.
    pub(crate) async fn set_alarm(&self, command: AlarmCommand) -> Result<Vec<Alarm>, Error> {
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        let request = Request::anonymous(Command::Cluster(ClusterCommand::Alarm(command)));
        match self.propose_until(request, deadline).await?.reply?.outcome {
            Outcome::Alarms(alarms) => Ok(alarms),
            _ => Err(Error::OutcomeUnknown(
                "the leader answered a change of an alarm with another result".into(),
            )),
        }
    }
}
