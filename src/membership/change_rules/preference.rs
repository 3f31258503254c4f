//! When a leader hands over to a voter in a preferred zone (docs/design/scale.md). Pure: the caller passes the time.
//!
//! The successor's own setting prefers it, and such a leader stays. So no settings make leadership go round.
//!
//! The leader's own zone and the size must be known, the membership committed, and the successor fit for an exchange.
//! If the successor refuses, any other voter takes over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::exchange::Observed;
use super::scale;
use super::survival::Survey;
use crate::identity::NodeId;
use crate::membership::values::leading::{Change, Leading};
use crate::mvcc::cluster::ByHand;

/// A member's preferred zones, and the possible successors that it has seen as the leader.
#[derive(Default)]
pub(crate) struct LeaderPreference {
    zones: Vec<String>,
    /// Time for which a successor must be sound within one term of this leader.
    delay: Duration,
    term: u64,
    /// Since when each member has answered, been well and preferred its own zone.
    sound_since: BTreeMap<NodeId, Instant>,
    /// Members that are known to reach fewer voters than the leader.
    worse_linked: BTreeSet<NodeId>,
}

impl LeaderPreference {
    pub(crate) fn new(zones: Vec<String>, delay: Duration) -> Self {
        Self { zones, delay, ..Self::default() }
    }

    /// Notes one look of the leader of `term`.
    pub(in crate::membership) fn look(&mut self, view: &Leading, survey: &Survey, term: u64, now: Instant) {
        if std::mem::replace(&mut self.term, term) != term {
            self.sound_since.clear();
        }
        let sound = survey.self_preferred.intersection(&survey.well).filter(|id| view.answering.contains(id));
        self.sound_since = sound.map(|id| (*id, self.sound_since.get(id).copied().unwrap_or(now))).collect();
        let cut_off = |id| voters_cut_off(view, survey, id);
        self.worse_linked =
            view.members.iter().copied().filter(|id| cut_off(*id) > cut_off(view.id)).collect();
    }

    /// Returns the hand-over that is due, with the text of its event. The delay then starts again, in case it fails.
    pub(in crate::membership) fn take_due(
        &mut self,
        view: &Leading,
        observed: &Observed,
        now: Instant,
    ) -> Option<(Change, String)> {
        let [voters] = view.configs.as_slice() else { return None };
        let zone = |id: NodeId| observed.locations.get(&id.ordinal())?.zone.as_ref();
        // A leader in an unknown zone may be in a preferred one.
        let own = zone(view.id).filter(|own| !self.zones.contains(own))?;
        if !view.committed || scale::size(view).is_none() || !view.has_fit_majority(voters) {
            return None;
        }
        let (to, preferred) = voters
            .intersection(&observed.steady)
            .filter(|id| !observed.on_probation.contains(id) && stays(view, **id))
            .filter(|id| !self.worse_linked.contains(id))
            .filter(|id| self.sound_since.get(id).is_some_and(|since| now - *since >= self.delay))
            .find_map(|id| Some((*id, zone(*id).filter(|zone| self.zones.contains(zone))?)))?;
        self.sound_since.clear();
        let text = format!(
            "{} leads instead of {}: zone {preferred} is preferred, and zone {own} is not",
            view.name(to),
            view.name(view.id)
        );
        Some((Change::HandOver([to].into()), text))
    }
}

/// Returns the number of voters that a member is known not to reach, or that do not reach it.
fn voters_cut_off(view: &Leading, survey: &Survey, member: NodeId) -> usize {
    let is_broken = |from: NodeId, to: NodeId| survey.broken_links.contains(&(from.ordinal(), to.ordinal()));
    view.configs
        .iter()
        .flatten()
        .filter(|voter| is_broken(member, **voter) || is_broken(**voter, member))
        .count()
}

/// Returns whether no removal or replacement of a member is pending.
fn stays(view: &Leading, id: NodeId) -> bool {
    !view.desired.excludes(id.ordinal())
        && !view.leaving.contains(&id)
        && view.newest(id.ordinal()).is_none_or(|newest| newest == id)
        && !matches!(view.by_hand.get(&id.ordinal()), Some(ByHand::Dismissed))
}

#[cfg(test)]
#[path = "preference_tests.rs"]
mod tests;
