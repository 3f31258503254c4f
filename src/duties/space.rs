//! Monitoring of this member's volume. Writes that grow the store are refused long before
//! the member needs its reserve file, which counts as free space here: first by this member, then by all members through a NOSPACE alarm.
//! Deletes and compaction remain possible.
//!
//! The reserved space is enough for the next segments of the log, and for one copy of the store as it is stored: a peer's
//! snapshot, a defragmentation or a restore. The log and old snapshots may use the room of that copy until it gets
//! scarce; then `raft::reclaiming` gives it back. The member disarms the alarm once there is space again.
//!
//! A restore yields to other writes: a member whose volume it exhausts abandons it. Until its space is back, writes may use
//! all but half of the floor.
//!
//! If the member that raised the alarm is unreachable for long, the leader disarms the alarm. New writes do
//! not reach that volume meanwhile, and the other members would otherwise refuse writes until an operator
//! gives the pod a larger disk. A member that returns checks its volume as soon as it takes part again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::env::files::Space;
use crate::env::{Files, Tasks, run_blocking};
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::raft::{Consensus, Need, RoomForCopies, Spare};
use crate::supervisor::Task;

/// Volume of a member's data.
#[derive(Clone)]
pub(crate) struct Volume {
    /// File system.
    pub(crate) files: Arc<dyn Files>,
    /// Executor for file system calls, which may block.
    pub(crate) tasks: Arc<dyn Tasks>,
    /// A directory on the volume.
    pub(crate) directory: PathBuf,
}

/// Returns the number of bytes that must stay free for the log. `reserve` is
/// [`crate::config::Maintenance::disk_reserve_bytes`], and `segment` the size of one log file.
fn floor(total: u64, reserve: u64, segment: u64) -> u64 {
    reserve.min(total / 8).saturating_add(segment.saturating_mul(2))
}

/// What a member has on its volume, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// Size of one copy of the store, with its values as they are stored.
    store: u64,
    /// Copies that are being made. The room for one is reserved for them.
    copying: u64,
    /// What a new snapshot frees in the log.
    long_log: u64,
    /// What a new snapshot frees in the old one, and what the member can take back from readers.
    unshared: u64,
}

impl Usage {
    fn reclaimable(self) -> u64 {
        self.long_log.saturating_add(self.unshared)
    }

    /// Returns the part of the room for one copy that no copy takes yet.
    fn room_for_copy(self) -> u64 {
        self.store.saturating_sub(self.copying)
    }

    /// Returns the number of bytes that must be free, or else the store must not grow.
    fn needed(self, floor: u64) -> u64 {
        floor.saturating_add(self.room_for_copy().saturating_sub(self.reclaimable()))
    }

    /// Returns whether the member should reclaim space: more can be reclaimed than is free beside the copy's room.
    fn is_tight(self, free: u64, floor: u64) -> bool {
        free < floor.saturating_add(self.room_for_copy()).saturating_add(self.reclaimable())
    }

    /// Returns whether the log must yield even if a peer needs it: it takes the copy's room, or comes near the floor.
    fn is_scarce(self, free: u64, floor: u64) -> bool {
        free < floor.saturating_add(self.room_for_copy().max(floor))
    }

    /// Returns whether the volume lacks room even after the member has reclaimed all that it can.
    fn is_exhausted(self, free: u64, floor: u64) -> bool {
        free.saturating_add(self.reclaimable()) < floor.saturating_add(self.room_for_copy())
    }

    /// Returns the stored size of the largest content that can be restored. Each byte goes to the log and to the state.
    fn restorable(self, free: u64, floor: u64) -> u64 {
        free.saturating_add(self.reclaimable()).saturating_sub(floor) / 2
    }
}

/// Returns the free space below which space is low. `low` is the previous result. Space that was low must exceed the need
/// by an eighth. Otherwise a store at the limit would switch back and forth with each compaction.
fn enough(needed: u64, low: bool) -> u64 {
    if low { needed.saturating_add(needed / 8) } else { needed }
}

