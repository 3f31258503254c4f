//! A member whose disk hangs, or that has lost its peers, lets its clients go.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use harness::ports::free_addresses;
use harness::waiting::{DEADLINE, until};
use setstone::client::Kv;
use setstone::config::Cluster;
use setstone::env::Env;
use setstone::env::simulated_files::SimulatedFiles;
use setstone::proto::etcdserverpb as pb;
use setstone::proto::etcdserverpb::kv_client::KvClient;
use setstone::proto::etcdserverpb::lease_client::LeaseClient;
use setstone::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use setstone::testing::TestCluster;
use setstone::{Config, Node};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::disks::{Stuck, world};

/// Starts three members, each with the switch that makes its disk hang. The leader is the first.
async fn members() -> Vec<(Node, watch::Sender<bool>)> {
    let peers: [SocketAddr; 3] = free_addresses();
    let mut members = Vec::new();
    for (ordinal, listen_peer) in (0..).zip(peers) {
        let (stuck, state) = watch::channel(false);
        let env = Env { tasks: Arc::new(Stuck(state)), ..world(&SimulatedFiles::new(ordinal.into())) };
        let cluster = Cluster::Fixed { ordinal, peers: peers.iter().map(ToString::to_string).collect() };
        let config = Config { cluster, listen_peer, ..Config::in_memory(&format!("m{ordinal}")) };
        members.push((Node::start_in(config, env).await.unwrap(), stuck));
    }
    for (node, _) in &members {
        node.ready(Instant::now() + DEADLINE).await.unwrap();
    }
    let leader = until("a leader", async || members.iter().position(|(node, _)| leads(node))).await;
    members.swap(0, leader);
    members
}

fn leads(node: &Node) -> bool {
    let status = node.health().status;
    status["consensus"]["leader"] == status["disk"]["node"]
}

fn channel(node: &Node) -> Channel {
    Channel::from_shared(format!("http://{}", node.addresses().client)).unwrap().connect_lazy()
}

/// Opens a stream that renews a lease once, and stays open.
async fn keep_alive(
    node: &Node,
    id: i64,
    has_leader: &str,
) -> Result<Streaming<pb::LeaseKeepAliveResponse>, Status> {
    let mut request =
        tonic::Request::new(stream::iter([pb::LeaseKeepAliveRequest { id }]).chain(stream::pending()));
    request.metadata_mut().insert("hasleader", has_leader.parse().unwrap());
    let mut answers = LeaseClient::new(channel(node)).lease_keep_alive(request).await?.into_inner();
    assert!(answers.message().await?.unwrap().ttl > 0);
    Ok(answers)
}

async fn grant(node: &Node) -> i64 {
    LeaseClient::new(channel(node))
        .lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 })
        .await
        .unwrap()
        .into_inner()
        .id
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_hands_over_and_lets_its_clients_go_until_it_is_well() {
    let members = members().await;
    let ((sick, stuck), sound) = (&members[0], &members[1].0);
    let lease = grant(sick).await;
    let mut renewals = keep_alive(sick, lease, "false").await.unwrap();
    stuck.send_replace(true);
    Kv::put(&sound.client(), "k", "beside").await.unwrap();
    assert_eq!(renewals.message().await.unwrap_err().code(), Code::Unavailable);
    until("another leader", async || members[1..].iter().any(|(node, _)| leads(node)).then_some(())).await;
    keep_alive(sound, lease, "true").await.unwrap();

    let report = sick.health();
    assert!(report.live && !report.ready && !report.serving && report.status["disk"]["sick"].is_string());
    assert!(sick.metrics().encode().contains("setstone_disk_sick 1"));
    let mut waits_for_settings = TcpStream::connect(sick.addresses().client).await.unwrap();
    waits_for_settings.write_all(&harness::frames::greeting()).await.unwrap();
    assert!(waits_for_settings.read_u8().await.is_err(), "a gRPC client finds no usable connection");
    let put = || async {
        KvClient::new(channel(sick)).put(pb::PutRequest { key: "k".into(), ..Default::default() }).await
    };
    assert!(put().await.is_err());
    assert_eq!(Kv::get(&sound.client(), "k").await.unwrap().unwrap().value, "beside", "it relays nothing");
    let status = async || MaintenanceClient::new(channel(sick)).status(pb::StatusRequest {}).await.ok();
    assert!(until("its status", status).await.into_inner().errors.iter().any(|error| error.contains("disk")));

    stuck.send_replace(false);
    sick.ready(Instant::now() + DEADLINE).await.unwrap();
    put().await.unwrap();
    futures::future::join_all(members.iter().map(|(node, _)| node.shutdown())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_alives_that_require_a_leader_leave_a_member_without_one() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let lease = grant(cluster.node(0).unwrap()).await;
    let mut renewals = keep_alive(cluster.node(0).unwrap(), lease, "true").await.unwrap();
    cluster.stop(1).await;
    cluster.stop(2).await;
    let ended = tokio::time::timeout(DEADLINE, renewals.message()).await.unwrap();
    assert_eq!(ended.unwrap_err().message(), "etcdserver: no leader");
    cluster.shutdown().await;
}
