//! Asks etcd and Setstone every probe, on the client port and the metrics port, in every state.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use harness::command::etcd_directory;
use harness::ports::free_addresses;
use harness::web::{ask, get, try_get};

use super::{Calls as _, Member, SETSTONE, initial_cluster, until};

const PROBES: [&str; 21] = [
    "/health",
    "/health?serializable=true",
    "/health?serializable=false",
    "/health?exclude=NOSPACE",
    "/health?exclude=CORRUPT",
    "/health?exclude=NOSPACE&serializable=true",
    "/livez",
    "/livez?verbose",
    "/livez?exclude=serializable_read",
    "/livez/serializable_read",
    "/livez/non_learner",
    "/readyz",
    "/readyz?verbose&exclude=unknown",
    "/readyz?exclude=data_corruption",
    "/readyz?exclude=linearizable_read",
    "/readyz?exclude=non_learner",
    "/readyz/data_corruption",
    "/readyz/linearizable_read",
    "/readyz/non_learner",
    "/readyz/serializable_read",
    "/readyz/unknown",
];

/// Without a quorum, some probes get no answer. They have failed after this time.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Status codes by state, port and probe.
type Answers = BTreeMap<(&'static str, &'static str, &'static str), u16>;

async fn probe(state: &'static str, member: &Member, metrics: SocketAddr) -> Answers {
    let has_quorum = state != "no quorum" && !state.starts_with("starting");
    let patience = if has_quorum { harness::etcd::PATIENCE } else { PROBE_TIMEOUT };
    let ports = [("client", member.client), ("metrics", metrics)];
    let probes = ports.into_iter().flat_map(|(port, address)| {
        PROBES.map(|path| async move {
            let answer = tokio::time::timeout(patience, try_get(address, path)).await;
            ((state, port, path), answer.map_or(503, |answer| answer.unwrap().status))
        })
    });
    join_all(probes).await.into_iter().collect()
}

async fn until_says(address: SocketAddr, path: &str, text: &str) {
    until(text, async || try_get(address, path).await.ok().filter(|answer| answer.body.contains(text))).await;
}

/// Takes a store through all states.
async fn answers(program: &[&str]) -> Answers {
    let root = tempfile::tempdir().unwrap();
    let [mut first, mut second] = ["a", "b"].map(|name| Member::new(program, root.path(), name));
    let [metrics, of_second] = free_addresses();
    let listen = |address| format!("--listen-metrics-urls=http://{address}");
    let (alone, both) = (initial_cluster([&first]), initial_cluster([&first, &second]));
    let mut all = Answers::new();

    first.spawn(&[&listen(metrics), &both]);
    until_says(metrics, "/livez", "ok").await;
    all.extend(probe("starting for the first time", &first, metrics).await);
    first.kill();
    std::fs::remove_dir_all(&first.data).unwrap();

    first.start(&[&listen(metrics), &alone]).await;
    first.put("k", "v").await.unwrap();
    all.extend(probe("healthy", &first, metrics).await);
    if program[0] == SETSTONE {
        for path in ["/status", "/pods", "/events", "/version", "/readyz/member", "/readyz/live"] {
            assert_eq!(get(metrics, path).await.status, 200, "{path} was released");
        }
    }
    let id = first.members().await[0].id;
    for alarm in ["NOSPACE", "CORRUPT"] {
        let set = async |action| {
            let body = format!(r#"{{"action":"{action}","memberID":"{id}","alarm":"{alarm}"}}"#);
            assert_eq!(ask(first.client, "POST /v3/maintenance/alarm", &body).await.status, 200);
        };
        set("ACTIVATE").await;
        all.extend(probe(alarm, &first, metrics).await);
        set("DEACTIVATE").await;
    }

    let id = first.add_soon(&second.peer_url(), true).await.id;
    second.start(&[&listen(of_second), &both, "--initial-cluster-state=existing"]).await;
    all.extend(probe("learner", &second, of_second).await);
    let promote = async || first.cluster().member_promote(super::MemberPromoteRequest { id }).await.ok();
    until("the learner is promoted", promote).await;
    first.until_members(&[("a", true), ("b", true)]).await;

    second.kill();
    until_says(metrics, "/health", "false").await;
    all.extend(probe("no quorum", &first, metrics).await);

    first.spawn(&[&listen(metrics)]);
    until_says(metrics, "/livez", "ok").await;
    let read = tokio::time::timeout(PROBE_TIMEOUT, first.get("k", true));
    let (answers, read) = tokio::join!(probe("starting again", &first, metrics), read);
    assert!(!matches!(read, Ok(Ok(_))), "a starting member reveals no data");
    all.extend(answers);
    all
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn every_probe_answers_as_etcds_does() {
    let etcd = etcd_directory().join("etcd");
    let etcd = [etcd.to_str().unwrap()];
    let (theirs, ours) = tokio::join!(answers(&etcd), answers(&[SETSTONE, "etcd"]));
    // A starting etcd does not answer on its client port. We do, so probes that read nothing do not time out.
    let reads_nothing =
        ["/livez?exclude=serializable_read", "/livez/non_learner", "/readyz/non_learner", "/readyz/unknown"];
    let differences: Vec<_> = theirs
        .iter()
        .filter(|((state, port, path), _)| {
            !(state.starts_with("starting") && *port == "client" && reads_nothing.contains(path))
        })
        .filter(|(probe, status)| ours[*probe] != **status)
        .map(|(probe, status)| format!("{probe:?}: etcd {status}, Setstone {}", ours[probe]))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
