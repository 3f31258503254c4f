//! A cluster and the clusters that it replaced.

use super::ClusterId;

/// A cluster and the clusters that it replaced in recoveries. Their data is its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The cluster.
    pub cluster: ClusterId,
    /// Clusters that it replaced.
    pub supersedes: Vec<ClusterId>,
}

impl Lineage {
    /// Returns whether data of `cluster` belongs to this lineage.
    pub fn includes(&self, cluster: ClusterId) -> bool {
        self.cluster == cluster || self.supersedes.contains(&cluster)
    }
}

impl From<ClusterId> for Lineage {
    fn from(cluster: ClusterId) -> Self {
        Self { cluster, supersedes: Vec::new() }
    }
}
