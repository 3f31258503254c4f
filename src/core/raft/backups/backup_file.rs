//! Writes the pinned state of a member as a file that etcd's tools restore.

use crate::core::backups::{BackupError, etcd, snapshot};
use crate::core::identity::ClusterId;
use crate::core::limits;
use crate::core::mvcc::layout::{HISTORY, SMALL};
use crate::core::mvcc::{HistoryReader, SavedState, SavedStateReader};
use crate::core::raft::machine::{MachineError, Pin};
use crate::core::raft::types;
use crate::core::storage::snapshot::{RawSnapshot, SnapshotError};
use crate::core::storage::{Damage, Snapshots};

fn invalid(error: impl std::fmt::Display) -> SnapshotError {
    SnapshotError::Invalid(error.to_string())
}

fn damaged(error: impl std::fmt::Display) -> SnapshotError {
    Damage::new("the state".as_ref(), 0, error.to_string()).into()
}

fn unwritten(error: BackupError) -> SnapshotError {
    match error {
        BackupError::Io(source) => SnapshotError::Io { path: "the file of a backup".into(), source },
        error => invalid(error),
    }
}

/// Writes the state to a file without a name. Blocks.
///
/// # Errors
/// Returns an I/O error of the kind `StorageFull` if the volume lacks room.
pub(in crate::core::raft) fn write(
    snapshots: &Snapshots,
    cluster: ClusterId,
    pin: &Pin,
) -> Result<RawSnapshot, MachineError> {
    // Small changes take more space in the file. The check is therefore repeated while it grows.
    snapshots.check_room(pin.bytes)?;
    let (saved, small) = small_state(pin)?;
    let applied =
        pin.applied.as_ref().map(types::stored_log_id).ok_or_else(|| invalid("nothing was applied yet"))?;
    let origin = etcd::Origin {
        cluster: cluster.0,
        term: applied.term,
        index: applied.index,
        physically_compacted: saved.physically_compacted,
    };
    let head = snapshot::head(&saved, pin.revision, pin.bytes);
    let mut writer = etcd::Writer::new(snapshots.unnamed()?, &head, origin).map_err(unwritten)?;
    for item in small {
        writer.add(item).map_err(unwritten)?;
    }
    let mut history = HistoryReader::default();
    let mut checked = 0;
    pin.visit_verified(&mut |key, value| {
        if key.first() != Some(&HISTORY) {
            return Ok(());
        }
        let mut written = Ok(());
        let read = history.read(key, value, &mut |entry| {
            if written.is_ok() {
                written = writer.add(snapshot::change(entry));
            }
            Ok(())
        });
        read.map_err(damaged)?;
        written.map_err(unwritten)?;
        if writer.bytes() - checked >= limits::SNAPSHOT_SYNC_BYTES as u64 {
            checked = writer.bytes();
            snapshots.check_room(0)?;
        }
        Ok(())
    })?;
    history.finish().map_err(|(_, damage)| damaged(damage))?;
    let (file, length) = writer.finish().map_err(unwritten)?;
    Ok(RawSnapshot::new(file, length))
}

fn small_state(pin: &Pin) -> Result<(SavedState, snapshot::SmallItems), SnapshotError> {
    let mut saved = SavedStateReader::default();
    for (key, value) in pin.small().iter().filter(|(key, _)| key.first() == Some(&SMALL)) {
        saved.read(key, value).map_err(damaged)?;
    }
    snapshot::SmallItems::of_reader(saved).map_err(damaged)
}
