//! Clients without retries run through planned operations of members with etcd's command line.
//!
//! `tests/cluster/unnoticed.rs` covers pods.

use std::collections::BTreeMap;
use std::process::Command;

use harness::bystander::{self, Bystander};
use harness::command::{command, etcd_directory, succeeds};
use harness::{Cluster, Signal};
use setstone_proto::etcdserverpb::kv_client::KvClient;
use setstone_proto::etcdserverpb::request_op::Request;
use setstone_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use super::balancer::Balancer;
use super::{languages, session, store, support};

/// Number of rolling restarts in a comparison.
const ROUNDS: usize = 2;

/// A cluster behind a balancer.
struct Site {
    cluster: Cluster,
    balancer: Balancer,
}

impl Site {
    /// Starts a cluster with enough keys that the start of a member takes a while.
    async fn start(store: &[String], keys: usize) -> Self {
        let cluster = Cluster::on_three_hosts(store);
        let mut client = KvClient::new(support::channel(cluster[0].client).await);
        for batch in 0..keys / 100 {
            let put = |at| PutRequest { key: format!("bulk/{batch}/{at}").into(), ..PutRequest::default() };
            let puts = (0..100).map(|at| RequestOp { request: Some(Request::RequestPut(put(at))) });
            client.txn(TxnRequest { success: puts.collect(), ..TxnRequest::default() }).await.unwrap();
        }
        Self { balancer: Balancer::start(cluster.iter().map(|member| member.client).collect()), cluster }
    }

    /// Returns the arguments of a bystander.
    fn clients(&self) -> [String; 2] {
        [format!("balanced={}", self.balancer.server.address), format!("all={}", self.cluster.endpoints())]
    }

    async fn restart(&mut self, index: usize) {
        let address = self.cluster[index].client;
        self.balancer.remove(address);
        let mut process = self.cluster[index].process.take().unwrap();
        process.signal(Signal::TERM);
        process.ended().await;
        self.cluster.start_stopped("new");
        self.balancer.add(address);
    }
}

fn etcdctl(endpoints: &str, arguments: &[&str]) -> String {
    let flags = ["--endpoints", endpoints, "--dial-timeout=1m", "--command-timeout=1m"];
    succeeds(command(etcd_directory().join("etcdctl"), &flags).args(arguments))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow and weekly clients: needs etcd, bystander"]
async fn go_notices_no_planned_operation() {
    let mut site = Site::start(&store(), 5_000).await;
    let mut client = Bystander::start(bystander::go(&[]).args(site.clients())).await;
    for index in 0..3 {
        client.notices_nothing("a restart", async || site.restart(index).await).await;
    }
    let replace = async || {
        let leader = site.cluster.leader();
        let (member, other) = (&site.cluster[leader], site.cluster[(leader + 1) % 3].client_url());
        let (address, list) = (member.client, etcdctl(&other, &["member", "list"]));
        let (name, peer) = (member.name.clone(), member.peer_url());
        let (id, _) = list.lines().find(|line| line.contains(&peer)).unwrap().split_once(',').unwrap();
        site.balancer.remove(address);
        etcdctl(&other, &["member", "remove", id]);
        // A removed member ends by itself.
        site.cluster[leader].process.take().unwrap().ended().await;
        std::fs::remove_dir_all(&site.cluster[leader].data).unwrap();
        etcdctl(&other, &["member", "add", &name, "--peer-urls", &peer]);
        site.cluster.start_stopped("existing");
        site.balancer.add(address);
    };
    client.notices_nothing("the removal of the leader, and a new member in its place", replace).await;
    assert!(!site.cluster.has_panicked());
}

/// Prepares the bystander of a library, and returns its command.
pub fn program(library: &str) -> Command {
    let (prepare, mut program) = match library {
        "java" => languages::java("Bystander"),
        "node" => languages::node("node", "bystander.js"),
        package => languages::python(package, "bystander.py"),
    };
    if !matches!(library, "java" | "node") {
        program.arg(library);
    }
    session::prepare(&format!("{library}-bystander"), prepare);
    program
}

/// Returns the failures of a library's clients in rolling restarts, by worker and error.
async fn failures(library: &str, name: &str, store: &[String]) -> BTreeMap<String, usize> {
    let mut program = program(library);
    let mut site = Site::start(store, 20_000).await;
    // Over HTTP/1, a client has only one endpoint.
    program.args(site.clients().iter().take(if library == "etcd3gw" { 1 } else { 2 }));
    let (mut client, mut calls) = (Bystander::start(&mut program).await, 0);
    for index in (0..3).cycle().take(3 * ROUNDS) {
        let before = client.calls();
        site.restart(index).await;
        // Time to connect again, counted in calls.
        for _ in 0..20 {
            client.works().await;
        }
        calls += client.calls().of_every_kind_since(&before).unwrap();
    }
    let failed = client.calls().failed;
    println!(
        "{library} with {name}: {calls} successes, {} failures {failed:#?}",
        failed.values().sum::<usize>()
    );
    failed
}

/// Prints the failures with both stores. Their number with etcd varies from run to run, so it is no limit.
async fn notices_no_restart(library: &str) {
    failures(library, "etcd", &[etcd_directory().join("etcd").display().to_string()]).await;
    let mut ours = failures(library, "setstone", &store()).await;
    // Node's library sends calls to its hosts in turn, also to one that is down. No server can prevent that.
    ours.retain(|error, _| {
        !(library == "node" && error.starts_with("all/") && error.contains("No connection established"))
    });
    assert!(ours.is_empty(), "NOTICED by {library}: {ours:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs etcd, mvn"]
async fn java_beside_etcd() {
    notices_no_restart("java").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs etcd, npm"]
async fn node_beside_etcd() {
    notices_no_restart("node").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs etcd, python3"]
async fn python_etcd3_beside_etcd() {
    notices_no_restart("etcd3").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs etcd, python3"]
async fn python_aetcd_beside_etcd() {
    notices_no_restart("aetcd").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "weekly clients: needs etcd, python3"]
async fn python_etcd3gw_beside_etcd() {
    notices_no_restart("etcd3gw").await;
}
