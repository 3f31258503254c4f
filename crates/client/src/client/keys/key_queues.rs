//! Queues of the tasks that change the same key through one client.
//!
//! A change reads a key, and writes it if it is unchanged. Of the tasks that do so at once only one succeeds, so they
//! take turns. Other clients still compete, and the one nearest to the leader would always win. The winner cannot see
//! that others lose, so it leaves gaps ([`Pace`]). No result depends on the queues: they only save attempts.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::lease_pool::LeasePool;
use super::steps::{Batch, OpenBatches, Step, Terms};
use crate::client::Client;
use crate::client::coordination::single_tasks::SingleTasks;
use crate::env::Random as _;
use crate::env::random::SystemRandom;
use crate::error::Error;
use crate::limits::{CALLER_RETRY_MAX, CALLER_TIMEOUT};

/// Number of queues from which on the idle ones are removed.
const IDLE_QUEUES: usize = 256;
/// Number of writes after a conflict that each leave a gap.
const CONTESTED_WRITES: u32 = 4;
/// Without conflicts, a gap follows this many writes in a row, if they took at least [`RUN_TIME`]. It costs a fifth of
/// the rate at most.
const RUN_WRITES: u32 = 16;
/// Shortest run before a gap. Timers count in milliseconds, so more frequent gaps would cost too much.
const RUN_TIME: Duration = Duration::from_millis(20);
/// Interval and least length of the gaps that follow however few writes. They are for clients that are much farther
/// from the leader than this one, and for slow clusters, where [`RUN_WRITES`] would outlast the patience of the others.
const LONG_GAPS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(80));

/// The queues of one client, its shared leases and its single tasks. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct KeyQueues {
    /// Time for one call of the client, if it is not [`CALLER_TIMEOUT`].
    timeout: Option<Duration>,
    /// The threads of the member, if it has its own.
    runtime: Option<Handle>,
    table: Arc<Mutex<Table>>,
    leases: Arc<Mutex<LeasePool>>,
    pub(crate) tasks: SingleTasks,
}

#[derive(Debug, Default)]
struct Table {
    queues: BTreeMap<Bytes, Arc<Queue>>,
    /// Number of queues that were in use at the last removal.
    in_use: usize,
}

#[derive(Debug)]
struct Queue {
    /// Held by the task whose turn it is. tokio's lock is first come, first served.
    pace: Arc<tokio::sync::Mutex<Pace>>,
    /// Time of the last write.
    moved: Mutex<Instant>,
    batches: Mutex<OpenBatches>,
}

impl KeyQueues {
    /// Returns the queues of a member's own client, whose single tasks end with that member.
    pub fn of_member(tasks: SingleTasks, runtime: Option<Handle>) -> Self {
        Self { runtime, tasks, ..Self::default() }
    }

    /// Returns the same queues for a remote client with this timeout.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    fn queue(&self, key: &[u8]) -> Arc<Queue> {
        let mut table = self.table.lock();
        if let Some(queue) = table.queues.get(key) {
            return queue.clone();
        }
        if table.queues.len() >= IDLE_QUEUES.max(2 * table.in_use) {
            table.queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            table.in_use = table.queues.len();
        }
        let now = Instant::now();
        let pace = Arc::new(Pace::new(now).into());
        let queue = Arc::new(Queue { pace, moved: now.into(), batches: Mutex::default() });
        table.queues.insert(Bytes::copy_from_slice(key), queue.clone());
        queue
    }
}

/// What a client is made of. [`Client::layer`] returns it.
pub enum Layer<'a> {
    /// A client of a whole store, with its queues.
    Store(&'a KeyQueues),
    /// The keys of another client that have this prefix.
    Keyspace(&'a Arc<dyn Client>, &'a [u8]),
    /// A client that a program has implemented.
    Other,
}

/// The queues and leases of the clients that programs implement, told apart by their addresses.
static OF_OTHERS: LazyLock<KeyQueues> = LazyLock::new(KeyQueues::default);

/// Passes the shared leases of a store to `change`, with the number by which they know its client.
pub(super) fn with_lease_pool<C: Client + ?Sized, T>(
    store: &C,
    change: impl FnOnce(&mut LeasePool, usize) -> T,
) -> T {
    let (queues, client) = queues_of(store);
    change(&mut queues.leases.lock(), client)
}

fn queues_of<C: Client + ?Sized>(store: &C) -> (&KeyQueues, usize) {
    match store.layer() {
        Layer::Store(queues) => (queues, 0),
        Layer::Keyspace(inner, _) => queues_of(&**inner),
        Layer::Other => (&OF_OTHERS, std::ptr::from_ref(store).addr()),
    }
}

