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
/// Interval at which the event of a lasting failure is repeated, so that other events do not displace it.
pub const UPLOAD_FAILURE_REMINDER: Duration = Duration::from_hours(1);
/// Difference between the clocks of two clusters, up to which one still counts as the successor of the other. Only the
/// descents of version 0.2 need it, because they name no revision.
pub const CLOCK_SKEW: Duration = Duration::from_mins(1);
/// Minimum time before a failure becomes a further event because its reason has changed.
pub const UPLOAD_REASON_INTERVAL: Duration = Duration::from_secs(10);
/// Time without an uploaded piece after which waiting changes become an event, although no request has failed yet.
pub const PIECE_STALLED: Duration = Duration::from_secs(10);
/// Age of a write that a restore would lose, at which uploads count as failing in spite of progress. `status --check`
/// promises 30 s; the rest is for a change of the leader.
pub const UPLOAD_LAG_MAX: Duration = Duration::from_secs(20);
/// Interval at which a member updates its row for the uploads of changes.
pub const UPLOAD_PROOF_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which the row of the inspection may be late. Two inspections fit into it.
pub const AUDIT_PATIENCE: Duration = Duration::from_secs(30);
/// Interval at which a follower lists a folder again that lacks the uploads of its leader.
pub const UPLOAD_PROOF_RETRY: Duration = Duration::from_secs(5);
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
/// Lowest speed that is expected of a link before a large piece has measured it, in bytes per second.
pub const UPLOAD_SLOWEST: usize = 128 << 10;
/// Time without an answer after which a small request to a folder is sent once more, beside the first one.
pub const FOLDER_PATIENCE: Duration = Duration::from_secs(3);
/// Maximum number of such equal requests that run at the same time.
pub const FOLDER_ATTEMPTS: usize = 3;
/// Number of different small requests to a folder that run at the same time. Each holds up to 2 MiB.
pub const FOLDER_REQUESTS: usize = 16;
/// Interval at which the leader checks what a restore from the folder would give.
pub const AUDIT_INTERVAL: Duration = Duration::from_secs(15);
/// That interval while the folder cannot be read, or is being mended.
pub const AUDIT_RETRY: Duration = Duration::from_secs(2);
/// Number of older parts that one such check lists again. They take turns, so that its cost is bounded.
pub const AUDIT_OLD_PARTS: usize = 4;
/// Maximum pause between two full backups that mend a folder. It doubles up to this while they do not help.
pub const MEND_PAUSE_MAX: Duration = Duration::from_hours(1);
/// Number of a cluster's newest timelines whose records stay although no backup needs them. They show where a copy of
/// old volumes has forked, and fill half a page of a list.
pub const TIMELINES_KEPT: usize = 500;
/// Maximum time for which a backup waits until a new leader has begun its timeline. A leader without the
/// settings of backups never does.
pub const TIMELINE_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum time for which a member that stops waits for the upload of the last changes.
pub const UPLOAD_AT_STOP: Duration = Duration::from_secs(5);
/// Interval at which such waits look whether they are over.
pub const UPLOAD_POLL: Duration = Duration::from_millis(20);
/// Maximum difference between a time that `--at` names and the time of the state that it gives.
pub const TIME_ACCURACY: Duration = Duration::from_secs(5);
/// Maximum time between two looks at the store, for which the changes between them still have a known time.
pub const LOOK_LATE: Duration = Duration::from_secs(3);
/// Step of the clock, within a process or between two leaders, that the times of uploads tolerate. With [`LOOK_LATE`]
/// it makes up [`TIME_ACCURACY`].
pub const CLOCK_STEP: Duration = Duration::from_secs(2);
/// Time for which a follower remembers its looks while uploads work. A failure becomes an event sooner.
pub const LOOKS_KEPT: Duration = Duration::from_secs(30);
/// Memory for the looks that wait for their upload, in bytes: a day and a half of an outage. Later changes have no known
/// time.
pub const LOOKS_BYTES: usize = 32 << 20;
/// Difference between the clocks of two members above which they warn, as in etcd (`rafthttp/probing_status.go`).
pub const CLOCK_DIFFERENCE: Duration = Duration::from_secs(1);
/// Interval at which members compare their clocks.
pub const CLOCK_LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which the warning about a clock is repeated.
pub const CLOCK_REMINDER: Duration = Duration::from_mins(5);
/// Interval at which a member without backups looks for a failure whose reporter has left. It seldom wakes an idle member.
pub const ORPHANED_FAILURE_INTERVAL: Duration = Duration::from_mins(1);
/// Time after which a founder reports that the folder of its backups does not answer. Lists take well under a second.
pub const FOUNDING_PATIENCE: Duration = Duration::from_secs(8);
/// Interval at which a member without a key lists a folder that is or may become encrypted, and tries to hand over.
pub const MISSING_KEY_INTERVAL: Duration = Duration::from_secs(5);
