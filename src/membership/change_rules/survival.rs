//! What a cluster survives, from the locations of its voters (docs/design/scale.md). Pure.
//!
//! The nodes or zones with the most healthy voters are assumed to fail first. The result is unknown if the location of
//! a healthy voter is.

use std::collections::{BTreeMap, BTreeSet};

use crate::identity::{Member, Membership, NodeId, Ordinal};
use crate::status::{BackupTimes, Link, LocatedMember, Location, QuorumRisk, Survival};

/// What a member has learned by asking all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Survey {
    pub(crate) locations: BTreeMap<Ordinal, Location>,
    /// Members that answer, serve, and have no sick disk.
    pub(crate) well: BTreeSet<NodeId>,
    /// Members that report a zone which their own setting prefers for the leader.
    pub(crate) self_preferred: BTreeSet<NodeId>,
    /// Members that answer, and have a root password.
    pub(crate) with_root_password: BTreeSet<NodeId>,
    /// The public backup keys of each serving member, by its name, unless it has not read its key file.
    pub(crate) backup_keys: BTreeMap<String, Vec<String>>,
    /// Members that have read their key file for backups.
    pub(crate) key_holders: BTreeSet<NodeId>,
    /// What each member that answers knows of the full backups, by its name.
    pub(crate) backups: BTreeMap<String, BackupTimes>,
    /// The peers that this member has asked.
    pub(crate) links: Vec<Link>,
    /// Pairs of a member and a running peer that it cannot reach, by the views of all members that have answered.
    pub(crate) broken_links: BTreeSet<(Ordinal, Ordinal)>,
}

impl Survey {
    /// Returns the members with a key for backups that can stay the leader: they are well, and have no broken link.
    pub(crate) fn sound_key_holders(&self) -> BTreeSet<NodeId> {
        let is_linked =
            |id: &NodeId| self.broken_links.iter().all(|(from, to)| ![*from, *to].contains(&id.ordinal()));
        self.key_holders.intersection(&self.well).copied().filter(is_linked).collect()
    }
}

/// What fails as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Domain {
    Zone,
    Node,
}

impl Domain {
    pub(in crate::membership) fn name(self) -> &'static str {
        match self {
            Self::Zone => "zone",
            Self::Node => "node",
        }
    }
}

/// How much a set of voters depends on one zone or node. Earlier fields weigh more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::membership) struct Crowding {
    /// Whether one holds the quorum, if all voters of unknown location are there too.
    may_hold_quorum: bool,
    /// The largest number of voters that certainly share one.
    pub(in crate::membership) largest: usize,
}

/// Members by their zone, or by their node.
pub(in crate::membership) struct Spread<'a> {
    /// The members of each known zone or node, the largest group first.
    groups: Vec<(&'a str, Vec<NodeId>)>,
    unknown: usize,
}

impl<'a> Spread<'a> {
    pub(in crate::membership) fn of<'b>(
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

    pub(super) fn crowding(&self) -> Crowding {
        let mut sizes = self.groups.iter().map(|(_, members)| members.len());
        let largest = sizes.next().unwrap_or(0);
        Crowding { may_hold_quorum: largest + self.unknown >= sizes.sum(), largest: largest.max(1) }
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
    let Survey { locations, well, .. } = survey;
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
            .filter_map(|of| risk(membership, of, survey))
            .collect(),
    }
}

/// Returns the node or zone without which the voters have no quorum. Fewer than three voters survive no failure
/// anyway, and pods that all run in one zone are not meant to survive it.
fn risk(membership: &Membership, domain: Domain, survey: &Survey) -> Option<QuorumRisk> {
    let voters = membership.configs.last().filter(|voters| voters.len() >= 3)?;
    let (name, there) = Spread::of(voters, domain, &survey.locations).groups.into_iter().next()?;
    let [used, working] = [&membership.ids(), &survey.well]
        .map(|members| Spread::of(members, domain, &survey.locations).groups.len());
    if 2 * there.len() < voters.len() || domain == Domain::Zone && used < 2 {
        return None;
    }
    // One of two zones always holds the quorum, so only the return of a third helps.
    let lacks_zone = domain == Domain::Zone && working < used.min(3);
    // A move takes a voter away for a while, and the others must keep the quorum meanwhile.
    let is_dispensable =
        |moved: &&NodeId| membership.has_quorum(|id| id != **moved && survey.well.contains(&id));
    let moved = there.iter().filter(is_dispensable).max().filter(|_| !lacks_zone);
    let member = moved.and_then(|id| membership.member(*id)).map(|member| member.name.clone());
    Some(QuorumRisk { kind: domain.name().into(), name: name.into(), member: member.unwrap_or_default() })
}

#[cfg(test)]
pub(in crate::membership) mod tests {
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
        let survey = Survey { locations: locations(zones, nodes), well, ..Survey::default() };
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
    fn a_risk_names_a_pod_only_if_moving_it_can_help() {
        for (voters, zones, nodes, down, expected) in [
            (&[0, 1, 2][..], "abc", "123", &[][..], ""),
            (&[0, 1, 2], "???", "121", &[], "node 1: s-2"),
            (&[0, 1, 2], "???", "121", &[1], "node 1: "),
            (&[0, 1, 2], "aaa", "123", &[], ""),
            (&[0, 1, 2], "aab", "123", &[], "zone a: s-1"),
            (&[0, 1, 2], "aab", "123", &[0], "zone a: s-0"),
            (&[0, 1, 2], "aabc", "1234", &[], "zone a: s-1"),
            (&[0, 1, 2, 3], "aabc", "1234", &[], "zone a: s-1"),
            (&[0, 2, 3], "abca", "1234", &[1], "zone a: "),
            (&[0, 1, 2, 3, 4], "aaabcd", "123456", &[5], "zone a: s-2"),
            (&[0, 1, 2], "???", "???", &[], ""),
            (&[0, 1], "aa", "11", &[], ""),
        ] {
            let risks = of(&[voters], zones, nodes, down).risks;
            let said: Vec<_> =
                risks.iter().map(|is| format!("{} {}: {}", is.kind, is.name, is.member)).collect();
            assert_eq!(said.concat(), expected, "{zones} {nodes}");
        }
    }
}
