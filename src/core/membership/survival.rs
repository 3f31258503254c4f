//! What a cluster survives, from the locations of its voters (docs/design/scale.md). Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::identity::{Member, Membership, NodeId, Ordinal};
use crate::core::status::{LocatedMember, Location, QuorumRisk, Survival};

/// What a member has learned by asking all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Survey {
    pub(crate) locations: BTreeMap<Ordinal, Location>,
    /// Members that answer, serve, and have no sick disk.
    pub(crate) well: BTreeSet<NodeId>,
}

/// What fails as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Domain {
    Zone,
    Node,
}

impl Domain {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Zone => "zone",
            Self::Node => "node",
        }
    }
}

/// Members by their zone, or by their node.
pub(super) struct Spread<'a> {
    /// The members of each known zone or node, the largest group first.
    groups: Vec<(&'a str, Vec<NodeId>)>,
    unknown: usize,
}

impl<'a> Spread<'a> {
    pub(super) fn of<'b>(
        members: impl IntoIterator<Item = &'b NodeId>,
        domain: Domain,
        locations: &'a BTreeMap<Ordinal, Location>,
    ) -> Self {
        let (mut groups, mut unknown) = (BTreeMap::<_, Vec<_>>::new(), 0);
        for id in members {
            let name = locations.get(&id.ordinal()).and_then(|location| match domain {
                Domain::Zone => location.zone.as_deref(),
                Domain::Node => location.node.as_deref(),
            });
            match name {
                Some(name) => groups.entry(name).or_default().push(*id),
                None => unknown += 1,
            }
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, members)| std::cmp::Reverse(members.len()));
        Self { groups, unknown }
    }

    /// Returns the largest number of members that may be in one zone or on one node.
    pub(super) fn largest(&self) -> usize {
        self.groups.first().map_or(0, |(_, members)| members.len()) + self.unknown
    }

    pub(super) fn is_partly_known(&self) -> bool {
        self.unknown > 0 && !self.groups.is_empty()
    }

    /// Returns how many groups, whichever they are, have at most `members` members together.
    fn groups_within(&self, members: usize) -> Option<usize> {
        let sums = self.groups.iter().scan(0, |sum, (_, group)| {
            *sum += group.len();
            Some(*sum)
        });
        (self.unknown == 0).then(|| sums.take_while(|sum| *sum <= members).count())
    }
}

/// Returns what a cluster survives. During a joint change, the weaker set of voters counts.
pub(crate) fn survival(membership: &Membership, survey: &Survey) -> Survival {
    let Survey { locations, well } = survey;
    let of_voters = |voters: &Vec<NodeId>| {
        let sound = || voters.iter().filter(|id| well.contains(id));
        let members = sound().count().saturating_sub(voters.len() / 2 + 1);
        let groups = |domain| Spread::of(sound(), domain, locations).groups_within(members);
        (members, groups(Domain::Node), groups(Domain::Zone))
    };
    let counts = || membership.configs.iter().map(of_voters);
    let located = |member: &Member| LocatedMember {
        ordinal: member.node_id.ordinal(),
        name: member.name.clone(),
        location: locations.get(&member.node_id.ordinal()).cloned().unwrap_or_default(),
        votes: membership.is_voter(member.node_id),
        well: well.contains(&member.node_id),
    };
    // Of two disks of one pod, the newer one is listed.
    let newest: BTreeMap<_, _> = membership.members.iter().map(|one| (one.node_id.ordinal(), one)).collect();
    Survival {
        members: counts().map(|(members, ..)| members).min().unwrap_or(0),
        nodes: counts().map(|(_, nodes, _)| nodes).min().flatten(),
        zones: counts().map(|(.., zones)| zones).min().flatten(),
        locations: newest.into_values().map(located).collect(),
        risks: [Domain::Node, Domain::Zone]
            .into_iter()
            .filter_map(|of| risk(membership, of, locations))
            .collect(),
    }
}

