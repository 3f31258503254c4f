//! Whether a cluster may follow a source, or take its place, by the roles of both. Pure.
//!
//! | Command | Primary | Standby | Halted | Demoted |
//! |---|---|---|---|---|
//! | `follow` | watches the standby | follows | waits | follows its open successor; waits after `demote` |
//! | `promote` | repeats its result, if the source is still demoted | swaps the roles | refused | catches up, and swaps |
//! | `promote --force`, without a source | repeats it, or makes a drill a failover | opens | opens | opens |
//! | `demote` | demotes it | refused | refused | repeats its result |
//! | `reload` | refused; `migrate --overwrite` accepts an empty one | loads | loads | loads |
//! | `migrate --abort` | refused | opens | opens | refused |
//! | as a source, it feeds | any standby, except in a drill | any | any | only its successor |

use super::descent::{Break, judge_revisions};
use crate::error::Error;
use crate::identity::ClusterId;
use crate::mvcc::Revision;
use crate::mvcc::role::{NO_SOURCE, describe};
use crate::proto::standby::RoleState;

/// Refuses a source that is the cluster itself.
pub(crate) fn check_distinct(ours: u64, theirs: u64) -> Result<(), Error> {
    if ours == theirs {
        return Err(Error::Invalid(format!(
            "--from and --endpoints both name the cluster {}",
            ClusterId(ours)
        )));
    }
    Ok(())
}

/// Refuses a source that is open for a drill. It has test data, and lacks the later writes of the primary.
pub(crate) fn check_no_drill(theirs: &RoleState) -> Result<(), Error> {
    if !theirs.is_drill() {
        return Ok(());
    }
    Err(Error::Invalid(
        "the cluster at --from is open for a drill, so it is no source. To end the drill, run `setstone standby demote` \
         and `setstone standby reload` at that cluster"
            .into(),
    ))
}

/// Refuses to report a drill as a promotion.
pub(crate) fn check_promoted(ours: &RoleState) -> Result<(), Error> {
    if !ours.is_drill() {
        return Ok(());
    }
    Err(Error::Invalid(
        "the cluster is open for a drill. End that with `setstone standby demote` and `setstone standby reload`, and \
         then promote it. If the primary is lost, `setstone standby promote --force` makes the drill a failover"
            .into(),
    ))
}

/// Returns whether a recorded failover of the other cluster has replaced this primary. `ours` must have been read first.
///
/// Only one of two promotions has the higher revision, so two copiers never close both clusters.
///
/// The failover must have replaced this cluster or one from which it was recovered or seeded, or have promoted a
/// standby that had never loaded a source.
pub(crate) fn is_replaced(ours: &RoleState, theirs: &RoleState) -> bool {
    let Some(failover) = theirs.promotion.filter(|it| it.failover && theirs.is_writable()) else {
        return false;
    };
    let is_later = ours.promotion.is_none_or(|own| own.revision < failover.revision);
    // A seed has lost the record of the last promotion, so the revision must show that the cluster is the older one.
    let is_below = (Revision::EMPTY_STORE + 1..failover.revision).contains(&ours.revision);
    // The failover of an unrelated cluster does not count, because --from may be a mistake.
    let is_related = failover.from == ours.cluster
        || is_below && (failover.from == NO_SOURCE || ours.ancestors.contains(&failover.from));
    ours.is_primary() && ours.cluster != theirs.cluster && is_later && is_related
}

/// Refuses a source that has no current data for the cluster at present.
pub(crate) fn check_source(ours: &RoleState, theirs: &RoleState) -> Result<(), Error> {
    check_distinct(ours.cluster, theirs.cluster)?;
    check_no_drill(theirs)?;
    let is_handing_over =
        theirs.is_demoted_for(ours.cluster) && ours.demotion.is_none() && ours.follows == theirs.cluster;
    Err(Error::Invalid(match &theirs.demotion {
        _ if theirs.corrupt => "the source has the alarm CORRUPT, so its members may differ".into(),
        _ if theirs.follows == NO_SOURCE && theirs.is_halted() => {
            "the source has started halted from the backup of a primary. Promote the cluster with the newer data by force".into()
        }
        _ if theirs.follows == NO_SOURCE => "the source is a standby that has not loaded its own source. If both clusters are new, promote one by force".into(),
        _ if is_handing_over => return Ok(()),
        _ if theirs.follows == ours.cluster && ![0, NO_SOURCE, theirs.cluster].contains(&ours.follows) => format!(
            "the source follows this cluster, so neither is the primary. If {} is lost, `setstone standby promote --force` opens this one",
            describe(ours.follows, "")
        ),
        _ if theirs.follows == ours.cluster => {
            "the source follows this cluster, so neither is the primary. If a promotion was interrupted, repeat it".into()
        }
        Some(it) => format!("the source was demoted. Give --from its successor, {}", describe(it.primary, &it.address)),
        None => return Ok(()),
    }))
}