/// Returns the number of bytes that may be proposed until the next check. Each byte is written twice, to the
/// log and to the state.
fn bytes_until_check(free: u64, needed: u64) -> u64 {
    free.saturating_sub(needed) / 2
}

/// Returns the time until the next check.
fn check_interval(free: u64, needed: u64) -> Duration {
    if free < needed.saturating_add(limits::DISK_NEAR_BYTES) {
        limits::DISK_LOOK_INTERVAL_NEAR
    } else {
        limits::DISK_LOOK_INTERVAL
    }
}

/// Members that have raised the alarm and are unreachable, each with the time since when.
#[derive(Debug, Default)]
struct Unreachable(BTreeMap<NodeId, Instant>);

impl Unreachable {
    /// Returns the members whose alarm the leader must disarm. `raised` are the members with an alarm.
    /// `answering` are the reachable members; `None` if this member does not lead.
    fn overdue(
        &mut self,
        raised: &[NodeId],
        answering: Option<&BTreeSet<NodeId>>,
        now: Instant,
    ) -> Vec<NodeId> {
        let unreachable =
            raised.iter().filter(|member| answering.is_some_and(|answering| !answering.contains(member)));
        self.0 = unreachable.map(|member| (*member, self.0.get(member).copied().unwrap_or(now))).collect();
        let long =
            self.0.iter().filter(|(_, since)| now.duration_since(**since) >= limits::DISK_ALARM_OF_SILENT);
        long.map(|(member, _)| *member).collect()
    }
}

/// Monitors the volume until consensus ends.
pub(super) async fn monitor(consensus: Consensus, reserve: u64, segment: u64) {
    let looking = consensus.clone();
    let mut monitor = Monitor {
        consensus,
        reserve,
        segment,
        low: false,
        short_since: None,
        last_restore: None,
        exhausted: None,
        unreachable: Unreachable::default(),
    };
    loop {
        let pause = monitor.check().await;
        // Replicated changes may take long, and the next check of this member's volume must not wait for
        // them.
        let afterwards = async {
            monitor.set_alarm().await;
            monitor.disarm_unreachable().await;
            tokio::time::sleep(pause).await;
        };
        tokio::select! {
            () = afterwards => {}
            () = looking.room().check_requested() => {}
        }
    }
}

struct Monitor {
    consensus: Consensus,
    reserve: u64,
    segment: u64,
    low: bool,
    /// Time since which each check has found less than the needed space.
    short_since: Option<Instant>,
    /// Time of the last check at which a restore took space.
    last_restore: Option<Instant>,
    /// The open restore that has exhausted the volume, and the number of successive checks at which it has.
    exhausted: Option<(u64, u64)>,
    unreachable: Unreachable,
}

