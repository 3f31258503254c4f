//! Abuse of a port by clients: silence, garbage, partial messages, too many requests, and answers that are
//! never read. Each must be refused or bounded, while other clients are served.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::disallowed_methods)]

mod descriptors;
#[path = "../golden/fake.rs"]
mod fake;
mod messages;
mod strangers;
#[path = "../support/mod.rs"]
mod support;

use std::net::SocketAddr;
use std::time::Duration;

use harness::frames::{
    DATA, END_STREAM, GOAWAY, HEADERS, PREFACE, call, frame, headers, headers_of, message, skip_to,
    unlimited_greeting,
};
use harness::waiting::{eventually, within};
use harness::web::{self, Reply, get};
use harness::{metrics, usage};
use prost::Message;
use setstone::error::Error;
use setstone::limits;
use setstone::proto::etcdserverpb as pb;
use support::channel;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::RwLock;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

/// Tests that measure the memory of this process hold the lock exclusively. Tests that start a whole member
/// share it.
static MEMORY: RwLock<()> = RwLock::const_new(());

async fn unary<M, R>(channel: &Channel, path: &'static str, message: M) -> Result<R, Status>
where
    M: Message + 'static,
    R: Message + Default + 'static,
{
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.map_err(|error| Status::unknown(error.to_string()))?;
    let codec = ProstCodec::<M, R>::default();
    Ok(grpc.unary(tonic::Request::new(message), path.parse().unwrap(), codec).await?.into_inner())
}

async fn put(channel: &Channel, key: &str, size: usize) -> Result<pb::PutResponse, Status> {
    let value = vec![b'v'; size].into();
    let put = pb::PutRequest { key: key.to_owned().into(), value, ..pb::PutRequest::default() };
    unary(channel, "/etcdserverpb.KV/Put", put).await
}

/// Waits until this number of calls of a method has arrived.
async fn until_started(server: &fake::Served, service: &str, method: &str, count: u32) {
    let series = metrics::started(service, method);
    eventually(&series, || metrics::value(&server.metrics.encode(), &series) == Some(count.into())).await;
}

fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..pb::RangeRequest::default() }
}

/// Returns the resident memory of this process in bytes.
fn resident() -> usize {
    usage::resident(std::process::id()) as usize
}

/// Returns the number of connections that this process can open to itself, at most `wanted`.
fn affordable(wanted: usize) -> usize {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    let files: usize = line.split_whitespace().nth(3).unwrap().parse().unwrap_or(usize::MAX);
    wanted.min(files.saturating_sub(200) / 2)
}

#[tokio::test]
async fn an_http1_request_on_the_grpc_port_gets_an_ordinary_answer() {
    let server = fake::serve().await;
    assert_eq!(get(server.client, "/health").await.status, 200);
    let grpc =
        web::request("POST /etcdserverpb.KV/Range", &[("content-type", "application/grpc")], "\0\0\0\0\0");
    let Reply { status, body, .. } = web::try_ask(server.client, grpc).await.unwrap();
    assert_eq!((status, body.trim_end()), (404, "404 page not found"));
}

#[tokio::test]
async fn garbage_is_closed_at_once() {
    let server = fake::serve().await;
    for garbage in [
        &b"\x16\x03\x01\x02\x00 hello, TLS?\r\n\r\n"[..],
        b"\0\0\0\0\0\0\0\0\0\0\0\0\r\n\r\n",
        b"PRI * HTTP/3.0\r\n\r\n",
    ] {
        let mut stream = TcpStream::connect(server.client).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    }
    let mut stream = TcpStream::connect(server.client).await.unwrap();
    stream.write_all(&[PREFACE, &[255; 64]].concat()).await.unwrap();
    let mut rest = Vec::new();
    let _ = stream.read_to_end(&mut rest).await;
    eventually("all closed", || server.metrics.client_connections.get() == 0).await;
}

