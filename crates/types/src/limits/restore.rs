//! Limits of restores.

use std::time::Duration;

/// Size of the items in one log entry of a restore, in bytes; a single larger item has an entry of its own. It
/// limits how long an entry holds up those of other clients.
pub const RESTORE_PIECE_BYTES: usize = 512 << 10;
/// Maximum number of items in one log entry of a restore. It limits how long applying the entry locks the
/// state.
pub const RESTORE_PIECE_ITEMS: usize = 4_096;
/// A backup may exceed the quota by the quota divided by this. A full store exceeds it a little, because each member
/// admits writes without knowing those that the others are admitting.
pub const RESTORE_QUOTA_EXCESS: u64 = 4;
/// Time without a new piece after which a restore is abandoned. It is longer than any election.
pub const RESTORE_IDLE: Duration = Duration::from_mins(2);
/// Interval at which the leader looks for an idle restore.
pub const RESTORE_LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a piece of a restore waits until a member has reclaimed space. That takes a snapshot, a cut of the log and
/// the removal of its segments, each with some flushes of a slow disk.
pub const RESTORE_RECLAIM_PATIENCE: Duration = Duration::from_secs(10);
