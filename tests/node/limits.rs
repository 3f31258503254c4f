//! Excessive requests and connections, sent to a whole node.

use std::time::Duration;

use harness::frames::{SETTINGS, call, greeting, read_frame, unlimited_greeting};
use harness::waiting::within;
use harness::{Member, metrics, web};
use setstone::Config;
use setstone::client::{Kv, Options, Remote, Watched};
use setstone::config::RequestLimits;
use setstone_proto::etcdserverpb as pb;
use setstone_proto::etcdserverpb::kv_client::KvClient;
use setstone_types::limits;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::Code;

use crate::process;
use crate::support::{ClientPort as _, channel, started};

#[tokio::test]
async fn large_values_pass_if_the_member_accepts_them() {
    let most = 8 << 20;
    let requests = RequestLimits { request_bytes: most, ..RequestLimits::default() };
    let node = started(Config { requests, ..Config::in_memory("large") }).await;
    let at = node.addresses().client;
    let remote = Remote::new(&at.to_string(), &Options::default()).unwrap();
    let mut watcher = remote.watch("k");
    assert!(matches!(watcher.next().await, Some(Ok(Watched::Began(_)))));
    let value = vec![b'v'; most - 64];
    remote.put("k", value.clone()).await.unwrap();
    assert_eq!(remote.get("k").await.unwrap().unwrap().value, value);
    let Some(Ok(Watched::Events(events))) = watcher.next().await else { panic!("no event") };
    assert_eq!(events[0].kv.value, value);
    assert!(remote.put("k", vec![0; most]).await.unwrap_err().to_string().contains("request is too large"));
    assert!(node.client().put("k", vec![0; most + 1]).await.is_err());
    node.client().put("k", value.clone()).await.unwrap();

    let json = format!("{{\"key\":\"aw==\",\"value\":\"{}\"}}", "dmRz".repeat((most - 64) / 3));
    let answer = web::ask(at, "POST /v3/kv/put", &json).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    node.shutdown().await;
}

#[tokio::test]
async fn requests_that_are_too_much_are_refused() {
    let node = started(Config::in_memory("alone")).await;
    let mut client = KvClient::new(channel(node.addresses().client).await);
    let put = |bytes: usize| pb::PutRequest {
        key: "k".into(),
        value: vec![b'v'; bytes].into(),
        ..Default::default()
    };
    let text = |status: tonic::Status| (status.code(), status.message().to_owned());

    let (code, message) = text(client.put(put(limits::RECEIVED_MESSAGE_BYTES)).await.unwrap_err());
    assert_eq!(code, Code::ResourceExhausted);
    assert!(message.contains("larger than max"), "{message}");
    let refused = text(client.put(put(limits::REQUEST_BYTES)).await.unwrap_err());
    assert_eq!(refused, (Code::InvalidArgument, "etcdserver: request is too large".into()));
    client.put(put(limits::REQUEST_BYTES - 64)).await.unwrap();

    let op = pb::RequestOp {
        request: Some(pb::request_op::Request::RequestRange(pb::RangeRequest {
            key: "k".into(),
            ..Default::default()
        })),
    };
    let txn = |count| pb::TxnRequest { success: vec![op.clone(); count], ..Default::default() };
    let refused = text(client.txn(txn(limits::TXN_OPERATIONS + 1)).await.unwrap_err());
    assert_eq!(refused, (Code::InvalidArgument, "etcdserver: too many operations in txn request".into()));
    let small = pb::TxnRequest { success: vec![op.clone(); 2], ..Default::default() };
    client.txn(small).await.unwrap();

    let asking = client.clone();
    let range = async |range: pb::RangeRequest| {
        let status = asking.clone().range(range).await.unwrap_err();
        format!("{:?} {}", status.code(), status.message())
    };
    let key = || pb::RangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(range(pb::RangeRequest::default()).await, "InvalidArgument etcdserver: key is not provided");
    assert_eq!(
        range(pb::RangeRequest { sort_order: 9, ..key() }).await,
        "InvalidArgument etcdserver: invalid sort option"
    );
    assert_eq!(
        range(pb::RangeRequest { revision: 1 << 40, ..key() }).await,
        "OutOfRange etcdserver: mvcc: required revision is a future revision"
    );
    let inverted = pb::RangeRequest { range_end: "a".into(), ..key() };
    assert_eq!(client.range(inverted).await.unwrap().into_inner().count, 0, "empty, not an error");
    node.shutdown().await;
}

/// Opens an HTTP/2 connection that is idle after the greeting.
async fn idle(process: &Member) -> TcpStream {
    let mut stream = TcpStream::connect(process.client).await.unwrap();
    stream.write_all(&greeting()).await.unwrap();
    assert_eq!(read_frame(&mut stream).await.0, SETTINGS);
    stream
}

