//! Calls that require a leader: metadata `hasleader: true`, which etcd's clients set with
//! `WithRequireLeader`.

use std::time::Duration;

use http::HeaderMap;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::api::context::Context;
use crate::api::wire::{deadline, texts};
use crate::limits;
use crate::transport::Failure;

/// Number of consecutive checks without a leader after which a stream that requires a leader ends. The checks
/// are one election timeout apart. As in etcd.
const LEADERLESS_LOOKS: u32 = 3;

/// Returns whether a call requires a leader.
pub(in crate::api) fn is_required(headers: &HeaderMap) -> bool {
    headers.get("hasleader").is_some_and(|value| value.as_bytes() == b"true")
}

/// Refuses a call that requires a leader while none is known. The call waits if a hand-over may be under way.
pub(in crate::api) async fn check(api: &Context, headers: &HeaderMap) -> Result<(), Failure> {
    let is_led = || api.store.position().leader.is_some();
    if !is_required(headers) || is_led() {
        return Ok(());
    }
    // The refusal must reach the client before its own deadline.
    let wait = (api.hand_over_left)().min(deadline::from_headers(headers).unwrap_or(Duration::MAX) / 2);
    let is_confirmed =
        !wait.is_zero() && matches!(tokio::time::timeout(wait, api.store.barrier()).await, Ok(Ok(())));
    if is_confirmed || is_led() { Ok(()) } else { Err(texts::NO_LEADER.into()) }
}

/// Detects that a call which requires a leader has lost it.
#[derive(Debug)]
pub(in crate::api) struct LeaderCheck {
    /// When to check; `None` if the call does not require a leader.
    ticks: Option<Interval>,
    /// Checks in a row that found no leader.
    leaderless: u32,
}

impl LeaderCheck {
    pub(in crate::api) fn new(is_required: bool) -> Self {
        let ticks = is_required.then(|| {
            let first = Instant::now() + limits::ELECTION_MAX;
            let mut ticks = tokio::time::interval_at(first, limits::ELECTION_MAX);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        Self { ticks, leaderless: 0 }
    }

    /// Returns when `LEADERLESS_LOOKS` checks in a row found no leader, with the failure for the
    /// call. Never returns for a call that does not require one. Cancel safe.
    pub(in crate::api) async fn lost(&mut self, api: &Context) -> Failure {
        let Some(ticks) = &mut self.ticks else { return std::future::pending().await };
        loop {
            ticks.tick().await;
            if api.store.position().leader.is_some() {
                self.leaderless = 0;
            } else {
                self.leaderless += 1;
                if self.leaderless >= LEADERLESS_LOOKS {
                    // The others have a leader. etcd's Go client resumes its watchers there, but not after "no leader".
                    return if api.dismissal.is_cut_off() { texts::STOPPED } else { texts::NO_LEADER }.into();
                }
            }
        }
    }
}