#[tokio::test]
async fn a_connection_that_says_nothing_or_half_of_something_is_closed() {
    let server = fake::serve().await;
    let half_frame = [unlimited_greeting(), frame(DATA, 0, 1, &[0; 100])[..20].to_vec()].concat();
    let mut streams = Vec::new();
    for start in [&b""[..], b"P", b"PRI * HTTP/2.0\r\n", b"GET /health HT", &half_frame] {
        let mut stream = TcpStream::connect(server.client).await.unwrap();
        stream.write_all(start).await.unwrap();
        streams.push(stream);
    }
    eventually("accepted", || server.metrics.client_connections.get() == 5).await;
    // From here on, simulated time advances whenever all tasks are idle.
    tokio::time::pause();
    let begin = tokio::time::Instant::now();
    for mut stream in streams {
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    }
    let waited = begin.elapsed();
    let bound =
        limits::CLIENT_PING_INTERVAL + limits::CLIENT_PING_TIMEOUT + limits::CONNECTION_HEADER_TIMEOUT;
    assert!(waited <= bound, "{waited:?}");
    eventually("freed", || server.metrics.client_connections.get() == 0).await;
}

#[tokio::test]
async fn half_a_grpc_message_ends_its_call_and_no_other() {
    let server = fake::serve().await;
    let mut stream = TcpStream::connect(server.client).await.unwrap();
    let half = &message(&all_keys().encode_to_vec())[..7];
    let half = [unlimited_greeting(), headers(1, "/etcdserverpb.KV/Range"), frame(DATA, 0, 1, half)].concat();
    stream.write_all(&half).await.unwrap();
    stream.write_all(&call(3, "/etcdserverpb.KV/Range", &all_keys())).await.unwrap();
    assert!(!skip_to(&mut stream, DATA).await.is_empty(), "the whole call is answered");
    tokio::time::pause();
    skip_to(&mut stream, HEADERS).await; // the trailers of the whole call
    let failed = skip_to(&mut stream, HEADERS).await;
    assert!(!failed.is_empty());
    let text = server.metrics.encode();
    let line = "grpc_server_handled_total{grpc_code=\"DeadlineExceeded\",grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1";
    assert!(text.contains(line), "{text}");
}

#[tokio::test]
async fn requests_that_are_too_large_are_refused_and_the_largest_is_not() {
    let server = fake::serve().await;
    let channel = channel(server.client).await;
    let refused = put(&channel, "big", limits::RECEIVED_MESSAGE_BYTES).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().starts_with("grpc: received message larger than max ("), "{refused}");
    assert!(refused.message().ends_with(" vs. 2097152)"), "{refused}");
    let refused = put(&channel, "big", limits::REQUEST_BYTES).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::InvalidArgument, "etcdserver: request is too large")
    );
    put(&channel, "big", limits::REQUEST_BYTES - 64).await.unwrap();
}

#[tokio::test]
async fn failures_have_etcds_words() {
    let server = fake::serve().await;
    let channel = channel(server.client).await;
    for (error, code, text) in [
        (Error::NoLeader, Code::Unavailable, "etcdserver: no leader"),
        (Error::NotServing("joining".into()), Code::Unavailable, "etcdserver: no leader"),
        (Error::OutcomeUnknown("x".into()), Code::Unavailable, "etcdserver: request timed out"),
        (Error::TooManyRequests, Code::ResourceExhausted, "etcdserver: too many requests"),
        (Error::Stopped, Code::Unavailable, "etcdserver: server stopped"),
    ] {
        *server.store.failure.lock() = Some(error);
        let status = put(&channel, "k", 1).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, text));
        let status = unary::<_, pb::RangeResponse>(&channel, "/etcdserverpb.KV/Range", all_keys()).await;
        assert_eq!(status.unwrap_err().message(), text);
    }
    let Reply { status, body, .. } = get(server.client, "/health").await;
    assert_eq!(
        (status, body.trim_end()),
        (503, r#"{"health":"false","reason":"RANGE ERROR:etcdserver: server stopped"}"#)
    );
    let Reply { status, body, .. } = get(server.client, "/readyz").await;
    assert_eq!(status, 503);
    assert!(
        body.contains("[-]linearizable_read failed: etcdserver: server stopped\n[+]non_learner ok\n"),
        "{body}"
    );
    assert_eq!(get(server.client, "/readyz/non_learner").await.status, 200);
    assert_eq!(
        get(server.client, "/readyz?exclude=linearizable_read&exclude=serializable_read").await.status,
        200
    );
    server.store.position.lock().leader = None;
    let Reply { body, .. } = get(server.client, "/health").await;
    assert_eq!(body.trim_end(), r#"{"health":"false","reason":"RAFT NO LEADER"}"#);
    let status: pb::StatusResponse =
        unary(&channel, "/etcdserverpb.Maintenance/Status", pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.errors, ["etcdserver: no leader"]);
}

#[tokio::test]
async fn the_admin_port_tells_why_a_member_is_not_ready() {
    let server = fake::serve().await;
    assert_eq!(get(server.admin, "/readyz?verbose").await.body, "[+]leader_known ok\nok\n");
    {
        let mut report = server.probe.report.lock();
        report.ready = false;
        report.clauses[0].holds = false;
        report.clauses[0].detail = "nobody was heard from for 2 s".into();
    }
    let Reply { status, body, .. } = get(server.admin, "/readyz").await;
    assert_eq!(
        (status, body.as_str()),
        (503, "[-]leader_known failed: nobody was heard from for 2 s\nnot ok\n")
    );
    assert_eq!(get(server.admin, "/livez").await.status, 200);
    assert_eq!(get(server.admin, "/readyz/leader_known").await.status, 503);
    assert_eq!(get(server.admin, "/readyz/other").await.status, 404);
    assert_eq!(get(server.admin, "/status").await.body, "{\"ready\":true}\n");
    assert_eq!(get(server.client, "/status").await.status, 404);
    let Reply { status, kind, body } = get(server.admin, "/metrics").await;
    assert_eq!((status, kind.as_str()), (200, "text/plain; version=0.0.4; charset=utf-8"));
    assert!(body.contains("etcd_server_has_leader 1\n") && body.contains("setstone_ready 0\n"), "{body}");
}

#[tokio::test]
async fn health_follows_the_readiness_of_the_member() {
    use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus};
    let server = fake::serve().await;
    let channel = channel(server.client).await;
    let check = |service: &str| HealthCheckRequest { service: service.into() };
    let path = "/grpc.health.v1.Health/Check";
    let answer: HealthCheckResponse = unary(&channel, path, check("")).await.unwrap();
    assert_eq!(answer.status(), ServingStatus::Serving);
    server.probe.serving.send_replace(false);
    let answer: HealthCheckResponse = unary(&channel, path, check("")).await.unwrap();
    assert_eq!(answer.status(), ServingStatus::NotServing);
    let status = unary::<_, HealthCheckResponse>(&channel, path, check("nobody")).await.unwrap_err();
    assert_eq!(status.code(), Code::NotFound);
}