/// Raises this process's limit of open files to the maximum, and returns it.
fn raise_open_files() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    // Processes that start from now on inherit the limit.
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
    limit.maximum.map_or(usize::MAX, |most| most as usize)
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_idle_connections_are_cheap_and_are_freed() {
    let count = raise_open_files().saturating_sub(500).min(10_000);
    if count < 10_000 {
        println!("the limit of open files allows {count} connections only");
    }
    let directory = tempfile::tempdir().unwrap();
    let mut process = process::start(directory.path(), &[]).await;
    let mut clients = Vec::with_capacity(count);
    // The first connections also pay for shared state.
    for _ in 0..50 {
        clients.push(idle(&process).await);
    }
    let before = process.resident();
    while clients.len() < count {
        clients.push(idle(&process).await);
    }
    assert_eq!(process.metric("setstone_client_connections") as usize, count);
    let grown = process.resident().saturating_sub(before);
    let each = grown / (count - 50);
    println!("{each} bytes for each of {count} idle connections");
    assert!(each <= 40 << 10, "{each} bytes for each of {count} idle connections");
    assert_eq!(Kv::put(&process.remote(), "k", "v").await.unwrap(), 2, "others are served");
    drop(clients);
    process.until("all are closed", |process| process.metric("setstone_client_connections") < 2.0).await;
    // New connections reuse the freed memory.
    let freed = process.resident();
    let mut again = Vec::with_capacity(count);
    while again.len() < count {
        again.push(idle(&process).await);
    }
    let more = process.resident().saturating_sub(freed);
    assert!(more <= grown + (8 << 20), "{more} more bytes for as many connections as took {grown}");
    drop(again);
    assert_eq!(process.terminate().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_go_is_not_waited_for_until_the_grace_period_is_over() {
    let directory = tempfile::tempdir().unwrap();
    let process = process::start(directory.path(), &[]).await;
    let client = idle(&process).await;
    let began = Instant::now();
    assert_eq!(process.terminate().await, 0);
    assert!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
    drop(client);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_low_soft_limit_of_open_files_limits_nobody() {
    let directory = tempfile::tempdir().unwrap();
    let low = ["sh", "-c", "ulimit -Sn 64 && exec \"$@\"", "sh"].map(str::to_owned);
    let process = process::start_under(&low, directory.path(), &[]).await;
    let mut clients = Vec::new();
    for _ in 0..200 {
        clients.push(idle(&process).await);
    }
    assert_eq!(Kv::put(&process.remote(), "k", "v").await.unwrap(), 2);
    drop(clients);
    assert_eq!(process.terminate().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_without_manners_do_not_harm_the_process() {
    let directory = tempfile::tempdir().unwrap();
    let mut process = process::start(directory.path(), &[]).await;
    let store = process.remote();
    for number in 0..8 {
        Kv::put(&store, format!("k{number}"), vec![b'v'; 128 << 10]).await.unwrap();
    }
    let before = process.resident();

    // The client requests a megabyte again and again, allows the server to send it, and never reads.
    let mut deaf = TcpStream::connect(process.client).await.unwrap();
    deaf.write_all(&unlimited_greeting()).await.unwrap();
    let all = pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    for number in 0..1_000 {
        deaf.write_all(&call(number * 2 + 1, "/etcdserverpb.KV/Range", &all)).await.unwrap();
    }
    // Twenty partial frames, and an HTTP/1 request that claims to be gRPC.
    let mut halves = Vec::new();
    for _ in 0..20 {
        let mut half = idle(&process).await;
        half.write_all(&call(1, "/etcdserverpb.KV/Range", &all)[..40]).await.unwrap();
        halves.push(half);
    }
    let grpc =
        web::request("POST /etcdserverpb.KV/Range", &[("content-type", "application/grpc")], "\0\0\0\0\0");
    assert_eq!(web::try_ask(process.client, grpc).await.unwrap().status, 404);

    let ranges = metrics::started("KV", "Range");
    process.until("all requests have arrived", |process| process.metric(&ranges) >= 1_000.0).await;
    // A small write on the same connection does not wait for the client to read.
    let small = pb::PutRequest { key: b"beside"[..].into(), ..Default::default() };
    deaf.write_all(&call(2_001, "/etcdserverpb.KV/Put", &small)).await.unwrap();
    within(std::time::Duration::from_secs(30), "the write", async || {
        Kv::get(&store, "beside").await.unwrap()
    })
    .await;
    assert!(process.metric("setstone_refused_requests_total{reason=\"unread\"}") < 1.0);
    let allowed = 2 * limits::UNREAD_ANSWER_BYTES + (16 << 20);
    let grown = process.resident().saturating_sub(before);
    assert!(grown < 2 * allowed, "{} MiB for one client", grown >> 20);
    assert_eq!(store.get_prefix("k").await.unwrap().len(), 8, "others are served");
    drop((deaf, halves));
    process.until("all are closed", |process| process.metric("setstone_client_connections") < 2.0).await;
    assert_eq!(process.terminate().await, 0);
}
