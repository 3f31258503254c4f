//! The threads and restarts of an embedded member.

use std::time::Duration;

/// Default maximum of the worker threads of an embedded member. The other cores are for its program.
pub const EMBEDDED_WORKERS: usize = 4;
/// Number of restarts in a row after which a member counts as failed for good. A repair needs one.
pub const RESTARTS: u32 = 5;
/// Time for which a member must run so that its next restart counts as the first. The kubelet uses the same.
pub const RESTARTS_FORGOTTEN: Duration = Duration::from_mins(10);
/// Default bound on the memory that history takes in the indexes of an embedded member, in bytes. It leaves a small
/// service within 256 MiB.
pub const EMBEDDED_HISTORY_BYTES: u64 = 64 << 20;
/// Number of reads on the caller's thread after which the caller's other tasks get a turn. A read counts once more for
/// each KiB of its value. It is near tokio's own budget, and prime, so that two threads in step both get to yield.
pub const CACHED_READS_PER_TURN: usize = 61;
