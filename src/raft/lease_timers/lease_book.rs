//! Remaining times of all leases, as known to the leader of one term. Pure: values and the time in, decisions
//! out.
//!
//! Invariants:
//! * A lease expires only after its full time to live, or after the remaining time that an earlier leader
//!   recorded. The time counts from the latest of three events: the leader of this term began, the lease was
//!   granted, the lease was renewed.
//! * Time in which the leader could not accept renewals does not count. The book has a clock of its own, which stands
//!   still then ([`LeaseBook::clock`]); all times in it are those of this clock.
//! * A lease is not renewed any more once its end is proposed, because the log may already contain the end.
//!   The keeper refuses the renewal, and the caller retries until the lease is gone.
//! * A lease with a recorded remaining time (a checkpoint) is renewed only after the checkpoint is cleared in
//!   the log. Otherwise a later leader would rely on it.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits;
use crate::mvcc::command::Lifetime;
use crate::mvcc::dense_map::DenseMap;
use crate::mvcc::lease::{Granted, Lease, Leases};
use crate::mvcc::{Area, State};
use crate::raft::store::LeaseQuestion;

/// Number of keys in an entry of expired leases above which no further lease is added.
const EXPIRE_KEYS: usize = 10_000;
/// Timers of deleted leases are removed once there are more timers than twice the leases plus this number.
const SWEEP_TIMERS: usize = 1_024;

/// Who decides about which leases. When that changes, all leases have their full time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) struct LeaseEpoch {
    /// Area of the leases. A restore replaces them.
    area: Area,
    /// Whether another store decides about them.
    follows: bool,
    /// Shows that another store has decided about them since the last look.
    turn: u64,
}

impl LeaseEpoch {
    pub(in crate::raft) fn of(state: &State) -> Self {
        Self { area: state.area(), follows: state.following().is_some(), turn: state.turn() }
    }
}

/// A time of the book's clock, in nanoseconds since the book began. It has half the size of an [`Instant`], and holds
/// twice the longest time to live.
type Deadline = u64;

/// Timer of one lease. [`Leases::memory`] counts it.
#[derive(Clone, Copy, Debug)]
struct Timer {
    granted: Granted,
    deadline: Deadline,
    /// Whether the end of the lease was proposed.
    ending: bool,
    /// Number of the last checkpoint that contains the lease; 0 if none is valid.
    checkpoint: u32,
}

/// Answer to a question about a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Answer {
    /// The remaining time.
    Lifetime(Lifetime),
    /// The lease is being ended, or its checkpoint is being written. The caller retries.
    Retry,
    /// The lease has a checkpoint, which must be cleared first: that of this grant, with this number.
    ClearCheckpoint(Granted, u32),
}

/// Timers of all leases in one term.
#[derive(Debug)]
pub(in crate::raft) struct LeaseBook {
    term: u64,
    began: Instant,
    timers: DenseMap<i64, Timer>,
    by_time: DenseMap<(Deadline, i64), ()>,
    /// Newest grant that has a timer.
    seen: Granted,
    checkpoints: u32,
    /// Whether a checkpoint is being written, so that the log may contain it at any moment.
    is_checkpointing: bool,
    /// When the leader last could accept renewals.
    able_at: Instant,
    /// Time for which the clock has stood still.
    paused: Duration,
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

impl LeaseBook {
    /// Starts the timers of a new term. The leader has applied everything that was acknowledged before.
    pub(in crate::raft) fn begin(term: u64, leases: &Leases, now: Instant) -> Self {
        let mut book = Self {
            term,
            began: now,
            timers: DenseMap::default(),
            by_time: DenseMap::default(),
            seen: Granted::default(),
            checkpoints: 1,
            is_checkpointing: false,
            able_at: now,
            paused: Duration::ZERO,
        };
        for (id, lease) in leases.iter() {
            let left = seconds(lease.seconds_left());
            let checkpoint = u32::from(lease.remaining > 0);
            book.start(id, lease, now + left, checkpoint);
        }
        book.seen = leases.newest();
        book
    }

