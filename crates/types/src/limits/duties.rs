//! When a periodic duty is overdue.

use std::time::Duration;

/// The same for a duty that may wait for a snapshot, a restore or a member that restarts.
pub const DUTY_PATIENCE_LONG: Duration = Duration::from_mins(5);
/// Time after which a duty with a long period repeats a failed round, so that one failure is no problem.
pub const DUTY_RETRY: Duration = Duration::from_secs(30);