/// Returns the node or zone without which the voters have no quorum, if moving a pod can cure that. It cannot with
/// fewer than three voters, or three zones.
fn risk(
    membership: &Membership,
    domain: Domain,
    locations: &BTreeMap<Ordinal, Location>,
) -> Option<QuorumRisk> {
    let voters = membership.configs.last().filter(|voters| voters.len() >= 3)?;
    if domain == Domain::Zone && Spread::of(&membership.ids(), domain, locations).groups.len() < 3 {
        return None;
    }
    let (name, there) = Spread::of(voters, domain, locations).groups.into_iter().next()?;
    let member = membership.member(*there.iter().max()?)?.name.clone();
    (2 * there.len() >= voters.len()).then(|| QuorumRisk {
        kind: domain.name().into(),
        name: name.into(),
        member,
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns the locations of the ordinals from 0 on: one character for each, and `?` for an unknown one.
    pub(in super::super) fn locations(zones: &str, nodes: &str) -> BTreeMap<Ordinal, Location> {
        let name = |of: &str, at: usize| of.chars().nth(at).filter(|name| *name != '?').map(String::from);
        (0..9)
            .map(|at| (at, Location { zone: name(zones, at.into()), node: name(nodes, at.into()) }))
            .collect()
    }

    fn of(configs: &[&[u16]], zones: &str, nodes: &str, down: &[u16]) -> Survival {
        let id = |ordinal: &u16| NodeId::new(*ordinal, 1);
        let all = || (0..).take(zones.len());
        let member = |at| Member { node_id: id(&at), name: format!("s-{at}"), ..Member::default() };
        let configs = configs.iter().map(|voters| voters.iter().map(id).collect()).collect();
        let well = all().filter(|at| !down.contains(at)).map(|at| id(&at)).collect();
        let survey = Survey { locations: locations(zones, nodes), well };
        survival(&Membership { configs, members: all().map(member).collect() }, &survey)
    }

    #[test]
    fn the_worst_failures_count_and_an_unknown_location_is_not_safe() {
        let (three, five): (&[u16], &[u16]) = (&[0, 1, 2], &[0, 1, 2, 3, 4]);
        for (configs, zones, nodes, down, expected) in [
            (&[three][..], "abc", "123", &[][..], (1, Some(1), Some(1))),
            (&[three], "aab", "112", &[], (1, Some(0), Some(0))),
            (&[three], "ab?", "123", &[], (1, Some(1), None)),
            (&[three], "abca", "1234", &[1], (0, Some(0), Some(0))),
            (&[three], "abc?", "123?", &[3], (1, Some(1), Some(1))),
            (&[three], "abc", "123", &[0, 1], (0, Some(0), Some(0))),
            (&[five], "abcab", "12345", &[], (2, Some(2), Some(1))),
            (&[five], "abcab", "12345", &[2], (1, Some(1), Some(0))),
            (&[three, &[0, 1, 3]], "abca", "1234", &[], (1, Some(1), Some(0))),
        ] {
            let Survival { members, nodes: of_nodes, zones: of_zones, .. } = of(configs, zones, nodes, down);
            assert_eq!((members, of_nodes, of_zones), expected, "{zones} {nodes} without {down:?}");
        }
    }

    #[test]
    fn a_risk_is_named_if_moving_a_pod_cures_it() {
        for (voters, zones, nodes, expected) in [
            (&[0, 1, 2][..], "abc", "123", ""),
            (&[0, 1, 2], "???", "121", "node 1: s-2"),
            (&[0, 1, 2], "aab", "123", ""),
            (&[0, 1, 2], "aabc", "1234", "zone a: s-1"),
            (&[0, 1, 2, 3], "aabc", "1234", "zone a: s-1"),
            (&[0, 1, 2], "???", "???", ""),
            (&[0, 1], "aa", "11", ""),
        ] {
            let risks = of(&[voters], zones, nodes, &[]).risks;
            let said: Vec<_> =
                risks.iter().map(|is| format!("{} {}: {}", is.kind, is.name, is.member)).collect();
            assert_eq!(said.concat(), expected, "{zones} {nodes}");
        }
    }
}