impl Monitor {
    async fn check(&mut self) -> Duration {
        let proposed = self.consensus.room().proposed();
        let in_segment = self.segment.saturating_sub(self.consensus.log().newest_segment_bytes());
        let (space, usage) = match self.measure_steadily().await {
            Ok(measured) => measured,
            Err(error) => {
                // The state stays as it was, and no write waits for a check, because it is unknown whether
                // there is space.
                let room = self.consensus.room();
                room.set_for_copies(RoomForCopies { spare: None, ..room.for_copies() });
                room.note_check(u64::MAX);
                tracing::warn!(%error, "the free space of the volume could not be read");
                self.consensus.duty(Task::Space).failed(&error);
                return limits::DISK_LOOK_TIMEOUT;
            }
        };
        let floor = floor(space.total, self.reserve, self.segment);
        let needed = usage.needed(floor);
        // A restore never takes from the reserve file.
        let reserve = self.consensus.reserve().clone();
        let beyond_restore = floor.max(reserve.length() + 2 * self.segment);
        self.end_oversized_restore(usage.is_exhausted(space.free, beyond_restore));
        // Half of the floor has room for a segment.
        let least = if self.lends_to_writes() { floor / 2 } else { needed };
        let low = space.free < enough(least, self.low) || reserve.is_drawn();
        // 0 stands for a volume whose free space is not known.
        let gauge =
            |bytes: u64| if space.free == u64::MAX { 0 } else { i64::try_from(bytes).unwrap_or(i64::MAX) };
        self.consensus.metrics().disk_free_bytes.set(gauge(space.free));
        self.consensus.metrics().disk_needed_bytes.set(gauge(if low { enough(needed, true) } else { least }));
        if low != self.low {
            if low {
                tracing::warn!(
                    free = space.free,
                    needed,
                    "the volume is nearly full; writes that grow the store are refused until there is space"
                );
            } else {
                tracing::info!(free = space.free, needed, "the volume has enough free space again");
            }
            self.low = low;
        }
        let room = self.consensus.room();
        let [for_both, for_log] =
            [beyond_restore, beyond_restore.max(needed)].map(|kept| space.free.saturating_sub(kept));
        room.set_low(low);
        room.set_for_copies(RoomForCopies {
            restorable: usage
                .restorable(space.free, floor)
                .min(space.free.saturating_add(usage.reclaimable()).saturating_sub(beyond_restore)),
            is_watched: space.free < u64::MAX,
            spare: Some(Spare { proposed, for_both, for_log, segment: self.segment, in_segment }),
        });
        room.note_check(if low {
            u64::MAX
        } else {
            proposed.saturating_add(bytes_until_check(space.free, least))
        });
        let snapshots = self.consensus.snapshots();
        let is_awaited = room.take_wanted() || snapshots.wants_room();
        let is_short = low || space.free < needed;
        self.short_since = is_short.then(|| self.short_since.unwrap_or_else(Instant::now));
        let is_wanted = is_awaited || is_short;
        if is_wanted || space.free < floor.saturating_add(usage.room_for_copy()) {
            snapshots.release_for_room(self.segment).await;
        }
        let may_cut = || usage.is_scarce(space.free, floor) || !self.consensus.keeps_log_for_peer();
        // A passing shortage is not worth moving pages.
        if is_awaited || self.short_since.is_some_and(|since| since.elapsed() >= limits::DISK_LOOK_INTERVAL) {
            room.ask_to_reclaim(Need::Short);
        } else if is_wanted || usage.is_tight(space.free, floor) && may_cut() {
            room.ask_to_reclaim(Need::Tight);
        }
        self.consensus.duty(Task::Space).succeeded(limits::DISK_LOOK_INTERVAL);
        check_interval(space.free, needed)
    }

    /// Abandons a restore that has exhausted the volume. A single check may count files that are being removed.
    fn end_oversized_restore(&mut self, is_exhausted: bool) {
        let open = is_exhausted.then(|| self.consensus.machine().with_state(State::restoring)).flatten();
        let (known, checks) = self.exhausted.unwrap_or_default();
        self.exhausted = open.map(|(id, _)| (id, if id == known { checks + 1 } else { 1 }));
        if let Some((id, 2)) = self.exhausted {
            self.consensus.abandon_for_room(id);
        }
    }

    /// Returns whether writes may use reserved space, because a restore has taken space that will return.
    fn lends_to_writes(&mut self) -> bool {
        if self.consensus.machine().other_content_bytes() > 0 {
            self.last_restore = Some(Instant::now());
        }
        let is_recent = self.last_restore.is_some_and(|at| at.elapsed() < limits::RESTORE_RECLAIM_PATIENCE);
        is_recent && !self.low
    }

