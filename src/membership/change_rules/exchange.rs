//! The exchange of a voter for a spare (docs/design/scale.md). Pure; the last rule of `plan`.
//!
//! An exchange keeps the number of voters and removes no member. It must lower the [`Cost`] of the voters, so
//! exchanges come to an end.
//!
//! The spare must be inside the desired size, and not added by hand as a learner. The old voter keeps its disk.

use std::collections::{BTreeMap, BTreeSet};

use super::scale;
use super::survival::{Crowding, Domain, Spread};
use crate::identity::{NodeId, Ordinal};
use crate::membership::values::leading::{Change, Leading};
use crate::status::Location;

/// What a leader knows beyond its present view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// Members that have been silent for so long that their votes should move.
    pub silent: BTreeSet<NodeId>,
    /// Members that have kept up for a while. The spares among them have also been well.
    pub steady: BTreeSet<NodeId>,
    /// Members that were absent, and must keep up for longer before their lower ordinal earns them a vote.
    pub on_probation: BTreeSet<NodeId>,
    /// Where the pods run.
    pub locations: BTreeMap<Ordinal, Location>,
    /// Whether the membership is still that of the first bootstrap, in which all founders vote.
    pub is_first_membership: bool,
}

/// How bad a set of voters is. Earlier fields weigh more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    silent: usize,
    zones: Crowding,
    nodes: Crowding,
    ordinals: u32,
}

impl Cost {
    fn of(voters: &BTreeSet<NodeId>, observed: &Observed) -> Self {
        let crowding = |domain| Spread::of(voters, domain, &observed.locations).crowding();
        Self {
            silent: voters.intersection(&observed.silent).count(),
            zones: crowding(Domain::Zone),
            nodes: crowding(Domain::Node),
            ordinals: voters.iter().map(|id| u32::from(id.ordinal())).sum(),
        }
    }

    /// Returns the part that decides which failures the voters survive.
    fn risk(self) -> Self {
        Self { ordinals: 0, ..self }
    }
}

/// Returns the best exchange, and its reason for people. If the leader is to lose its vote, it first hands over.
pub(in crate::membership) fn exchange(view: &Leading, observed: &Observed) -> Option<(Change, String)> {
    let [voters] = view.configs.as_slice() else { return None };
    if !view.committed || view.rules.is_some() || scale::size(view).is_none() {
        return None;
    }
    let before = Cost::of(voters, observed);
    let may_replace_any = voters.is_subset(&observed.steady);
    let mut candidates = Vec::new();
    for spare in scale::spares(view, voters).intersection(&observed.steady) {
        for voter in voters.iter().filter(|voter| may_replace_any || observed.silent.contains(voter)) {
            let next: BTreeSet<NodeId> =
                voters.iter().filter(|id| *id != voter).chain([spare]).copied().collect();
            let after = Cost::of(&next, observed);
            let helps =
                after.risk() < before.risk() || after < before && !observed.on_probation.contains(spare);
            if helps && view.has_fit_majority(voters) && view.has_fit_majority(&next) {
                candidates.push((after, *voter, *spare, next));
            }
        }
    }
    let (after, voter, spare, next) = candidates.into_iter().min()?;
    let reason = reason(before, after);
    let is_leader = voter == view.id;
    let (voter, spare) = (view.name(voter), view.name(spare));
    if !is_leader {
        return Some((
            Change::Demote(next),
            format!("{spare} votes in place of {voter}, which is a spare now: {reason}"),
        ));
    }
    let others = voters & &next;
    // The only voter has no successor.
    (!others.is_empty()).then(|| {
        (
            Change::HandOver(others),
            format!("{voter} handed leadership over, so that {spare} can take its vote: {reason}"),
        )
    })
}

fn reason(before: Cost, after: Cost) -> String {
    let spreads = |domain: Domain, before: Crowding, after: Crowding| {
        if after.largest < before.largest {
            format!("one {} had {} votes", domain.name(), before.largest)
        } else {
            format!("its {} is unknown", domain.name())
        }
    };
    if after.silent < before.silent {
        "it has not answered for too long".into()
    } else if after.zones < before.zones {
        spreads(Domain::Zone, before.zones, after.zones)
    } else if after.nodes < before.nodes {
        spreads(Domain::Node, before.nodes, after.nodes)
    } else {
        "the lowest ordinals vote, so that a stopped cluster can start with fewer pods".into()
    }
}

#[cfg(test)]
#[path = "exchange_tests.rs"]
pub(in crate::membership) mod tests;
