//! Limits of a standby, and of the feed that its source sends (docs/design/standby.md).

use std::time::Duration;

/// Longest jump that a member makes for a forced promotion.
pub const STANDBY_LONGEST_JUMP: i64 = 1 << 40;
/// Age in seconds up to which a look at the source tells how many revisions a standby lacks. There is one each second.
pub const STANDBY_FRESH_SECONDS: i64 = 10;
/// Lag above which a standby has a problem, in seconds. The alert `SetstoneStandbyLags` has the same bound.
pub const STANDBY_LATE_SECONDS: i64 = 30;
/// Age in seconds up to which a follower's report of an obstacle counts. The follower repeats it every 15 s.
pub const STANDBY_REPORT_SECONDS: u64 = 60;
/// Time for which a standby may be above its quota before that counts. Its compaction and its defragmentation come after
/// those of its source.
pub const STANDBY_FULL_PATIENCE: Duration = Duration::from_secs(10);
/// Room below its quota without which a standby counts as full, in bytes: the cost of a small write.
pub const STANDBY_LEAST_ROOM_BYTES: u64 = 1 << 10;
/// Shortest time between two looks of a feed at the state.
pub const FEED_PAUSE: Duration = Duration::from_millis(5);
/// Further time for each lease. A look may compare all leases under the lock of the state, in a fiftieth of this time.
pub const FEED_PAUSE_PER_LEASE: Duration = Duration::from_nanos(500);
/// Time without a log entry after which a feed checks that its member is not cut off.
pub const FEED_IDLE: Duration = Duration::from_secs(1);
/// Shortest time between the read indexes that a member takes for unknown tokens and for `/primary`. The leader gets 50
/// such questions a second from a member, and a client hardly notices the wait beside its next login.
pub const ANONYMOUS_BARRIER_PACE: Duration = Duration::from_millis(20);
/// Time for which a short command waits to learn whether its endpoints belong to one cluster: TCP, TLS and one call to a
/// region that is 80 ms away. A silent endpoint delays the command by that much.
pub const ENDPOINT_CHECK_WAIT: Duration = Duration::from_millis(300);
/// Maximum number of standbys whose positions a source records. A further one replaces the one that is furthest behind.
pub const STANDBY_POSITIONS: usize = 16;
/// Shortest time between two log entries about a standby that advances.
pub const STANDBY_POSITION_PACE: Duration = Duration::from_secs(10);
/// The same for one that does not. It is well below [`STANDBY_REMEMBERED`].
pub const STANDBY_POSITION_REFRESH: Duration = Duration::from_mins(10);
/// Time without a report for which the bound on the history spares what a standby lacks. It covers the maintenance of a
/// region, and ends the cost of a standby that was removed.
pub const STANDBY_REMEMBERED: Duration = Duration::from_hours(1);
