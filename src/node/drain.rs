//! Lets the clients of a member go, before it stops or is removed (`docs/design/connections.md`).
//!
//! Before a removal, the leader asks no silent member to drain, but a new leader gives it one timeout to
//! answer.
//!
//! After the drain, the leader checks the other members again and proposes the removal, even if the caller has given
//! up. The member votes until it is removed. If that has not happened after 20 s, it restarts and serves again.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Instance;
use super::health::Health;
use crate::error::StartError;
use crate::limits;
use crate::raft::Gate;
use crate::raft::service::Departure;
use crate::watch::Hub;

/// Time without a leader after which a stopping member no longer waits for its requests: two elections.
const LEADERLESS_AT_STOP: Duration = Duration::from_secs(3);
/// Time for the calls of a member to end after that. One of them may be the request for the removal, which cannot end.
const DEPARTURE_CALLS: Duration = limits::HTTP1_NOTICE.saturating_add(Duration::from_millis(200));
/// The same on slow ground, in election steps.
const DEPARTURE_STEPS: u32 = 3;
/// Time after which a drained member that was not removed restarts, to serve again.
const DEPARTURE_PATIENCE: Duration = Duration::from_secs(20);

/// The parts of an instance that a drain concerns.
pub(super) struct Drain {
    gate: Gate,
    hub: Hub,
    health: Arc<Health>,
    refusing: CancellationToken,
    connections: Gauge,
    embedded_calls: TaskTracker,
    delay: Duration,
}

impl Drain {
    pub(super) fn of(instance: &Instance) -> Self {
        Self {
            gate: instance.gate.clone(),
            hub: instance.hub.clone(),
            health: instance.health.clone(),
            refusing: instance.refusing.clone(),
            connections: instance.metrics.client_connections.clone(),
            embedded_calls: instance.calls.clone(),
            delay: instance.config.drain_delay,
        }
    }

    /// Closes the client ports, and ends the streams.
    pub(super) fn refuse(&self) {
        self.refusing.cancel();
        // The client port ends the watches of remote clients itself, with a status.
        self.hub.close();
    }

    /// Waits until the requests in flight are complete. Without a leader it waits only a little longer than an election
    /// takes: when all members stop at once, requests that need a leader can never complete.
    pub(super) async fn finish_requests(&self) {
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        let mut led = Instant::now();
        while (self.connections.get() > 0 || !self.embedded_calls.is_empty())
            && led.elapsed() < LEADERLESS_AT_STOP
        {
            looks.tick().await;
            if self.gate.consensus().is_none_or(|consensus| consensus.peers.leader_has_quorum()) {
                led = Instant::now();
            }
        }
    }

    /// Drains the member when its leader is about to remove it. The removal then ends this instance. If it does not,
    /// returns the error that restarts the member.
    pub(super) async fn before_removal(self, departure: Departure) -> StartError {
        let drained = departure.drained.drop_guard();
        departure.requested.cancelled().await;
        if !self.refusing.is_cancelled() {
            tracing::info!("the leader is about to remove this member; closing the client ports");
            self.health.drain();
            sleep(self.delay.min(limits::DEPARTURE_DELAY)).await;
            self.refuse();
        }
        let step =
            self.gate.consensus().map_or(Duration::ZERO, |consensus| consensus.peers.times().election_step);
        timeout(DEPARTURE_CALLS.max(step * DEPARTURE_STEPS), self.finish_requests()).await.ok();
        drop(drained);
        sleep(DEPARTURE_PATIENCE).await;
        StartError::Disk("the removal of this member was not completed; the next start serves again".into())
    }
}