    /// Returns the term.
    pub(in crate::raft) fn term(&self) -> u64 {
        self.term
    }

    /// Returns when the leader last could accept renewals.
    pub(in crate::raft) fn able_at(&self) -> Instant {
        self.able_at
    }

    /// Notes that the leader can accept renewals. Of the time since it last could, only `usual` counts for the leases.
    pub(in crate::raft) fn note_able(&mut self, now: Instant, usual: Duration) {
        self.paused += now.saturating_duration_since(self.able_at).saturating_sub(usual);
        self.able_at = now;
    }

    /// Returns the time of the book's clock.
    pub(in crate::raft) fn clock(&self, now: Instant) -> Instant {
        now - self.paused
    }

    fn deadline(&self, time: Instant) -> Deadline {
        Deadline::try_from(time.saturating_duration_since(self.began).as_nanos()).unwrap_or(Deadline::MAX)
    }

    fn time(&self, deadline: Deadline) -> Instant {
        self.began + Duration::from_nanos(deadline)
    }

    fn start(&mut self, id: i64, lease: &Lease, time: Instant, checkpoint: u32) {
        self.forget(id);
        let deadline = self.deadline(time);
        self.timers.insert(id, Timer { granted: lease.granted, deadline, ending: false, checkpoint });
        self.by_time.insert((deadline, id), ());
    }

    fn forget(&mut self, id: i64) {
        if let Some(timer) = self.timers.remove(&id) {
            self.by_time.remove(&(timer.deadline, id));
        }
    }

    fn set_deadline(&mut self, id: i64, time: Instant) {
        let deadline = self.deadline(time);
        if let Some(timer) = self.timers.get_mut(&id) {
            self.by_time.remove(&(timer.deadline, id));
            timer.deadline = deadline;
            self.by_time.insert((deadline, id), ());
        }
    }

    /// Starts the timers of leases that were granted since the last call.
    pub(in crate::raft) fn learn(&mut self, leases: &Leases, now: Instant) {
        for (id, lease) in leases.granted_after(self.seen) {
            let known = self.timers.get(&id).is_some_and(|timer| timer.granted == lease.granted);
            if !known {
                self.start(id, lease, now + seconds(lease.ttl), 0);
            }
        }
        self.seen = self.seen.max(leases.newest());
        if self.timers.len() > 2 * leases.len() + SWEEP_TIMERS {
            let gone: Vec<i64> =
                self.timers.iter().map(|(id, _)| *id).filter(|id| leases.get(*id).is_none()).collect();
            for id in gone {
                self.forget(id);
            }
        }
    }

    /// Answers a question. `lease` is the lease in the applied state.
    pub(in crate::raft) fn answer(
        &mut self,
        question: LeaseQuestion,
        lease: Option<&Lease>,
        now: Instant,
    ) -> Answer {
        let LeaseQuestion { id, renew } = question;
        let Some(lease) = lease else { return Answer::Lifetime(Lifetime::UNKNOWN) };
        if self.timers.get(&id).is_none_or(|timer| timer.granted != lease.granted) {
            // The lease was granted a moment ago and has no timer yet.
            self.start(id, lease, now + seconds(lease.ttl), 0);
        }
        let Some(timer) = self.timers.get(&id).copied() else { return Answer::Retry };
        if !renew {
            let left = self.time(timer.deadline).saturating_duration_since(now).as_secs();
            let ttl = i64::try_from(left).unwrap_or(i64::MAX);
            return Answer::Lifetime(Lifetime { ttl, granted: lease.ttl });
        }
        if timer.ending || timer.checkpoint > 0 && self.is_checkpointing {
            return Answer::Retry;
        }
        if timer.checkpoint > 0 {
            return Answer::ClearCheckpoint(timer.granted, timer.checkpoint);
        }
        self.set_deadline(id, now + seconds(lease.ttl));
        Answer::Lifetime(Lifetime { ttl: lease.ttl, granted: lease.ttl })
    }

