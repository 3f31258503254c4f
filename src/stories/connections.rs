//! What a client without retries sees of a start, a stop, a hand-over and a cluster's role.

use std::time::Duration;

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

use super::Cluster;
use crate::client::{Client, Kv, Refusal, Watch};
use crate::env::Stream;
use crate::limits;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::proto::etcdserverpb::{LeaseKeepAliveRequest, MoveLeaderRequest, PutRequest, StatusRequest};
use crate::world::{MOMENT, advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);

pub(super) async fn connect(cluster: &Cluster, member: usize) -> Box<dyn Stream> {
    cluster.outside.env().network.connect(cluster.address(member)).await.unwrap()
}

/// Connects as Go's client does, which sends nothing more until it has the server's settings.
pub(super) async fn greet(cluster: &Cluster, member: usize) -> Box<dyn Stream> {
    let mut stream = connect(cluster, member).await;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    stream
}

/// Makes a JSON call. Returns its status, and whether the response announces the end of the connection.
pub(super) async fn post(stream: &mut Box<dyn Stream>, method: &str) -> (u16, bool) {
    let request =
        format!("POST /v3/kv/{method} HTTP/1.1\r\nhost: a\r\ncontent-length: 14\r\n\r\n{{\"key\":\"aw==\"}}");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    stream.read_exact(&mut vec![0; length.parse().unwrap()]).await.unwrap();
    (head[9..12].parse().unwrap(), head.contains("connection: close"))
}

fn put_with_leader() -> tonic::Request<PutRequest> {
    let mut request = tonic::Request::new(PutRequest { key: "k".into(), ..PutRequest::default() });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    request
}

/// Returns the id by which etcd's API knows a member.
pub(super) async fn member_id(cluster: &Cluster, member: usize) -> u64 {
    let status = MaintenanceClient::new(cluster.channel(member)).status(StatusRequest {}).await;
    status.unwrap().into_inner().header.unwrap().member_id
}

