//! Rebuilding the state from the newest sound snapshot (`docs/design/disk.md`). The snapshot is verified before anything
//! is deleted.

use std::io;

use crate::identity::Lineage;
use crate::mvcc::LoadError;
use crate::raft::machine::{Machine, MachineError};
use crate::raft::snapshot;
use crate::storage::engine::is_bad_sector;
use crate::storage::snapshot::{SnapshotError, SnapshotFile};
use crate::storage::{Log, LogId, Snapshots};

/// Why the state cannot be rebuilt from this disk.
#[derive(Debug)]
pub(in crate::raft) enum NoSource {
    /// Entries that this member may have acknowledged are in no sound file.
    Damaged {
        reason: String,
        /// Index of the entry that another snapshot must hold, so that the log continues it.
        at_least: u64,
        /// Whether the disk only failed to read, which may pass.
        may_pass: bool,
    },
    /// Nothing is lost: the volume is full, the disk cannot be read now, or a newer version wrote the file.
    Refused(String),
}

/// What a state is rebuilt from.
#[derive(Debug)]
pub(in crate::raft) struct Source {
    /// The newest sound snapshot; `None` if the log holds every entry.
    snapshot: Option<SnapshotFile>,
    /// Newer snapshots, which are damaged. The log holds everything that was in them.
    damaged: Vec<SnapshotFile>,
}

/// Finds a sound snapshot that the log continues, and reads all of it. Changes nothing. Blocks.
pub(in crate::raft) fn find_source(
    snapshots: &Snapshots,
    lineage: &Lineage,
    log: &Log,
) -> Result<Source, NoSource> {
    let listed = snapshots.list().map_err(|error| NoSource::Refused(error.to_string()))?;
    let mut source = Source { snapshot: None, damaged: Vec::new() };
    let (mut why, mut may_pass) = (None, false);
    for file in listed {
        let verified = snapshots.verify(&file);
        let Err(error) = verified.and_then(|found| snapshot::check_cluster(lineage, found.header.cluster))
        else {
            source.snapshot = Some(file);
            break;
        };
        match &error {
            // A snapshot of another cluster never held any data of this one.
            SnapshotError::Invalid(_) => {}
            SnapshotError::Damaged(_) => source.damaged.push(file),
            SnapshotError::Io { source: cause, .. } if cause.kind() == io::ErrorKind::NotFound => {
                source.damaged.push(file);
            }
            SnapshotError::Io { source: cause, .. } if is_bad_sector(cause) => {
                may_pass = true;
                source.damaged.push(file);
            }
            SnapshotError::Io { .. } | SnapshotError::Version { .. } => {
                return Err(NoSource::Refused(error.to_string()));
            }
        }
        tracing::warn!(%error, "a snapshot cannot be used; trying an older one and the log");
        why.get_or_insert(error.to_string());
    }
    // A snapshot may be ahead of the log. Then this member may have acknowledged it.
    let ahead = source.damaged.iter().map(|file| file.id).filter(|id| log.term_at(id.index) != Some(id.term));
    let at_least = ahead.chain(log.purged()).map(|id| id.index).max();
    match at_least.filter(|_| at_least > source.snapshot.as_ref().map(|file| file.id.index)) {
        None => Ok(source),
        Some(at_least) => {
            let gap = || format!("the log begins after entry {at_least}, and no snapshot reaches that far");
            Err(NoSource::Damaged { reason: why.unwrap_or_else(gap), at_least, may_pass })
        }
    }
}

impl Source {
    /// Loads the snapshot into an empty state, and removes the others. Blocks.
    pub(in crate::raft) fn load(
        self,
        machine: &Machine,
        snapshots: &Snapshots,
        log: &Log,
    ) -> Result<(), MachineError> {
        if let Some(file) = &self.snapshot {
            snapshot::load(machine, snapshots, file)?;
            cut_conflict(log, file.id);
        }
        snapshots.remove(&self.damaged)?;
        Ok(self.snapshot.map_or(Ok(()), |file| snapshots.remove_before(&file))?)
    }
}

/// Whether an error of [`Source::load`] means that the snapshot is damaged. After any other error it may be sound.
pub(in crate::raft) fn is_damage(error: &MachineError) -> bool {
    match error {
        MachineError::Snapshot(SnapshotError::Damaged(_) | SnapshotError::Invalid(_))
        | MachineError::Load(LoadError::Damaged { .. })
        | MachineError::Record(..)
        | MachineError::Torn => true,
        MachineError::Snapshot(SnapshotError::Io { .. } | SnapshotError::Version { .. })
        | MachineError::Load(LoadError::Unreadable(_) | LoadError::Copy)
        | MachineError::Engine(_)
        | MachineError::Unreadable => false,
    }
}

/// Removes log entries that contradict the snapshot. They exist if the member stopped between receiving a
/// snapshot and cutting its log. A snapshot holds only committed entries, so an entry of another term in its
/// place was never committed, nor was any entry after it.
fn cut_conflict(log: &Log, applied: LogId) {
    if log.term_at(applied.index).is_none_or(|term| term == applied.term) {
        return;
    }
    tracing::warn!(entry = %applied, "the log contradicts the snapshot; the uncommitted end of the log is cut");
    // No need to wait: if these writes are lost, so are all later ones, and the next start repeats them.
    log.purge(applied, Box::new(drop));
    log.truncate_after(Some(applied), Box::new(drop));
}
