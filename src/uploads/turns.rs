//! Who makes the next backup, and when. Pure.
//!
//! The members do not talk about it. Each knows its place in an order that all of them see alike, with the leader
//! at the end, and the names in the folder tell when the last backup was made. If a member does not make one in
//! its turn, the next member does. Two members that see different orders make two backups, which does no harm.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::backups::place::name::Name;
use crate::identity::{Membership, NodeId};
use crate::limits;
use crate::mvcc::Revision;

/// Maximum of that time. A store of 2 GiB is uploaded in it at 10 Mbit/s.
const BACKUP_PATIENCE_MAX: Duration = Duration::from_mins(30);

/// Returns the place of a member in the order; `None` if it is no member.
pub(super) fn rank(me: NodeId, members: &BTreeSet<NodeId>, leader: NodeId) -> Option<u32> {
    let mut order: Vec<NodeId> = members.iter().copied().collect();
    order.sort_by_key(|id| (*id == leader, *id));
    order.iter().position(|id| *id == me).map(|at| at as u32)
}

/// Returns whether a member must report the end of a failure that the pod `source` has reported. All do so for a pod that
/// has left.
pub(super) fn answers_for(me: NodeId, membership: &Membership, source: &str) -> bool {
    let has_left = membership.members.iter().all(|member| member.name != source);
    membership.member(me).is_some_and(|member| has_left || member.name == source)
}

/// Returns the time that each member gives the one before it.
pub(super) fn patience(every: Duration) -> Duration {
    (every / 12).clamp(limits::BACKUP_PATIENCE_MIN, BACKUP_PATIENCE_MAX)
}

/// Returns whether the revision of the store has jumped since a backup, so that a total loss would undo a restore or take
/// the revision back. `is_restored` tells whether the content came from a backup.
pub(super) fn has_jumped(backup: i64, revision: i64, is_restored: bool) -> bool {
    // Only an empty store takes a content that keeps its revisions.
    let was_filled = is_restored && backup <= Revision::EMPTY_STORE && revision > Revision::EMPTY_STORE;
    was_filled || revision.saturating_sub(backup) >= i64::from(limits::RECOVERY_REVISIONS / 2)
}

/// When the next backup is due. It runs on the monotonic clock; a time in a name only tells the age of a backup that
/// this process did not make.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    every: Duration,
    /// After a pause of the whole cluster, the order of the members counts from the start of the process.
    due: Instant,
    /// End of the pause after a failure of this member.
    earliest: Instant,
    /// Length of that pause; zero if a backup was made since.
    pause: Duration,
    newest: Option<Name>,
    looked: Option<Instant>,
}

impl Schedule {
    pub(super) fn new(every: Duration, now: Instant) -> Self {
        Self { every, due: now, earliest: now, pause: Duration::ZERO, newest: None, looked: None }
    }

    /// Returns the time until a member makes a backup.
    pub(super) fn until_turn(&self, rank: u32, now: Instant) -> Duration {
        (self.due + patience(self.every) * rank).max(self.earliest).saturating_duration_since(now)
    }

