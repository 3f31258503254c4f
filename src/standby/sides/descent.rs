//! Decides whether the source continues the history of the cluster (`docs/design/standby.md`).
//!
//! A key that the source last changed up to the cluster's revision must be equal there. One that it created up to that
//! revision and changed later must have the same create revision there, and a lower version.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use super::snapshot::Snapshot;
use super::source_cluster::SourceCluster;
use super::target::Target;
use crate::client::content::item::Item;
use crate::error::Error;
use crate::identity::ClusterId;
use crate::limits;

/// Why the source may not replace or continue the content of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Break {
    #[error("the source is the cluster {found}, and this cluster follows {followed}")]
    Foreign { followed: ClusterId, found: ClusterId },
    #[error("the source has gone back to revision {0}")]
    Older(i64),
    #[error("the source has jumped to revision {0}, so it was restored or recovered")]
    Jumped(i64),
    #[error("the source has other keys or values than this cluster has copied from it")]
    Diverged,
    #[error("the source has lost writes that this cluster has copied from it")]
    Earlier,
    #[error("this cluster has the data of a former primary, which may have writes that the source lacks")]
    OwnWrites,
}

impl Break {
    /// Returns the error of a copier that has halted.
    pub fn error(self) -> Error {
        Error::Invalid(format!(
            "{self}. The cluster keeps its data. To open it for writes, run `setstone standby promote --force`. To \
             discard its data and follow again, run `setstone standby reload --from SOURCE`"
        ))
    }
}

/// An existing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pair {
    create: i64,
    modified: i64,
    version: i64,
    /// Checksum of the value.
    value: u32,
}

/// The keys that exist at a revision, by their hashes. A store may not fit into the memory of this command.
struct Pairs {
    revision: i64,
    keys: BTreeMap<u64, Pair>,
}

/// Judges by the revision of the cluster, and one that the source had later.
pub(crate) fn judge_revisions(ours: i64, theirs: i64) -> Result<(), Break> {
    match theirs.saturating_sub(ours) {
        ..0 => Err(Break::Older(theirs)),
        ahead if ahead >= i64::from(limits::RECOVERY_REVISIONS / 2) => Err(Break::Jumped(theirs)),
        _ => Ok(()),
    }
}

/// Returns whether writes after the revision of `ours` can have led to `theirs`.
fn can_become(ours: &Pairs, theirs: &Pairs) -> bool {
    let is_explained = |(key, later): (&u64, &Pair)| match ours.keys.get(key) {
        _ if later.create > ours.revision => true,
        Some(pair) if later.modified > ours.revision => {
            pair.create == later.create && pair.version < later.version
        }
        pair => pair == Some(later),
    };
    let may_have_deleted = theirs.revision > ours.revision;
    theirs.keys.iter().all(is_explained) && (may_have_deleted || theirs.keys.len() == ours.keys.len())
}

/// Reads the keys that a snapshot has at a revision.
async fn pairs(snapshot: &Snapshot, revision: i64) -> Result<Pairs, Error> {
    let mut content = snapshot.content().await?;
    let read = move || {
        let mut keys = BTreeMap::new();
        let unreadable = |error| Error::Invalid(format!("cannot compare the snapshots: {error}"));
        while let Some(item) = content.next().map_err(unreadable)? {
            let Some(Item::Change(change)) = item.item else { continue };
            let key = BuildHasherDefault::<DefaultHasher>::default().hash_one(&change.key);
            if change.revision <= revision && change.deleted {
                keys.remove(&key);
            } else if change.revision <= revision {
                let (create, modified, version) = (change.create_revision, change.revision, change.version);
                keys.insert(
                    key,
                    Pair { create, modified, version, value: setstone_types::crc::crc32c(&change.value) },
                );
            }
        }
        Ok(Pairs { revision, keys })
    };
    snapshot.local.blocking(read).await
}

/// Returns the number of existing keys in a snapshot.
pub(crate) async fn count_keys(snapshot: &Snapshot) -> Result<i64, Error> {
    Ok(pairs(snapshot, snapshot.head.revision).await?.keys.len() as i64)
}

/// Returns a snapshot of the source, if it continues the history of the cluster. With `mends`, it may also have other
/// keys, if it is at the same revision.
pub async fn fetch(old: &SourceCluster, to: &Target, mends: bool) -> Result<Result<Snapshot, Break>, Error> {
    // The cluster is read first, because another process may advance it.
    let ours = {
        let snapshot = to.snapshot().await?;
        let revision = snapshot.head.revision;
        pairs(&snapshot, revision).await?
    };
    let snapshot = old.snapshot().await?;
    let head = snapshot.head;
    if let Err(found) = judge_revisions(ours.revision, head.revision) {
        return Ok(Err(found));
    }
    let continues = mends && head.revision == ours.revision
        || can_become(&ours, &pairs(&snapshot, ours.revision.max(head.compacted)).await?);
    Ok(if continues { Ok(snapshot) } else { Err(Break::Diverged) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_may_neither_go_back_nor_jump() {
        assert_eq!(judge_revisions(7, 6), Err(Break::Older(6)));
        assert_eq!(judge_revisions(7, 7).and(judge_revisions(7, 100_000_000)), Ok(()));
        assert_eq!(judge_revisions(7, 1_000_000_003), Err(Break::Jumped(1_000_000_003)));
    }

    #[test]
    fn only_later_writes_may_explain_a_difference() {
        let pairs = |revision, keys: &[(u64, i64, i64, i64, u32)]| {
            let pair =
                |&(key, create, modified, version, value)| (key, Pair { create, modified, version, value });
            Pairs { revision, keys: keys.iter().map(pair).collect() }
        };
        let kept = (1, 2, 5, 3, 0);
        for (revision, keys, expected, what) in [
            (10, vec![kept], true, "equal"),
            (10, vec![], false, "never written"),
            (10, vec![(1, 2, 5, 3, 9)], false, "another value"),
            (20, vec![], true, "deleted"),
            (20, vec![kept, (2, 11, 12, 2, 0)], true, "created"),
            (20, vec![(1, 2, 15, 4, 9)], true, "changed"),
            (20, vec![(1, 14, 14, 1, 9)], true, "deleted and created again"),
            (20, vec![(1, 2, 4, 2, 0)], false, "an older value"),
            (20, vec![(1, 2, 15, 3, 9)], false, "a version is used twice"),
            (20, vec![(1, 3, 15, 9, 9)], false, "created at another revision"),
            (20, vec![kept, (2, 9, 15, 2, 0)], false, "a key that the cluster never had"),
        ] {
            assert_eq!(can_become(&pairs(10, &[kept]), &pairs(revision, &keys)), expected, "{what}");
        }
    }
}
