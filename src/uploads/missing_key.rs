//! A member without a key beside encrypted backups (docs/design/encryption.md). It uploads nothing, says so in its status,
//! and leaves the lead to a member with a key.
//!
//! A new leader whose keys do not decrypt the newest uploads makes a full backup. With `--backup-changes` it first
//! tries for 30 seconds, and the changes then have a gap.
//!
//! A member without a key does not count as being in a preferred zone, so leadership does not return to it.

use tokio::time::sleep;

use super::member::Uploading;
use crate::backups::folder::Catalog;
use crate::backups::folder::form::{Form, looks_encrypted};
use crate::backups::place::name::Name;
use crate::backups::place::{PlaceError, Remedy};
use crate::limits;
use crate::raft::fitness::Cause;

/// Returns the backups with the latest time. Two members may make one in the same second. If their cluster has one with a
/// higher revision, that counts too: a long-term backup may be dated months ahead.
fn newest(catalog: &Catalog) -> Vec<Name> {
    let latest = catalog.backups.iter().map(|name| name.seconds).max();
    let mut names: Vec<Name> =
        catalog.backups.iter().filter(|name| Some(name.seconds) == latest).copied().collect();
    let follows = |name: &&Name| {
        names.iter().all(|dated| dated.cluster == name.cluster && dated.revision < name.revision)
    };
    let highest = catalog.backups.iter().filter(follows).max_by_key(|name| name.revision);
    names.extend(highest);
    names
}

impl Uploading {
    fn missing_key(&self) -> Option<String> {
        self.core.metrics().changes.missing_key.lock().clone()
    }

    /// Returns whether this member has no key file, and has found the newest backup encrypted.
    pub(super) fn lacks_key(&self) -> bool {
        self.missing_key().is_some()
    }

    fn set_encrypted(&self, backup: Option<Name>) {
        let reason = backup.map(|name| {
            format!("it has no key, and the newest backup is encrypted: {}", self.folder.at(&name))
        });
        let mut known = self.core.metrics().changes.missing_key.lock();
        if let (None, Some(reason)) = (&*known, &reason) {
            tracing::error!("this member uploads nothing, because {reason}");
        }
        *known = reason;
    }

    /// Fails if this member would put plain text beside encrypted backups, or cannot tell for now. The catalog may be
    /// old, so it never ends that state. A member that encrypts makes the listing show that.
    pub(super) async fn check_form(&self, catalog: &mut Catalog) -> Result<(), PlaceError> {
        if self.folder.place.is_encrypted() {
            return self.folder.note_form(catalog, Form::Encrypted).await;
        }
        if !self.lacks_key()
            && let Some(backup) = self.find_encrypted(catalog).await?
        {
            self.set_encrypted(Some(backup));
        }
        let place = self.folder.place.to_string();
        self.missing_key().map_or(Ok(()), |reason| Err(PlaceError { place, reason, remedy: Remedy::Change }))
    }

    /// Returns the newest backup if it is encrypted. Reads the first bytes of a plain one only once.
    async fn find_encrypted(&self, catalog: &Catalog) -> Result<Option<Name>, PlaceError> {
        let names = newest(catalog);
        if *self.progress.plain_backups.lock() == names {
            return Ok(None);
        }
        let mut unread = Vec::new();
        for name in &names {
            match self.folder.is_encrypted(&name.to_string()).await {
                Ok(Some(true)) => return Ok(Some(*name)),
                Ok(Some(false)) => {}
                Err(error) if error.remedy == Remedy::Wait => return Err(error),
                Ok(None) | Err(_) => unread.push(*name),
            }
        }
        if unread.is_empty() {
            *self.progress.plain_backups.lock() = names;
            return Ok(None);
        }
        // A plain backup that the folder refuses for good, as after a change of its own key, needs a successor.
        let listed = self.folder.outline().await?;
        Ok(unread.into_iter().find(|name| looks_encrypted(&listed, name)))
    }

    /// Keeps the status current, and hands the lead over while this member cannot encrypt, until consensus ends.
    pub(super) async fn watch_key(self) {
        // A slow folder must not delay the hand-over.
        futures::future::join(self.watch_folder(), self.leave_lead_to_key_holder()).await;
    }

    /// Looks at the folder at the start, and then while it is encrypted or a peer may encrypt it.
    async fn watch_folder(&self) {
        if self.folder.place.is_encrypted() {
            return;
        }
        let mut has_looked = false;
        loop {
            if !has_looked || self.lacks_key() || !(self.world.key_holders)().is_empty() {
                let look = async {
                    self.find_encrypted(&Catalog::new(self.folder.contents().await?.files, &[])).await
                };
                // The uploads report a folder that fails, and check it themselves before they write.
                if let Ok(backup) = look.await {
                    self.set_encrypted(backup);
                    has_looked = true;
                }
            }
            // A folder announces no change.
            sleep(limits::MISSING_KEY_INTERVAL).await;
        }
    }

    async fn leave_lead_to_key_holder(&self) {
        loop {
            // Nothing announces that a key is missing, or that a peer has one.
            sleep(limits::PIECE_INTERVAL).await;
            let cannot_encrypt = self.lacks_key() || self.folder.places.key_error().is_some();
            if !(cannot_encrypt && self.core.is_leader()) {
                continue;
            }
            let holders = (self.world.key_holders)();
            if self.leadership.step_down(Cause::MissingKey, Some(holders)).await {
                self.warn("this member has handed over the lead, because it has no key for the backups");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::ClusterId;

    #[test]
    fn a_backup_that_is_dated_ahead_hides_no_later_one() {
        let name =
            |cluster, seconds, revision| Name { cluster: ClusterId(cluster), seconds, revision, member: 0 };
        let mut catalog = Catalog::default();
        catalog.backups = vec![name(2, 1, 90), name(1, 10, 5), name(1, 20, 7), name(1, 30, 8)];
        assert_eq!(newest(&catalog), [name(1, 30, 8)]);
        catalog.backups.push(name(1, 900, 6));
        assert_eq!(newest(&catalog), [name(1, 900, 6), name(1, 30, 8)]);
    }
}
