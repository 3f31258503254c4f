//! Wall-clock time, for display and for the schedule of backups. No decision of consensus depends on it.

use std::fmt::Debug;

/// Source of wall-clock time.
pub trait Clock: Debug + Send + Sync {
    /// Returns the milliseconds since the Unix epoch (1970-01-01 UTC).
    fn unix_millis(&self) -> u64;

    /// Returns the nanoseconds since the Unix epoch, as exactly as the clock knows them.
    fn unix_nanos(&self) -> u64 {
        self.unix_millis().saturating_mul(1_000_000)
    }
}

/// The system's clock.
#[derive(Debug)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn unix_millis(&self) -> u64 {
        self.unix_nanos() / 1_000_000
    }

    #[allow(clippy::disallowed_methods)] // The one place that reads the wall clock.
    fn unix_nanos(&self) -> u64 {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        since.map_or(0, |since| since.as_nanos() as u64)
    }
}
