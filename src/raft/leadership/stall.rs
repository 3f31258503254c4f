//! The probe for a leader that hears its peers, but commits nothing (`docs/design/time.md`). Its heartbeats would keep the
//! followers from electing another one.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::LogIdOptionExt as _;
use openraft::async_runtime::watch::WatchReceiver;

use super::Leadership;
use crate::limits;
use crate::raft::peers::majority::is_majority;

/// Time without a commit, besides the slack, after which a leader that hears its peers hands over. The writes that wait
/// have failed by then.
const STALL_TIME: Duration = Duration::from_secs(10);
/// Rate of the narrowest link, 4 Mbit/s, over which large entries still get their time before that hand-over.
const NARROW_LINK_BYTES_PER_SECOND: u64 = 500_000;
/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// The term of a leader, the index of its first entry that is not committed, and how many entries before that one its
/// peers lack. A peer that the commit needs may still be catching up.
type Backlog = (u64, u64, u64);

/// For how long the same entry has waited.
#[derive(Debug, Default)]
struct Stall {
    waiting: Option<Backlog>,
    /// A sum of intervals, so that the time for which this process was suspended does not count.
    time: Duration,
}

impl Stall {
    /// Notes a check, and returns the length of the stall.
    fn next(&mut self, waiting: Option<Backlog>) -> Duration {
        let goes_on = waiting.is_some() && waiting == self.waiting;
        *self = Self { waiting, time: if goes_on { self.time + INTERVAL } else { Duration::ZERO } };
        self.time
    }
}

/// Returns the time that the first message with waiting entries may take to all peers, over a link that they share.
/// `first` is the size of the first entry, and `all` that of all, in bytes.
fn time_on_link(first: u64, all: u64, peers: u64) -> Duration {
    let message = first.max(all.min(limits::APPEND_BYTES as u64));
    Duration::from_secs(message * peers / NARROW_LINK_BYTES_PER_SECOND)
}

/// Checks for a stall whenever this member leads.
pub(super) async fn run(leadership: &Leadership) {
    let mut stall = Stall::default();
    while leadership.core.wait_until_leader().await {
        // The symptom is that nothing happens.
        tokio::time::sleep(INTERVAL).await;
        let waiting = leadership.waiting_entry();
        let time = stall.next(waiting);
        let is_stalled = waiting.is_some_and(|(_, index, _)| time >= leadership.patience_for(index));
        let findings = &leadership.findings;
        findings.send_if_modified(|found| std::mem::replace(&mut found.is_stalled, is_stalled) != is_stalled);
    }
}

impl Leadership {
    /// Returns for how long the entry with this index may wait for its commit.
    fn patience_for(&self, index: u64) -> Duration {
        let members = self.core.raft().metrics().borrow_watched().membership_config.nodes().count() as u64;
        let (all, later) = (self.core.log().bytes_from(index), self.core.log().bytes_from(index + 1));
        let transfer = time_on_link(all.saturating_sub(later), all, members.saturating_sub(1));
        STALL_TIME + self.peers.liveness().slack() + transfer
    }

    /// Returns `None` unless this member leads, and an entry waits for its commit. The peers that answer must be a majority,
    /// because they cannot elect a successor otherwise.
    fn waiting_entry(&self) -> Option<Backlog> {
        let metrics = self.core.raft().metrics();
        let now = metrics.borrow_watched();
        let answers = |id| id != self.core.id() && self.peers.liveness().answers(&now, id);
        if !is_majority(now.membership_config.get_joint_config(), answers) {
            return None;
        }
        let next = now.local_committed.map_or(0, |id| id.index + 1);
        let matched = now.replication.iter().flat_map(BTreeMap::values);
        let lacked = matched.map(|last| next.saturating_sub(last.next_index())).sum();
        (now.last_log_index >= Some(next)).then_some((now.current_term, next, lacked))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_entry_has_time_for_a_narrow_link() {
        let of = |first, all| time_on_link(first, all, 4).as_secs();
        assert_eq!([of(100, 20_000), of(100, 50 << 20), of(1_500_000, 50 << 20)], [0, 8, 12]);
    }

    #[test]
    fn a_stall_lasts_while_the_same_entry_of_the_same_term_waits() {
        let mut stall = Stall::default();
        let checks = [
            None,
            None,
            Some((1, 7, 5)),
            Some((1, 7, 5)),
            Some((1, 7, 5)),
            Some((1, 7, 4)),
            Some((1, 8, 4)),
            Some((2, 8, 4)),
            None,
            Some((2, 8, 4)),
        ];
        assert_eq!(
            checks.map(|waiting| stall.next(waiting)),
            [0, 0, 0, 1, 2, 0, 0, 0, 0, 0].map(|count| count * INTERVAL)
        );
    }
}
