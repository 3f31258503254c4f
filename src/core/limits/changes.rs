//! Limits of the changes that members upload between full backups.

use std::time::Duration;

/// Interval between two uploads. With an election and the upload itself, it must stay below 5 s.
pub(crate) const PIECE_INTERVAL: Duration = Duration::from_secs(1);
/// Size at which a piece ends with the next revision, in bytes. One piece is in memory.
pub(crate) const PIECE_BYTES: usize = 8 << 20;
/// Maximum size of one change, role or user in a piece that is read, in bytes: the largest entry of a store. A whole piece
/// has no limit, because a revision is never split, and one may delete every key.
pub(crate) const PIECE_FIELD_BYTES: usize = super::LARGEST_ENTRY_BYTES;
/// Number of pieces in a subfolder. A new leader lists one subfolder, and S3 lists this many names at once.
pub(crate) const PART_PIECES: u64 = 1_000;
/// Time for which compaction keeps changes that wait for their upload. After it, an object store that is slow or down
/// no longer keeps the store from making room.
pub(crate) const PIECE_HOLD: Duration = Duration::from_secs(3);
/// Age of changes at which a failure to upload them becomes an event.
pub(crate) const PIECE_LATE: Duration = Duration::from_secs(5);
/// Pause after a failure to make the first backup of a chain. Each attempt may read the whole store.
pub(crate) const CHAIN_BACKUP_RETRY: Duration = Duration::from_secs(15);
/// Interval at which the event of a lasting failure is repeated, so that other events do not displace it.
pub(crate) const UPLOAD_FAILURE_REMINDER: Duration = Duration::from_hours(1);
/// Difference between the clocks of two clusters, up to which one still counts as the successor of the other.
pub(crate) const CLOCK_SKEW: Duration = Duration::from_mins(1);