    /// Returns whether any member should make a backup.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.due <= now
    }

    /// Gives this member no turn for a while after a failure, and returns for how long. Most failures pass soon, but each
    /// attempt may read the whole store, so the pause doubles, up to `longest`.
    pub(super) fn postpone(&mut self, now: Instant, longest: Duration) -> Duration {
        self.pause = (2 * self.pause).max(limits::BACKUP_RETRY).min(patience(self.every)).min(longest);
        self.earliest = now + self.pause;
        self.pause
    }

    pub(super) fn newest(&self) -> Option<Name> {
        self.newest
    }

    /// Returns the revision of the newest backup that is known; 0 if none is.
    pub(super) fn revision(&self) -> i64 {
        self.newest.map_or(0, |name| name.revision)
    }

    /// Notes the newest backup in the folder. `millis` is the time of day.
    pub(super) fn saw(&mut self, newest: Option<Name>, now: Instant, millis: u64) {
        let looked = self.looked.replace(now);
        let Some(name) = newest.filter(|name| self.newest.replace(*name) != Some(*name)) else { return };
        let has_passed = name.millis() <= millis.saturating_add(limits::TIME_ACCURACY.as_millis() as u64);
        let age = has_passed.then(|| Duration::from_millis(millis.saturating_sub(name.millis())));
        let age = match looked {
            None => age.unwrap_or(self.every),
            // It was made since the last look. If the clocks disagree, it was made when it was due.
            Some(looked) => {
                age.filter(|age| *age <= now - looked).unwrap_or(now.saturating_duration_since(self.due))
            }
        };
        if let Some(left) = self.every.checked_sub(age).filter(|left| !left.is_zero()) {
            (self.due, self.pause) = (now + left, Duration::ZERO);
        }
    }

    /// Notes that a backup was damaged. If it has counted as the newest one, the next look decides anew what is due.
    pub(super) fn lost(&mut self, name: Name, now: Instant) {
        if self.newest == Some(name) {
            *self = Self::new(self.every, now);
        }
    }

    /// Notes a backup of this member.
    pub(super) fn made(&mut self, name: Name, taken: Instant) {
        (self.newest, self.due, self.pause) = (Some(name), taken + self.every, Duration::ZERO);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{ClusterId, Member};

    const HOUR: u64 = 3_600;
    const EVERY: Duration = Duration::from_hours(6);

    fn name(hour: u64) -> Name {
        Name { cluster: ClusterId(1), seconds: hour * HOUR, revision: 1, member: 0 }
    }

    #[test]
    fn the_leader_comes_last_and_strangers_never() {
        let members = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
        let of = |leader| [1, 2, 3, 4].map(|id| rank(NodeId(id), &members, NodeId(leader)));
        assert_eq!(of(1), [Some(2), Some(0), Some(1), None]);
        assert_eq!(of(3), [Some(0), Some(1), Some(2), None]);
        assert_eq!(rank(NodeId(1), &BTreeSet::from([NodeId(1)]), NodeId(1)), Some(0), "it is alone");
    }

    #[test]
    fn the_others_end_the_report_of_a_member_that_has_left() {
        let member = |id, name: &str| Member { node_id: NodeId(id), name: name.into(), ..Member::default() };
        let membership = Membership::all_vote(vec![member(1, "a"), member(2, "b")]);
        let of = |source: &str| [1, 2, 3].map(|id| answers_for(NodeId(id), &membership, source));
        assert_eq!(of("b"), [false, true, false]);
        assert_eq!(of("gone"), [true, true, false]);
    }

    #[test]
    fn writes_are_no_jump_but_every_restore_is() {
        let jump = i64::from(limits::RECOVERY_REVISIONS);
        for (backup, revision, is_restored, expected) in [
            (1, 900_000, false, false),
            (7, 7 + jump, true, true),
            (7, 7 + jump, false, true),
            (7 + jump, 900_000 + jump, true, false),
            (1, 40, true, true),
            (1, 1, true, false),
        ] {
            assert_eq!(has_jumped(backup, revision, is_restored), expected, "{backup} to {revision}");
        }
    }

    /// Returns the minutes that the first two members wait after looks, each at an hour of the process and of the clock.
    fn waits(looks: &[(u64, u64, Option<u64>)]) -> [u64; 2] {
        let start = Instant::now();
        let (mut schedule, mut now) = (Schedule::new(EVERY, start), start);
        for (running, clock, newest) in looks {
            now = start + Duration::from_hours(*running);
            schedule.saw(newest.map(name), now, clock * HOUR * 1_000);
        }
        [0, 1].map(|rank| schedule.until_turn(rank, now).as_secs() / 60)
    }

    #[test]
    fn at_a_start_a_backup_is_due_if_the_newest_is_old_or_from_the_future() {
        assert_eq!(waits(&[(0, 10, None)]), [0, 30]);
        assert_eq!(waits(&[(0, 12, Some(10))]), [240, 270]);
        assert_eq!(waits(&[(0, 99, Some(10))]), [0, 30], "all members were down for long");
        assert_eq!(waits(&[(0, 12, Some(13))]), [0, 30]);
    }

    #[test]
    fn the_pause_after_a_failure_doubles_until_any_member_makes_a_backup() {
        let now = Instant::now();
        let mut schedule = Schedule::new(EVERY, now);
        let pauses = [(); 9].map(|()| schedule.postpone(now, Duration::MAX).as_secs());
        assert_eq!(pauses, [15, 30, 60, 120, 240, 480, 960, 1_800, 1_800]);
        assert_eq!(schedule.until_turn(0, now), BACKUP_PATIENCE_MAX);
        schedule.made(name(1), now);
        assert_eq!(schedule.postpone(now, Duration::MAX), limits::BACKUP_RETRY);
        schedule.saw(Some(name(2)), now, 2 * HOUR * 1_000);
        assert_eq!(schedule.postpone(now, Duration::MAX), limits::BACKUP_RETRY);
        let mut frequent = Schedule::new(limits::BACKUP_INTERVAL_MIN, now);
        assert_eq!(frequent.postpone(now, Duration::MAX), limits::BACKUP_PATIENCE_MIN);
    }

    #[test]
    fn within_a_process_a_wrong_clock_changes_no_interval() {
        for clock in [0, 13, 50_000] {
            assert_eq!(waits(&[(0, 12, Some(10)), (1, clock, Some(10))]), [180, 210], "{clock}");
        }
        for dated in [0, 16, 50_000] {
            assert_eq!(waits(&[(0, 12, Some(10)), (5, 17, Some(dated))]), [300, 330], "{dated}");
        }
    }
}
