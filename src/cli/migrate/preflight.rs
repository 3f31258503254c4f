//! Tries what a cut-over needs. Changes nothing on either side.

use std::time::Duration;

use super::block::Block;
use super::errors::cannot;
use super::mover::Mover;
use super::old::is_compacted;
use crate::client::{Client, Refusal, StoreHash};
use crate::core::error::Error;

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

/// Makes each call of a cut-over once, except those that read a whole store. Returns the cut-over's alarm.
pub(super) async fn try_calls(mover: &mut Mover, stops_writes: bool) -> Result<Block, Error> {
    let old = &mover.old;
    let (_, newest) = old.newest().await?;
    let block = Block::prepare(old).await?;
    if stops_writes {
        block.rehearse().await.map_err(cannot("set alarms of the etcd"))?;
    }
    old.users().await.map_err(cannot("read the users of the etcd"))?;
    let lease = old.leases().await.map_err(cannot("list the leases of the etcd"))?.into_iter().take(1);
    old.lives(lease, true).await.map_err(cannot("read a lease of the etcd"))?;
    old.watch(newest + 1).next().await.transpose().map_err(cannot("watch the etcd"))?;
    let follows = mover.to.state().await?.value.source.is_some();
    let to = mover.to.remote();
    if !to.alarms().await?.value.is_empty() {
        let text = "the cluster has an alarm, and would refuse writes; `setstone alarm list` shows it";
        return Err(Error::Invalid(text.into()));
    }
    if !follows {
        return Ok(block);
    }
    // No cluster is at this revision.
    match to.open_for_writes(i64::MAX).await {
        Err(error) if !error.is_remote_refusal(Refusal::NotContinued) => {
            Err(cannot("open the cluster")(error))
        }
        _ => Ok(block),
    }
}

/// Compares the hashes of both stores at the revision of the cluster.
pub(super) async fn compare_hashes(mover: &Mover) -> Result<Hashes, Error> {
    let ours = mover.to.hash().await.map_err(cannot("hash the cluster"))?;
    let (_, newest) = mover.old.newest().await?;
    // The hash of a named revision may be from before its compaction, and etcd 3.4 refuses the compacted one.
    match mover.old.hash(if newest == ours.hash_revision { 0 } else { ours.hash_revision }).await {
        Ok(theirs) => Ok(judge(theirs, ours)),
        Err(error) if is_compacted(&error) => Ok(Hashes::Unrelated),
        Err(error) => Err(cannot("hash the etcd")(error)),
    }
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

/// Refuses a cut-over whose comparison, which took `taken` just now, would leave no time for a second attempt.
pub(super) fn check_time(taken: Duration, limit: Duration) -> Result<(), Error> {
    if taken <= limit / 2 {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "comparing both stores takes {:.1} s, which is more than half of --cut-over-timeout; raise that, or compact \
         the etcd",
        taken.as_secs_f64()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hashes_of_the_same_history_are_compared() {
        let hash =
            |hash, compact_revision, hash_revision| StoreHash { hash, compact_revision, hash_revision };
        assert_eq!(judge(hash(7, -1, 9), hash(7, 1, 9)), Hashes::Equal(9));
        assert_eq!(judge(hash(7, 3, 9), hash(8, 3, 9)), Hashes::Different(9));
        assert_eq!(judge(hash(7, 3, 9), hash(7, 4, 9)), Hashes::Unrelated);
        assert_eq!(judge(hash(7, 3, 9), hash(7, 3, 8)), Hashes::Unrelated);
    }

    #[test]
    fn a_comparison_must_fit_twice_into_the_time_of_the_cut_over() {
        let check = |taken| check_time(Duration::from_secs(taken), Duration::from_mins(1));
        assert!(check(30).is_ok() && check(31).is_err());
    }
}
