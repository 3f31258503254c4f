//! The ids by which alerts tell the clusters of one scrape job apart.

use std::fmt;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::cluster::write;
use crate::identity::ClusterId;
use crate::status::DiskStatus;

/// Writes a series for the member's cluster, and for each one that it has replaced.
#[derive(Debug, Default)]
pub(crate) struct LineageMetrics(Mutex<DiskStatus>);

impl LineageMetrics {
    pub(crate) fn set(&self, disk: DiskStatus) {
        *self.0.lock() = disk;
    }
}

impl Collector for LineageMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let DiskStatus { cluster, replaced_clusters, .. } = self.0.lock().clone();
        let has_cluster = !cluster.is_empty() && cluster != ClusterId::default().to_string();
        let own = has_cluster.then_some(([("cluster_id", cluster)], 1));
        let replaced = replaced_clusters.into_iter().map(|id| ([("cluster_id", id)], 0));
        write(
            &mut encoder,
            "setstone_cluster_id",
            "1 for the id of the member's cluster, 0 for each id that a recovery has replaced; absent with an empty disk",
            own.into_iter().chain(replaced),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Metrics;

    fn series(cluster: u64, replaced: &[u64]) -> Vec<String> {
        let metrics = Metrics::new();
        let text = |id: &u64| ClusterId(*id).to_string();
        let replaced_clusters = replaced.iter().map(text).collect();
        metrics.lineage.set(DiskStatus {
            cluster: text(&cluster),
            replaced_clusters,
            ..DiskStatus::default()
        });
        metrics
            .encode()
            .lines()
            .filter_map(|line| line.strip_prefix("setstone_cluster_id"))
            .map(Into::into)
            .collect()
    }

    #[test]
    fn an_empty_disk_has_no_series_and_a_recovered_one_names_its_predecessor() {
        assert_eq!(series(0, &[]), [""; 0]);
        assert_eq!(
            series(2, &[1]),
            [r#"{cluster_id="0000000000000002"} 1"#, r#"{cluster_id="0000000000000001"} 0"#]
        );
    }
}
