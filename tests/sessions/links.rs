//! Clients without retries beside a firewall rule between members. `benches/README.md` has the figures.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use harness::Cluster;
use harness::bystander::{self, Bystander, Calls};
use harness::cluster::ADMIN_PORT;
use harness::command::etcd_directory;
use harness::firewall::Firewall;
use harness::web::try_get;
use tokio::time::{sleep, timeout};

use super::balancer::Balancer;
use super::store;
use super::unnoticed::program;

/// Age of a fault from which no call may fail, and the time for which calls are then counted.
const SETTLED: Duration = Duration::from_secs(15);

/// The name of a fault, and whether it drops the connections from one member to another. Member 0 leads at first.
type Form = (&'static str, fn(usize, usize) -> bool);

const FORMS: [Form; 5] = [
    ("between the leader and a follower", |from, to| from + to == 2 && from * to == 0),
    ("out of a follower", |from, _| from == 2),
    ("into a follower", |_, to| to == 2),
    ("out of the leader", |from, _| from == 0),
    ("into the leader", |_, to| to == 0),
];

/// Keeps the ready members in the balancer, with the probe of the manifests.
async fn follow_readiness(cluster: &Cluster, balancer: &Balancer) {
    let probe = async |address: SocketAddr| {
        let mut failures = 0;
        loop {
            let asked =
                timeout(Duration::from_secs(2), try_get((address.ip(), ADMIN_PORT).into(), "/readyz"));
            let (reply, ()) = tokio::join!(asked, sleep(Duration::from_secs(1)));
            let is_ready = matches!(reply, Ok(Ok(reply)) if reply.status == 200);
            failures = if is_ready { 0 } else { failures + 1 };
            balancer.set_ready(address, failures < 2);
        }
    };
    futures::future::join_all(cluster.iter().map(|member| probe(member.client))).await;
}

/// Returns the calls of a bystander when the fault has settled, and [`SETTLED`] later.
async fn measure(store: &[String], mut program: Command, clients: usize, (_, drops): Form) -> [Calls; 2] {
    let cluster = Cluster::behind_firewalls(store);
    let balancer = Balancer::start(cluster.iter().map(|member| member.client).collect());
    let balanced = (0..3).map(|number| format!("balanced{number}={}", balancer.server.address));
    program.args(balanced.chain([format!("all={}", cluster.endpoints())]).take(clients));
    let mut client = Bystander::start(&mut program).await;
    let leader = cluster.leader();
    let links = (0..3).flat_map(|from| (0..3).map(move |to| (from, to)));
    let dropped = links.filter(|(from, to)| from != to && drops(*from, *to));
    let _firewall =
        Firewall::dropping(dropped.map(|(from, to)| ((leader + from) % 3, cluster[(leader + to) % 3].peer)));
    let mut later = async || {
        // The promise names this time.
        sleep(SETTLED).await;
        client.calls()
    };
    tokio::select! {
        calls = async { [later().await, later().await] } => calls,
        () = follow_readiness(&cluster, &balancer) => unreachable!(),
    }
}

/// Prints a measurement. Returns the failures after the fault has settled, and the sessions that it has ended.
fn report(title: &str, [settled, end]: &[Calls; 2]) -> BTreeMap<String, usize> {
    let before = |error| settled.failed.get(error).unwrap_or(&0);
    let mut failed: BTreeMap<_, _> =
        end.failed.iter().map(|(error, count)| (error.clone(), count - before(error))).collect();
    let successes = |calls: &Calls| calls.succeeded.values().sum::<usize>();
    let sessions: Vec<_> =
        end.failed.clone().into_iter().filter(|(error, _)| error.contains("session is lost")).collect();
    println!(
        "{title}: {} failures in the first 15 s; then {} failures and {} successes; {} sessions lost",
        settled.failed.values().sum::<usize>(),
        failed.values().sum::<usize>(),
        successes(end) - successes(settled),
        sessions.iter().map(|(_, count)| count).sum::<usize>()
    );
    failed.retain(|_, count| *count > 0);
    failed.extend(sessions);
    failed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs root, nft, etcd, bystander"]
async fn go_leaves_a_member_that_is_cut_off() {
    let (etcd, go) =
        ([etcd_directory().join("etcd").display().to_string()], || bystander::go(&["-session", "10"]));
    for form in FORMS {
        report(&format!("etcd, {}", form.0), &measure(&etcd, go(), 4, form).await);
        let calls = measure(&store(), go(), 4, form).await;
        let failed = report(&format!("Setstone, {}", form.0), &calls);
        assert!(failed.is_empty() && calls[1].all_work_since(&calls[0]), "NOTICED: {}: {failed:#?}", form.0);
    }
}

/// Runs the forms in which the member hears no leader, and in which it only cannot reach it.
async fn leaves_a_member_that_is_cut_off(library: &str) {
    let mut failed = BTreeMap::new();
    for form in &FORMS[..2] {
        // Over HTTP/1, a client has only one endpoint.
        let calls =
            measure(&store(), program(library), if library == "etcd3gw" { 3 } else { 4 }, *form).await;
        failed.extend(report(&format!("{library}, {}", form.0), &calls));
    }
    // Node's library has a channel for each host, so it keeps trying the member.
    failed.retain(|error, _| !(library == "node" && error.starts_with("all/")));
    assert!(failed.is_empty(), "NOTICED by {library}: {failed:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs root, nft, mvn"]
async fn java_leaves_a_member_that_is_cut_off() {
    leaves_a_member_that_is_cut_off("java").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs root, nft, npm"]
async fn node_leaves_a_member_that_is_cut_off() {
    leaves_a_member_that_is_cut_off("node").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs root, nft, python3"]
async fn json_leaves_a_member_that_is_cut_off() {
    leaves_a_member_that_is_cut_off("etcd3gw").await;
}
