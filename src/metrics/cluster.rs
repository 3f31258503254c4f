//! Metrics about the cluster: who is a member, and what the leader waits for.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};

use super::{Metrics, Registrar};
use crate::identity::NodeId;

/// The cluster as the applied state of one member describes it.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// This member; 0 before it has an id.
    pub id: NodeId,
    /// All members, and whether each votes.
    pub members: Vec<(NodeId, bool)>,
    /// Number of pods that the cluster should have. `None` if no size was set.
    pub desired: Option<u16>,
    /// Raised alarms: the member, and etcd's name of the kind.
    pub alarms: Vec<(NodeId, &'static str)>,
    /// Revision of users and roles.
    pub auth_revision: u64,
    /// Version of etcd whose API the member serves.
    pub server_version: &'static str,
    /// etcd's cluster version, as `3.7`.
    pub cluster_version: &'static str,
}

/// What a leader waits for before the membership is as it should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderWait {
    /// `answer`: members that do not answer.
    Answer,
    /// `catch_up`: members that answer, and whose log lags behind.
    CatchUp,
    /// `join`: pods inside the desired range without a member, and added members that have not started.
    Join,
    /// `leave`: members outside the desired range. They leave when their pods stop.
    Leave,
    /// `commit`: 1 while the last change of the membership is not committed.
    Commit,
    /// `size`: 1 while the desired size cannot be read.
    Size,
}

/// Label values, indexed by [`LeaderWait`].
const LEADER_WAITS: [&str; 6] = ["answer", "catch_up", "join", "leave", "commit", "size"];

/// Label for what a leader waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WaitLabel {
    reason: &'static str,
}

/// Returns the gauges, indexed by [`LeaderWait`]. All of them exist from the start.
pub(super) fn leader_waits(r: &mut Registrar) -> Arc<[Gauge]> {
    let help = "What the leader waits for before the membership is as it should be; 0 on other members";
    let family: Family<WaitLabel, Gauge> = r.add("setstone_leader_waits", help, Family::default());
    LEADER_WAITS.iter().map(|reason| family.get_or_create_owned(&WaitLabel { reason })).collect()
}

impl Metrics {
    /// Sets what this member knows about its cluster.
    pub fn set_cluster(&self, view: ClusterView) {
        *self.cluster.0.lock() = view;
    }

    /// Sets what this member waits for as the leader. What `waits` does not name is 0.
    pub fn set_leader_waits(&self, waits: &[(LeaderWait, usize)]) {
        for (index, gauge) in self.leader_waits.iter().enumerate() {
            let count = waits.iter().find(|(wait, _)| *wait as usize == index).map_or(0, |(_, count)| *count);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}

/// Writes the newest [`ClusterView`]. Members that left have no series.
#[derive(Debug, Default)]
pub(super) struct Cluster(Mutex<ClusterView>);

/// Writes a gauge for each set of labels.
pub(super) fn write<const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl IntoIterator<Item = ([(&'static str, String); N], u64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in series {
        ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

fn hex(id: NodeId) -> String {
    format!("{:x}", id.0)
}

impl ClusterView {
    /// Writes the metrics that etcd has too.
    fn write_etcds(&self, e: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let known = |version: &'static str| Some(version).filter(|version| !version.is_empty());
        write(
            e,
            "etcd_server_version",
            "Version of etcd whose API the member serves",
            known(self.server_version).map(|version| ([("server_version", version.to_owned())], 1)),
        )?;
        write(
            e,
            "etcd_cluster_version",
            "etcd's cluster version",
            known(self.cluster_version).map(|version| ([("cluster_version", version.to_owned())], 1)),
        )?;
        let own = Some(self.id).filter(|id| id.0 != 0);
        write(
            e,
            "etcd_server_id",
            "ID of the member, in hexadecimal",
            own.map(|id| ([("server_id", hex(id))], 1)),
        )?;
        write(
            e,
            "etcd_network_known_peers",
            "1 for each member that this member knows",
            self.members.iter().map(|(id, _)| ([("Local", hex(self.id)), ("Remote", hex(*id))], 1)),
        )?;
        write(
            e,
            "etcd_debugging_server_alarms",
            "1 for each raised alarm",
            self.alarms
                .iter()
                .map(|(id, kind)| ([("alarm_type", (*kind).to_owned()), ("server_id", hex(*id))], 1)),
        )?;
        write(
            e,
            "etcd_debugging_auth_revision",
            "Revision of users and roles",
            own.map(|_| ([], self.auth_revision)),
        )
    }

    fn write_own(&self, e: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let ordinal = |id: NodeId| [("ordinal", id.ordinal().to_string())];
        write(
            e,
            "setstone_desired_pods",
            "Number of pods that the cluster should have",
            self.desired.map(|size| ([], u64::from(size))),
        )?;
        write(
            e,
            "setstone_member_votes",
            "By ordinal: 1 if the member votes, 0 if it is a spare or a learner; absent if the pod is no member",
            self.members.iter().map(|(id, votes)| (ordinal(*id), u64::from(*votes))),
        )?;
        write(
            e,
            "setstone_member_disk",
            "By ordinal: number of the member's disk. It changes when another disk replaces it",
            self.members.iter().map(|(id, _)| (ordinal(*id), id.incarnation())),
        )
    }
}

impl Collector for Cluster {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let view = self.0.lock().clone();
        view.write_etcds(&mut encoder)?;
        view.write_own(&mut encoder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_left_is_not_shown() {
        let metrics = Metrics::new();
        let (first, second) = (NodeId::new(0, 1), NodeId::new(7, 42));
        let members = vec![(first, true), (second, false)];
        let view = ClusterView { id: first, members, desired: Some(8), ..ClusterView::default() };
        metrics.set_cluster(view.clone());
        let text = metrics.encode();
        for line in [
            "setstone_member_votes{ordinal=\"0\"} 1\n",
            "setstone_member_votes{ordinal=\"7\"} 0\n",
            "setstone_member_disk{ordinal=\"7\"} 42\n",
            "setstone_desired_pods 8\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        metrics.set_cluster(ClusterView { members: vec![(first, true)], desired: None, ..view });
        let text = metrics.encode();
        assert!(text.contains("setstone_member_votes{ordinal=\"0\"} 1\n"));
        assert!(!text.contains("ordinal=\"7\"") && !text.contains("\nsetstone_desired_pods "), "{text}");
    }

    #[test]
    fn a_leader_that_waits_for_nothing_shows_zeros() {
        let metrics = Metrics::new();
        metrics.set_leader_waits(&[(LeaderWait::Join, 2), (LeaderWait::Size, 1)]);
        let text = metrics.encode();
        assert!(text.contains("setstone_leader_waits{reason=\"join\"} 2\n"), "{text}");
        assert!(text.contains("setstone_leader_waits{reason=\"size\"} 1\n"), "{text}");
        metrics.set_leader_waits(&[]);
        let text = metrics.encode();
        for reason in LEADER_WAITS {
            assert!(text.contains(&format!("setstone_leader_waits{{reason=\"{reason}\"}} 0\n")), "{text}");
        }
    }
}
