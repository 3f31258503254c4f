//! Limits of a standby, and of the feed that its source sends (docs/design/standby.md).

use std::time::Duration;

/// Longest jump that a member makes for a forced promotion.
pub const STANDBY_LONGEST_JUMP: i64 = 1 << 40;
/// Lag above which a standby has a problem, in seconds. The alert `SetstoneStandbyLags` has the same bound.
pub const STANDBY_LATE_SECONDS: i64 = 30;
/// Age in seconds up to which a follower's report of an obstacle counts. The follower repeats it every 15 s.
pub const STANDBY_REPORT_SECONDS: u64 = 60;
/// Time for which a standby may be above its quota before that counts. Its compaction and its defragmentation come after
/// those of its source.
pub const STANDBY_FULL_PATIENCE: Duration = Duration::from_secs(10);
/// Shortest time between the read indexes that a member takes for unknown tokens and for `/primary`. The leader gets 50
/// such questions a second from a member, and a client hardly notices the wait beside its next login.
pub const ANONYMOUS_BARRIER_PACE: Duration = Duration::from_millis(20);
/// Maximum number of standbys whose positions a source records. A further one replaces the one that is furthest behind.
pub const STANDBY_POSITIONS: usize = 16;
/// Time without a report for which the bound on the history spares what a standby lacks. It covers the maintenance of a
/// region, and ends the cost of a standby that was removed.
pub const STANDBY_REMEMBERED: Duration = Duration::from_hours(1);
