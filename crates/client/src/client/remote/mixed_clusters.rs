//! Detects endpoints that belong to different clusters, by the headers of their answers. Pure.
//!
//! A change of the cluster proves nothing, because a switchover moves all endpoints to another one. The proof is an
//! endpoint that stays with its cluster while another endpoint answers for a different one.

use std::collections::BTreeMap;

use crate::identity::ClusterId;

/// What the answers of a client's endpoints have shown.
#[derive(Default)]
pub(crate) struct MixedClusters {
    /// The cluster of each endpoint's last answer.
    clusters: BTreeMap<usize, ClusterId>,
    /// The endpoint that has answered last, and its cluster.
    last: Option<(usize, ClusterId)>,
    is_reported: bool,
}

impl MixedClusters {
    /// Notes an answer. Returns an endpoint of another cluster, at most once.
    pub(crate) fn note(&mut self, endpoint: usize, cluster: ClusterId) -> Option<usize> {
        // Some answers have no header.
        if cluster.0 == 0 || self.is_reported {
            return None;
        }
        let has_stayed = self.clusters.insert(endpoint, cluster) == Some(cluster);
        let (other, its_cluster) = self.last.replace((endpoint, cluster))?;
        self.is_reported = has_stayed && its_cluster != cluster;
        self.is_reported.then_some(other)
    }
}

/// Returns the warning about two endpoints of different clusters.
pub fn warning(one: &str, other: &str) -> String {
    format!(
        "the endpoints {one} and {other} belong to different clusters, so reads can be stale and a lock can have two \
         holders; list the members of one cluster, or one address that leads to the primary"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_at_a_time_are_reported_once_and_a_switchover_is_not() {
        for (answers, reported) in [
            (&[(0, 7), (1, 8), (0, 7), (1, 8), (0, 7)][..], &[1][..]),
            (&[(0, 7), (1, 7), (2, 8), (0, 7)], &[2]),
            (&[(0, 7), (1, 0), (0, 7), (1, 7)], &[]),
            (&[(0, 7), (0, 8), (0, 7), (0, 7)], &[]),
            (&[(0, 7), (1, 7), (0, 8), (1, 8), (0, 8), (1, 7), (0, 7)], &[]),
        ] {
            let mut seen = MixedClusters::default();
            let note = |&(endpoint, cluster): &(usize, u64)| seen.note(endpoint, ClusterId(cluster));
            assert_eq!(answers.iter().filter_map(note).collect::<Vec<_>>(), reported, "{answers:?}");
        }
    }
}
