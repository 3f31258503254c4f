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
/// After a survey of the history that led to no compaction, the member pauses for this multiple of its duration. A
/// store that is full of live data then spends at most a fifth of the time on surveys.
pub const QUOTA_SURVEY_REST: u32 = 4;
/// Maximum time for which a client waits for a survey that it has asked for. That reads about 75 MB. The result of a
/// longer one serves the client's next call.
pub const QUOTA_SURVEY_WAIT: Duration = Duration::from_millis(500);
/// Minimum time between two log lines about compactions. With a small quota there may be many in a second.
pub const QUOTA_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum size of the dead space for which a member defragments, in bytes. The engine's write buffers and its newest
/// file take about this much at any time.
pub const QUOTA_DEFRAGMENT_MIN_BYTES: u64 = 4 << 20;

/// Stored bytes for each byte of memory in the index of pages: the measured 50 MiB for each GiB.
pub const STORED_PER_INDEX_BYTE: u64 = 20;
/// Memory of a member beside its indexes and its budget, in bytes: buffers, and what the allocator keeps.
pub const BUFFERS_BYTES: u64 = 128 << 20;
/// Memory of a member that knows neither a limit nor its machine's memory, in bytes: that of a small laptop.
pub const ASSUMED_MEMORY_BYTES: u64 = 4 << 30;
/// Minimum time after a survey of memory that led to no compaction, before a store that has hardly grown gets another.
pub const MEMORY_SURVEY_PAUSE: Duration = Duration::from_secs(10);
/// That time is also at least this multiple of the survey's duration, because a store can stay near its room for ever.
pub const MEMORY_SURVEY_REST: u32 = 100;
/// Maximum time for which a write waits while compaction frees memory. It is well below the usual deadlines of clients.
pub const MEMORY_WAIT: Duration = Duration::from_secs(1);
