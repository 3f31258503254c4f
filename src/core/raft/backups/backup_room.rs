//! When the file of a backup is written. It takes the room for one copy of the store, which the log may have to give back
//! first. A further backup must leave that room free, and otherwise waits until the earlier ones have been fetched.

use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use crate::core::env::run_blocking;
use crate::core::limits;
use crate::core::raft::handle::Consensus;

/// What decides about a backup, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Sizes {
    store: u64,
    /// Free space that writes do not need.
    room: u64,
    /// What the log and the snapshot give back when space is scarce.
    reclaimable: u64,
    /// Size of the newest backup, if there are any on the volume.
    other: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Waiting gains nothing. The backup fails if it does not fit.
    Write,
    WaitForLog,
    WaitForBackups,
}

impl Sizes {
    fn step(self) -> Step {
        // The file has empty space in its pages. An earlier one also shows how much more very small keys take.
        let file = self.store.saturating_add(self.store / 16);
        match self.other {
            Some(other) if self.room < file.max(other).saturating_add(self.store) => Step::WaitForBackups,
            None if self.room < file && file <= self.room.saturating_add(self.reclaimable) => {
                Step::WaitForLog
            }
            _ => Step::Write,
        }
    }
}

impl Consensus {
    /// Waits until the file of a backup may be written. The caller sets the deadline, and keeps the result until the file
    /// is complete, so that the next backup finds the free space that it leaves.
    pub(in crate::core::raft) async fn wait_for_backup_room(&self) -> OwnedMutexGuard<()> {
        let writing = self.inner.room.writing_backup.clone().lock_owned().await;
        let mut patience = Instant::now() + limits::BACKUP_ROOM_PATIENCE;
        loop {
            // If the volume cannot be measured, the attempt to write reports why.
            match self.backup_sizes().await.map_or(Step::Write, Sizes::step) {
                Step::WaitForBackups => patience = Instant::now() + limits::BACKUP_ROOM_PATIENCE,
                Step::WaitForLog if Instant::now() < patience => {}
                Step::WaitForLog | Step::Write => return writing,
            }
            // A volume does not announce free space, so it is measured again.
            tokio::time::sleep(limits::DISK_LOOK_INTERVAL_NEAR).await;
        }
    }

    async fn backup_sizes(&self) -> Option<Sizes> {
        let (snapshots, volume) = (self.inner.snapshots.files().clone(), self.inner.room.for_copies());
        let other = (snapshots.backups().bytes() > 0).then(|| snapshots.backups().newest_bytes());
        let room = run_blocking(&**self.inner.snapshots.tasks(), move || snapshots.room_above(volume.floor));
        let (room, store) = (room.await.ok()?.ok()?, self.inner.machine.figures().history_bytes);
        Some(Sizes { store, room, reclaimable: volume.reclaimable, other })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_waits_only_for_room_that_will_come() {
        for (room, reclaimable, other, step) in [
            (170, 0, None, Step::Write),
            (169, 1, None, Step::WaitForLog),
            (100, 69, None, Step::Write),
            (330, 0, Some(150), Step::Write),
            (329, 500, Some(150), Step::WaitForBackups),
            (559, 0, Some(400), Step::WaitForBackups),
        ] {
            let sizes = Sizes { store: 160, room, reclaimable, other };
            assert_eq!(sizes.step(), step, "{sizes:?}");
        }
    }
}
