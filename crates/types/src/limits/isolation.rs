//! Limits that keep one heavy client, or one sick member, from harming others (`docs/design/isolation.md`).

use std::time::Duration;

/// Default memory budget of a process without a memory limit, in bytes.
pub const MEMORY_BUDGET_BYTES: usize = 1 << 30;
/// The default memory budget is the cgroup's limit divided by this. The rest is for the key index, the buffers of log
/// and engine, and memory that the allocator has not returned yet.
pub const MEMORY_LIMIT_PER_BUDGET: usize = 4;
/// Minimum memory budget, in bytes. One connection can then receive several requests of etcd's maximum size at once.
pub const MEMORY_BUDGET_MIN_BYTES: usize = 16 << 20;
/// Memory that a client may take for watchers even if those of all clients are at their cap, in bytes: about 140
/// watchers. kube-apiserver has a connection for each kind of object, with one watcher for its cache.
pub const LASTING_MIN_BYTES: usize = 64 << 10;
/// Time for which a read without room waits for the previous one to end, for each KiB of its own size. So reads that
/// never end exceed the budget by 1 MiB a second at most, and hold up a list for half a second each.
pub const OVERDRAFT_TIME_PER_KIB: Duration = Duration::from_millis(1);
/// Interval at which a call that waits for memory checks again, because time and a larger budget also admit it.
pub const MEMORY_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which the memory limit of the cgroup is read. The kernel does not announce a change.
pub const MEMORY_LIMIT_INTERVAL: Duration = Duration::from_secs(2);
/// Memory that an open call counts for beside its messages, in bytes: its future, its task, and its HTTP/2 stream.
pub const CALL_BYTES: usize = 4 << 10;
/// Growth of that window for each second in which it stays full, in bytes. A list that is not read then holds up the
/// others of its connection once, for a quarter of a second, or two seconds with values of 1 MiB.
pub const READ_WINDOW_GROWTH_BYTES: usize = 2 << 20;
/// Memory that a list counts for while it is sent, in bytes: a piece that is read, one that waits, and what HTTP/2
/// buffers.
pub const LIST_BYTES: usize = 512 << 10;
/// Size up to which the JSON gateway assembles a message of a stream without asking for room, in bytes. A step of history
/// and a part of a range fit, and were admitted already.
pub const ADMITTED_MESSAGE_BYTES: usize = 5 << 20;
/// Size up to which an answer is encoded at once, in bytes. That takes less than a millisecond.
pub const SHORT_ANSWER_BYTES: usize = 1 << 20;
/// Size up to which an answer is compressed, or converted to JSON, at once, in bytes. That takes about a millisecond.
pub const CONVERTED_STEP_BYTES: usize = 64 << 10;
/// The cache of the pairs of ranges takes at most the memory budget divided by this.
pub const BUDGET_PER_PAIR_CACHE: usize = 8;
/// Size that this cache may have however little is live, in bytes. It is what a container of 256 MiB gives it.
pub const PAIR_CACHE_LEAST_BYTES: u64 = 8 << 20;
/// Time without a range after which that cache is removed.
pub const PAIR_CACHE_IDLE: Duration = Duration::from_secs(10);
/// Maximum size of a cached pair, in bytes. A larger one is cheap to read for its size.
pub const CACHED_PAIR_BYTES: usize = 16 << 10;

/// Maximum number of pairs that one step reads. It is also the cost of a full step.
pub const STEP_PAIRS: usize = 256;
/// Number of full steps that each worker runs before its other tasks.
pub const STEPS_PER_WORKER: usize = 2;
/// Time without any step after which those that were begun no longer hold up others.
pub const STEP_PATIENCE: Duration = Duration::from_millis(100);
/// Maximum size of an answer, in bytes. It is that of etcd.
pub const ANSWER_BYTES: usize = i32::MAX as usize;
/// Time for which a read may delay compaction. A slower one fails if a compaction passes its revision.
pub const VIEW_TIME: Duration = Duration::from_mins(2);

/// Time for which a worker waits for a lock before it passes its other tasks to another thread.
pub const LOCK_PATIENCE: Duration = Duration::from_millis(5);
/// Time after which an idle thread of an embedded member ends. Periodic duties wake the threads in turn, so this must be
/// shorter than their intervals.
pub const EMBEDDED_THREAD_IDLE: Duration = Duration::from_millis(20);

/// Minimum cost of a write, in bytes. The windows of seven members then fit the queue of the proposer.
pub const WRITE_COST_MIN_BYTES: usize = 2 << 10;
/// Cost of each key that a write deletes or compares, in bytes. Applying it takes as long as writing this much.
pub const WRITE_COST_OF_KEY_BYTES: usize = 256;

/// Maximum number of reads that wait for a read index. Each counts as an open call, so a client reaches its share of
/// a budget of up to 8 GiB first.
pub const WAITING_READS: usize = 1 << 20;
/// Maximum number of unanswered renewals and questions about leases on one connection of a user among several: those
/// of 16 busy streams. All users of a member have three times as many.
pub const LEASE_QUESTIONS_OF_TENANT: usize = 4_096;
/// Maximum number of these that wait at the leader. Those of seven members fit.
pub const LEASE_QUESTIONS: usize = 7 * 3 * LEASE_QUESTIONS_OF_TENANT;

/// Number of the last syncs by which a disk is judged.
pub const SYNCS_JUDGED: usize = 5;
/// Time that all of these syncs must exceed before a disk counts as slow. Network volumes need a few milliseconds.
pub const SLOW_SYNC: Duration = Duration::from_millis(100);
/// Interval at which a leader checks whether an overdue sync has ended. It adds at most a twentieth to that sync.
pub const OVERDUE_SYNC_INTERVAL: Duration = Duration::from_millis(5);
/// Factor by which the disks of a majority must be faster than a member's, so that it counts as sick.
pub const SICK_DISK_FACTOR: u32 = 8;
/// Time for which a disk that was slow, or has hung repeatedly, must be well before its member serves clients again.
pub const WELL_DISK_TIME: Duration = Duration::from_secs(10);
/// Time after a member's return in which a hang counts as repeated.
pub const RELAPSE_TIME: Duration = Duration::from_mins(1);
/// Time for which a member that has dismissed its clients waits for the first request of an HTTP/2 connection.
pub const FIRST_REQUEST_TIME: Duration = Duration::from_millis(200);

/// HTTP/2 flow-control window of a client's connection, in bytes. h2 closes a connection whose unread small frames,
/// at 256 bytes each, exceed half of its window (`DataFrameBudget`). This fits a stream's window of renewals.
pub const CLIENT_CONNECTION_WINDOW: u32 = 16 << 20;
/// Maximum number of open requests on one HTTP/2 connection to the admin port.
pub const ADMIN_STREAMS: u32 = 256;
/// Maximum number of calls that a client has cancelled before the member has begun them. More close the connection.
/// h2's default is 20.
pub const CANCELLED_CALLS: usize = 16_384;
/// Maximum number of streams that h2 resets in the life of a connection, for example because data arrives after the
/// answer. More close the connection. h2's default is 1,024.
pub const RESET_STREAMS: usize = 65_536;