    /// Measures again if the room for a copy has just become short. Files that are renamed or removed during a
    /// measurement are missing in the usage, and still take space. Writes beyond the last check wait meanwhile.
    async fn measure_steadily(&self) -> Result<(Space, Usage), String> {
        let deadline = Instant::now() + limits::DISK_SHORT_PATIENCE;
        loop {
            let (space, usage) = self.measure().await?;
            let floor = floor(space.total, self.reserve, self.segment);
            if self.low || !(floor..usage.needed(floor)).contains(&space.free) || Instant::now() >= deadline {
                return Ok((space, usage));
            }
            tokio::time::sleep(limits::DISK_LOOK_INTERVAL_NEAR).await;
        }
    }

    /// Returns size and free space of the volume, and what this member has on it.
    async fn measure(&self) -> Result<(Space, Usage), String> {
        let (machine, snapshots) = (self.consensus.machine(), self.consensus.snapshots());
        let mut usage = Usage {
            store: machine.figures().stored_bytes,
            copying: machine.other_content_bytes(),
            ..Usage::default()
        };
        // A snapshot in one file needs the room of a copy itself, so nothing can be reclaimed without that room.
        let links = self.consensus.links_snapshots();
        if links {
            usage.long_log = self.consensus.log().bytes().saturating_sub(self.segment.saturating_mul(2));
            usage.unshared = if snapshots.is_linked() { 0 } else { snapshots.bytes() };
        }
        let (store, kept) = (Arc::clone(snapshots), snapshots.bytes());
        let (reserve, segment) = (self.reserve, self.segment);
        let asked = run_blocking(&**snapshots.tasks(), move || {
            let space = store.files().reserve().space()?;
            let floor = floor(space.total, reserve, segment);
            // The files are listed only if their sizes can matter.
            if (Usage { unshared: kept, ..usage }).is_tight(space.free, floor) {
                usage.copying += store.files().copies_in_progress();
                usage.unshared += if links { store.files().unshared_bytes() } else { 0 };
                usage.unshared += store.replaced_copies_bytes();
            }
            std::io::Result::Ok((space, usage))
        });
        match tokio::time::timeout(limits::DISK_LOOK_TIMEOUT, asked).await {
            Ok(Ok(Ok(measured))) => Ok(measured),
            Ok(Ok(Err(error))) => Err(error.to_string()),
            Ok(Err(_)) | Err(_) => Err("the file system does not respond".into()),
        }
    }

    /// Raises or disarms this member's alarm, if it does not match the state of the volume.
    async fn set_alarm(&self) {
        let mine = self.consensus.mine().node;
        if self.consensus.machine().full_volumes().contains(&mine) == self.low {
            return;
        }
        self.set_alarm_of(mine, self.low).await;
    }

    /// Disarms the alarms of members that are unreachable for long, if this member leads.
    async fn disarm_unreachable(&mut self) {
        let raised = self.consensus.machine().full_volumes();
        let seen = if raised.is_empty() { None } else { self.consensus.members_seen() };
        let answering = seen.as_ref().map(|seen| &seen.answering);
        for member in self.unreachable.overdue(&raised, answering, Instant::now()) {
            tracing::warn!(
                %member,
                "disarming the NOSPACE alarm of an unreachable member, so that the others accept writes"
            );
            self.set_alarm_of(member, false).await;
        }
    }

