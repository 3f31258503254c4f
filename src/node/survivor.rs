//! A member without a leader compares its state with the folder of backups. An operator learns from `setstone status`
//! that the folder has newer writes, before a recovery from this member gives them up.

use std::sync::Arc;

use tokio::time::sleep;

use super::Instance;
use super::disk::LocalDisk;
use crate::backups::folder::Folder;
use crate::limits;
use crate::membership::{Disk, Local as _};
use crate::supervisor::Task;

impl Instance {
    /// Starts the comparisons, if the member makes backups.
    pub(super) fn compare_with_backups(&self) {
        let Some(backups) = &self.config.tuning.maintenance.backups else { return };
        let folder =
            Folder { places: super::seed::places(&self.config, &self.env), place: backups.to.clone() };
        let (health, disk) = (self.health.clone(), self.disk.clone());
        let comparing = async move {
            loop {
                if health.leaderless_for() < limits::PIECE_LATE {
                    sleep(limits::PIECE_INTERVAL).await;
                    health.set_folder_note(None);
                } else {
                    health.set_folder_note(compare(&folder, &disk).await);
                    sleep(limits::AUDIT_INTERVAL).await;
                }
            }
        };
        self.spawn(Task::FolderComparison, self.closing.clone().run_until_cancelled_owned(comparing));
    }
}

async fn compare(folder: &Folder, disk: &Arc<LocalDisk>) -> Option<String> {
    let cluster = Some(disk.disk()).filter(Disk::has_identity)?.cluster;
    let theirs = match folder.catalog().await {
        Ok(catalog) => catalog.highest(Some(cluster)),
        Err(error) => {
            return Some(format!("it is not known whether the backups are newer than this member: {error}"));
        }
    };
    // After a restart, the end of the log is not applied until there is a leader.
    let own = disk.opened().map_or(0, |opened| opened.machine.figures().revision);
    (theirs > own).then(|| {
        format!(
            "{} has revision {theirs}, and may have newer writes than this member. It has applied revision {own}; \
             `setstone snapshot save --data-dir` prints its revision with the rest of its log. If that is lower, a recovery \
             loses writes that a start with the folder as --seed keeps",
            folder.place
        )
    })
}
