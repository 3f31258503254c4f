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
/// Least time before the next round while the state is damaged, and before the next attempt at its repair.
pub const SCRUB_PAUSE_DAMAGED: Duration = Duration::from_secs(5);
/// A pause is at least this many times as long as the round before it, so large stores are read less often.
pub const SCRUB_PAUSE_ROUNDS: u32 = 10;
/// Time for another member to read its snapshot before it offers it: 16 MiB/s for 28 GiB. A member that is gone ends the
/// call earlier, with its connection.
pub const OFFER_TIMEOUT: Duration = Duration::from_mins(30);
/// Time between two attempts of a starting member to get the state of another one.
pub const REPAIR_RETRY: Duration = Duration::from_secs(1);
/// Time for which a damaged member asks the same member for the rest of a snapshot, without getting any. It covers a new
/// connection. After that, starting over with another member is better.
pub const REPAIR_RESUME: Duration = Duration::from_secs(10);
/// Time for which a reader without progress keeps a replaced snapshot, or the log. It covers the restart of a pod.
pub const HOLD_PATIENCE: Duration = Duration::from_mins(1);
/// Time between two attempts at the transfer of a snapshot. It is openraft's pause for a peer that is away.
pub const TRANSFER_RETRY: Duration = Duration::from_millis(100);
/// Time by which a damaged member tries for its turn later than the member before it. It covers two round trips between
/// regions. With longer ones the members collide more often, and try again.
pub const REPAIR_STAGGER: Duration = Duration::from_millis(200);
/// Time for which a volume that has just lost the room for a copy of the store, such as a repair needs, is measured again
/// before writes are refused. It covers the removal of the files that the copy replaces.
pub const DISK_SHORT_PATIENCE: Duration = Duration::from_millis(500);

/// Time for which a delete waits for a round of reclaiming to refill the reserve. It is shorter than etcdctl's time-out.
pub const RESERVE_PATIENCE: Duration = Duration::from_secs(3);

/// Time for which a restore waits for room on the volume. It covers some checks, and the removal of a backup's copy.
pub const RESTORE_ROOM_PATIENCE: Duration = Duration::from_secs(3);
