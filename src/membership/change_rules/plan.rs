//! Which membership change comes next. Pure: the leader's view → at most one change.
//!
//! Only the newest admitted disk of an ordinal ever becomes a voter. The leader never removes a member
//! because it is silent, but only because a successor has its place or its ordinal is outside the desired
//! range (`scale`). Silence only moves a vote to a spare (`exchange`).

use std::collections::BTreeSet;

use super::by_hand;
use super::exchange::{Observed, exchange};
use super::scale;
use crate::identity::NodeId;
use crate::membership::values::leading::{Change, Leading};

/// Returns the leader's next step: the change of `plan`, or else an exchange with the text of its event.
pub fn next_step(view: &Leading, observed: &Observed) -> Option<(Change, Option<String>)> {
    let required = match view.desired.range().filter(|_| observed.is_first_membership) {
        // Later on, an even number of voters is an operator's choice.
        Some(range) => plan(&Leading { max_voters: scale::places(view, range.size.into()), ..view.clone() }),
        None => plan(view),
    };
    let exchanged = || exchange(view, observed).map(|(change, text)| (change, Some(text)));
    required.map(|change| (change, None)).or_else(exchanged)
}

/// Returns the next change that the disks and the size require. `None` if no change is needed or possible now.
pub fn plan(view: &Leading) -> Option<Change> {
    if !view.committed {
        return None;
    }
    let (last, before) = view.configs.split_last()?;
    if !before.is_empty() {
        // An earlier leader stopped between the two steps of a joint change. This completes the second step;
        // members that must leave are removed later.
        return Some(Change::Demote(last.clone()));
    }
    let change = replacement(view, last).or_else(|| leftovers(view, last));
    if view.rules.is_some() {
        return by_hand::removal(view, last).or(change).or_else(|| by_hand::promotion(view, last));
    }
    change.or_else(|| scale::voters(view, last)).or_else(|| scale::removal(view, last))
}

/// Replaces a voter by the disk that was admitted after it, once that has caught up. Until then a spare takes
/// its place.
fn replacement(view: &Leading, voters: &BTreeSet<NodeId>) -> Option<Change> {
    voters.iter().find_map(|old| {
        let newest =
            view.newest(old.ordinal()).filter(|newest| newest != old && view.members.contains(newest))?;
        let successor = if view.is_fit(newest) {
            newest
        } else {
            // The pod asked for admission with another disk, so the old disk is gone.
            scale::spares(view, voters).into_iter().next()?
        };
        let mut voters = voters.clone();
        voters.remove(old);
        voters.insert(successor);
        view.has_fit_majority(&voters).then_some(Change::Voters(voters))
    })
}

/// Removes learners whose ordinal has a newer admitted disk.
fn leftovers(view: &Leading, voters: &BTreeSet<NodeId>) -> Option<Change> {
    let replaced: BTreeSet<_> = view
        .members
        .difference(voters)
        .copied()
        .filter(|id| view.newest(id.ordinal()).is_some_and(|newest| newest != *id))
        .collect();
    (!replaced.is_empty()).then_some(Change::Remove(replaced))
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
