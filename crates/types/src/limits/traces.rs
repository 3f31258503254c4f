//! Limits for traces. They are the defaults of OpenTelemetry's libraries, except that spans wait for a shorter time.

use std::time::Duration;

/// Number of spans that wait to be sent. Further ones are lost.
pub const TRACE_QUEUE: usize = 2048;
/// Number of spans in one request to the collector.
pub const TRACE_BATCH: usize = 512;
/// Time for which a span waits for others, so that they are sent together.
pub const TRACE_DELAY: Duration = Duration::from_secs(1);
/// Maximum time for a request to the collector.
pub const TRACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest pause before the first repetition of a request to the collector. It doubles with each further one.
pub const TRACE_RETRY_FIRST: Duration = Duration::from_secs(1);
/// Maximum of that pause, unless the collector asks for a longer one.
pub const TRACE_RETRY_MAX: Duration = Duration::from_secs(30);
/// Time after the first attempt within which a request is repeated. It covers a restart of the collector.
pub const TRACE_RETRY_TIME: Duration = Duration::from_mins(1);
