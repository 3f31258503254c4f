//! Whether the leader grants a client's request to change the membership, and by which changes. Pure.

use std::collections::BTreeSet;

use super::by_hand;
use super::scale;
use crate::identity::NodeId;
use crate::membership::values::leading::{Change, Leading};
use crate::membership::values::requested_change::{ChangeRefusal, Granted, RequestedChange, Update};
use crate::mvcc::cluster::ByHand;

/// Decides the next step for a request on the leader.
pub(in crate::membership) fn grant(
    view: &Leading,
    requested: &RequestedChange,
) -> Result<Granted, ChangeRefusal> {
    let id = requested.member().unwrap_or_default();
    let voters = match view.configs.as_slice() {
        [voters] if view.committed => voters,
        _ => return Err(ChangeRefusal::NotCommitted("another change is under way".into())),
    };
    if !view.members.contains(&id) {
        return grant_unstarted(view, requested, id);
    }
    match requested {
        RequestedChange::Remove(_) => remove(view, voters, id),
        RequestedChange::Promote(_) if voters.contains(&id) => Err(ChangeRefusal::NotLearner),
        RequestedChange::Promote(_) => promote(view, voters, id),
        RequestedChange::Update(update) => describe(view, update),
        RequestedChange::Add { .. } => Err(ChangeRefusal::Against("no member was added".into())),
    }
}

/// As [`grant`], for a member that was added and has not joined.
fn grant_unstarted(
    view: &Leading,
    requested: &RequestedChange,
    id: NodeId,
) -> Result<Granted, ChangeRefusal> {
    let mut unstarted = by_hand::unstarted(view).filter(|(waiting, _)| *waiting == id);
    let Some((_, added)) = unstarted.next() else { return Err(ChangeRefusal::NotMember) };
    match requested {
        RequestedChange::Remove(_) => {
            if !added.learner {
                by_hand::may_remove(view, id.ordinal())?;
            }
            Ok(Granted::Next(Change::Dismiss(id.ordinal())))
        }
        RequestedChange::Update(update)
            if update.peer_urls.is_empty() || update.peer_urls == added.peer_urls =>
        {
            Ok(Granted::Done)
        }
        RequestedChange::Update(update) => expect(view, update),
        RequestedChange::Promote(_) | RequestedChange::Add { .. } => Err(ChangeRefusal::NotCaughtUp),
    }
}

/// Outside a `StatefulSet` the ordinal is dismissed first, so that no other disk of it is admitted in the
/// meantime.
fn remove(view: &Leading, voters: &BTreeSet<NodeId>, id: NodeId) -> Result<Granted, ChangeRefusal> {
    let may_go = || by_hand::may_remove(view, id.ordinal()).and_then(|()| remove_voter(view, voters, id));
    let is_dismissed = view.by_hand.get(&id.ordinal()) == Some(&ByHand::Dismissed);
    let next = if voters.contains(&id) { may_go() } else { Ok(Granted::Next(Change::Remove([id].into()))) };
    match next {
        // The removal is decided already and waits until it is safe: a new leader has not heard from its
        // followers yet.
        Err(not_yet) if is_dismissed => Err(ChangeRefusal::NotCommitted(not_yet.to_string())),
        Ok(_) if view.rules.is_some() && !is_dismissed => Ok(Granted::Next(Change::Dismiss(id.ordinal()))),
        next => next,
    }
}

/// Changes the URLs at which a member is expected.
fn expect(view: &Leading, update: &Update) -> Result<Granted, ChangeRefusal> {
    let ordinal = update.id.ordinal();
    if update.peer_urls.iter().any(|url| by_hand::is_url_taken(view, url, Some(ordinal))) {
        return Err(ChangeRefusal::UrlTaken);
    }
    Ok(Granted::Next(Change::Expect(ordinal, update.peer_urls.clone())))
}

/// Changes the name and addresses of a member in the membership.
fn describe(view: &Leading, update: &Update) -> Result<Granted, ChangeRefusal> {
    let is = view.described.get(&update.id).cloned().unwrap_or_default();
    // Where the settings decide the addresses, only the member itself publishes them.
    if view.rules.is_none() && update.published.is_none() {
        let text = format!("{} is reached at {}", is.name, is.peer_address);
        return Err(ChangeRefusal::Against(text));
    }
    if let Some(ByHand::Added(added)) = view.by_hand.get(&update.id.ordinal())
        && !update.peer_urls.is_empty()
        && added.peer_urls != update.peer_urls
    {
        return expect(view, update);
    }
    let mut shall = is.clone();
    if let Some(url) = update.peer_urls.first() {
        // Two members of a fixed list may exchange their addresses.
        if view.rules.is_some() && by_hand::is_url_taken(view, url, Some(update.id.ordinal())) {
            return Err(ChangeRefusal::UrlTaken);
        }
        by_hand::address(url).clone_into(&mut shall.peer_address);
    }
    if let Some((name, client_urls)) = &update.published {
        (shall.name, shall.client_urls) = (name.clone(), client_urls.clone());
    }
    Ok(if shall == is { Granted::Done } else { Granted::Next(Change::Describe(shall)) })
}

/// Removes a voter. A spare takes its place, if there is one.
fn remove_voter(view: &Leading, voters: &BTreeSet<NodeId>, id: NodeId) -> Result<Granted, ChangeRefusal> {
    let mut left = voters.clone();
    left.remove(&id);
    left.extend(scale::spares(view, voters).into_iter().next());
    if left.is_empty() || !view.has_fit_majority(&left) {
        return Err(ChangeRefusal::TooFew);
    }
    if id == view.id {
        let fit: BTreeSet<NodeId> =
            voters.iter().copied().filter(|to| *to != id && view.is_fit(*to)).collect();
        return if fit.is_empty() {
            Err(ChangeRefusal::TooFew)
        } else {
            Ok(Granted::Next(Change::HandOver(fit)))
        };
    }
    Ok(Granted::Next(Change::Voters(left)))
}

fn promote(view: &Leading, voters: &BTreeSet<NodeId>, id: NodeId) -> Result<Granted, ChangeRefusal> {
    if view.desired.excludes(id.ordinal()) {
        return Err(ChangeRefusal::Against(format!("ordinal {} is outside the desired range", id.ordinal())));
    }
    if view.rules.is_none() && voters.len() >= view.max_voters {
        return Err(ChangeRefusal::Against(format!("{} members vote, and no more may", voters.len())));
    }
    if voters.iter().any(|voter| voter.ordinal() == id.ordinal()) {
        return Err(ChangeRefusal::Against(format!("ordinal {} votes with an older disk", id.ordinal())));
    }
    if !view.is_fit(id) {
        return Err(ChangeRefusal::NotCaughtUp);
    }
    let mut more = voters.clone();
    more.insert(id);
    if !view.has_fit_majority(&more) {
        return Err(ChangeRefusal::TooFew);
    }
    Ok(Granted::Next(Change::Demote(more)))
}

#[cfg(test)]
#[path = "grant_tests.rs"]
mod tests;