    /// Records that the checkpoint with this number was cleared for a lease. Returns `false` if the caller
    /// must retry, because the lease has a newer checkpoint or is being ended.
    pub(in crate::raft) fn checkpoint_cleared(&mut self, id: i64, granted: Granted, checkpoint: u32) -> bool {
        match self.timers.get_mut(&id) {
            Some(timer) if timer.granted == granted && timer.checkpoint == checkpoint && !timer.ending => {
                timer.checkpoint = 0;
                true
            }
            _ => false,
        }
    }

    /// Returns the expired leases, at most as many as one entry may end. Their timers count as ending from
    /// now on.
    pub(in crate::raft) fn due(&mut self, leases: &Leases, now: Instant) -> Vec<(i64, Granted)> {
        let (mut due, mut keys) = (Vec::new(), 0);
        while let Some((deadline, id)) = self.by_time.first_key().copied() {
            if self.time(deadline) > now || due.len() >= limits::EXPIRE_LEASES || keys >= EXPIRE_KEYS {
                break;
            }
            self.by_time.remove(&(deadline, id));
            let Some(timer) = self.timers.get_mut(&id) else { continue };
            match leases.get(id).filter(|lease| lease.granted == timer.granted) {
                Some(lease) => {
                    timer.ending = true;
                    keys += lease.key_count();
                    due.push((id, timer.granted));
                }
                // A client has revoked the lease.
                None => self.forget(id),
            }
        }
        due
    }

    /// Reschedules leases whose end was proposed, successfully or not. The end of those that still exist is
    /// proposed again at `again`.
    pub(in crate::raft) fn reschedule(&mut self, due: &[(i64, Granted)], leases: &Leases, again: Instant) {
        for (id, granted) in due {
            if self.timers.get(id).is_none_or(|timer| timer.granted != *granted) {
                continue;
            }
            if leases.get(*id).is_some_and(|lease| lease.granted == *granted) {
                self.set_deadline(*id, again);
            } else {
                self.forget(*id);
            }
        }
    }

    /// Returns the time at which the next lease expires.
    pub(in crate::raft) fn next(&self) -> Option<Instant> {
        self.by_time.first_key().map(|(deadline, _)| self.time(*deadline))
    }

    /// Records that the checkpoint is complete. Its entries are in the log before everything that is proposed
    /// from now on, or will never be there.
    pub(in crate::raft) fn end_checkpoint(&mut self) {
        self.is_checkpointing = false;
    }

