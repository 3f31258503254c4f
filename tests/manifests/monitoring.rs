//! Checks of the alerts and the dashboard: what they ask for is exported, and so is what etcd's rules and
//! dashboards ask for.
//!
//! `PROMTOOL` names Prometheus' `promtool`, or it is in the path.

use std::collections::{BTreeMap, BTreeSet};

use harness::command::{succeeds, tool};
use serde_json::Value;
use setstone::Metrics;
use setstone::internal::metrics::{ClusterView, PeerLabel, RequestKind};
use setstone_types::identity::NodeId;

use super::kinds::documents;
use super::root;

/// Returns the text of a member that has used each of its metrics.
fn exported() -> String {
    let metrics = Metrics::new();
    let (one, other) = (NodeId::new(0, 1), NodeId::new(1, 1));
    metrics.set_cluster(ClusterView {
        id: one,
        members: vec![(one, true), (other, false)],
        desired: Some(2),
        alarms: vec![(one, "NOSPACE")],
        auth_revision: 1,
        server_version: "3.7.3",
        cluster_version: "3.7",
    });
    metrics.method("etcdserverpb.KV", "Range", "unary").start().ends(0);
    metrics.request(Some(RequestKind::Put)).ends(true);
    metrics.client_request(false, None);
    metrics.peer_traffic(other.0).sent.inc();
    metrics.sending_snapshot(other.0).complete();
    metrics.receiving_snapshot(other.0).complete();
    let peer = PeerLabel { To: "1".into() };
    metrics.peer_round_trip_seconds.get_or_create_owned(&peer).observe(0.1);
    metrics.peer_send_failures.get_or_create_owned(&peer).inc();
    metrics.encode()
}

/// Returns the metrics of a text, each with the names of its labels.
fn metrics(text: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut name = String::new();
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            declared.split(' ').next().unwrap().clone_into(&mut name);
        } else if !line.starts_with('#') {
            assert!(line.starts_with(&name), "{line} does not belong to {name}");
            let labels = line.split_once('{').map_or("", |(_, rest)| rest.rsplit_once('}').unwrap().0);
            let labels = labels.split("\",").filter_map(|label| Some(label.split_once('=')?.0.to_owned()));
            found.entry(name.clone()).or_default().extend(labels.filter(|label| label != "le"));
        }
    }
    found
}

/// Returns the names of metrics in a query.
fn asked_for(query: &str) -> impl Iterator<Item = &str> {
    let words = query.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let ours = ["etcd_", "setstone_", "grpc_server_", "process_"];
    words.filter(move |word| ours.iter().any(|prefix| word.starts_with(prefix)))
}

/// Collects all texts under `name`.
fn texts<'a>(value: &'a Value, name: &str, found: &mut Vec<&'a str>) {
    match value {
        Value::Object(fields) => {
            for (field, value) in fields {
                match value.as_str() {
                    Some(text) if field == name => found.push(text),
                    _ => texts(value, name, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| texts(item, name, found)),
        _ => {}
    }
}

#[test]
fn alerts_and_dashboard_ask_for_metrics_that_exist() {
    let exported = exported();
    let alerts = documents(&root().join("k8s/monitoring/alerts.yaml")).remove(0);
    let dashboard = std::fs::read_to_string(root().join("k8s/monitoring/dashboard.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    let mut queries = Vec::new();
    texts(&alerts, "expr", &mut queries);
    texts(&dashboard, "expr", &mut queries);
    texts(&dashboard, "query", &mut queries);
    assert!(queries.len() > 30, "{queries:?}");
    for query in queries {
        for name in asked_for(query) {
            let family = name.trim_end_matches("_bucket").trim_end_matches("_count").trim_end_matches("_sum");
            assert!(exported.contains(&format!("# TYPE {family} ")), "{name} does not exist; {query}");
        }
    }
}

#[test]
fn each_metric_of_etcd_is_exported_with_its_labels_or_listed_as_missing() {
    let exported = metrics(&exported());
    let page = std::fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap();
    let missing = page.split("## etcd's metrics that do not exist").nth(1).unwrap();
    // The second column may name what exists instead.
    let missing = missing.lines().filter_map(|row| row.split('|').nth(1)).flat_map(|cell| cell.split('`'));
    let missing: Vec<&str> = missing.filter(|word| word.starts_with("etcd_")).collect();
    let is_listed = |name: &str| {
        missing.iter().any(|listed| match listed.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == *listed,
        })
    };
    let etcds = std::fs::read_to_string(root().join("tests/fixtures/monitoring/etcd-3.7.3.txt")).unwrap();
    let mut wrong = Vec::new();
    for line in etcds.lines().filter(|line| !line.starts_with('#')) {
        let (name, labels) = line.split_once(' ').unwrap_or((line, ""));
        let labels: BTreeSet<String> =
            labels.split(',').filter(|label| !label.is_empty()).map(Into::into).collect();
        match exported.get(name) {
            Some(_) if is_listed(name) => wrong.push(format!("{name} exists, and is listed as missing")),
            Some(found) if *found != labels => {
                wrong.push(format!("{name} has {found:?}, in etcd {labels:?}"));
            }
            None if !is_listed(name) => wrong.push(format!("{name} is missing and not listed")),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[ignore = "slow: needs promtool"]
fn each_alert_fires_when_it_should_and_not_on_a_healthy_cluster() {
    let folder = root().join("k8s/monitoring");
    let tests = std::fs::read_to_string(folder.join("alerts-test.yaml")).unwrap();
    let alerts = documents(&folder.join("alerts.yaml")).remove(0);
    let mut names = Vec::new();
    texts(&alerts, "alert", &mut names);
    for name in names {
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "{name} has no test");
    }
    succeeds(tool("PROMTOOL", "promtool", &["test", "rules", "alerts-test.yaml"]).current_dir(folder));
}
