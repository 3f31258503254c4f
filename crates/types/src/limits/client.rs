//! The limits of the client, and those of members that a client depends on.

use std::time::Duration;

// Calls of the client.

/// Time for one call of the Rust client, retries included. It is above [`REQUEST_TIMEOUT`], so that the
/// client still receives the error about an unknown outcome from the member.
pub const CALLER_TIMEOUT: Duration = Duration::from_secs(8);
/// Time for a call of the Rust client that reads or writes a whole store, such as defragmentation.
pub const CALLER_LONG_TIMEOUT: Duration = Duration::from_mins(10);
/// Minimum time for one attempt of a read if the client has other endpoints.
pub const CALLER_ATTEMPT_MIN: Duration = Duration::from_secs(1);
/// Pause before the first retry.
pub const CALLER_RETRY_MIN: Duration = Duration::from_millis(25);
/// Maximum pause before a retry. An election takes about one second.
pub const CALLER_RETRY_MAX: Duration = Duration::from_millis(400);
/// Time for which the client prefers other endpoints after one has failed.
pub const CALLER_BLAME: Duration = Duration::from_secs(1);
/// Maximum number of endpoints of one client. A longer list is a mistake.
pub const CALLER_ENDPOINTS: usize = 64;
/// Maximum size of an answer that the client accepts, in bytes. As in etcd's client, it is the maximum size
/// of a gRPC message.
pub const CALLER_ANSWER_BYTES: usize = i32::MAX as usize;
/// Maximum time for which the Rust client waits for the next part of a snapshot.
pub const SNAPSHOT_CLIENT_TIMEOUT: Duration = Duration::from_mins(1);

// Work queues.

/// Number of waiting jobs that a queue reads at once. Concurrent claims through one handle share them.
pub const QUEUE_READ_JOBS: i64 = 64;
/// Maximum number of jobs that one claim tries. Each takes three of the [`TXN_OPERATIONS`].
pub const QUEUE_CLAIM_JOBS: usize = 39;
/// Maximum size of the reason of a failed job, in bytes. It holds a chain of errors, but not the body of a response.
pub const QUEUE_REASON_BYTES: usize = 1_024;
/// Maximum time for which an idle queue trusts its watch. A store that was seeded again may never reach the watch's
/// revision.
pub const QUEUE_IDLE_WAIT: Duration = Duration::from_mins(1);
/// Default delay after the second failure of a job, and the maximum. That bounds how late a job is after an outage.
pub const QUEUE_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(15));

// Connections. Members use some of these between each other.

/// Interval of HTTP/2 pings to a server while calls are waiting. etcd accepts one every five seconds.
pub const CHANNEL_PING_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a server to answer a ping.
pub const CHANNEL_PING_TIMEOUT: Duration = Duration::from_secs(5);
/// HTTP/2 flow-control window of a stream, in bytes. A request of the maximum size needs only a few round
/// trips, and ten thousand idle connections cost nothing.
pub const HTTP2_STREAM_WINDOW: u32 = 256 << 10;
/// Maximum size of a file with certificates, a key or a revocation list, in bytes. A list of ten thousand
/// certificates has about 400 KB.
pub const TLS_FILE_BYTES: u64 = 16 << 20;

// What members allow a request.

/// Default maximum size of an encoded request, in bytes: etcd's default `--max-request-bytes`.
pub const REQUEST_BYTES: usize = 1_572_864;
/// Time for one client request: etcd's 5 s plus two election timeouts.
pub const REQUEST_TIMEOUT: Duration = Duration::from_millis(6_600);
/// Default maximum number of operations in a transaction: etcd's `--max-txn-ops`. It applies to the
/// conditions and to each branch.
pub const TXN_OPERATIONS: usize = 128;
/// Maximum number of transactions that are nested one in another, beside the outermost one. etcd's default of
/// [`TXN_OPERATIONS`] allows as many. Each takes stack while it is decoded, checked and applied.
pub const TXN_NESTING: usize = 128;
/// Maximum depth of the messages of a transaction: two for each of [`TXN_NESTING`], and those of a log entry around them.
pub const MESSAGE_DEPTH: usize = 2 * TXN_NESTING + 4;
/// Number of pairs in the first part of a range that is read in parts, as in etcd.
pub const RANGE_PART_FIRST_PAIRS: i64 = 10;
/// Maximum number of peers whose addresses and connections are kept. The least recently used one is dropped.
pub const PEERS: usize = 256;
