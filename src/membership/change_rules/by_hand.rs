//! Members that are added and removed by hand, outside a `StatefulSet` (docs/design/scale.md). Pure; used by
//! `plan`, `admission` and `grant`.
//!
//! * The leader admits an ordinal only if it is a member or was added, and was not removed since.
//! * An added member becomes a voter once it has caught up. One that was added as a learner also needs a
//!   promotion. So, unlike in etcd, an added member that never starts does not count in a quorum. With
//!   `strict`, the leader still refuses what etcd would refuse because of such a member.
//! * A removed ordinal is first dismissed by a committed command, then removed from the membership. If
//!   leadership changes in between, the new leader completes the removal.

use std::collections::BTreeSet;

use crate::identity::{NodeId, Ordinal};
use crate::membership::values::leading::{Change, Leading};
use crate::membership::values::requested_change::ChangeRefusal;
use crate::mvcc::cluster::{Added, Adding, ByHand, Standing};

/// Returns whether the leader may admit a disk of this ordinal with this peer address.
pub(in crate::membership) fn is_listed(view: &Leading, ordinal: Ordinal, peer_address: &str) -> bool {
    if view.rules.is_none() {
        return true;
    }
    match view.by_hand.get(&ordinal) {
        Some(ByHand::Dismissed) => false,
        Some(ByHand::Added(added)) => {
            !is_unclaimed(view, ordinal) || added.peer_urls.iter().any(|url| address(url) == peer_address)
        }
        None => view.members.iter().any(|id| id.ordinal() == ordinal),
    }
}

/// Returns host and port of a peer URL, or the URL itself if it is that of a Unix socket.
pub(in crate::membership) fn address(url: &str) -> &str {
    if url.starts_with("unix") {
        return url;
    }
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.trim_end_matches('/')
}

fn is_unclaimed(view: &Leading, ordinal: Ordinal) -> bool {
    let newest = view.admissions.get(&ordinal);
    newest.is_some_and(|newest| newest.nonce == 0 && newest.standing == Standing::Admitted)
}

/// Returns whether the ordinal was added as a learner and not promoted yet.
pub(super) fn is_held_back(view: &Leading, ordinal: Ordinal) -> bool {
    matches!(view.by_hand.get(&ordinal), Some(ByHand::Added(Added { learner: true, .. })))
}

fn is_dismissed(view: &Leading, ordinal: Ordinal) -> bool {
    matches!(view.by_hand.get(&ordinal), Some(ByHand::Dismissed))
}

/// Iterates over the added members that have not joined yet, with the id that each was given.
pub(super) fn unstarted(view: &Leading) -> impl Iterator<Item = (NodeId, &Added)> {
    view.by_hand.iter().filter_map(|(ordinal, by_hand)| match by_hand {
        ByHand::Added(added) if !view.members.iter().any(|id| id.ordinal() == *ordinal) => {
            Some((view.newest(*ordinal)?, added))
        }
        _ => None,
    })
}

/// Returns the next change that removes dismissed members.
pub(in crate::membership) fn removal(view: &Leading, voters: &BTreeSet<NodeId>) -> Option<Change> {
    let going: BTreeSet<NodeId> =
        view.members.iter().copied().filter(|id| is_dismissed(view, id.ordinal())).collect();
    let learners: BTreeSet<NodeId> = going.difference(voters).copied().collect();
    if !learners.is_empty() {
        return Some(Change::Remove(learners));
    }
    let id = going.intersection(voters).next()?;
    let mut left = voters.clone();
    left.remove(id);
    if left.is_empty() || !view.has_fit_majority(&left) {
        return None;
    }
    if *id != view.id {
        return Some(Change::Voters(left));
    }
    let fit: BTreeSet<NodeId> = left.into_iter().filter(|to| view.is_fit(*to)).collect();
    (!fit.is_empty()).then_some(Change::HandOver(fit))
}

/// Returns the change that makes an added member a voter once it has caught up.
pub(super) fn promotion(view: &Leading, voters: &BTreeSet<NodeId>) -> Option<Change> {
    let may_vote = |id: &&NodeId| {
        let ordinal = id.ordinal();
        !voters.iter().any(|voter| voter.ordinal() == ordinal)
            && view.newest(ordinal) == Some(**id)
            && !is_held_back(view, ordinal)
            && !is_dismissed(view, ordinal)
            && view.is_fit(**id)
    };
    let mut more = voters.clone();
    more.insert(*view.members.iter().find(may_vote)?);
    view.has_fit_majority(&more).then_some(Change::Demote(more))
}