#[tokio::test]
async fn reflection_names_the_services() {
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::{ServerReflectionRequest, server_reflection_response::MessageResponse};

    let server = fake::serve().await;
    let channel = channel(server.client).await;
    let list = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut answers = ServerReflectionClient::new(channel)
        .server_reflection_info(tokio_stream::iter([list]))
        .await
        .unwrap()
        .into_inner();
    let answer = answers.message().await.unwrap().unwrap().message_response.unwrap();
    let MessageResponse::ListServicesResponse(list) = answer else { panic!("{answer:?}") };
    let names: Vec<_> = list.service.iter().map(|service| service.name.as_str()).collect();
    assert!(names.contains(&"etcdserverpb.KV") && names.contains(&"grpc.health.v1.Health"), "{names:?}");
}

#[tokio::test]
async fn what_is_in_flight_finishes_when_the_port_stops_and_nothing_new_begins() {
    let server = fake::serve().await;
    let (busy, watching) = (channel(server.client).await, channel(server.client).await);
    let mut health = tonic_health::pb::health_client::HealthClient::new(watching);
    let mut health =
        health.watch(tonic_health::pb::HealthCheckRequest::default()).await.unwrap().into_inner();
    assert!(health.message().await.unwrap().is_some());

    let taken = server.store.gate.forget_permits(usize::MAX);
    let in_flight = tokio::spawn(async move { put(&busy, "k", 1).await });
    until_started(&server, "KV", "Put", 1).await;
    let idle = TcpStream::connect(server.client).await.unwrap();
    eventually("connected", || server.metrics.client_connections.get() == 3).await;

    server.stop.cancel();
    let status = health.message().await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: server stopped"));
    eventually("only the busy connection is left", || server.metrics.client_connections.get() == 1).await;
    assert!(TcpStream::connect(server.client).await.is_err(), "nobody is accepted");
    assert!(!server.client_task.is_finished());

    server.store.gate.add_permits(taken);
    in_flight.await.unwrap().unwrap();
    server.client_task.await.unwrap();
    assert_eq!(server.metrics.client_connections.get(), 0);
    drop(idle);
}

