//! Slow requests.

use std::time::Duration;

/// Default time from which on a request is logged as slow. The 99th percentile of writes is below it, also under
/// load (docs/performance.md).
pub const SLOW_REQUEST: Duration = Duration::from_millis(100);
