//! The metrics of running members: operations are counted, and the conditions of etcd's alerts do not hold on a
//! healthy cluster.
//!
//! `PROMTOOL` names Prometheus' `promtool`, or it is in the path.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use harness::command::{run, said, tool};
use harness::waiting::{DEADLINE, within};
use harness::{metrics, web};
use setstone::Node;
use setstone::client::{Client, Compact, Kv};
use setstone::testing::TestCluster;

/// Returns the series of a member, as Prometheus reads them.
async fn scrape(node: &Node) -> BTreeMap<String, f64> {
    let answer = web::get(node.addresses().client, "/metrics").await;
    assert_eq!(answer.status, 200);
    metrics::series(&answer.body).map(|(name, value)| (name.to_owned(), value)).collect()
}

async fn work(cluster: &TestCluster, rounds: usize) {
    let client = cluster.client();
    for round in 0..rounds {
        Kv::put(&client, format!("k{round}"), harness::noise(100_000)).await.unwrap();
        assert!(Kv::get(&client, format!("k{round}")).await.unwrap().is_some());
    }
    Kv::delete(&client, "k0").await.unwrap();
    let lease = client.grant(0, 60).await.unwrap().value.id;
    client.keep_alive(lease).await.unwrap();
    let revision = client.status().await.unwrap().header.revision;
    client.compact(Compact { revision, physical: true }).await.unwrap();
    client.defragment().await.unwrap();
}

/// Writes the series of two scrapes as `promtool` reads them. They continue as they changed between the two, for
/// three hours.
fn input_series(member: usize, before: &BTreeMap<String, f64>, after: &BTreeMap<String, f64>) -> String {
    let mut written = String::new();
    for (series, value) in after {
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        let is_counter = ["_total", "_bucket", "_count", "_sum"].iter().any(|end| name.ends_with(end));
        let step = if is_counter { value - before.get(series).unwrap_or(&0.0) } else { 0.0 };
        let comma = if labels == "}" { "" } else { "," };
        // Never negative: some totals are gauges in etcd.
        let step = step.max(0.0);
        writeln!(
            written,
            "      - {{series: '{name}{{instance=\"{member}\"{comma}{labels}', values: '{value}+{step}x180'}}"
        )
        .unwrap();
    }
    writeln!(written, "      - {{series: 'up{{instance=\"{member}\"}}', values: 1x180}}").unwrap();
    written
}

/// Evaluates the conditions of etcd's alerts. The error is the output of `promtool`.
fn evaluate(series: &str, directory: &Path) -> Result<(), String> {
    let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/monitoring/etcds-conditions.yaml");
    let silent = "{expr: ALERTS, eval_time: 3h, exp_samples: []}";
    let evaluated = "{expr: count(etcds_conditions), eval_time: 3h, exp_samples: [{labels: '{}', value: 1}]}";
    let test = format!(
        "rule_files: ['{rules}']\nevaluation_interval: 1m\ntests:\n  - interval: 1m\n    input_series:\n{series}    \
         promql_expr_test:\n      - {silent}\n      - {evaluated}\n"
    );
    let file = directory.join("test.yaml");
    std::fs::write(&file, test).unwrap();
    let output = run(tool("PROMTOOL", "promtool", &["test", "rules"]).arg(&file));
    if output.status.success() { Ok(()) } else { Err(said(&output)) }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: needs promtool"]
async fn etcds_alerts_are_silent_on_a_healthy_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = TestCluster::start_in(directory.path(), 3).await.unwrap();
    let members: Vec<&Node> = (0..3).map(|index| cluster.node(index).unwrap()).collect();
    let scrape_all = async || {
        let mut all = Vec::new();
        for member in &members {
            all.push(scrape(member).await);
        }
        all
    };
    // A busy machine can cause an election, after which the alerts are right. So one quiet round is enough.
    let mut before = scrape_all().await;
    let quiet = async || {
        work(&cluster, 20).await;
        let after = scrape_all().await;
        let series: String = before
            .iter()
            .zip(&after)
            .enumerate()
            .map(|(member, (a, b))| input_series(member, a, b))
            .collect();
        before = after;
        evaluate(&series, directory.path()).inspect_err(|alerts| println!("{alerts}")).ok()
    };
    within(DEADLINE, "a round without alerts", quiet).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_members_do_is_counted() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = TestCluster::start_in(directory.path(), 3).await.unwrap();
    work(&cluster, 20).await;
    let mut sums: BTreeMap<String, f64> = BTreeMap::new();
    for index in 0..3 {
        let member = cluster.node(index).unwrap();
        let has_applied = async || {
            let series = scrape(member).await;
            (series["etcd_debugging_lease_granted_total"] >= 1.0).then_some(series)
        };
        for (name, value) in within(DEADLINE, "the last write", has_applied).await {
            *sums.entry(name.split('{').next().unwrap().to_owned()).or_default() += value;
        }
    }
    // Every member applies each write; one of them answers each request.
    for (name, least) in [
        ("etcd_mvcc_put_total", 60.0),
        ("etcd_mvcc_delete_total", 3.0),
        ("etcd_mvcc_range_total", 20.0),
        ("etcd_debugging_mvcc_total_put_size_in_bytes", 60_000.0),
        ("etcd_debugging_mvcc_db_compaction_keys_total", 1.0),
        ("etcd_debugging_lease_granted_total", 3.0),
        ("etcd_debugging_lease_renewed_total", 1.0),
        ("etcd_disk_backend_defrag_duration_seconds_count", 1.0),
        ("etcd_disk_wal_write_bytes_total", 60_000.0),
        ("etcd_network_known_peers", 9.0),
        ("etcd_network_peer_received_bytes_total", 40_000.0),
        ("etcd_network_peer_sent_bytes_total", 40_000.0),
        ("etcd_server_request_duration_seconds_count", 40.0),
        ("grpc_server_msg_sent_total", 40.0),
        ("process_resident_memory_bytes", 1e6),
        ("setstone_member_votes", 9.0),
    ] {
        assert!(sums.get(name).is_some_and(|sum| *sum >= least), "{name}: {:?}", sums.get(name));
    }
    cluster.shutdown().await;
}
