//! Compaction near the quota (`--compact-near-quota`).

use std::time::Duration;

/// Time that a write may wait for a compaction to make room. It covers reading a store of the default quota twice at
/// 150 MB/s, once to choose the revision and once to compact.
pub const QUOTA_WAIT: Duration = Duration::from_secs(30);
/// Minimum time between two checks of the store's size, so that a busy member does not check after every entry. It
/// adds to the time of a write that waits for room.
pub const QUOTA_CHECK_PAUSE: Duration = Duration::from_millis(10);
/// Interval of these checks in an idle member. It is also the pause after a failure, and after the alarm was disarmed,
/// which members with different quotas could otherwise do and undo at full speed.
pub const QUOTA_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time for which a client waits for a survey that it has asked for. That reads about 75 MB. The result of a
/// longer one serves the client's next call.
pub const QUOTA_SURVEY_WAIT: Duration = Duration::from_millis(500);

/// Minimum time after a survey of memory that led to no compaction, before a store that has hardly grown gets another.
pub const MEMORY_SURVEY_PAUSE: Duration = Duration::from_secs(10);
/// That time is also at least this multiple of the survey's duration, because a store can stay near its room for ever.
pub const MEMORY_SURVEY_REST: u32 = 100;
/// Maximum time for which a write waits while compaction frees memory. It is well below the usual deadlines of clients.
pub const MEMORY_WAIT: Duration = Duration::from_secs(1);
