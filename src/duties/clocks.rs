//! Warns when the clocks of the leader and a follower differ. Consensus does not care, but the times of backups and
//! events and the lifetimes of tokens and certificates come from these clocks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use crate::env::Clock;
use crate::identity::NodeId;
use crate::raft::{Core, Peers};
use crate::supervisor::{Rounds, ShortDuty};

/// Difference between the clocks of two members above which they warn, as in etcd (`rafthttp/probing_status.go`).
const CLOCK_DIFFERENCE: Duration = Duration::from_secs(1);
/// Interval at which members compare their clocks.
const CLOCK_LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which the warning about a clock is repeated.
const CLOCK_REMINDER: Duration = Duration::from_mins(5);

/// Returns the least number of milliseconds by which a peer's clock is ahead; negative if it is behind. The peer read
/// `theirs` between two readings of this member, so a slow link proves nothing.
fn ahead(before: u64, theirs: u64, after: u64) -> i64 {
    (theirs as i64).saturating_sub(theirs.clamp(before.min(after), before.max(after)) as i64)
}

/// Compares the clocks until consensus ends.
pub(crate) fn start(core: &Arc<Core>, peers: &Arc<Peers>, clock: Arc<dyn Clock>) {
    let run = |rounds| run(core.clone(), peers.clone(), clock, rounds);
    core.ticker().add(ShortDuty::Clocks, CLOCK_LOOK_INTERVAL, run);
}

async fn run(core: Arc<Core>, peers: Arc<Peers>, clock: Arc<dyn Clock>, rounds: Rounds) {
    let mut warned = BTreeMap::<NodeId, Instant>::new();
    loop {
        warned.retain(|_, at| at.elapsed() < CLOCK_REMINDER);
        let (me, leader) = (core.id(), core.leader());
        let members = core.membership().unwrap_or_default().ids().into_iter();
        let others = members.filter(|id| *id != me && [Some(me), Some(*id)].contains(&leader));
        let (peers, clock) = (&peers, &clock);
        let ask = |peer| async move {
            let before = clock.unix_millis();
            let theirs = peers.time_of(peer).await?;
            Some((peer, ahead(before, theirs, clock.unix_millis())))
        };
        let mut largest = 0;
        for (peer, millis) in join_all(others.map(ask)).await.into_iter().flatten() {
            largest = largest.max(millis.unsigned_abs());
            if u128::from(millis.unsigned_abs()) > CLOCK_DIFFERENCE.as_millis() && !warned.contains_key(&peer)
            {
                warned.insert(peer, Instant::now());
                let peer_ahead_seconds = millis as f64 / 1e3;
                tracing::warn!(%peer, peer_ahead_seconds, "high clock drift: the clocks of two members differ; synchronize them");
            }
        }
        core.metrics().changes.clock_difference.set((largest / 1_000) as i64);
        rounds.duty.succeeded(CLOCK_LOOK_INTERVAL);
        rounds.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_round_trip_cannot_explain_is_a_difference() {
        assert_eq!(
            [8_000, 10_000, 13_000, 15_000, 16_500].map(|theirs| ahead(10_000, theirs, 15_000)),
            [-2_000, 0, 0, 0, 1_500]
        );
        assert_eq!(ahead(15_000, 12_000, 10_000), 0, "the own clock was set back meanwhile");
    }
}
