//! Which desired pods and added members have not joined, and for how long. Pure.

use std::collections::BTreeSet;

use tokio::time::Instant;

use crate::identity::{NodeId, Ordinal, OrdinalRange};
use crate::membership::Desired;
use crate::status::MissingMembers;

/// What a member remembers of its surveys.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The last size that was known. A failed read does not restart the wait.
    desired: OrdinalRange,
    missing: BTreeSet<Ordinal>,
    /// Whether some of them were added by hand.
    misses_added: bool,
    /// Pods that were missing, and are members that have not been well yet.
    joining: BTreeSet<Ordinal>,
    /// Start of the wait for the next pod.
    since: Option<Instant>,
}

impl Arrivals {
    /// Notes a survey, which has found these members, and some of them `well`. `added` were added by hand.
    pub(super) fn note(
        &mut self,
        desired: &Desired,
        added: &BTreeSet<Ordinal>,
        members: &BTreeSet<NodeId>,
        well: &BTreeSet<NodeId>,
        now: Instant,
    ) {
        if !matches!(desired, Desired::Unknown(_)) {
            self.desired = desired.range().unwrap_or_default();
        }
        let [members, well] =
            [members, well].map(|ids| ids.iter().map(|id| id.ordinal()).collect::<BTreeSet<_>>());
        let expected = self.desired.ordinals().chain(added.iter().copied());
        let missing = expected.filter(|ordinal| !members.contains(ordinal)).collect();
        self.misses_added = !added.is_subset(&members);
        let arrived = &(&self.missing | &self.joining) & &members;
        // With `OrderedReady`, Kubernetes creates the next pod only when the previous one has caught up.
        if !arrived.is_empty() || self.missing.is_disjoint(&missing) {
            self.since = Some(now);
        }
        (self.missing, self.joining) = (missing, &arrived - &well);
    }

    /// Returns the missing pods; `None` if there are none.
    pub(super) fn missing(&self, now: Instant) -> Option<MissingMembers> {
        Some(MissingMembers {
            count: self.missing.len(),
            first_ordinal: *self.missing.first()?,
            added_by_hand: self.misses_added,
            seconds: now.duration_since(self.since?).as_secs(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_wait_counts_only_while_no_pod_joins() {
        let pods = |size| Desired::Known(OrdinalRange { start: 0, size });
        let ids = |count: u16| (0..count).map(|ordinal| NodeId::new(ordinal, 1)).collect::<BTreeSet<_>>();
        let (mut arrivals, begin) = (Arrivals::default(), Instant::now());
        for (second, desired, members, well, expected) in [
            (0, pods(1), 1, 1, None),
            (100, pods(3), 1, 1, Some((2, 0))),
            (110, Desired::Unknown(String::new()), 1, 1, Some((2, 10))),
            (120, pods(5), 1, 1, Some((4, 20))),
            // A long join, and a short one.
            (130, pods(5), 2, 1, Some((3, 0))),
            (800, pods(5), 2, 1, Some((3, 0))),
            (810, pods(5), 2, 2, Some((3, 0))),
            (820, pods(5), 3, 3, Some((2, 0))),
            // A restart is no join.
            (900, pods(5), 3, 2, Some((2, 80))),
            (910, Desired::NotUsed, 3, 3, None),
            (920, pods(0), 3, 3, None),
        ] {
            let now = begin + Duration::from_secs(second);
            arrivals.note(&desired, &BTreeSet::new(), &ids(members), &ids(well), now);
            assert_eq!(arrivals.missing(now).map(|it| (it.count, it.seconds)), expected, "at {second} s");
        }
    }
}