/// Returns why the source does not continue the history of a cluster that follows, as far as their states tell. `ours`
/// must have been read first.
pub(crate) fn check_descent(ours: &RoleState, theirs: &RoleState) -> Result<(), Break> {
    if ours.is_halted() {
        let was_primary = ours.demotion.is_some() || ours.follows == NO_SOURCE;
        return Err(if was_primary { Break::OwnWrites } else { Break::Earlier });
    }
    match ours.follows {
        NO_SOURCE => Ok(()),
        followed if followed == theirs.cluster || theirs.is_primary() && followed == theirs.predecessor() => {
            judge_revisions(ours.revision, theirs.revision)
        }
        followed => Err(Break::Foreign { followed: ClusterId(followed), found: ClusterId(theirs.cluster) }),
    }
}

/// Refuses a source whose place the cluster cannot take without a loss.
pub(crate) fn check_promotion(ours: &RoleState, theirs: &RoleState) -> Result<(), Error> {
    check_source(ours, theirs)?;
    if theirs.is_demoted_for(ours.cluster) { Ok(()) } else { check_primary(theirs) }
}

/// Refuses a source that follows another cluster, which would go on accepting writes.
pub(crate) fn check_primary(theirs: &RoleState) -> Result<(), Error> {
    if theirs.is_primary() {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "the source is no primary: it follows {}. Give --from the primary",
        describe(theirs.follows, "")
    )))
}

fn both_open() -> Error {
    Error::Invalid(
        "both this cluster and the one at --from accept writes; unless one is meant as a copy, demote one of them with \
         `setstone standby demote`".into(),
    )
}

/// Refuses a source that accepts writes beside the open cluster with the id `ours`, or that follows another primary.
pub(crate) fn check_closed(ours: u64, theirs: &RoleState) -> Result<(), Error> {
    check_distinct(ours, theirs.cluster)?;
    check_no_drill(theirs)?;
    if theirs.is_writable() {
        return Err(both_open());
    }
    if [ours, NO_SOURCE].contains(&theirs.follows) { Ok(()) } else { check_primary(theirs) }
}

/// Refuses a source that accepts writes, unless the last promotion of the cluster has given it up by force.
pub(crate) fn check_given_up(ours: &RoleState, theirs: &RoleState) -> Result<(), Error> {
    check_no_drill(theirs)?;
    let is_given_up = ours.promotion.is_some_and(|it| {
        !it.clean && theirs.promotion.is_none_or(|later| later.last_revision < it.revision)
    });
    if is_given_up || !theirs.is_writable() { Ok(()) } else { Err(both_open()) }
}

/// Returns whether a cluster has left the turn `seal` without opening, and has not opened since.
pub(crate) fn has_stayed_closed(ours: &RoleState, seal: u64) -> bool {
    !ours.is_primary() && ours.turn > seal && ours.promotion.is_none_or(|promotion| promotion.turn < seal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::standby::Promotion;

    const EAST: u64 = 1;
    const WEST: u64 = 2;

    fn failover(from: u64, revision: i64) -> Promotion {
        Promotion { from, revision, failover: true, ..Promotion::default() }
    }

    fn primary(cluster: u64, revision: i64, promotion: Option<Promotion>) -> RoleState {
        RoleState { cluster, revision, promotion, ..RoleState::default() }
    }

    #[test]
    fn only_a_later_recorded_failover_from_this_cluster_replaces_it() {
        let east = |revision, promotion| primary(EAST, revision, promotion);
        let west = |promotion| primary(WEST, 900, Some(promotion));
        let heir = |revision| RoleState { cluster: 3, ancestors: vec![EAST], ..east(revision, None) };
        let recorded = failover(EAST, 500);
        let unrecorded = Promotion { failover: false, ..recorded };
        for (ours, theirs, expected, what) in [
            (east(9, None), west(recorded), true, "never promoted"),
            (east(999, Some(failover(WEST, 499))), west(recorded), true, "promoted earlier"),
            (east(999, Some(failover(WEST, 500))), west(recorded), false, "a tie"),
            (east(999, Some(failover(WEST, 501))), west(recorded), false, "promoted later"),
            (east(9, None), west(unrecorded), false, "no record"),
            (east(9, None), west(Promotion { drill: true, ..unrecorded }), false, "a drill"),
            (east(9, None), RoleState { follows: EAST, ..west(recorded) }, false, "closed since"),
            (east(9, None), RoleState { corrupt: true, ..west(recorded) }, false, "corrupt"),
            (RoleState { follows: WEST, ..east(9, None) }, west(recorded), false, "no primary"),
            (east(9, None), west(failover(7, 500)), false, "an unrelated cluster"),
            (heir(9), west(recorded), true, "recovered or seeded"),
            (heir(600), west(recorded), false, "seeded from a later primary"),
            (east(9, None), west(failover(NO_SOURCE, 500)), true, "opened from a seed"),
            (east(1, None), west(failover(NO_SOURCE, 500)), false, "new, and about to follow"),
        ] {
            assert_eq!(is_replaced(&ours, &theirs), expected, "{what}");
            assert!(!is_replaced(&ours, &theirs) || !is_replaced(&theirs, &ours), "{what}");
        }
    }
}
