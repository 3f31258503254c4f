//! Hand-over by a leader that hears its peers, but commits nothing (`docs/design/time.md`). Its heartbeats would keep the
//! followers from electing another one.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::limits;
use crate::raft::handle::Consensus;
use crate::raft::values::majority::is_majority;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// The term of a leader, and the index of its first entry that is not committed.
type Waiting = (u64, u64);

/// For how long the same entry has waited.
#[derive(Debug, Default)]
struct Stall {
    waiting: Option<Waiting>,
    /// A sum of intervals, so that the time for which this process was suspended does not count.
    time: Duration,
}

impl Stall {
    /// Notes a check, and returns the length of the stall.
    fn next(&mut self, waiting: Option<Waiting>) -> Duration {
        let goes_on = waiting.is_some() && waiting == self.waiting;
        *self = Self { waiting, time: if goes_on { self.time + INTERVAL } else { Duration::ZERO } };
        self.time
    }
}

/// Hands leadership to another voter when this member leads and stalls.
pub(in crate::raft) async fn hand_over_if_stalled(consensus: Consensus) {
    let mut stall = Stall::default();
    while consensus.wait_until_leader().await {
        // The symptom is that nothing happens.
        tokio::time::sleep(INTERVAL).await;
        let time = stall.next(consensus.waiting_entry());
        if time < limits::STALL_TIME + consensus.inner.liveness.slack() {
            continue;
        }
        tracing::warn!(
            "this leader hears its peers, but has committed nothing for {} s; its entries may not arrive (a wrong MTU?); \
             it hands over",
            time.as_secs()
        );
        consensus.hand_over(Instant::now() + limits::HANDOVER_TIMEOUT, |_| true).await;
        tokio::time::sleep(limits::STALL_PAUSE).await;
        stall = Stall::default();
    }
}

impl Consensus {
    /// Returns `None` unless this member leads, and an entry waits for its commit. The peers that answer must be a majority,
    /// because they cannot elect a successor otherwise.
    fn waiting_entry(&self) -> Option<Waiting> {
        let metrics = self.raft().metrics();
        let now = metrics.borrow_watched();
        let answers = |id| id != self.id() && self.inner.liveness.answers(&now, id);
        if !is_majority(now.membership_config.get_joint_config(), answers) {
            return None;
        }
        let next = now.local_committed.map_or(0, |id| id.index + 1);
        (now.last_log_index >= Some(next)).then_some((now.current_term, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_lasts_while_the_same_entry_of_the_same_term_waits() {
        let mut stall = Stall::default();
        let checks = [
            None,
            None,
            Some((1, 7)),
            Some((1, 7)),
            Some((1, 7)),
            Some((1, 8)),
            Some((2, 8)),
            None,
            Some((2, 8)),
        ];
        assert_eq!(
            checks.map(|waiting| stall.next(waiting)),
            [0, 0, 0, 1, 2, 0, 0, 0, 0].map(|count| count * INTERVAL)
        );
    }
}
