//! Slow requests.

use std::time::Duration;

/// Default time from which on a request is logged as slow. The 99th percentile of writes is below it, also under
/// load (docs/performance.md).
pub const SLOW_REQUEST: Duration = Duration::from_millis(100);
/// Maximum number of log lines about slow requests in a second. When a disk stalls, all requests are slow.
pub const SLOW_REQUEST_LINES: u32 = 10;
/// Maximum number of bytes of a key in such a line.
pub const KEY_SHOWN_BYTES: usize = 64;
/// Time of a write from which on the leader sends its stages to the follower that forwarded it. Most answers are
/// faster, and stay small.
pub const WRITE_TIMES_SENT_FROM: Duration = Duration::from_millis(10);
