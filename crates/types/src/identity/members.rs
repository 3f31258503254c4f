//! Members and memberships. Values only: `raft` reads them from its log, `membership` decides with them.

use std::collections::BTreeSet;

use super::NodeId;

/// A member of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Node id: the ordinal and the incarnation of its disk.
    pub node_id: NodeId,
    /// Name of its pod.
    pub name: String,
    /// Host and port of its peer service, by name; never an IP address in a `StatefulSet`.
    pub peer_address: String,
    /// URLs that are announced to clients.
    pub client_urls: Vec<String>,
}

/// Returns whether `id` is the disk `newer`, or an earlier disk of the same pod.
pub fn is_same_or_older(id: NodeId, newer: NodeId) -> bool {
    id.ordinal() == newer.ordinal() && id <= newer
}

/// Returns whether a text names a member: by its pod, by its id as `1#1` or in hexadecimal, or by one of its addresses,
/// with or without scheme and port.
pub fn is_name_of<'a>(
    text: &str,
    id: NodeId,
    name: &str,
    mut urls: impl Iterator<Item = &'a String>,
) -> bool {
    let is_id = text == id.to_string() || text == format!("{:x}", id.0);
    !text.is_empty() && (text == name || is_id || urls.any(|url| is_address_of(text, url)))
}

/// Returns whether a text is this URL or address, with or without scheme and port.
pub fn is_address_of(text: &str, url: &str) -> bool {
    fn address(url: &str) -> &str {
        url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
    }
    address(url) == address(text) || address(url).rsplit_once(':').is_some_and(|(host, _)| host == text)
}

/// A membership: one set of voters, or two during a joint change. A member in neither set is a learner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The sets of voters; empty if no membership is known.
    pub configs: Vec<Vec<NodeId>>,
    /// All members, learners included.
    pub members: Vec<Member>,
}

impl Membership {
    /// Creates the membership in which all of `members` vote.
    pub fn all_vote(members: Vec<Member>) -> Self {
        Self { configs: vec![members.iter().map(|member| member.node_id).collect()], members }
    }

    /// Returns whether no membership is known. A disk without one neither votes nor campaigns.
    pub fn is_empty(&self) -> bool {
        self.configs.iter().all(Vec::is_empty)
    }

    /// Returns whether no joint change is in progress.
    pub fn is_uniform(&self) -> bool {
        self.configs.len() <= 1
    }

    /// Returns the voters of all sets, ascending and without duplicates.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.configs.iter().flatten().copied().collect::<BTreeSet<_>>().into_iter()
    }

    /// Returns the ids of all members and voters, ascending and without duplicates.
    pub fn ids(&self) -> BTreeSet<NodeId> {
        self.members.iter().map(|member| member.node_id).chain(self.voters()).collect()
    }

    /// Returns whether this id is a voter.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.configs.iter().flatten().any(|voter| *voter == id)
    }

    /// Returns whether this id is a member, voter or learner.
    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.members.iter().any(|member| member.node_id == id)
    }

    /// Returns the member with this id.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node_id == id)
    }

    /// Returns whether the voters for which `present` holds are a majority of every set. False if there is no
    /// voter.
    pub fn has_quorum(&self, present: impl Fn(NodeId) -> bool) -> bool {
        !self.is_empty()
            && self.configs.iter().all(|config| {
                let voters: BTreeSet<_> = config.iter().copied().collect();
                voters.iter().filter(|id| present(**id)).count() > voters.len() / 2
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(configs: &[&[u16]]) -> Membership {
        Membership {
            configs: configs
                .iter()
                .map(|config| config.iter().map(|ordinal| NodeId::new(*ordinal, 1)).collect())
                .collect(),
            members: Vec::new(),
        }
    }

    #[test]
    fn a_quorum_is_a_majority_of_every_set() {
        let among = |ordinals: &'static [u16]| move |id: NodeId| ordinals.contains(&id.ordinal());
        let joint = membership(&[&[0, 1, 2], &[2, 3, 4]]);
        assert!(joint.has_quorum(among(&[1, 2, 3])));
        assert!(!joint.has_quorum(among(&[0, 1, 3])));
        assert!(!membership(&[&[0, 1]]).has_quorum(among(&[0])));
        assert!(membership(&[&[0]]).has_quorum(among(&[0])));
    }

    #[test]
    fn nobody_is_no_quorum_and_repetition_does_not_count() {
        assert!(!membership(&[]).has_quorum(|_| true));
        assert!(!membership(&[&[]]).has_quorum(|_| true));
        assert!(!membership(&[&[0, 0, 1, 2]]).has_quorum(|id| id.ordinal() == 0));
    }
}
