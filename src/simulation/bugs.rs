//! Bugs that the simulator must find. Each one changes the simulator's storages, disk, settings or clients, or is a patch
//! of the member in `tests/planted`. Builds without the feature `simulation` contain none of them.
//!
//! Bugs of the state machine and of the client that no seam can reproduce are retired: a test checks the rule
//! instead (`simulator/src/planting.rs`). Their variants stay, so that `--bug` can name that test.

use std::fmt;

macro_rules! bugs {
    ($($(#[doc = $what:literal])+ $name:ident,)+) => {
        /// A bug that the simulator must find.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug {
            $($(#[doc = $what])+ $name,)+
        }

        impl Bug {
            /// All bugs, including the retired ones, which change nothing.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            /// Returns a description of the bug, for display.
            pub const fn what(self) -> &'static str {
                match self {
                    $(Self::$name => concat!($($what,)+),)+
                }
            }
        }
    };
}

bugs! {
    /// The log never evicts its newest entries from memory, although they are on disk.
    KeepAllInMemory,
    /// The queue of a watch stream has no limit.
    WatchQueueEndless,
    /// Events that a watch stream dropped are not read from the history.
    WatchForgetLost,
    /// Watchers that fall behind receive their last revision again.
    WatchTellTwice,
    /// Watchers that begin in the past begin one revision too late.
    WatchSkipOldest,
    /// A progress notification carries the revision after the last one that was delivered.
    WatchProgressTooEarly,
    /// Seven fdatasync calls in eight succeed without doing anything.
    AcknowledgeBeforeSync,
    /// Directories are never synced.
    NoDirectorySync,
    /// Entries are reported as durable when they have only been handed to the writer.
    FlushedTooEarly,
    /// Votes are not written to the log.
    ForgetVote,
    /// Entries that are to be truncated stay, and their replacements are not written.
    ForgetTruncation,
    /// The log is purged beyond the last entry of the snapshot.
    CutTooFar,
    /// A snapshot counts as complete before it is on disk.
    UnsyncedSnapshot,
    /// A snapshot shares files of the history that are not on disk.
    LinkUnsynced,
    /// Only half of a received snapshot is installed.
    InstallHalf,
    /// Entries are applied before they are on the member's own disk.
    ApplyBeforeSync,
    /// The state records the entry before its last applied one.
    LoseApplied,
    /// Some entries are applied twice.
    ApplyTwice,
    /// One member applies some entries with different content.
    UnequalApply,
    /// One member skips some entries.
    SkipApply,
    /// A linearizable read does not request a read index.
    NoReadIndex,
    /// A linearizable read does not wait until its read index is applied.
    NoWaitForApply,
    /// A leader returns a read index without confirming its leadership with a quorum.
    ReadWithoutQuorum,
    /// A member accepts a message for another member.
    AcceptForeignMessage,
    /// A member bootstraps a cluster that consists of itself alone.
    BootstrapAlone,
    /// A start does not increase the boot number on disk.
    ForgetBoot,
    /// A member accepts the disk of another ordinal.
    IgnoreOrdinal,
    /// An admitted disk gets the node id of its predecessor.
    ReuseId,
    /// Members inside the desired range are removed because they do not answer.
    RemoveSilent,
    /// Marks are ignored.
    IgnoreMarks,
    /// Compaction removes a live revision.
    CompactLive,
    /// A start finds the history without its last changes.
    ForgetLastPages,
    /// A forwarded request is sent twice.
    ForwardTwice,
    /// A write of unknown outcome is reported as failed.
    UnknownIsRefused,
    /// The conditions of a transaction are ignored.
    IgnoreCompare,
    /// A leader answers keep-alives without confirming its leadership with a quorum.
    PromiseUnconfirmed,
    /// A deposed leader can still revoke leases.
    ExpireOfDeposedLeader,
    /// A new leader does not restart the countdown of the leases.
    ShortLeases,
    /// Revoking a lease leaves a key behind.
    RevokeLeavesKey,
    /// Expired leases are not revoked.
    NeverExpire,
    /// A waiting client takes a lock as soon as the key before its own is gone, although earlier keys remain.
    LockAfterAnyEnd,
    /// The holder of a lock is not notified that it has lost the lock.
    LockNeverLost,
    /// Automatic compaction removes the newest history.
    CompactYoung,
    /// Automatic compaction never runs.
    NeverCompact,
    /// A nearly full volume is not noticed.
    FillUnnoticed,
    /// The alarm for a full volume stays raised when there is space again.
    AlarmStays,
    /// Writes that grow the store are accepted while the NOSPACE alarm is raised.
    GrowWithoutSpace,
    /// Stores are compared, but a difference raises no alarm.
    CorruptUntold,
    /// The CORRUPT alarm names the members whose stores are correct.
    CorruptMisnamed,
    /// Reads are served while the CORRUPT alarm is raised.
    ServeCorrupt,
    /// A user who loses a role keeps the role's permissions.
    RevokeKeepsRights,
    /// Write permission is checked by the member that receives the request, but not when the request is
    /// applied.
    AskOnlyAtTheDoor,
    /// Read permission also allows writes.
    ReadersWrite,
    /// The content changes to that of a backup before the last entry of the restore.
    SwitchEarly,
    /// One member keeps its content when the others change to that of a backup.
    MissRestore,
    /// The revision after a restore continues that of the backup.
    RestoreOldRevision,
    /// An upload that breaks off counts as a complete backup.
    RestoreHalf,
    /// The removal of a replaced content also removes the present one.
    SweepPresent,
    /// Watchers are not told that a restore has replaced the content.
    RestoreUntold,
    /// The founder of a cluster that is to start from a backup starts without it.
    StartEmpty,
    /// A change of the followed store that comes again is applied again.
    RepeatTwice,
    /// Changes of the followed store are accepted although earlier ones are missing.
    AcceptGap,
    /// Clients can put keys while the store follows another one.
    PutWhileFollowing,
    /// Leases do not get their full time when the store no longer follows another one.
    ShortLeasesAfterMove,
    /// A stopped node leaves a file open.
    LeaveFileOpen,
    /// A stopped node leaves its whole state in memory.
    KeepState,
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