    /// Starts a checkpoint. Returns the remaining seconds, rounded up, of all leases that live longer than
    /// `interval`.
    pub(in crate::raft) fn begin_checkpoint(
        &mut self,
        leases: &Leases,
        interval: Duration,
        now: Instant,
    ) -> Vec<(i64, Granted, i64)> {
        // 0 stands for no checkpoint.
        self.checkpoints = self.checkpoints.checked_add(1).unwrap_or(1);
        self.is_checkpointing = true;
        let (now, mut remaining) = (self.deadline(now), Vec::new());
        for (id, timer) in self.timers.iter_mut().filter(|(_, timer)| !timer.ending) {
            let is_long = |lease: &Lease| lease.granted == timer.granted && seconds(lease.ttl) > interval;
            if leases.get(*id).is_some_and(is_long) {
                timer.checkpoint = self.checkpoints;
                let left = timer.deadline.saturating_sub(now).div_ceil(1_000_000_000);
                remaining.push((*id, timer.granted, left.max(1).cast_signed()));
            }
        }
        remaining
    }
}

/// Returns the ids of all leases, the next to expire first. `book` has the timers if this member leads. Without
/// them the leases are in the order of their times to live.
pub(in crate::raft) fn by_expiry(book: Option<&LeaseBook>, leases: &Leases, now: Instant) -> Vec<i64> {
    let expiry = |id: i64, lease: &Lease| {
        let of_timer = book.and_then(|book| {
            let timer = book.timers.get(&id).filter(|timer| timer.granted == lease.granted)?;
            Some(book.time(timer.deadline))
        });
        of_timer.unwrap_or_else(|| now + seconds(lease.seconds_left()))
    };
    let mut all: Vec<_> = leases.iter().map(|(id, lease)| (expiry(id, lease), id)).collect();
    all.sort_unstable();
    all.into_iter().map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use setstone_fakes::store::Memory;

    use super::*;
    use crate::mvcc::command::{Command, LogPosition, Put, Request};
    use crate::mvcc::lease::LeaseCommand;

    #[test]
    fn leases_are_listed_by_their_expiry() {
        let mut world = World::new(&[(1, 100), (2, 30), (3, 60)]);
        let list = |world: &World, leads: bool| {
            by_expiry(leads.then_some(&world.book), world.state.leases(), world.at(20_000))
        };
        assert_eq!(list(&world, true), [2, 3, 1]);
        assert!(matches!(world.ask(2, true, 40_000), Answer::Lifetime(_)));
        world.apply(LeaseCommand::Grant { id: 4, ttl: 45 });
        assert_eq!(list(&world, true), [3, 4, 2, 1], "one was renewed, one is new");
        assert_eq!(list(&world, false), [2, 4, 3, 1], "a follower knows the times to live only");
    }

    struct World {
        state: State,
        index: u64,
        start: Instant,
        book: LeaseBook,
    }

    impl World {
        fn new(ttls: &[(i64, i64)]) -> Self {
            let start = Instant::now();
            let (state, index) = (State::new(), 0);
            let mut world = Self { book: LeaseBook::begin(1, state.leases(), start), state, index, start };
            for (id, ttl) in ttls {
                world.apply(LeaseCommand::Grant { id: *id, ttl: *ttl });
            }
            world.begin(0);
            world
        }

        fn apply(&mut self, command: LeaseCommand) {
            self.index += 1;
            let at = LogPosition { term: 1, index: self.index };
            let applied = self.state.apply_entry(
                &Memory::default(),
                at,
                &[Request::anonymous(Command::Lease(command))],
                &[],
                &crate::mvcc::Frames::default(),
            );
            assert!(applied.replies.iter().all(Result::is_ok), "{:?}", applied.replies);
        }

        fn at(&self, millis: u64) -> Instant {
            self.start + Duration::from_millis(millis)
        }

        fn begin(&mut self, millis: u64) {
            self.book = LeaseBook::begin(1, self.state.leases(), self.at(millis));
        }

        fn learn(&mut self, millis: u64) {
            let now = self.at(millis);
            self.book.learn(self.state.leases(), now);
        }

        fn due(&mut self, millis: u64) -> Vec<i64> {
            let now = self.at(millis);
            self.book.due(self.state.leases(), now).into_iter().map(|(id, _)| id).collect()
        }

        fn ask(&mut self, id: i64, renew: bool, millis: u64) -> Answer {
            let now = self.at(millis);
            self.book.answer(LeaseQuestion { id, renew }, self.state.leases().get(id), now)
        }

        fn left(&mut self, id: i64, millis: u64) -> i64 {
            match self.ask(id, false, millis) {
                Answer::Lifetime(lifetime) => lifetime.ttl,
                other => panic!("{other:?}"),
            }
        }

        fn granted(&self, id: i64) -> Granted {
            self.state.leases().get(id).unwrap().granted
        }
    }

    #[test]
    fn a_lease_is_due_when_its_whole_time_has_passed_and_not_before() {
        let mut world = World::new(&[(7, 2), (8, 3)]);
        assert_eq!(world.book.next(), Some(world.at(2_000)));
        assert_eq!(world.due(1_999), [] as [i64; 0]);
        assert_eq!(world.due(2_000), [7]);
        assert_eq!(world.due(2_500), [] as [i64; 0], "its end is proposed already");
        assert_eq!(world.due(3_000), [8]);
    }

    #[test]
    fn time_in_which_the_leader_could_not_accept_renewals_does_not_count() {
        let mut world = World::new(&[(7, 2)]);
        let usual = Duration::from_millis(500);
        for millis in [400, 10_400] {
            world.book.note_able(world.at(millis), usual);
        }
        for (millis, due) in [(11_499, 0), (11_500, 1)] {
            let now = world.book.clock(world.at(millis));
            assert_eq!(world.book.due(world.state.leases(), now).len(), due);
        }
    }

    #[test]
    fn what_is_left_is_rounded_down_and_never_negative() {
        let mut world = World::new(&[(7, 60)]);
        assert_eq!(world.left(7, 0), 60);
        assert_eq!(world.left(7, 1), 59);
        assert_eq!(world.left(7, 59_001), 0);
        assert_eq!(world.left(7, 99_000), 0);
        assert_eq!(world.ask(9, false, 0), Answer::Lifetime(Lifetime::UNKNOWN));
        assert_eq!(world.ask(9, true, 0), Answer::Lifetime(Lifetime::UNKNOWN));
    }

    #[test]
    fn a_renewal_begins_the_time_anew_also_when_it_is_over_and_nothing_was_proposed() {
        let mut world = World::new(&[(7, 2)]);
        let renewed = Answer::Lifetime(Lifetime { ttl: 2, granted: 2 });
        assert_eq!(world.ask(7, true, 1_500), renewed);
        assert_eq!(world.due(3_499), [] as [i64; 0]);
        assert_eq!(world.ask(7, true, 3_600), renewed);
        assert_eq!(world.due(5_599), [] as [i64; 0]);
        assert_eq!(world.due(5_600), [7]);
    }

    #[test]
    fn once_its_end_is_proposed_nothing_is_promised() {
        let mut world = World::new(&[(7, 2)]);
        let granted = world.granted(7);
        assert_eq!(world.due(2_000), [7]);
        assert_eq!(world.ask(7, true, 2_001), Answer::Retry);
        assert_eq!(world.left(7, 2_001), 0);
        // The proposal failed. It is repeated, although it may have succeeded meanwhile.
        let again = world.at(2_100);
        world.book.reschedule(&[(7, granted)], world.state.leases(), again);
        assert_eq!(world.ask(7, true, 2_050), Answer::Retry);
        assert_eq!(world.due(2_099), [] as [i64; 0]);
        assert_eq!(world.due(2_100), [7]);
        world.apply(LeaseCommand::Revoke { id: 7 });
        world.book.reschedule(&[(7, granted)], world.state.leases(), again);
        assert_eq!(world.ask(7, true, 2_200), Answer::Lifetime(Lifetime::UNKNOWN));
        assert_eq!(world.book.next(), None);
    }

    #[test]
    fn a_new_grant_of_an_id_has_a_time_of_its_own() {
        let mut world = World::new(&[(7, 2)]);
        world.apply(LeaseCommand::Revoke { id: 7 });
        world.apply(LeaseCommand::Grant { id: 7, ttl: 2 });
        // The timer of the old grant has expired, but says nothing about the new one.
        assert_eq!(world.due(2_000), [] as [i64; 0]);
        world.learn(2_000);
        assert_eq!(world.due(3_999), [] as [i64; 0]);
        assert_eq!(world.due(4_000), [7]);
        // The question arrives before the new lease has a timer.
        world.apply(LeaseCommand::Grant { id: 9, ttl: 2 });
        assert_eq!(world.left(9, 5_000), 2);
        world.learn(6_000);
        assert_eq!(world.due(7_000), [9], "a look does not begin it anew");
    }

    #[test]
    fn a_new_leader_begins_every_lease_anew_or_with_what_was_written_down() {
        let mut world = World::new(&[(7, 100), (8, 100)]);
        let remaining = vec![(8, world.granted(8), 30)];
        world.apply(LeaseCommand::Checkpoint { term: 1, remaining });
        world.begin(90_000);
        assert_eq!((world.left(7, 90_000), world.left(8, 90_000)), (100, 30));
        assert_eq!(world.due(119_999), [] as [i64; 0]);
        assert_eq!(world.due(120_000), [8]);
    }

    #[test]
    fn what_was_written_down_is_taken_back_before_a_renewal() {
        let mut world = World::new(&[(7, 100), (8, 5)]);
        let granted = world.granted(7);
        let now = world.at(40_500);
        let checkpoint = world.book.begin_checkpoint(world.state.leases(), Duration::from_secs(10), now);
        assert_eq!(checkpoint, [(7, granted, 60)], "rounded up, and short ones are not worth it");
        assert_eq!(world.ask(7, true, 40_600), Answer::Retry, "it may not be in the log yet");
        world.book.end_checkpoint();
        let Answer::ClearCheckpoint(of, number) = world.ask(7, true, 41_000) else { panic!("renewed") };
        assert_eq!(of, granted);
        assert!(world.book.checkpoint_cleared(7, granted, number));
        assert_eq!(world.ask(7, true, 42_000), Answer::Lifetime(Lifetime { ttl: 100, granted: 100 }));
        // A new checkpoint is written while the old one is being cleared, so the renewal must start again.
        let now = world.at(50_000);
        world.book.begin_checkpoint(world.state.leases(), Duration::from_secs(10), now);
        world.book.end_checkpoint();
        let Answer::ClearCheckpoint(_, first) = world.ask(7, true, 50_001) else { panic!("renewed") };
        world.book.begin_checkpoint(world.state.leases(), Duration::from_secs(10), now);
        assert!(!world.book.checkpoint_cleared(7, granted, first));
    }

    #[test]
    fn one_entry_ends_a_bounded_number_of_leases_and_keys() {
        let many: Vec<(i64, i64)> = (1..=limits::EXPIRE_LEASES as i64 + 5).map(|id| (id, 2)).collect();
        let mut world = World::new(&many);
        assert_eq!(world.due(2_000).len(), limits::EXPIRE_LEASES);
        assert_eq!(world.due(2_000).len(), 5);
        let mut world = World::new(&[(1, 2), (2, 2)]);
        let put = |number: usize| {
            let key = format!("k{number}").into();
            Request::anonymous(Command::Put(Put { key, lease: 1, ..Put::default() }))
        };
        let requests: Vec<_> = (0..EXPIRE_KEYS).map(put).collect();
        world.state.apply_entry(
            &Memory::default(),
            LogPosition { term: 1, index: 99 },
            &requests,
            &[],
            &crate::mvcc::Frames::default(),
        );
        assert_eq!(world.due(2_000), [1]);
        assert_eq!(world.due(2_000), [2]);
    }

    #[test]
    fn the_entries_of_a_lease_and_its_timer_fit_into_the_counted_memory() {
        let entries = size_of::<(i64, Lease)>()
            + size_of::<(Granted, i64)>()
            + size_of::<(i64, Timer)>()
            + size_of::<(Deadline, i64)>();
        assert_eq!(entries, 136);
        assert!(World::new(&[(7, 2)]).state.leases().memory() >= entries as u64 * 9 / 8);
    }

    #[test]
    fn the_longest_lease_keeps_its_time() {
        let longest = crate::mvcc::lease::MAX_TTL;
        let mut world = World::new(&[(7, longest)]);
        assert_eq!(world.left(7, 1_000), longest - 1);
    }

    #[test]
    fn timers_of_revoked_leases_do_not_pile_up() {
        let mut world = World::new(&[]);
        for id in 1..=10 * SWEEP_TIMERS as i64 {
            world.apply(LeaseCommand::Grant { id, ttl: 1_000_000 });
            world.learn(0);
            world.apply(LeaseCommand::Revoke { id });
            assert!(world.book.timers.len() <= SWEEP_TIMERS + 4);
            assert_eq!(world.book.timers.len(), world.book.by_time.len());
        }
    }
}
