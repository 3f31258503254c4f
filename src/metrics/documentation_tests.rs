//! Holds the reference of metrics to the registry. `UPDATE_DOCS=1 cargo test --lib documentation` writes its tables.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::disallowed_methods)]

use super::certificates::Validity;
use super::*;
use crate::identity::NodeId;
use crate::status::{DiskStatus, LocatedMember, QuorumRisk, Survival};

/// Returns metrics that each have a series, because only a series shows the labels.
fn all_in_use() -> Metrics {
    let (metrics, id) = (Metrics::new(), NodeId::new(0, 1));
    metrics.set_cluster(ClusterView {
        id,
        members: vec![(id, true)],
        desired: Some(1),
        alarms: vec![(id, "NOSPACE")],
        auth_revision: 1,
        server_version: "3.7.3",
        cluster_version: "3.7",
    });
    metrics.method("etcdserverpb.KV", "Range", "unary").start().ends(0);
    metrics.request(Some(RequestKind::Put)).ends(true);
    metrics.client_request(false, None);
    metrics.refused_connection("client", "full").inc();
    metrics.peer_traffic(id.0).sent.inc();
    metrics.sending_snapshot(id.0).complete();
    metrics.receiving_snapshot(id.0).complete();
    let peer = PeerLabel { To: "1".into() };
    metrics.peer_round_trip_seconds.get_or_create_owned(&peer).observe(0.1);
    metrics.peer_send_failures.get_or_create_owned(&peer).inc();
    metrics.certificates.report("peer", Arc::new(vec![("server", Validity::default())].into()));
    let (locations, risks) = (vec![LocatedMember::default()], vec![QuorumRisk::default()]);
    metrics.survival.set(Some(Survival { locations, risks, ..Survival::default() }));
    metrics.sharing.limit_used.set([("pay", 0.5)]);
    metrics.lineage.set(DiskStatus { cluster: "1".into(), ..DiskStatus::default() });
    metrics
}

/// Returns the row for the text of one metric, which begins after `# HELP`.
fn row(metric: &str) -> String {
    let lines: Vec<_> = metric.lines().collect();
    let (name, help) = lines[0].split_once(' ').unwrap();
    assert!(lines.len() > 2, "give {name} a series in `all_in_use`");
    let pairs = lines[2].split_once('{').map_or("", |(_, pairs)| pairs).split("\",");
    let labels = pairs.filter_map(|pair| Some(pair.split_once('=')?.0)).filter(|label| *label != "le");
    let labels = labels.map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
    let kind = lines[1].rsplit(' ').next().unwrap();
    format!("| `{name}` | {kind} | {labels} | {} |\n", help.trim_end_matches('.'))
}

#[test]
fn the_reference_of_metrics_is_what_a_member_exports() {
    let text = all_in_use().encode();
    let mut metrics: Vec<_> = text.split("# HELP ").skip(1).collect();
    metrics.sort_unstable();
    let (own, etcd): (Vec<_>, Vec<_>) =
        metrics.into_iter().partition(|metric| metric.starts_with("setstone_"));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/metrics.md");
    let page = std::fs::read_to_string(path).unwrap();
    let mut updated = page.clone();
    for (name, metrics) in [("own", own), ("etcd", etcd)] {
        let begin = format!("<!-- generated: {name} -->\n");
        let start = updated.find(&begin).unwrap() + begin.len();
        let end = start + updated[start..].find("<!-- end -->").unwrap();
        let rows: String = metrics.into_iter().map(row).collect();
        updated.replace_range(
            start..end,
            &format!("\n| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n{rows}\n"),
        );
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, updated).unwrap();
    } else {
        assert!(page == updated, "run `UPDATE_DOCS=1 cargo test --lib documentation` and commit the page");
    }
}
