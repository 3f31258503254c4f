//! Compares the hashes of both stores.

use crate::client::StoreHash;
use crate::error::Error;
use crate::standby::sides::errors::cannot;
use crate::standby::sides::source_cluster::{SourceCluster, is_compacted};
use crate::standby::sides::target::Target;

/// Result of a comparison of the hashes of both stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hashes {
    /// The stores are equal at this revision.
    Equal(i64),
    /// They differ at this revision.
    Different(i64),
    /// The hashes are of different revisions or histories, and say nothing.
    Unrelated,
}

/// Compares the hashes of both stores at the revision of the cluster.
pub(super) async fn compare(old: &SourceCluster, to: &Target) -> Result<Hashes, Error> {
    let ours = to.hash().await.map_err(cannot("hash the cluster"))?;
    let (_, newest) = old.newest().await?;
    match hash_at(ours.hash_revision, newest, async |revision| old.hash(revision).await).await {
        Ok(theirs) => Ok(judge(theirs, ours)),
        Err(error) if is_compacted(&error) => Ok(Hashes::Unrelated),
        Err(error) => Err(cannot("hash the source")(error)),
    }
}

/// Returns the hash at `revision` of a store that was just at `newest`. For 0, `hash` takes the newest revision.
async fn hash_at(
    revision: i64,
    newest: i64,
    hash: impl AsyncFn(i64) -> Result<StoreHash, Error>,
) -> Result<StoreHash, Error> {
    // The hash of a named revision may be from before its compaction, and etcd 3.4 refuses the compacted one.
    if newest == revision {
        let found = hash(0).await?;
        if found.hash_revision <= revision {
            return Ok(found);
        }
    }
    hash(revision).await
}

fn judge(theirs: StoreHash, ours: StoreHash) -> Hashes {
    // No read tells a store that was never compacted from one that was at revision 0 or 1, and nothing is missing there.
    let history = |hash: StoreHash| (hash.compact_revision.max(1), hash.hash_revision);
    if history(theirs) != history(ours) {
        Hashes::Unrelated
    } else if theirs.hash == ours.hash {
        Hashes::Equal(ours.hash_revision)
    } else {
        Hashes::Different(ours.hash_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_just_before_the_hash_does_not_change_its_revision() {
        for (newest, at_the_hash, is_named) in [(9, 9, false), (9, 10, true), (10, 10, true)] {
            let hash = async |named: i64| {
                let hash_revision = if named == 0 { at_the_hash } else { named };
                Ok(StoreHash { hash: u32::from(named != 0), compact_revision: 3, hash_revision })
            };
            let found = hash_at(9, newest, hash).await.unwrap();
            assert_eq!((found.hash_revision, found.hash == 1), (9, is_named), "{newest} {at_the_hash}");
        }
    }

    #[test]
    fn only_hashes_of_the_same_history_are_compared() {
        let hash =
            |hash, compact_revision, hash_revision| StoreHash { hash, compact_revision, hash_revision };
        assert_eq!(judge(hash(7, -1, 9), hash(7, 1, 9)), Hashes::Equal(9));
        assert_eq!(judge(hash(7, 3, 9), hash(8, 3, 9)), Hashes::Different(9));
        assert_eq!(judge(hash(7, 3, 9), hash(7, 4, 9)), Hashes::Unrelated);
        assert_eq!(judge(hash(7, 3, 9), hash(7, 3, 8)), Hashes::Unrelated);
    }
}
