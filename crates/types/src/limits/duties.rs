//! When a periodic duty is overdue.

use std::time::Duration;

/// Time for which a duty with short rounds may be late. It covers several elections, and several attempts that time out.
pub const DUTY_PATIENCE: Duration = Duration::from_mins(2);
/// The same for a duty that may wait for a snapshot, a restore or a member that restarts.
pub const DUTY_PATIENCE_LONG: Duration = Duration::from_mins(5);
/// Time after which a duty with a long period repeats a failed round, so that one failure is no problem.
pub const DUTY_RETRY: Duration = Duration::from_secs(30);
/// It also waits this many times as long as the failed round took, which may have read the whole store.
pub const DUTY_RETRY_REST: u32 = 8;
/// Time for which the removal of compacted records may wait for readers, such as a slow backup.
pub const COMPACTION_BLOCKED: Duration = Duration::from_hours(1);
/// Number of failed rounds in a row after which progress counts only in a round that gets further. Each round may fail at
/// its last step.
pub const DUTY_FAILED_ROUNDS: u32 = 2;
