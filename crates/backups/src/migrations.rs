//! Reads what only releases below level 5 have saved: finds gaps in the history of a backup (docs/design/restore.md).
//!
//! Releases up to 0.4.0 could use up revisions for a range that they did not delete. A store takes no history with a gap
//! above its compacted revision, so such a backup must count as compacted up to its last gap.
//!
//! A lost change leaves a gap too. So a gap counts as damage unless the file has etcd's format, comes from a Setstone
//! cluster that was compacted before, and passes the checks below. If a store's newest revision has no change, its
//! backup is saved as compacted at that revision; up to 0.5.0, it ended at its last change. A standby that meets a gap
//! loads a snapshot.

use std::collections::BTreeMap;
use std::path::Path;

use super::etcd::keys::{self, RevisionKey};
use super::etcd::reader::{Settings, change, compacted, open_unverified, required, revision};
use crate::BackupError;
use crate::bolt::Database;
use crate::env::Files;
use crate::env::files::Open;
use crate::storage::snapshot::length_without_digest;

/// Returns the last revision above the compacted one that lacks changes; 0 if there is none, or if the file may have lost
/// them. The caller verifies the digest. Blocks.
pub(crate) fn last_gap(files: &dyn Files, path: &Path) -> Result<i64, BackupError> {
    let database = open_unverified(files, path)?;
    let meta = Settings::read(&database)?.meta;
    let compacted = compacted(&meta)?;
    // Only Setstone has left gaps, and only after a compaction.
    if compacted == 0 || !meta.contains_key(keys::CLUSTER) {
        return Ok(0);
    }
    let has_digest = length_without_digest(files.open(path, Open::Read)?.length()?).is_some();
    if !has_digest && !is_just_restored(&database, meta.get(keys::INDEX).and_then(keys::number))? {
        return Ok(0);
    }
    let (mut changes, mut last, mut gap) = (required(&database, keys::KEY)?, (compacted, 0), 0);
    while let Some((key, _)) = changes.next_pair()? {
        let RevisionKey { main, sub, .. } = revision(&key)?;
        if main <= compacted {
            continue;
        }
        if sub == 0 && last.0 != main - 1 {
            gap = main - 1;
        } else if sub > 0 && last != (main, sub - 1) {
            gap = main;
        }
        last = (main, sub);
    }
    if gap > 0 {
        check_versions(&database, compacted)?;
    }
    Ok(gap)
}

/// Returns whether no etcd has used the file since `etcdutl snapshot restore`, which verifies the digest and removes it.
/// That command sets the applied `index` to the number of members.
fn is_just_restored(database: &Database, index: Option<u64>) -> Result<bool, BackupError> {
    let Some(mut members) = database.read(b"members")? else { return Ok(false) };
    let mut count = 0;
    while members.next_pair()?.is_some() {
        count += 1;
    }
    Ok(count > 0 && index == Some(count))
}

/// Checks that each change above `compacted` continues the last one of its key. A skipped deletion leaves that intact,
/// unlike a lost change. The store does not check it in a compacted history.
fn check_versions(database: &Database, compacted: i64) -> Result<(), BackupError> {
    let mut changes = required(database, keys::KEY)?;
    let mut live: BTreeMap<Vec<u8>, (i64, i64)> = BTreeMap::new();
    while let Some((key, value)) = changes.next_pair()? {
        let Some(change) = change(revision(&key)?, value, i64::MAX)? else { continue };
        let continues = if change.deleted {
            live.remove(&change.key[..]).is_some()
        } else {
            let now = (change.create_revision, change.version);
            let (create, version) = live.insert(change.key.to_vec(), now).unwrap_or((change.revision, 0));
            now == (create, version.saturating_add(1))
        };
        if !continues && change.revision > compacted {
            let (main, sub) = (change.revision, change.sub);
            return Err(BackupError::Damaged(format!(
                "it lacks an earlier change of the key at revision {main}.{sub}"
            )));
        }
    }
    Ok(())
}
