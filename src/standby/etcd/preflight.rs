//! Tries what a cut-over needs. Changes nothing on either side.

use std::time::Duration;

use super::block::Block;
use super::mover::Mover;
use crate::client::Refusal;
use crate::error::Error;
use crate::standby::sides::errors::cannot;

/// Makes each call of a cut-over once, except those that read a whole store. Returns the cut-over's alarm.
pub(super) async fn try_calls(mover: &mut Mover, stops_writes: bool) -> Result<Block, Error> {
    let old = &mover.old;
    let (_, newest) = old.newest().await?;
    let block = Block::prepare(old).await?;
    if stops_writes {
        block.rehearse().await.map_err(cannot("set alarms of the source"))?;
    }
    old.users().await.map_err(cannot("read the users of the source"))?;
    let lease = old.leases().await.map_err(cannot("list the leases of the source"))?.into_iter().take(1);
    old.lives(lease, true).await.map_err(cannot("read a lease of the source"))?;
    old.watch(newest + 1).next().await.transpose().map_err(cannot("watch the source"))?;
    let follows = mover.to.state().await?.value.source.is_some();
    mover.to.check_alarms().await?;
    if !follows {
        return Ok(block);
    }
    // No cluster is at this revision.
    match mover.to.remote().open_for_writes(i64::MAX).await {
        Err(error) if !error.is_remote_refusal(Refusal::NotContinued) => {
            Err(cannot("open the cluster")(error))
        }
        _ => Ok(block),
    }
}

/// Refuses a cut-over whose comparison, which took `taken` just now, would leave no time for a second attempt.
pub(super) fn check_time(taken: Duration, limit: Duration) -> Result<(), Error> {
    if taken <= limit / 2 {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "comparing both stores takes {:.1} s, which is more than half of --cut-over-timeout; raise that, or compact \
         the source",
        taken.as_secs_f64()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comparison_must_fit_twice_into_the_time_of_the_cut_over() {
        let check = |taken| check_time(Duration::from_secs(taken), Duration::from_mins(1));
        assert!(check(30).is_ok() && check(31).is_err());
    }
}
