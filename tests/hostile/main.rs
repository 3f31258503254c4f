//! Abuse of a port by clients: garbage, too many requests, and answers that are
//! never read. Each must be refused or bounded, while other clients are served.
//! Silence and partial messages take time, so `src/stories/ports.rs` has them.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::disallowed_methods)]

mod descriptors;
mod messages;
mod strangers;
#[path = "../support/mod.rs"]
mod support;

use std::net::SocketAddr;

use harness::frames::{
    DATA, END_STREAM, HEADERS, PREFACE, call, frame, headers_of, skip_to, unlimited_greeting,
};
use harness::waiting::{eventually, within};
use harness::web::{self, Reply, get};
use harness::{metrics, usage};
use prost::Message;
use setstone::{Config, Node};
use setstone_proto::etcdserverpb as pb;
use setstone_types::limits;
use support::{channel, started};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::RwLock;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_prost::ProstCodec;

/// Tests that measure the memory of this process hold the lock exclusively. The others share it.
static MEMORY: RwLock<()> = RwLock::const_new(());

/// Starts a single member in memory, and returns it with the address of its client port.
async fn serve() -> (Node, SocketAddr) {
    let node = started(Config::in_memory("hostile")).await;
    let address = node.addresses().client;
    (node, address)
}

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
    let _shared = MEMORY.read().await;
    let (node, address) = serve().await;
    assert_eq!(get(address, "/health").await.status, 200);
    let grpc =
        web::request("POST /etcdserverpb.KV/Range", &[("content-type", "application/grpc")], "\0\0\0\0\0");
    let Reply { status, body, .. } = web::try_ask(address, grpc).await.unwrap();
    assert_eq!((status, body.trim_end()), (404, "404 page not found"));
    node.shutdown().await;
}

#[tokio::test]
async fn garbage_is_closed_at_once() {
    let _shared = MEMORY.read().await;
    let (node, address) = serve().await;
    for garbage in [
        &b"\x16\x03\x01\x02\x00 hello, TLS?\r\n\r\n"[..],
        b"\0\0\0\0\0\0\0\0\0\0\0\0\r\n\r\n",
        b"PRI * HTTP/3.0\r\n\r\n",
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
    }
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&[PREFACE, &[255; 64]].concat()).await.unwrap();
    let mut rest = Vec::new();
    let _ = stream.read_to_end(&mut rest).await;
    eventually("all closed", || node.metrics().client_connections.get() == 0).await;
    node.shutdown().await;
}

#[tokio::test]
async fn requests_that_are_too_large_are_refused_and_the_largest_is_not() {
    let _shared = MEMORY.read().await;
    let (node, address) = serve().await;
    let channel = channel(address).await;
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
    node.shutdown().await;
}

#[tokio::test]
async fn reflection_names_the_services() {
    use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
    use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
    use tonic_reflection::pb::v1::{ServerReflectionRequest, server_reflection_response::MessageResponse};

    let _shared = MEMORY.read().await;
    let (node, address) = serve().await;
    let channel = channel(address).await;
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
    node.shutdown().await;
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
    let (node, address) = serve().await;
    let other = channel(address).await;
    for key in 0..8 {
        put(&other, &format!("key-{key}"), 128 << 10).await.unwrap();
    }
    let before = resident();
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&unlimited_greeting()).await.unwrap();
    let calls = 1_000;
    for number in 0..calls {
        stream.write_all(&range(number * 2 + 1)).await.unwrap();
    }
    let count = || metrics::value(&node.metrics().encode(), &metrics::started("KV", "Range")).unwrap() as u32;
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
    eventually("its connection is gone", || node.metrics().client_connections.get() == 1).await;
    node.shutdown().await;
}

#[tokio::test]
async fn idle_connections_are_cheap_and_are_freed() {
    let _alone = MEMORY.write().await;
    let (node, address) = serve().await;
    let count = affordable(1_000);
    let mut clients = Vec::with_capacity(count);
    // The first connections also pay for shared state.
    for _ in 0..20 {
        clients.push(idle(address).await);
    }
    let before = resident();
    for _ in 20..count {
        clients.push(idle(address).await);
    }
    assert_eq!(node.metrics().client_connections.get(), count as i64);
    let each = resident().saturating_sub(before) / (count - 20);
    println!("{each} bytes for each of {count} idle connections");
    assert!(each <= 40 << 10, "{each} bytes for each of {count} idle connections");
    drop(clients);
    eventually("all are closed", || node.metrics().client_connections.get() == 0).await;
    let freed = resident();
    let mut again = Vec::with_capacity(count);
    for _ in 0..count {
        again.push(idle(address).await);
    }
    // New connections reuse the freed memory.
    let grown = resident().saturating_sub(freed.max(before + each * count / 2));
    assert!(grown <= each * count, "{grown} more bytes for as many connections");
    node.shutdown().await;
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