    async fn set_alarm_of(&self, member: NodeId, raised: bool) {
        let alarm = Alarm { kind: AlarmKind::NoSpace, member };
        let command = AlarmCommand { alarm, cause: Cause::Disk, raised };
        match self.consensus.set_alarm(command).await {
            Ok(_) if raised => {
                let text = "the volume is nearly full; the alarm NOSPACE is raised until there is space";
                self.consensus.tell_no_space(text.into());
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%error, %member, "the NOSPACE alarm could not be changed; this will be retried");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn what_is_needed_fits_the_volume() {
        let needed = |total, reserve, segment, store| {
            Usage { store, ..Usage::default() }.needed(floor(total, reserve, segment))
        };
        assert_eq!(needed(1 << 40, 64 * MIB, 16 * MIB, 500 * MIB), (64 + 32 + 500) * MIB);
        assert_eq!(needed(256 * MIB, 64 * MIB, 16 * MIB, 0), (32 + 32) * MIB, "an eighth of a small one");
        assert_eq!(needed(u64::MAX, u64::MAX, u64::MAX, u64::MAX), u64::MAX);
    }

    #[test]
    fn a_copy_and_what_can_be_reclaimed_refuse_no_write_above_the_floor() {
        let idle = Usage { store: 100, ..Usage::default() };
        for (usage, needed, tight_below) in [
            (idle, 110, 110),
            (Usage { copying: 60, ..idle }, 50, 50),
            (Usage { copying: 300, ..idle }, 10, 10),
            (Usage { long_log: 30, unshared: 20, ..idle }, 60, 160),
            (Usage { long_log: 200, copying: 100, ..idle }, 10, 210),
        ] {
            assert_eq!(usage.needed(10), needed, "{usage:?}");
            assert!(usage.is_tight(tight_below - 1, 10) && !usage.is_tight(tight_below, 10), "{usage:?}");
        }
        assert_eq!(
            Usage { long_log: 50, ..idle }.restorable(160, 10),
            100,
            "it may use the room of the copy"
        );
    }

    #[test]
    fn it_is_over_only_when_there_is_a_little_more() {
        for (free, was_low, low) in [
            (800, false, false),
            (799, false, true),
            (800, true, true),
            (899, true, true),
            (900, true, false),
            (0, false, true),
            (u64::MAX, true, false),
        ] {
            assert_eq!(free < enough(800, was_low), low, "{free} of 800, before: {was_low}");
        }
    }

    #[test]
    fn an_alarm_is_taken_back_of_who_is_silent_for_long_only() {
        const A_MOMENT: Duration = Duration::from_millis(1);
        let (one, two) = (NodeId(1), NodeId(2));
        let mut unreachable = Unreachable::default();
        let start = Instant::now();
        let end = start + limits::DISK_ALARM_OF_SILENT;
        let no_member = BTreeSet::new();
        let just_one = BTreeSet::from([one]);
        assert_eq!(unreachable.overdue(&[one, two], Some(&just_one), start), []);
        assert_eq!(unreachable.overdue(&[one, two], Some(&no_member), end - A_MOMENT), []);
        assert_eq!(
            unreachable.overdue(&[one, two], Some(&no_member), end),
            [two],
            "the other was heard meanwhile"
        );
        assert_eq!(unreachable.overdue(&[one], Some(&no_member), end), [], "it is done");
        let later = end + limits::DISK_ALARM_OF_SILENT;
        assert_eq!(unreachable.overdue(&[one], None, later), [], "who does not lead does not know");
        assert_eq!(unreachable.overdue(&[one], Some(&no_member), later), [], "a new leader waits as long");
        assert_eq!(unreachable.overdue(&[one], Some(&just_one), later + A_MOMENT), [], "it is back");
        assert_eq!(unreachable.overdue(&[one], Some(&no_member), later + limits::DISK_ALARM_OF_SILENT), []);
    }

    #[test]
    fn half_of_what_is_not_needed_may_be_proposed_unwatched() {
        assert_eq!(bytes_until_check(1_000, 800), 100);
        assert_eq!(bytes_until_check(800, 1_000), 0);
    }

    #[test]
    fn the_nearer_the_end_the_oftener_it_looks() {
        assert_eq!(check_interval(0, 100), limits::DISK_LOOK_INTERVAL_NEAR);
        assert_eq!(check_interval(100 + limits::DISK_NEAR_BYTES - 1, 100), limits::DISK_LOOK_INTERVAL_NEAR);
        assert_eq!(check_interval(100 + limits::DISK_NEAR_BYTES, 100), limits::DISK_LOOK_INTERVAL);
    }
}
