//! Settings of the backups that members make by themselves.

use std::time::Duration;

use super::Place;
use crate::limits;

/// Backups that the members make by themselves.
///
/// ```
/// use setstone::config::{Backups, Maintenance};
///
/// # fn main() -> Result<(), String> {
/// let backups = Backups::to("/mnt/backups/production".parse()?);
/// let maintenance = Maintenance { backups: Some(backups), ..Maintenance::default() };
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backups {
    /// Folder for the backups, the same for all members: a directory, or a place in an object store.
    pub to: Place,
    /// Interval between two backups.
    pub every: Duration,
    /// Number of backups to keep. Older ones of this cluster are removed.
    pub keep: usize,
}

impl Backups {
    /// Returns the default settings for this folder: a backup every 6 hours, and the newest 14 are kept.
    pub fn to(folder: Place) -> Self {
        Self { to: folder, every: limits::BACKUP_INTERVAL, keep: limits::BACKUPS_KEPT }
    }

    /// Requires both halves of the setting. A key file alone would pass for encryption, but older versions ignore it.
    pub(super) fn validate_encryption(&self, has_key_file: bool) -> Result<(), String> {
        match (self.to.is_encrypted(), has_key_file) {
            (true, false) => {
                Err(format!("backups to {} are encrypted; name their keys with --backup-key-file", self.to))
            }
            (false, true) => Err(format!(
                "--backup-key-file is set, but backups to {} would not be encrypted; use --backup-to {}. For a key \
                 that only the seed needs, use --seed-key-file",
                self.to,
                self.to.with_encryption(true)
            )),
            (true, true) | (false, false) => Ok(()),
        }
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        if !self.to.may_be_folder() {
            return Err(format!(
                "backups cannot be made to {}; use a directory, s3://, gs:// or az://",
                self.to
            ));
        }
        let least = limits::BACKUP_INTERVAL_MIN;
        if self.every < least {
            return Err(format!(
                "the interval of {:?} for backups is too short; use at least {least:?}",
                self.every
            ));
        }
        if self.keep == 0 {
            return Err("no backup would be kept; keep at least 1".into());
        }
        Ok(())
    }
}
