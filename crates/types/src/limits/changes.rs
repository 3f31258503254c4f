//! Limits of the changes that members upload between full backups.

use std::time::Duration;

/// Interval between two uploads. With an election and the upload itself, it must stay below 5 s.
pub const PIECE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum size of one change, portion, role or user in a piece that is read, in bytes: the largest entry of a store. A whole piece
/// has no limit, because a revision is never split, and one may delete every key.
pub const PIECE_FIELD_BYTES: usize = super::LARGEST_ENTRY_BYTES;
/// Number of pieces in a subfolder. A new leader lists one subfolder, and S3 lists this many names at once.
pub const PART_PIECES: u64 = 1_000;
/// Time for which compaction keeps changes that wait for their upload. After it, an object store that is slow or down
/// no longer keeps the store from making room.
pub const PIECE_HOLD: Duration = Duration::from_secs(3);
/// Age of changes at which a failure to upload them becomes an event.
pub const PIECE_LATE: Duration = Duration::from_secs(5);
/// Pause after a failure to reach the folder, or to make a backup that cannot wait: the first one of a chain, or one after a
/// jump of the revision. For other backups it is the first pause. Each attempt may read the whole store.
pub const BACKUP_RETRY: Duration = Duration::from_secs(15);
/// Age of a write that a restore would lose, at which uploads count as failing in spite of progress. `status --check`
/// promises 30 s; the rest is for a change of the leader.
pub const UPLOAD_LAG_MAX: Duration = Duration::from_secs(20);
/// Time for which the leader must fail to read a folder before that counts as unusable. A short outage may leave requests
/// without an answer for a further minute.
pub const FOLDER_UNREADABLE: Duration = Duration::from_mins(2);
/// Maximum time for which the task of full backups rests without renewing its row.
pub const BACKUP_REST_MAX: Duration = Duration::from_secs(30);
/// Time for one step of a full backup. A part may take 9.5 minutes on the slowest link.
pub const BACKUP_STEP: Duration = Duration::from_mins(10);
/// Time for which a folder must refuse its last piece before a new chain begins. It lets a changed permission take
/// effect, and no change is uploaded meanwhile.
pub const PIECE_REFUSED: Duration = Duration::from_secs(30);
/// Time without an answer after which a small request to a folder is sent once more, beside the first one.
pub const FOLDER_PATIENCE: Duration = Duration::from_secs(3);
/// Number of different small requests to a folder that run at the same time. Each holds up to 2 MiB.
pub const FOLDER_REQUESTS: usize = 16;
/// Interval at which the leader checks what a restore from the folder would give.
pub const AUDIT_INTERVAL: Duration = Duration::from_secs(15);
/// That interval while the folder cannot be read, or is being mended.
pub const AUDIT_RETRY: Duration = Duration::from_secs(2);
/// Maximum pause between two full backups that mend a folder. It doubles up to this while they do not help.
pub const MEND_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Interval at which such waits look whether they are over.
pub const UPLOAD_POLL: Duration = Duration::from_millis(20);
/// Maximum difference between a time that `--at` names and the time of the state that it gives.
pub const TIME_ACCURACY: Duration = Duration::from_secs(5);
/// Step of the clock, within a process or between two leaders, that the times of uploads and revisions tolerate. With `LOOK_LATE`
/// it makes up [`TIME_ACCURACY`].
pub const CLOCK_STEP: Duration = Duration::from_secs(2);
/// Interval at which a member without a key lists a folder that is or may become encrypted, and tries to hand over.
pub const MISSING_KEY_INTERVAL: Duration = Duration::from_secs(5);
