//! Calls that require a leader: metadata `hasleader: true`, which etcd's clients set with
//! `WithRequireLeader`.

use http::HeaderMap;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::context::Context;
use super::texts;
use crate::core::limits;
use crate::core::transport::Failure;

/// Refuses a call that requires a leader while none is known. Otherwise returns whether it requires one.
pub(super) fn check(api: &Context, headers: &HeaderMap) -> Result<bool, Failure> {
    let is_required = headers.get("hasleader").is_some_and(|value| value.as_bytes() == b"true");
    if is_required && api.store.position().leader.is_none() {
        return Err(texts::NO_LEADER.into());
    }
    Ok(is_required)
}

/// Detects that a call which requires a leader has lost it.
#[derive(Debug)]
pub(super) struct LeaderCheck {
    /// When to check; `None` if the call does not require a leader.
    ticks: Option<Interval>,
    /// Checks in a row that found no leader.
    leaderless: u32,
}

impl LeaderCheck {
    pub(super) fn new(is_required: bool) -> Self {
        let ticks = is_required.then(|| {
            let first = Instant::now() + limits::ELECTION_MAX;
            let mut ticks = tokio::time::interval_at(first, limits::ELECTION_MAX);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        Self { ticks, leaderless: 0 }
    }

    /// Returns when [`limits::LEADERLESS_LOOKS`] checks in a row found no leader. Never returns for a call
    /// that does not require one. Cancel safe.
    pub(super) async fn lost(&mut self, api: &Context) {
        let Some(ticks) = &mut self.ticks else { return std::future::pending().await };
        loop {
            ticks.tick().await;
            if api.store.position().leader.is_some() {
                self.leaderless = 0;
            } else {
                self.leaderless += 1;
                if self.leaderless >= limits::LEADERLESS_LOOKS {
                    return;
                }
            }
        }
    }
}