#[tokio::test]
async fn a_call_on_a_connection_that_is_being_closed_is_answered() {
    let server = fake::serve().await;
    let mut stream = TcpStream::connect(server.client).await.unwrap();
    let taken = server.store.gate.forget_permits(usize::MAX);
    stream.write_all(&unlimited_greeting()).await.unwrap();
    stream.write_all(&call(1, "/etcdserverpb.KV/Range", &all_keys())).await.unwrap();
    until_started(&server, "KV", "Range", 1).await;
    server.stop.cancel();
    skip_to(&mut stream, GOAWAY).await;
    // The client has not seen the GOAWAY frame yet, and sends another call.
    stream.write_all(&call(3, "/etcdserverpb.KV/Range", &all_keys())).await.unwrap();
    until_started(&server, "KV", "Range", 2).await;
    server.store.gate.add_permits(taken);
    let line = "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Range\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 2";
    eventually("both were answered", || server.metrics.encode().contains(line)).await;
    server.client_task.await.unwrap();
}

#[tokio::test]
async fn what_does_not_finish_is_dropped_after_the_deadline() {
    let server = fake::serve_with(Duration::from_millis(50)).await;
    let busy = channel(server.client).await;
    server.store.gate.forget_permits(usize::MAX);
    let in_flight = tokio::spawn(async move { put(&busy, "k", 1).await });
    until_started(&server, "KV", "Put", 1).await;
    server.stop.cancel();
    server.client_task.await.unwrap();
    assert!(in_flight.await.unwrap().is_err());
}

/// Returns the frames of a whole call with JSON.
fn json_call(stream: u32, path: &str, text: &str) -> Vec<u8> {
    [headers_of(stream, path, "application/json"), frame(DATA, END_STREAM, stream, text.as_bytes())].concat()
}

#[tokio::test]
async fn a_client_that_never_reads_takes_bounded_memory_and_harms_nobody() {
    never_reads(|stream| call(stream, "/etcdserverpb.KV/Range", &all_keys())).await;
    let all = r#"{"key":"AA==","range_end":"AA=="}"#;
    never_reads(|stream| json_call(stream, "/v3/kv/range", all)).await;
}

async fn never_reads(range: impl Fn(u32) -> Vec<u8>) {
    let _alone = MEMORY.write().await;
    let server = fake::serve().await;
    let other = channel(server.client).await;
    for key in 0..8 {
        put(&other, &format!("key-{key}"), 128 << 10).await.unwrap();
    }
    let before = resident();
    let mut stream = TcpStream::connect(server.client).await.unwrap();
    stream.write_all(&unlimited_greeting()).await.unwrap();
    let calls = 1_000;
    for number in 0..calls {
        stream.write_all(&range(number * 2 + 1)).await.unwrap();
    }
    let count = || metrics::value(&server.metrics.encode(), &metrics::started("KV", "Range")).unwrap() as u32;
    // Each answer has a megabyte. Allowed are the unread answers, those in the making, and what the kernel
    // buffers. The rest waits.
    let allowed = 2 * (limits::UNREAD_ANSWER_BYTES >> 20) + 16;
    eventually("all requests have arrived", || count() >= calls).await;
    let small = pb::PutRequest { key: b"beside"[..].into(), ..Default::default() };
    stream.write_all(&call(calls * 2 + 1, "/etcdserverpb.KV/Put", &small)).await.unwrap();
    let beside = || pb::RangeRequest { key: b"beside"[..].into(), ..Default::default() };
    within(
        std::time::Duration::from_secs(30),
        "a small write does not wait for the client to read",
        async || {
            let found: pb::RangeResponse = unary(&other, "/etcdserverpb.KV/Range", beside()).await.unwrap();
            (found.count > 0).then_some(())
        },
    )
    .await;
    let grown = resident().saturating_sub(before);
    assert!(grown < (2 * allowed) << 20, "{} MiB for one client", grown >> 20);

    let served: pb::RangeResponse = unary(&other, "/etcdserverpb.KV/Range", all_keys()).await.unwrap();
    assert_eq!(served.count, 9);
    drop(stream);
    eventually("its connection is gone", || server.metrics.client_connections.get() == 1).await;
}