fn queue_of<C: Client + ?Sized>(store: &C, key: &[u8]) -> Arc<Queue> {
    match store.layer() {
        Layer::Store(queues) => queues.queue(key),
        Layer::Keyspace(inner, prefix) => queue_of(&**inner, &[prefix, key].concat()),
        Layer::Other => OF_OTHERS.queue(&[&std::ptr::from_ref(store).addr().to_le_bytes(), key].concat()),
    }
}

/// Adds a step of the counter `key` to its batch, like [`OpenBatches::join`].
pub(super) fn join_batch<C: Client + ?Sized>(
    store: &C,
    key: &[u8],
    terms: Terms,
    step: Step,
) -> Option<Arc<Batch>> {
    queue_of(store, key).batches.lock().join(terms, step)
}

/// Returns the runtime for a task that several callers wait for. That of one caller may be blocked or idle, whereas the
/// threads of a member run until it has stopped.
pub(super) fn runtime_of<C: Client + ?Sized>(store: &C) -> Handle {
    let queues = queues_of(store).0;
    queues.runtime.clone().filter(|_| !queues.tasks.ending.is_cancelled()).unwrap_or_else(Handle::current)
}

/// Returns the time for one call of a store.
pub(super) fn timeout_of<C: Client + ?Sized>(store: &C) -> Duration {
    queues_of(store).0.timeout.unwrap_or(CALLER_TIMEOUT)
}

/// The deadlines of a call that takes several calls of the store.
#[derive(Clone, Copy)]
pub(super) struct Deadlines {
    /// End of the wait for a turn. In a long queue every turn comes late, and must leave the time for a read and a write.
    pub(super) turn: Instant,
    /// The client's timeout, after which no attempt begins.
    pub(super) last_attempt: Instant,
    /// A moment later, so that a call of the store that times out can still give its reason.
    pub(super) end: Instant,
}

impl Deadlines {
    /// Returns those of a call that begins now.
    pub(super) fn of<C: Client + ?Sized>(store: &C) -> Self {
        Self::after(timeout_of(store), Duration::ZERO)
    }

    /// Returns those of a call that has used `spent` of its `timeout`.
    pub(super) fn after(timeout: Duration, spent: Duration) -> Self {
        let now = Instant::now();
        let last_attempt = now + timeout.saturating_sub(spent);
        let turn = now + (timeout / 4 * 3).saturating_sub(spent);
        Self { turn, last_attempt, end: last_attempt + CALLER_RETRY_MAX }
    }
}

/// The turn of a task to change a key. Dropping it lets the next task begin.
pub(crate) struct KeyTurn {
    queue: Arc<Queue>,
    /// `None` if the task did not wait any longer.
    pace: Option<OwnedMutexGuard<Pace>>,
}

impl KeyTurn {
    /// Waits for the tasks that came earlier, and fails with [`Error::TimedOut`] at the deadline. If none of them writes for
    /// half the client's timeout, the caller goes ahead: the task whose turn it is may no longer be polled.
    pub(crate) async fn take<C: Client + ?Sized>(
        store: &C,
        key: &[u8],
        deadline: Instant,
    ) -> Result<Self, Error> {
        let (queue, patience) = (queue_of(store, key), timeout_of(store) / 2);
        let mut locking = pin!(queue.pace.clone().lock_owned());
        let mut since = Instant::now();
        let pace = loop {
            if let Ok(pace) = timeout_at(deadline.min(since + patience), &mut locking).await {
                break Some(pace);
            }
            if Instant::now() >= deadline {
                return Err(Error::TimedOut);
            }
            let moved = *queue.moved.lock();
            if moved <= since {
                break None;
            }
            since = moved;
        };
        if let Some(gap_end) = pace.as_ref().map(|pace| pace.gap_end).filter(|end| *end > Instant::now()) {
            sleep_until(gap_end.min(deadline)).await;
        }
        Ok(Self { queue, pace })
    }

    /// Records the outcome of a conditional write that was sent at `sent`.
    pub(crate) fn record(&mut self, sent: Instant, succeeded: bool) {
        let now = Instant::now();
        if succeeded {
            *self.queue.moved.lock() = now;
        }
        match &mut self.pace {
            Some(pace) if succeeded => pace.won(sent, now, SystemRandom.next_u64()),
            Some(pace) => pace.contested = CONTESTED_WRITES,
            None => {}
        }
    }
}

