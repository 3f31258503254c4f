//! Limits that keep one heavy client, or one sick member, from harming others (`docs/design/isolation.md`).

use std::time::Duration;

/// Default memory budget of a process without a memory limit, in bytes.
pub const MEMORY_BUDGET_BYTES: usize = 1 << 30;
/// The default memory budget is the cgroup's limit divided by this. The rest is for the key index, the buffers of log
/// and engine, and memory that the allocator has not returned yet.
pub const MEMORY_LIMIT_PER_BUDGET: usize = 4;
/// Minimum memory budget, in bytes. One connection can then receive several requests of etcd's maximum size at once.
pub const MEMORY_BUDGET_MIN_BYTES: usize = 16 << 20;
/// Interval at which the memory limit of the cgroup is read. The kernel does not announce a change.
pub const MEMORY_LIMIT_INTERVAL: Duration = Duration::from_secs(2);
/// Memory that an open call counts for beside its messages, in bytes: its future, its task, and its HTTP/2 stream.
pub const CALL_BYTES: usize = 4 << 10;
/// Size up to which an answer is encoded at once, in bytes. That takes less than a millisecond.
pub const SHORT_ANSWER_BYTES: usize = 1 << 20;
/// Size up to which an answer is compressed, or converted to JSON, at once, in bytes. That takes about a millisecond.
pub const CONVERTED_STEP_BYTES: usize = 64 << 10;

/// Maximum number of pairs that one step reads. It is also the cost of a full step.
pub const STEP_PAIRS: usize = 256;
/// Number of full steps that each worker runs before its other tasks.
pub const STEPS_PER_WORKER: usize = 2;
/// Maximum size of an answer, in bytes. It is that of etcd.
pub const ANSWER_BYTES: usize = i32::MAX as usize;
/// Time for which a read may delay compaction. A slower one fails if a compaction passes its revision.
pub const VIEW_TIME: Duration = Duration::from_mins(2);

/// Maximum number of reads that wait for a read index. Each counts as an open call, so a client reaches its share of
/// a budget of up to 8 GiB first.
pub const WAITING_READS: usize = 1 << 20;
/// Maximum number of unanswered renewals and questions about leases on one connection of a user among several: those
/// of 16 busy streams. All users of a member have three times as many.
pub const LEASE_QUESTIONS_OF_TENANT: usize = 4_096;

/// Number of the last syncs by which a disk is judged.
pub const SYNCS_JUDGED: usize = 5;
/// Time that all of these syncs must exceed before a disk counts as slow. Network volumes need a few milliseconds.
pub const SLOW_SYNC: Duration = Duration::from_millis(100);
/// Factor by which the disks of a majority must be faster than a member's, so that it counts as sick.
pub const SICK_DISK_FACTOR: u32 = 8;

/// Maximum number of open requests on one HTTP/2 connection to the admin port.
pub const ADMIN_STREAMS: u32 = 256;
/// Maximum number of calls that a client has cancelled before the member has begun them. More close the connection.
/// h2's default is 20.
pub const CANCELLED_CALLS: usize = 16_384;
/// Maximum number of streams that h2 resets in the life of a connection, for example because data arrives after the
/// answer. More close the connection. h2's default is 1,024.
pub const RESET_STREAMS: usize = 65_536;