#[tokio::test]
async fn idle_connections_are_cheap_and_are_freed() {
    let _alone = MEMORY.write().await;
    let server = fake::serve().await;
    let count = affordable(1_000);
    let mut clients = Vec::with_capacity(count);
    // The first connections also pay for shared state.
    for _ in 0..20 {
        clients.push(idle(server.client).await);
    }
    let before = resident();
    for _ in 20..count {
        clients.push(idle(server.client).await);
    }
    assert_eq!(server.metrics.client_connections.get(), count as i64);
    let each = resident().saturating_sub(before) / (count - 20);
    println!("{each} bytes for each of {count} idle connections");
    assert!(each <= 40 << 10, "{each} bytes for each of {count} idle connections");
    drop(clients);
    eventually("all are closed", || server.metrics.client_connections.get() == 0).await;
    let freed = resident();
    let mut again = Vec::with_capacity(count);
    for _ in 0..count {
        again.push(idle(server.client).await);
    }
    // New connections reuse the freed memory.
    let grown = resident().saturating_sub(freed.max(before + each * count / 2));
    assert!(grown <= each * count, "{grown} more bytes for as many connections");
}

/// Opens a connection, makes one call, and leaves it idle.
async fn idle(address: SocketAddr) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let mut bytes = unlimited_greeting();
    bytes.extend(call(1, "/etcdserverpb.KV/Range", &all_keys()));
    stream.write_all(&bytes).await.unwrap();
    skip_to(&mut stream, DATA).await;
    skip_to(&mut stream, HEADERS).await;
    stream
}

#[tokio::test]
async fn serializable_reads_need_no_quorum_and_linearizable_ones_wait_for_it() {
    let server = fake::serve().await;
    let channel = channel(server.client).await;
    put(&channel, "k", 1).await.unwrap();
    let taken = server.store.gate.forget_permits(usize::MAX);
    let waiting = {
        let channel = channel.clone();
        tokio::spawn(async move {
            unary::<_, pb::RangeResponse>(&channel, "/etcdserverpb.KV/Range", all_keys()).await
        })
    };
    let members = {
        let channel = channel.clone();
        let request = pb::MemberListRequest { linearizable: true };
        tokio::spawn(async move {
            unary::<_, pb::MemberListResponse>(&channel, "/etcdserverpb.Cluster/MemberList", request).await
        })
    };
    until_started(&server, "Cluster", "MemberList", 1).await;
    let local = pb::RangeRequest { serializable: true, ..all_keys() };
    let answer: pb::RangeResponse = unary(&channel, "/etcdserverpb.KV/Range", local).await.unwrap();
    assert_eq!(answer.count, 1);
    assert!(!waiting.is_finished() && !members.is_finished());
    server.store.gate.add_permits(taken);
    assert_eq!(waiting.await.unwrap().unwrap().count, 1);
    assert_eq!(members.await.unwrap().unwrap().members.len(), 1);
}

#[tokio::test]
async fn connections_are_bounded_and_a_closed_one_makes_room() {
    use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
    use setstone::env::Network;
    use setstone::limits::PerAddress;
    use setstone::metrics::RefusedConnections;
    use setstone::transport::addresses::Addresses;
    use setstone::transport::{AnswerBody, Door, Port, Refusals, serve};

    let listener =
        setstone::env::network::Tcp::default().bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap();
    let address = listener.local_address().unwrap();
    let refused = RefusedConnections::default();
    let addresses = Addresses::new(PerAddress::default(), Counter::default());
    let port = Port {
        name: "test",
        door: Door::new(2, addresses, refused.clone()),
        streams: 16,
        tls: None,
        refusals: Refusals::new("test", &setstone::metrics::Metrics::new()),
        drain: Duration::ZERO,
        open: Gauge::default(),
        accepted: Counter::default(),
    };
    let open = port.open.clone();
    let service = |_| {
        hyper::service::service_fn(async |_| {
            Ok::<_, std::convert::Infallible>(http::Response::new(AnswerBody::Plain("x".into())))
        })
    };
    let stop = tokio_util::sync::CancellationToken::new();
    let task = tokio::spawn(serve(listener, port, stop.clone(), service));
    let first = TcpStream::connect(address).await.unwrap();
    let second = TcpStream::connect(address).await.unwrap();
    eventually("two are open", || open.get() == 2).await;
    let mut third = TcpStream::connect(address).await.unwrap();
    assert!(matches!(third.read(&mut [0]).await, Ok(0) | Err(_)), "closed at once");
    assert_eq!((open.get(), refused.full.get()), (2, 1));
    drop(first);
    eventually("one has left", || open.get() == 1).await;
    assert_eq!(get(address, "/").await, Reply { status: 200, kind: String::new(), body: "x".into() });
    stop.cancel();
    task.await.unwrap();
    drop(second);
    assert_eq!(open.get(), 0);
}