/// Members as etcd counts them: voters, and added members that will become voters.
struct Counted {
    members: usize,
    started: usize,
    active: usize,
}

fn count(view: &Leading, without: Option<Ordinal>) -> Counted {
    let counts = |ordinal: Ordinal| !is_held_back(view, ordinal) && Some(ordinal) != without;
    let started: BTreeSet<Ordinal> =
        view.members.iter().map(|id| id.ordinal()).filter(|ordinal| counts(*ordinal)).collect();
    let active: BTreeSet<Ordinal> =
        view.answering.iter().map(|id| id.ordinal()).filter(|ordinal| started.contains(ordinal)).collect();
    let waiting = unstarted(view).filter(|(id, _)| counts(id.ordinal())).count();
    Counted { members: started.len() + waiting, started: started.len(), active: active.len() }
}

/// Checks whether a member may be added at these peer URLs.
///
/// # Errors
/// Returns the reason as etcd distinguishes it.
pub(in crate::membership) fn may_add(
    view: &Leading,
    peer_urls: &[String],
    learner: bool,
) -> Result<Adding, ChangeRefusal> {
    let Some(rules) = view.rules else {
        return Err(ChangeRefusal::Against(
            "scale the StatefulSet or extend --peers, and the new member joins by itself".into(),
        ));
    };
    let Counted { members, started, active } = count(view, None);
    if rules.strict {
        // Exception: a cluster of one member, whose second member is added but not started yet.
        if !learner && started <= members / 2 && !(started == 1 && members == 2) {
            return Err(ChangeRefusal::TooFew);
        }
        // The new member counts as one that does not answer.
        if members > 1 && active <= members.div_ceil(2) {
            return Err(ChangeRefusal::Unhealthy);
        }
    }
    if peer_urls.iter().any(|url| is_url_taken(view, url, None)) {
        return Err(ChangeRefusal::UrlTaken);
    }
    let learners = view.by_hand.keys().filter(|ordinal| is_held_back(view, **ordinal)).count();
    if learner && learners >= usize::try_from(rules.max_learners).unwrap_or(usize::MAX) {
        return Err(ChangeRefusal::TooManyLearners);
    }
    Ok(Adding { peer_urls: peer_urls.to_vec(), learner, most_learners: rules.max_learners })
}

/// Returns whether a member other than `but` uses this peer URL or is expected there.
pub(super) fn is_url_taken(view: &Leading, url: &str, but: Option<Ordinal>) -> bool {
    let by_member = |ordinal: Ordinal| Some(ordinal) != but;
    let others = view.described.values().filter(|member| by_member(member.node_id.ordinal()));
    others.into_iter().any(|member| member.peer_address == address(url))
        || view.by_hand.iter().any(|(ordinal, by_hand)| match by_hand {
            ByHand::Added(added) => {
                by_member(*ordinal) && added.peer_urls.iter().any(|other| address(other) == address(url))
            }
            ByHand::Dismissed => false,
        })
}

/// Checks whether etcd would allow the removal of this voter or future voter.
///
/// # Errors
/// Returns the reason as etcd distinguishes it.
pub(super) fn may_remove(view: &Leading, ordinal: Ordinal) -> Result<(), ChangeRefusal> {
    if !view.rules.is_some_and(|rules| rules.strict) || is_held_back(view, ordinal) {
        return Ok(());
    }
    let left = count(view, Some(ordinal));
    if left.started <= left.members / 2 {
        return Err(ChangeRefusal::TooFew);
    }
    // A member that does not answer is not part of the current quorum.
    let answers = view.answering.iter().any(|id| id.ordinal() == ordinal);
    let all = count(view, None);
    if answers && all.active.saturating_sub(1) < 1 + (all.members - 1) / 2 {
        return Err(ChangeRefusal::Unhealthy);
    }
    Ok(())
}

#[cfg(test)]
#[path = "by_hand_tests.rs"]
mod tests;