/// Decides when a client leaves a gap between its writes of one key. Pure.
#[derive(Debug)]
struct Pace {
    /// Earliest time for the next change.
    gap_end: Instant,
    /// Number of writes that still leave a gap because of a conflict.
    contested: u32,
    /// Beginning of the writes since the last gap, and their number.
    run: (Instant, u32),
    /// End of the last long gap.
    long_gap_end: Instant,
    last_write: Instant,
}

impl Pace {
    fn new(now: Instant) -> Self {
        Self { gap_end: now, contested: 0, run: (now, 0), long_gap_end: now, last_write: now }
    }

    /// Records a write that succeeded. A client that has lost needs up to three round trips for its next attempt.
    fn won(&mut self, sent: Instant, now: Instant, random: u64) {
        let (trip, idle) = (now - sent, sent - self.last_write);
        let (long_interval, long_gap) = LONG_GAPS;
        if idle >= long_gap.max(3 * trip) {
            (self.run, self.long_gap_end) = ((sent, 0), sent);
        }
        self.run.1 += 1;
        let mut gap = if self.contested > 0 {
            self.contested -= 1;
            // Random, so that two clients do not alternate without a third.
            trip + trip * (random % 300) as u32 / 100
        } else if self.run.1 >= RUN_WRITES && now - self.run.0 >= RUN_TIME {
            3 * trip
        } else {
            Duration::ZERO
        };
        let is_long = sent - self.long_gap_end >= long_interval;
        if is_long {
            gap = gap.max(long_gap).max(3 * trip);
        }
        // A write that took seconds has waited for an election, which says nothing about the next one.
        (self.gap_end, self.last_write) = (now + gap.min(long_interval), now);
        if is_long {
            self.long_gap_end = self.gap_end;
        }
        if !gap.is_zero() {
            self.run = (self.gap_end, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the gaps between writes that each take `trip`.
    fn gaps(pace: &mut Pace, trip: Duration, count: u64) -> Vec<Duration> {
        let gap = |random| {
            let sent = pace.gap_end;
            pace.won(sent, sent + trip, random * 77);
            pace.gap_end - (sent + trip)
        };
        (0..count).map(gap).collect()
    }

    #[tokio::test]
    async fn a_client_that_always_wins_leaves_gaps_and_keeps_most_of_its_rate() {
        for trip in [50, 2_000, 30_000].map(Duration::from_micros) {
            let count = 10_000_000 / trip.as_micros() as u32;
            let gaps = gaps(&mut Pace::new(Instant::now()), trip, count.into());
            assert!(gaps.iter().filter(|gap| **gap >= 3 * trip).count() >= 20, "{trip:?}");
            assert!(gaps.iter().filter(|gap| **gap >= LONG_GAPS.1).count() >= 5, "{trip:?}");
            assert!(gaps.iter().sum::<Duration>() < trip * count * 3 / 10, "{trip:?}");
        }
    }

    #[tokio::test]
    async fn in_a_slow_cluster_a_loser_gets_several_gaps_before_it_gives_up() {
        for trip in [100, 300].map(Duration::from_millis) {
            let mut pace = Pace::new(Instant::now());
            let (end, mut long_gaps) = (pace.gap_end + CALLER_TIMEOUT, 0);
            while pace.gap_end < end {
                long_gaps += usize::from(gaps(&mut pace, trip, 1) >= vec![3 * trip]);
                // The read of the next change.
                pace.gap_end += trip;
            }
            assert!(long_gaps >= 3, "{long_gaps} at {trip:?}");
        }
    }

    #[tokio::test]
    async fn after_a_conflict_each_write_leaves_a_gap_for_a_while() {
        let (mut pace, trip) = (Pace::new(Instant::now()), Duration::from_millis(1));
        pace.contested = CONTESTED_WRITES;
        let gaps = gaps(&mut pace, trip, 6);
        assert!(gaps[..4].iter().all(|gap| (trip..4 * trip).contains(gap)), "{gaps:?}");
        assert_eq!(gaps[4..], [Duration::ZERO; 2]);
    }

    #[tokio::test]
    async fn idle_queues_are_removed_and_busy_ones_stay() {
        let queues = KeyQueues::default();
        let busy = queues.queue(b"busy");
        for number in 0..10_000u32 {
            queues.queue(&number.to_be_bytes());
        }
        assert!(queues.table.lock().queues.len() <= IDLE_QUEUES);
        assert!(Arc::ptr_eq(&busy, &queues.queue(b"busy")));
    }
}
