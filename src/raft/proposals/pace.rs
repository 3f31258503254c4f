//! When the proposer makes the next entry. The rounds of linearizable reads keep the same pace.
//!
//! If a majority is near, an entry waits for the one before it: more requests then share it, and each entry costs
//! every member a write to the disk. If a majority is far, that would add up to a round trip to every write. Entries then
//! follow each other at a short distance, but only as many as the link holds: more would wait for processors or disks.
//!
//! No entry is made while the leader's running sync has taken 100 ms, and over twice as long as each of the
//! last five. If the disk hangs, the waiting writes can then go to the next leader.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Number of entries in one round trip, if [`ENTRY_INTERVAL`] allows as many.
const ENTRIES_PER_ROUND_TRIP: u32 = 16;
/// Minimum number of requests in a large batch.
const LARGE_BATCH_REQUESTS: usize = 16;
/// Minimum time between a large batch, or an entry that is on its way, and the next entry. A write to the disk takes
/// whole blocks, and some wakes of threads.
const ENTRY_INTERVAL: Duration = Duration::from_millis(1);

/// The entries that were made.
#[derive(Debug)]
pub(in crate::raft) struct Pace {
    in_flight: watch::Sender<u32>,
    /// When the last entry was made.
    last: Instant,
    was_large: bool,
}

/// Counts an entry as on its way, until it is dropped.
#[derive(Debug)]
pub(in crate::raft) struct InFlight(watch::Sender<u32>);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.send_modify(|entries| *entries -= 1);
    }
}

impl Pace {
    pub(in crate::raft) fn new() -> Self {
        Self { in_flight: watch::Sender::new(0), last: Instant::now(), was_large: false }
    }

    /// Waits until the next entry may be made, if a majority answers after `round_trip`.
    pub(in crate::raft) async fn wait(&self, round_trip: Duration) {
        let beside_others = async {
            let distance = (round_trip / ENTRIES_PER_ROUND_TRIP).max(ENTRY_INTERVAL);
            self.wait_after_last(distance).await;
            let on_the_link = (round_trip.as_micros() / distance.as_micros()) as u32;
            self.wait_for_fewer_than(1 + on_the_link).await;
        };
        tokio::select! {
            biased;
            () = self.wait_for_fewer_than(1) => {}
            () = beside_others, if round_trip >= ENTRY_INTERVAL => {}
        }
        if self.was_large {
            self.wait_after_last(ENTRY_INTERVAL).await;
        }
    }

    async fn wait_after_last(&self, distance: Duration) {
        // A timer may wait for the next whole millisecond, even if its time has passed.
        if self.last.elapsed() < distance {
            // The pause is the purpose: requests gather for the next entry meanwhile.
            tokio::time::sleep_until(self.last + distance).await;
        }
    }

    async fn wait_for_fewer_than(&self, most: u32) {
        // Fails only if the sender is gone, and `self` owns it.
        let _ = self.in_flight.subscribe().wait_for(|entries| *entries < most).await;
    }

    /// Notes an entry with this number of requests.
    pub(in crate::raft) fn note(&mut self, requests: usize) -> InFlight {
        (self.last, self.was_large) = (Instant::now(), requests >= LARGE_BATCH_REQUESTS);
        self.in_flight.send_modify(|entries| *entries += 1);
        InFlight(self.in_flight.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the time until the next entry; `None` if it waits for an entry that is on its way.
    async fn delay(pace: &Pace, round_trip: Duration) -> Option<Duration> {
        let start = Instant::now();
        let waited = tokio::time::timeout(Duration::from_hours(1), pace.wait(round_trip)).await;
        waited.ok().map(|()| start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn without_an_entry_on_its_way_only_large_batches_keep_a_distance() {
        let mut pace = Pace::new();
        for round_trip in [Duration::ZERO, 100 * ENTRY_INTERVAL] {
            for (requests, distance) in [
                (1, Duration::ZERO),
                (LARGE_BATCH_REQUESTS - 1, Duration::ZERO),
                (LARGE_BATCH_REQUESTS, ENTRY_INTERVAL),
            ] {
                drop(pace.note(requests));
                assert_eq!(delay(&pace, round_trip).await, Some(distance), "after {requests} requests");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn entries_to_a_near_majority_wait_for_each_other() {
        let mut pace = Pace::new();
        let _entry = pace.note(1);
        assert_eq!(delay(&pace, ENTRY_INTERVAL / 2).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn entries_to_a_far_majority_are_spread_over_the_round_trip() {
        for (round_trip, distance, most) in [(1, 1, 2), (2, 1, 3), (16, 1, 17), (160, 10, 17)] {
            let [round_trip, distance] = [round_trip, distance].map(Duration::from_millis);
            let mut pace = Pace::new();
            let mut entries = vec![pace.note(1)];
            while let Some(delay) = delay(&pace, round_trip).await {
                assert_eq!(delay, distance);
                entries.push(pace.note(1));
            }
            assert_eq!(entries.len(), most);
            entries.pop();
            assert_eq!(delay(&pace, round_trip).await, Some(Duration::ZERO));
        }
    }
}
