//! The inputs and outputs of the [`Uploader`](super::Uploader).

use std::time::Duration;

use tokio::time::Instant;

use crate::folder::Verdict;
use crate::folder::names::PieceName;
use crate::mvcc::conditions::Uploads;

/// What the member knows at one moment, beside its own uploads.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    /// Whether the member still leads in the term in which it began.
    pub leads: bool,
    /// For how long the chain has lacked its first full backup.
    pub unbased_for: Option<Duration>,
    /// Age of the oldest change in the backlog.
    pub backlog_age: Duration,
    /// The cluster's record that changes are not uploaded. It may be that of an earlier leader.
    pub changes_fail: Option<ReportedFailure>,
    /// Age of the cluster's record that a restore would fail.
    pub restore_fails_for: Option<Duration>,
    /// Whether the cluster has a record that full backups fail.
    pub backups_fail: bool,
}

/// A record that changes are not uploaded.
#[derive(Clone, Copy, Debug)]
pub struct ReportedFailure {
    /// Age of the record, by the time of day.
    pub age: Duration,
    /// Revision after which the changes wait.
    pub after: Option<i64>,
    /// Age of the oldest of these in the backlog, and whether this process saw it come.
    pub oldest_waiting: Option<(Duration, bool)>,
}

/// A piece that is in the folder.
#[derive(Clone, Copy, Debug)]
pub struct UploadedPiece {
    pub name: PieceName,
    pub took: Duration,
    pub bytes: usize,
}

/// Something that the driver has done or found.
#[derive(Debug)]
pub enum Event {
    /// A step has ended. After an error, the driver repeats it.
    StepEnded(Result<(), String>),
    /// The folder refuses the last piece of the chain that the leader wants to continue.
    LastPieceRefused,
    /// The leader has begun its timeline.
    TookOver,
    /// It continues a chain that ends at this revision.
    ChainResumed(i64),
    /// It begins a chain at this revision.
    ChainBegan(i64),
    PieceUploaded(UploadedPiece),
    /// An inspection waits, because the uploads are [not settled](super::Uploader::is_settled).
    InspectionPostponed,
    /// An inspection gets no answer in time, and continues.
    InspectionOverdue,
    /// An inspection that began at `began` has ended.
    Inspected {
        began: Instant,
        verdict: Result<Verdict, String>,
        facts: Facts,
    },
    /// The leader's periodic check of the uploads of changes.
    CheckChanges(Facts),
    /// The check that follows it, of what a restore would give.
    CheckRestore,
}

/// Something that the driver must do, in the order of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Records in the cluster that uploads fail, and after which revision changes wait.
    ReportFailure {
        uploads: Uploads,
        after: Option<i64>,
        reason: String,
    },
    /// Records that they work.
    ReportSuccess(Uploads),
    /// Shows the result of an inspection in the member's status.
    ShowInspection(Result<(), String>),
    Warn(Warning),
    /// Wakes the upload, whose chain must end. The next chain gets a full backup.
    EndChain,
    /// Asks for a full backup, because there are no chains.
    RequestBackup,
}

/// A line for the log. It comes once for each outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    ChangesStuck { after: Option<i64>, reason: String },
    FolderUnreadable(String),
    RestoreFails(String),
}

/// The next inspection.
#[derive(Clone, Copy, Debug)]
pub struct NextInspection {
    pub at: Instant,
    /// Whether it lists every part again, because the last result is in doubt.
    pub lists_all: bool,
    /// Whether a change of the users needs a new timeline before that, because the folder has a copy of the cluster.
    pub watches_users: bool,
}