#[apply(story!)]
async fn a_starting_member_sends_settings_only_to_a_client_that_has_sent_a_request() {
    let mut cluster = Cluster::new(2);
    cluster.launch(0).await;
    let (mut waiting, leaving) = (greet(&cluster, 0).await, greet(&cluster, 0).await);
    assert!(timeout(limits::SETTINGS_WAIT / 2, waiting.read_u8()).await.is_err());
    drop(leaving);
    advance(SECOND).await;
    assert_eq!(cluster.node(0).metrics().client_connections.get(), 1);
    let refused = MaintenanceClient::new(cluster.channel(0)).status(StatusRequest {}).await.unwrap_err();
    assert!(refused.message().contains("starting"), "{refused}");

    cluster.start_again(1).await;
    assert_eq!(waiting.read_u32().await.unwrap() & 0xff, 4, "a frame of settings");
    drop(waiting);
    cluster.crash(1).await;
    advance(10 * SECOND).await;
    greet(&cluster, 0)
        .await
        .read_u8()
        .await
        .expect("a member that has lost its quorum still serves local reads");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_start_that_does_not_end_closes_a_connection_after_20_seconds() {
    let mut cluster = Cluster::new(2);
    cluster.launch(0).await;
    let mut waiting = greet(&cluster, 0).await;
    let begin = Instant::now();
    timeout(60 * SECOND, waiting.read_u8()).await.expect("the connection is closed").unwrap_err();
    assert_took(begin, 20 * SECOND..=20 * SECOND + MOMENT);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_connection_that_waits_for_the_start_does_not_delay_a_stop() {
    let mut cluster = Cluster::new(2);
    cluster.launch(0).await;
    let mut waiting = greet(&cluster, 0).await;
    advance(SECOND).await;
    let begin = Instant::now();
    cluster.stop(0).await;
    assert!(waiting.read_u8().await.is_err());
    assert_took(begin, Duration::ZERO..=SECOND / 2);
}

#[apply(story!)]
async fn a_json_call_waits_only_for_a_short_start() {
    let mut cluster = Cluster::new(2);
    cluster.launch(0).await;
    let (mut stream, begin) = (connect(&cluster, 0).await, Instant::now());
    for _ in 0..2 {
        assert_eq!(post(&mut stream, "put").await.0, 503);
        assert_took(begin, 6 * SECOND..=7 * SECOND);
    }
    cluster.stop(0).await;
    cluster.launch(0).await;
    let mut stream = connect(&cluster, 0).await;
    let (answer, ()) = tokio::join!(post(&mut stream, "put"), async {
        advance(SECOND).await;
        cluster.launch(1).await;
    });
    assert_eq!(answer, (200, false));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_grpc_library_that_sends_first_waits_for_a_short_start() {
    let mut cluster = Cluster::new(2);
    cluster.launch(0).await;
    let (mut client, mut request) = (KvClient::new(cluster.channel(0)), put_with_leader());
    request.metadata_mut().insert("user-agent", "grpc-node-js/1.12.6".parse().unwrap());
    let (written, ()) = tokio::join!(client.put(request), async {
        advance(SECOND).await;
        cluster.launch(1).await;
    });
    written.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_stop_announces_the_end_of_an_http1_connection() {
    let cluster = Cluster::with(1, |config| config.drain_delay = 3 * SECOND).await;
    let (mut old, mut idle) = (connect(&cluster, 0).await, connect(&cluster, 0).await);
    assert_eq!([post(&mut old, "put").await, post(&mut idle, "put").await], [(200, false); 2]);
    let begin = Instant::now();
    tokio::join!(cluster.node(0).shutdown(), async {
        advance(SECOND).await;
        assert_eq!(post(&mut old, "put").await, (200, true));
        // The load balancer has not noticed yet.
        let mut new = connect(&cluster, 0).await;
        assert_eq!(post(&mut new, "put").await, (200, false));
        advance(2 * SECOND + limits::HTTP1_NOTICE / 2).await;
        assert_eq!(post(&mut new, "put").await, (200, true));
        assert!(idle.read_u8().await.is_err());
    });
    assert_took(begin, 4 * SECOND..=5 * SECOND);
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_call_that_requires_a_leader_outlasts_a_hand_over() {
    let cluster = Cluster::start(3).await;
    for _ in 0..3 {
        advance(3 * SECOND).await;
        let old = cluster.leader().await;
        let target_id = member_id(&cluster, (old + 1) % 3).await;
        let clients: Vec<_> = (0..3).map(|member| KvClient::new(cluster.channel(member))).collect();
        let write = async |number: usize| {
            advance(Duration::from_millis(number as u64)).await;
            clients[number % 3].clone().put(put_with_leader()).await.unwrap();
        };
        let mut operator = MaintenanceClient::new(cluster.channel(old));
        let (_, moved) =
            tokio::join!(join_all((0..90).map(write)), operator.move_leader(MoveLeaderRequest { target_id }));
        moved.unwrap();
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_call_that_requires_a_leader_fails_soon_without_a_quorum() {
    let cluster = Cluster::start(3).await;
    let member = cluster.others(cluster.leader().await)[0];
    let mut client = KvClient::new(cluster.channel(member));
    cluster.partition(member);
    advance(SECOND).await;
    for (deadline, most) in [(SECOND / 2, SECOND / 3), (30 * SECOND, 2 * SECOND), (30 * SECOND, MOMENT)] {
        let (mut request, begin) = (put_with_leader(), Instant::now());
        request.set_timeout(deadline);
        assert_eq!(client.put(request).await.unwrap_err().message(), "etcdserver: no leader");
        assert_took(begin, Duration::ZERO..=most);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_standby_makes_a_json_client_reconnect_only_if_it_refuses_a_call() {
    let cluster = Cluster::with(1, |config| {
        (config.internal.seeding.is_standby, config.internal.allows_stale_reads) = (true, true);
    })
    .await;
    let mut stream = connect(&cluster, 0).await;
    assert_eq!(post(&mut stream, "put").await, (400, false));
    advance(limits::RECONNECT_AGE).await;
    assert_eq!(post(&mut stream, "range").await, (200, false));
    assert_eq!(post(&mut stream, "put").await, (400, true));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_standby_makes_a_writer_reconnect_and_keeps_its_watch() {
    let cluster = Cluster::with(1, |config| config.internal.seeding.is_standby = true).await;
    let (client, metrics) = (cluster.client(), cluster.node(0).metrics());
    let watch = Client::watch(&client, Watch { key: "k".into(), ..Watch::default() });
    let write = async {
        Kv::get(&client, "health").await.unwrap();
        advance(limits::RECONNECT_AGE).await;
        let before = metrics.client_connections_accepted.get();
        let open = metrics.client_connections.get();
        for _ in 0..3 {
            let refused = Kv::put(&client, "k", "v").await.unwrap_err();
            assert!(refused.to_string().contains(&Refusal::Following.to_string()), "{refused}");
            advance(MOMENT).await;
        }
        assert_eq!(metrics.client_connections_accepted.get(), before + 1);
        assert_eq!(metrics.client_connections.get(), open + 1, "the watch keeps the old connection");
    };
    tokio::select! {
        () = write => {}
        _ = futures::StreamExt::count(watch) => panic!("the watch has ended"),
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_standby_makes_a_client_that_renews_reconnect() {
    let cluster = Cluster::with(1, |config| config.internal.seeding.is_standby = true).await;
    let mut client = LeaseClient::new(cluster.channel(0));
    for open in [1, 0] {
        let answers = client.lease_keep_alive(futures::stream::iter([LeaseKeepAliveRequest { id: 1 }])).await;
        answers.unwrap().into_inner().message().await.unwrap_err();
        advance(limits::RECONNECT_AGE).await;
        assert_eq!(cluster.node(0).metrics().client_connections.get(), open);
    }
    cluster.shutdown().await;
}
