//! Every limit of the client, with its reason, and the limits of members that a client depends on.

use std::time::Duration;

// Calls of the client.

/// Time for one call of the Rust client, retries included. It is above [`REQUEST_TIMEOUT`], so that the
/// client still receives the error about an unknown outcome from the member.
pub const CALLER_TIMEOUT: Duration = Duration::from_secs(8);
/// Time for a call of the Rust client that reads or writes a whole store, such as defragmentation.
pub const CALLER_LONG_TIMEOUT: Duration = Duration::from_mins(10);
/// Time for the Rust client to connect to one endpoint. It leaves time to try others before
/// [`CALLER_TIMEOUT`].
pub const CALLER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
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
/// Maximum size of a member's metrics that the client accepts, in bytes. They have about 100 KiB.
pub const CALLER_METRICS_BYTES: usize = 4 << 20;
/// Maximum size of an answer that the client accepts, in bytes. As in etcd's client, it is the maximum size
/// of a gRPC message.
pub const CALLER_ANSWER_BYTES: usize = i32::MAX as usize;
/// Maximum time for which the Rust client waits for the next part of a snapshot.
pub const SNAPSHOT_CLIENT_TIMEOUT: Duration = Duration::from_mins(1);
/// Number of keys from which on a shared lease takes no more. One log entry deletes them all, and with authentication
/// etcd checks the permission for each at every further write.
pub const SHARED_LEASE_KEYS: usize = 256;
/// Maximum number of shared leases that a client remembers. It needs about one for each time to live that it uses.
pub const SHARED_LEASES: usize = 256;
/// Time after which another instance takes over a periodic task from a dead one. It outlasts several elections.
pub const PERIODIC_TASK_TTL: Duration = Duration::from_secs(10);
/// Longest pause after a failed run of a periodic task. It bounds how late the run is after an outage.
pub const PERIODIC_BACKOFF: Duration = Duration::from_mins(5);
/// Interval at which a waiting periodic task reads the clock, which may be set while a timer runs.
pub const PERIODIC_CLOCK_CHECK: Duration = Duration::from_mins(1);

// Work queues.

/// Number of waiting jobs that a queue reads at once. Concurrent claims through one handle share them.
pub const QUEUE_READ_JOBS: i64 = 64;
/// Maximum number of jobs that one claim tries. Each takes three of the [`TXN_OPERATIONS`].
pub const QUEUE_CLAIM_JOBS: usize = 39;
/// Maximum number of undecodable jobs that a queue examines before a claim, so that they delay no other job for long.
pub const QUEUE_UNREADABLE_JOBS: i64 = 16;
/// Maximum size of the reason of a failed job, in bytes. It holds a chain of errors, but not the body of a response.
pub const QUEUE_REASON_BYTES: usize = 1_024;
/// Number of failed jobs whose retention a queue checks before a claim. That takes up to four writes.
pub const QUEUE_SWEEP_JOBS: i64 = 256;
/// Minimum and maximum time between two checks of all failed jobs. Within these, it is a sixteenth of the retention.
pub const QUEUE_SWEEP_REST: (Duration, Duration) = (Duration::from_secs(1), Duration::from_hours(1));
/// Maximum number of leases that a queue keeps for later claims. It revokes further ones.
pub const QUEUE_IDLE_WORKERS: usize = 256;
/// Minimum interval at which a busy queue looks for the jobs of dead workers. That reads two keys for each worker.
pub const QUEUE_RESCUE_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum time for which a read of waiting jobs waits for the claims in flight. One of them may hang at a frozen member.
pub const QUEUE_CLAIMS_WAIT: Duration = Duration::from_millis(100);
/// Maximum time for which an idle queue trusts its watch. A store that was seeded again may never reach the watch's
/// revision.
pub const QUEUE_IDLE_WAIT: Duration = Duration::from_mins(1);
/// Time that a caller has to take a claimed job. After that its call counts as not polled, and the job goes to others.
pub const QUEUE_HANDOVER: Duration = Duration::from_millis(250);
/// Time that the handlers of a queue have to finish when their member shuts down. The stop waits 3 s, and a release needs the rest.
pub const QUEUE_DRAIN: Duration = Duration::from_secs(2);
/// Time before a worker watches the store for the loss of its job. The watch would nearly double the cost of a short job.
pub const QUEUE_UNWATCHED: Duration = Duration::from_millis(250);
/// Default delay after the second failure of a job, and the maximum. That bounds how late a job is after an outage.
pub const QUEUE_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(15));
/// Number of keys that a queue keeps for its workers under a prefix limit. Each completed job frees two more.
pub const QUEUE_RESERVE_KEYS: usize = 4;
/// Size of the value of each such key. It also covers the growth of a few jobs that 0.4.0 has pushed.
pub const QUEUE_RESERVE_BYTES: usize = 128;
/// Maximum age of the store's size by which a queue admits pushes.
pub const QUEUE_SIZE_AGE: Duration = Duration::from_secs(1);
/// Pause between two counts of a backlog, for each job. It is several times the cost of counting a key.
pub const QUEUE_COUNT_REST: Duration = Duration::from_micros(5);
/// Minimum time between two log lines of a queue about refused pushes. A producer may retry without a pause.
pub const QUEUE_LOG_INTERVAL: Duration = Duration::from_mins(1);

// Connections. Members use some of these between each other.

/// Flow-control window of one stream of the client, in bytes. A large range arrives without waiting for round
/// trips.
pub const CALLER_STREAM_WINDOW: u32 = 2 << 20;
/// Flow-control window of one connection of the client, in bytes.
pub const CALLER_CONNECTION_WINDOW: u32 = 8 << 20;
/// Interval of HTTP/2 pings to a server while calls are waiting. etcd accepts one every five seconds.
pub const CHANNEL_PING_INTERVAL: Duration = Duration::from_secs(10);
/// Time for a server to answer a ping.
pub const CHANNEL_PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for an outgoing connection to a server.
pub const CLIENT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// HTTP/2 flow-control window of a connection that only makes short calls, in bytes.
pub const HTTP2_CONNECTION_WINDOW: u32 = 1 << 20;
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
/// Maximum number of pairs in one part. It limits how long a member encodes without a pause.
pub const RANGE_PART_PAIRS: i64 = 16_384;
/// Maximum number of peers whose addresses and connections are kept. The least recently used one is dropped.
pub const PEERS: usize = 256;
/// Maximum number of pipes whose content a process keeps. A member names fewer than twenty files.
pub const REMEMBERED_PIPES: usize = 64;
