//! Which members vote in a cluster of the desired size (docs/design/scale.md). Pure; a part of `plan`.
//!
//! * A voter outside the desired range first becomes a learner, and stays one until its pod stops.
//! * A learner becomes a voter when it has caught up. Three pods are three voters, four are three voters and a
//!   spare, two are two voters. At most `max_voters` vote; further founders become spares.
//! * An even number of voters that an operator has made stays, until the set is scaled down.
//! * While the size is unknown or 0, no member is promoted, demoted or removed.

use std::collections::BTreeSet;

use super::by_hand;
use crate::identity::{NodeId, Ordinal};
use crate::membership::values::facts::Desired;
use crate::membership::values::leading::{Change, Leading};

/// Returns the members that could replace a voter: learners that are fit, each the newest disk of an ordinal
/// that is in the range and has no voter.
pub(super) fn spares(view: &Leading, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let taken: BTreeSet<Ordinal> = voters.iter().map(|id| id.ordinal()).collect();
    let may_vote = |id: &&NodeId| {
        !taken.contains(&id.ordinal())
            && !view.desired.excludes(id.ordinal())
            && !view.leaving.contains(id)
            && view.newest(id.ordinal()) == Some(**id)
            && !by_hand::is_held_back(view, id.ordinal())
            && view.is_fit(**id)
    };
    view.members.iter().filter(may_vote).copied().collect()
}

/// Returns the change to the voters that the desired size requires, if any.
pub(in crate::membership) fn voters(view: &Leading, voters: &BTreeSet<NodeId>) -> Option<Change> {
    let size = size(view)?;
    let places = places(view, size);
    let mut staying: Vec<NodeId> = voters.iter().copied().filter(|id| stays(view, *id)).collect();
    if staying.len() < voters.len() || staying.len() > view.max_voters {
        staying.sort_by_key(|id| (*id != view.id, !view.is_fit(*id), id.ordinal()));
        staying.truncate(places);
    }
    let free = places.saturating_sub(staying.len());
    let mut promoted: Vec<NodeId> = spares(view, voters).into_iter().take(free).collect();
    let count = staying.len() + promoted.len();
    if count.is_multiple_of(2) && (count > 2 || size > 2) {
        promoted.pop();
    }
    let target: BTreeSet<NodeId> = staying.into_iter().chain(promoted).collect();
    if target == *voters || !view.has_fit_majority(&target) {
        return None;
    }
    if target.contains(&view.id) {
        return Some(Change::Demote(target));
    }
    let successors: BTreeSet<NodeId> =
        voters.intersection(&target).copied().filter(|id| view.is_fit(*id)).collect();
    if successors.is_empty() {
        // No voter is inside the range yet, so add voters there first.
        let both = target.union(voters).copied().collect();
        return view.has_fit_majority(&both).then_some(Change::Demote(both));
    }
    Some(Change::HandOver(successors))
}

/// Returns the number of voters among `size` pods. It is odd, or two.
pub(super) fn places(view: &Leading, size: usize) -> usize {
    let most = size.min(view.max_voters);
    most - usize::from(most > 2 && most.is_multiple_of(2))
}

fn stays(view: &Leading, id: NodeId) -> bool {
    !view.desired.excludes(id.ordinal())
}

/// Returns the change that removes all learners outside the range that may leave.
pub(in crate::membership) fn removal(view: &Leading, voters: &BTreeSet<NodeId>) -> Option<Change> {
    let outside = |id: &NodeId| view.desired.excludes(id.ordinal());
    let going: BTreeSet<NodeId> = view
        .members
        .difference(voters)
        .copied()
        .filter(|id| outside(id) && view.leaving.contains(id))
        .collect();
    (!going.is_empty()).then_some(Change::Remove(going))
}

/// Returns the desired number of pods; `None` while the membership must not change for the sake of the size.
pub(in crate::membership) fn size(view: &Leading) -> Option<usize> {
    match &view.desired {
        // Every admitted member is wanted.
        Desired::NotUsed => Some(view.members.iter().map(|id| id.ordinal()).collect::<BTreeSet<_>>().len()),
        Desired::Unknown(_) => None,
        Desired::Known(range) => Some(usize::from(range.size)).filter(|size| *size > 0),
    }
}

#[cfg(test)]
#[path = "scale_tests.rs"]
mod tests;
