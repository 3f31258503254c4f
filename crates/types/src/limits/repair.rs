//! Limits of the scrub, and of the repair of a damaged state.

use std::time::Duration;

/// Bytes that the scrub reads at a time.
pub const SCRUB_STEP_BYTES: u64 = 256 << 10;
/// Bytes that the scrub reads in a second while it suspects nothing: a thirtieth of a small cloud volume's throughput.
pub const SCRUB_BYTES_PER_SECOND: u64 = 4 << 20;
/// Least time before a round of the scrub. A start has just checked much of the state.
pub const SCRUB_PAUSE: Duration = Duration::from_mins(1);
/// Interval at which the scrub saves its position in the pages: one small write for each 20 MiB that it reads.
pub const SCRUB_SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which a reader without progress keeps a replaced snapshot, or the log. It covers the restart of a pod.
pub const HOLD_PATIENCE: Duration = Duration::from_mins(1);
/// Time between two attempts at the transfer of a snapshot. It is openraft's pause for a peer that is away.
pub const TRANSFER_RETRY: Duration = Duration::from_millis(100);
/// Time for which a volume that has just lost the room for a copy of the store, such as a repair needs, is measured again
/// before writes are refused. It covers the removal of the files that the copy replaces.
pub const DISK_SHORT_PATIENCE: Duration = Duration::from_millis(500);
