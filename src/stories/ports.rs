//! What a client port does with silence and half a message, and with the calls in flight at a stop.

use std::time::Duration;

use harness::frames::{DATA, GOAWAY, HEADERS, call, frame, headers, message, skip_to, unlimited_greeting};
use harness::web::{self, Reply, request};
use prost::Message as _;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::Cluster;
use super::connections::connect;
use crate::limits;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::{PutRequest, RangeRequest};
use crate::world::{MOMENT, advance, apply, assert_took, story, wait_for};

const RANGE: &str = "/etcdserverpb.KV/Range";

/// Sends an HTTP request to a port of the first member. `line` is the method and the path.
pub(super) async fn ask(
    cluster: &Cluster,
    port: u16,
    line: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Reply {
    let stream = cluster.outside.env().network.connect(cluster.hosts[0].address(port)).await.unwrap();
    web::Connection::over(stream).await.ask(request(line, headers, body)).await.unwrap()
}

/// Returns the value of a series of the first member.
pub(super) fn metric(cluster: &Cluster, series: &str) -> u64 {
    harness::metrics::value(&cluster.node(0).metrics().encode(), series).unwrap_or_default() as u64
}

fn handled(cluster: &Cluster, method: &str, code: &str) -> u64 {
    let labels = format!(r#"grpc_code="{code}",grpc_method="{method}",grpc_service="etcdserverpb.KV""#);
    metric(cluster, &format!(r#"grpc_server_handled_total{{{labels},grpc_type="unary"}}"#))
}

fn open(cluster: &Cluster) -> i64 {
    cluster.node(0).metrics().client_connections.get()
}

fn put() -> PutRequest {
    PutRequest { key: "k".into(), ..PutRequest::default() }
}

#[apply(story!)]
async fn a_connection_that_says_nothing_or_half_of_something_is_closed() {
    let cluster = Cluster::start(1).await;
    let half_frame = [unlimited_greeting(), frame(DATA, 0, 1, &[0; 100])[..20].to_vec()].concat();
    let mut streams = Vec::new();
    for start in [&b""[..], b"P", b"PRI * HTTP/2.0\r\n", b"GET /health HT", &half_frame] {
        let mut stream = connect(&cluster, 0).await;
        stream.write_all(start).await.unwrap();
        streams.push(stream);
    }
    wait_for("all are accepted", || (open(&cluster) == 5).then_some(())).await;
    let begin = Instant::now();
    for mut stream in streams {
        stream.read_to_end(&mut Vec::new()).await.ok();
    }
    let most = limits::CLIENT_PING_INTERVAL + limits::CLIENT_PING_TIMEOUT + limits::CONNECTION_HEADER_TIMEOUT;
    assert_took(begin, limits::CONNECTION_HEADER_TIMEOUT..=most);
    wait_for("all are freed", || (open(&cluster) == 0).then_some(())).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn silence_is_counted() {
    let cluster = Cluster::start(1).await;
    let (silent, mut half) = (connect(&cluster, 0).await, connect(&cluster, 0).await);
    half.write_all(b"PRI * HTTP").await.unwrap();
    for mut stream in [silent, half] {
        stream.read_to_end(&mut Vec::new()).await.ok();
    }
    assert_eq!(metric(&cluster, r#"setstone_refused_connections_total{port="client",reason="silent"}"#), 2);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn half_a_grpc_message_ends_its_call_and_no_other() {
    let cluster = Cluster::start(1).await;
    let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
    let half = frame(DATA, 0, 1, &message(&range.encode_to_vec())[..7]);
    let mut stream = connect(&cluster, 0).await;
    stream
        .write_all(&[unlimited_greeting(), headers(1, RANGE), half, call(3, RANGE, &range)].concat())
        .await
        .unwrap();
    assert!(!skip_to(&mut stream, DATA).await.is_empty(), "the whole call is answered");
    skip_to(&mut stream, HEADERS).await; // The trailers of the whole call.
    assert!(!skip_to(&mut stream, HEADERS).await.is_empty());
    assert_eq!(["OK", "DeadlineExceeded"].map(|code| handled(&cluster, "Range", code)), [1, 1]);
    drop(stream);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_json_call_ends_at_the_deadline_that_it_names() {
    let cluster = Cluster::start(1).await;
    cluster.stall_log(0);
    let put = async |timeout| {
        let headers = [("grpc-timeout", timeout)];
        let reply =
            ask(&cluster, cluster.address(0).port(), "POST /v3/kv/put", &headers, r#"{"key":"YQ=="}"#).await;
        (reply.status, reply.json())
    };
    let (begin, limit) = (Instant::now(), Duration::from_millis(500));
    assert_eq!(put("500m").await, (504, json!({"code": 4, "message": "context deadline exceeded"})));
    assert_took(begin, limit..=limit + MOMENT);
    assert_eq!(put("soon").await, (400, json!({"code": 3, "message": "invalid grpc-timeout: soon"})));
    cluster.resume_disks();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn health_follows_the_readiness_of_the_member() {
    let cluster = Cluster::with(1, |config| config.drain_delay = Duration::from_secs(1)).await;
    let health = HealthClient::new(cluster.channel(0));
    let check = async |service: &str| {
        let answer = health.clone().check(HealthCheckRequest { service: service.into() }).await;
        answer.map(|answer| answer.into_inner().status()).map_err(|status| status.code())
    };
    assert_eq!(check("").await, Ok(ServingStatus::Serving));
    assert_eq!(check("nobody").await, Err(Code::NotFound));
    tokio::join!(cluster.node(0).shutdown(), async {
        advance(MOMENT).await;
        assert_eq!(check("").await, Ok(ServingStatus::NotServing));
    });
}

#[apply(story!)]
async fn what_is_in_flight_finishes_when_the_port_stops_and_nothing_new_begins() {
    let cluster = Cluster::start(1).await;
    let health = HealthClient::new(cluster.channel(0)).watch(HealthCheckRequest::default()).await;
    let mut health = health.unwrap().into_inner();
    cluster.stall_log(0);
    let mut client = KvClient::new(cluster.channel(0));
    let in_flight = tokio::spawn(async move { client.put(put()).await });
    let _idle = connect(&cluster, 0).await;
    advance(MOMENT).await;
    assert_eq!(open(&cluster), 3);

    tokio::join!(cluster.node(0).shutdown(), async {
        let ended = loop {
            match health.message().await {
                Ok(change) => assert!(change.is_some(), "the stream has ended without a reason"),
                Err(status) => break status,
            }
        };
        assert_eq!((ended.code(), ended.message()), (Code::Unavailable, "etcdserver: server stopped"));
        wait_for("only the busy connection is left", || (open(&cluster) == 1).then_some(())).await;
        assert!(cluster.outside.env().network.connect(cluster.address(0)).await.is_err());
        assert!(!in_flight.is_finished());
        cluster.resume_disks();
    });
    in_flight.await.unwrap().unwrap();
    assert_eq!(open(&cluster), 0);
}

#[apply(story!)]
async fn a_call_on_a_connection_that_is_being_closed_is_answered() {
    let cluster = Cluster::start(1).await;
    let mut stream = connect(&cluster, 0).await;
    cluster.stall_log(0);
    stream
        .write_all(&[unlimited_greeting(), call(1, "/etcdserverpb.KV/Put", &put())].concat())
        .await
        .unwrap();
    advance(MOMENT).await;
    tokio::join!(cluster.node(0).shutdown(), async {
        skip_to(&mut stream, GOAWAY).await;
        // The client has not seen the GOAWAY frame yet, and sends another call.
        stream.write_all(&call(3, "/etcdserverpb.KV/Put", &put())).await.unwrap();
        advance(MOMENT).await;
        assert_eq!(handled(&cluster, "Put", "OK"), 0);
        cluster.resume_disks();
    });
    assert_eq!(handled(&cluster, "Put", "OK"), 2);
}
