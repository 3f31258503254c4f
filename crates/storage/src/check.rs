//! Offline verification of the log and the snapshots in a data directory. It opens nothing for writing and
//! takes no lock. A directory that is in use may therefore look torn; stop the process first.

#[cfg(test)]
mod tests;

use std::path::Path;

use super::log::{self, OpenError, Tail};
use super::snapshot::{self, NewContentCheck, SnapshotError, Verified};
use super::{Damage, LogId, Vote};
use crate::env::Files;

/// Result of a check.
#[derive(Debug)]
pub struct Report {
    /// The log.
    pub log: Result<LogReport, OpenError>,
    /// The snapshots, newest first. Each is read completely.
    pub snapshots: Result<Vec<SnapshotReport>, SnapshotError>,
    /// Result of the caller's scan of the engine directory; `None` if there is no such directory.
    pub state: Option<Result<String, String>>,
    /// A gap between the newest snapshot and the log: entries that neither of them holds.
    pub gap: Option<Damage>,
}

/// Content of a sound log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// Number of segment files.
    pub segments: u64,
    /// Bytes in use in these files.
    pub bytes: u64,
    /// Number of entries.
    pub entries: u64,
    /// Index of the first entry and id of the last one; `None` if the log is empty.
    pub first_last: Option<(u64, LogId)>,
    /// Id up to which the log is purged.
    pub purged: Option<LogId>,
    /// Newest committed id that is recorded in the log.
    pub committed: Option<LogId>,
    /// The newest vote.
    pub vote: Option<Vote>,
    /// An incomplete write at the end, which was never acknowledged. The next open cuts it.
    pub torn: Option<Tail>,
}

/// Result for one snapshot.
#[derive(Debug)]
pub struct SnapshotReport {
    /// The last entry in the snapshot, according to the file name.
    pub id: LogId,
    /// Summary of the content, or the error.
    pub content: Result<Verified, SnapshotError>,
}

impl Report {
    /// Returns whether the disk is sound. The engine does not count, because it is only a cache.
    pub fn is_sound(&self) -> bool {
        let snapshots = self.snapshots.as_ref().is_ok_and(|all| all.iter().all(|one| one.content.is_ok()));
        self.log.is_ok() && snapshots && self.gap.is_none()
    }
}

/// Checks the log and the snapshots of the data directory `root`. `scan_state` receives the engine directory
/// and returns one line: a summary of its content, or the problem. `content` checks that of each snapshot. Blocks.
pub fn check(
    files: &dyn Files,
    root: &Path,
    content: Option<NewContentCheck>,
    scan_state: &mut dyn FnMut(&Path) -> Result<String, String>,
) -> Report {
    let log = log::scan(files, &root.join("log")).map(|scan| LogReport {
        segments: scan.segments.len() as u64,
        bytes: scan.segments.iter().map(|segment| segment.used).sum(),
        entries: scan.entries(),
        first_last: scan.state.last.filter(|_| scan.entries() > 0).map(|last| (scan.first, last)),
        purged: scan.state.purged,
        committed: scan.state.committed,
        vote: scan.state.vote,
        torn: scan.tail,
    });
    let snapshots = snapshot::list(files, &root.join("snapshots")).map(|listed| {
        let report = |file: snapshot::SnapshotFile| SnapshotReport {
            id: file.id,
            content: verify(files, &file, content),
        };
        listed.into_iter().map(report).collect::<Vec<_>>()
    });
    let state = root.join("state");
    let state = match files.exists(&state) {
        Ok(exists) => exists.then(|| scan_state(&state)),
        Err(error) => Some(Err(format!("{}: {error}", state.display()))),
    };
    let gap = match (&log, &snapshots) {
        (Ok(log), Ok(snapshots)) => gap(root, log, snapshots),
        _ => None,
    };
    Report { log, snapshots, state, gap }
}

fn verify(
    files: &dyn Files,
    file: &snapshot::SnapshotFile,
    content: Option<NewContentCheck>,
) -> Result<Verified, SnapshotError> {
    let verified = snapshot::verify_content(files, &file.path, content)?;
    file.check_name(&verified.header)?;
    Ok(verified)
}

/// Returns the gap, if there is one: a sound snapshot must hold every entry that was purged from the log.
fn gap(root: &Path, log: &LogReport, snapshots: &[SnapshotReport]) -> Option<Damage> {
    let purged = log.purged?;
    let covered = snapshots.iter().any(|one| one.content.is_ok() && one.id.index >= purged.index);
    (!covered).then(|| {
        let reason =
            format!("the log is purged up to entry {purged}, but no sound snapshot reaches that far");
        Damage::new(&root.join("snapshots"), 0, reason)
    })
}
