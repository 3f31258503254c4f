//! The names of incomplete files, and the removal of those that killed writers have left. All calls block.
//!
//! | Name | Is |
//! |---|---|
//! | `NAME.part` | a backup that is being written, as in etcdctl |
//! | `NAME.setstone-lock.part` | empty, and locked by the writer of that backup |
//! | `NAME.setstone-RANDOM.part` | a small file that is written at once |
//!
//! The lock has a file of its own, because on SMB a locked file cannot be written through another descriptor.
//!
//! A member removes the incomplete files of the backup that it writes, and of its own earlier automatic backups.
//! Setstone's other ones go once they are unlocked and have not changed for an hour. Files of other programs stay.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::name::Name;
use crate::env::files::Lock;
use crate::env::random::SystemRandom;
use crate::env::{Files, Random as _};

/// Time without a change after which an incomplete file without a lock counts as left behind. It is far above
/// `limits::SNAPSHOT_STALL`, for which a living writer may pause.
const BACKUP_PART_IDLE: Duration = Duration::from_hours(1);
/// Suffix of all incomplete files.
pub(super) const SUFFIX: &str = ".part";
const TAG: &str = ".setstone-";
const LOCK: &str = "lock";

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Returns the path at which the backup `path` is written.
pub(super) fn of(path: &Path) -> PathBuf {
    with_suffix(path, SUFFIX)
}

/// Returns a path at which only the caller writes the file `path`.
pub(super) fn unique(path: &Path) -> PathBuf {
    with_suffix(path, &format!("{TAG}{:016x}{SUFFIX}", SystemRandom.next_u64()))
}

/// The right to write a backup, and to remove its incomplete file.
pub(super) struct Claim {
    files: Arc<dyn Files>,
    path: PathBuf,
    _lock: Option<Box<dyn Lock>>,
}

impl Claim {
    /// Claims the backup `path`, and removes what an earlier writer has left of it.
    pub(super) fn take(files: &Arc<dyn Files>, path: &Path) -> io::Result<Self> {
        let lock_path = with_suffix(path, &format!("{TAG}{LOCK}{SUFFIX}"));
        let lock = match files.lock(&lock_path) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(io::Error::new(error.kind(), "another process is writing this file"));
            }
            // A file system without locks takes backups too. Other errors return when the backup is created.
            taken => taken.ok(),
        };
        let claim = Self { files: files.clone(), path: lock_path, _lock: lock };
        if files.exists(&of(path))? {
            files.remove_file(&of(path))?;
        }
        Ok(claim)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // If this fails, a later backup removes the file.
        let _ = self.files.remove_file(&self.path);
    }
}

/// An incomplete file of Setstone.
#[derive(Debug, PartialEq, Eq)]
enum Leftover<'a> {
    /// The content or the lock of the backup with this name.
    Backup(&'a str),
    Small,
}

/// Returns what a file is. Other programs use the suffix too, and their files are `None`.
fn leftover(name: &str) -> Option<Leftover<'_>> {
    let name = name.strip_suffix(SUFFIX)?;
    match name.rsplit_once(TAG) {
        Some((backup, LOCK)) => Some(Leftover::Backup(backup)),
        Some((_, tag)) if tag.len() == 16 && u64::from_str_radix(tag, 16).is_ok() => Some(Leftover::Small),
        _ => Name::parse(name).map(|_| Leftover::Backup(name)),
    }
}

/// Returns whether one member has made both backups. It writes one at a time.
fn have_one_writer(one: &str, other: &str) -> bool {
    let writer = |name| Name::parse(name).map(|name| (name.cluster, name.member));
    writer(one).is_some_and(|one| Some(one) == writer(other))
}

/// Removes the leftovers in `directory`, where the backup `begun` has just been created.
///
/// A free lock proves little, because not every file system shares its locks between machines, and older versions
/// take none. So a file must also be idle for `BACKUP_PART_IDLE`, or belong to the member that writes now.
pub(super) fn sweep(files: &Arc<dyn Files>, directory: &Path, begun: &str) -> io::Result<()> {
    let changed = |path: &Path| files.about(path).map(|about| about.modified_millis);
    // The clock of the file server may differ from the one of this machine.
    let now = changed(&of(&directory.join(begun)))?;
    let is_idle = |at: u64| at != 0 && u128::from(now.saturating_sub(at)) > BACKUP_PART_IDLE.as_millis();
    for name in files.list(directory)? {
        let path = directory.join(&name);
        let is_removed = match leftover(&name) {
            Some(Leftover::Small) => changed(&path).is_ok_and(is_idle) && files.remove_file(&path).is_ok(),
            Some(Leftover::Backup(backup)) if backup != begun => {
                let target = directory.join(backup);
                let last = changed(&of(&target)).or_else(|error| {
                    if error.kind() == io::ErrorKind::NotFound { changed(&path) } else { Err(error) }
                });
                last.is_ok_and(|at| is_idle(at) || have_one_writer(backup, begun))
                    && Claim::take(files, &target).is_ok()
            }
            Some(Leftover::Backup(_)) | None => false,
        };
        if is_removed {
            tracing::info!(file = %path.display(), "the incomplete file of a killed writer was removed");
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "partial_tests.rs"]
mod tests;
