//! The clock by which jobs and periodic tasks become due, and the unit of leases.

use std::time::Duration;

use crate::env::clock::{Clock as _, SystemClock};

/// Returns the Unix time in milliseconds. It follows tokio's clock if a test has paused or advanced that.
pub(crate) fn now() -> i64 {
    #[allow(clippy::disallowed_methods)] // Only its difference from tokio's clock is used.
    let (real, shown) = (std::time::Instant::now(), tokio::time::Instant::now().into_std());
    let wall = Duration::from_nanos(SystemClock.unix_nanos());
    let now =
        (wall + shown.saturating_duration_since(real)).saturating_sub(real.saturating_duration_since(shown));
    now.as_millis() as i64
}

/// Returns the time from `then` to `now`, which is zero if the clocks of the two disagree about their order.
pub(crate) fn since(then: i64, now: i64) -> Duration {
    Duration::from_millis(now.saturating_sub(then).try_into().unwrap_or(0))
}

/// Returns a time to live in seconds, rounded up.
pub(crate) fn whole_seconds(ttl: Duration) -> i64 {
    i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX).saturating_add(i64::from(ttl.subsec_nanos() > 0))
}
