//! Clients that ask for much. They get all of it, within the memory budget, and other clients are served beside them.

use base64::Engine as _;
use futures::future::try_join_all;
use futures::stream;
use harness::frames::{DATA, GOAWAY, call, frame, greeting, read_frame};
use harness::waiting::{DEADLINE, eventually, until};
use harness::{metrics, web};
use setstone::client::{Kv, Options, Remote};
use setstone::{Config, Node};
use setstone_proto::etcdserverpb::auth_client::AuthClient;
use setstone_proto::etcdserverpb::kv_client::KvClient;
use setstone_proto::etcdserverpb::watch_client::WatchClient;
use setstone_proto::etcdserverpb::{self as pb, request_op, response_op, watch_request};
use setstone_proto::mvccpb::KeyValue;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::Streaming;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::transport::Channel;

use crate::process::{self, refused};

const MIB: usize = 1 << 20;
/// Size of a value of [`fill`].
const VALUE: usize = 32 << 10;

async fn member(budget: usize) -> Node {
    let node =
        Node::builder().config(Config::in_memory("heavy")).memory_budget(budget).start().await.unwrap();
    node.ready(Instant::now() + DEADLINE).await.unwrap();
    node
}

/// Connects with small windows, so that the client takes little that it was not asked for.
async fn channel(node: &Node) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", node.addresses().client)).unwrap();
    endpoint.initial_stream_window_size(1 << 16).connect().await.unwrap()
}

async fn kv(node: &Node) -> KvClient<Channel> {
    KvClient::new(channel(node).await).max_decoding_message_size(usize::MAX)
}

fn key(number: usize) -> String {
    format!("k{number:05}")
}

/// Returns a value that gzip cannot shorten.
fn value(number: usize) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
    let words = std::iter::successors(Some(number as u64), next).skip(1);
    words.flat_map(|word| ((word >> 32) as u32).to_le_bytes()).take(VALUE).collect()
}

/// Writes this many keys, from the last to the first. Returns the revision.
async fn fill(node: &Node, keys: usize) -> i64 {
    for number in (0..keys).rev() {
        Kv::put(&node.client(), key(number), value(number)).await.unwrap();
    }
    kv(node).await.range(keys_below(1)).await.unwrap().into_inner().header.unwrap().revision
}

fn keys_below(end: usize) -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: key(end).into(), ..Default::default() }
}

#[track_caller]
fn assert_filled<'a>(pairs: impl IntoIterator<Item = &'a KeyValue>, keys: usize) {
    let is_right =
        |(number, pair): (usize, &KeyValue)| pair.key == key(number) && pair.value == value(number);
    let right: Vec<bool> = pairs.into_iter().enumerate().map(is_right).collect();
    assert_eq!((right.len(), right.iter().position(|is_right| !is_right)), (keys, None));
}

async fn scraped(node: &Node, series: &str) -> usize {
    metrics::value(&web::get(node.addresses().client, "/metrics").await.body, series).unwrap() as usize
}

async fn used_bytes(node: &Node) -> usize {
    scraped(node, "setstone_memory_budget_used_bytes").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_any_size_arrives_whole_in_every_form() {
    let node = member(16 * MIB).await;
    fill(&node, 640).await;
    let plain = kv(&node).await;
    // Encoded at once; kept in memory; larger than the budget.
    for keys in [8, 100, 640] {
        for mut client in [plain.clone(), plain.clone().send_compressed(Gzip).accept_compressed(Gzip)] {
            let list = client.range(keys_below(keys)).await.unwrap().into_inner();
            assert_filled(&list.kvs, keys);
            assert_eq!((list.count, list.more), (keys as i64, false));
        }
        let base64 = base64::engine::general_purpose::STANDARD;
        let request = format!(r#"{{"key":"aw==","range_end":"{}"}}"#, base64.encode(key(keys)));
        let list = web::ask(node.addresses().client, "POST /v3/kv/range", &request).await.json();
        assert_eq!((list["kvs"].as_array().unwrap().len(), &list["count"]), (keys, &keys.to_string().into()));
        assert!(list["kvs"][keys - 1]["value"] == base64.encode(value(keys - 1)));
    }
    let newest_first = pb::RangeRequest { sort_order: 2, sort_target: 3, limit: 600, ..keys_below(640) };
    let list = plain.clone().range(newest_first).await.unwrap().into_inner();
    assert_filled(&list.kvs, 600);
    assert_eq!((list.count, list.more), (640, true));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_range_in_a_transaction_sees_the_state_at_its_place() {
    let node = member(16 * MIB).await;
    fill(&node, 200).await;
    let op = |request| pb::RequestOp { request: Some(request) };
    let range = || op(request_op::Request::RequestRange(keys_below(999)));
    let put = pb::PutRequest {
        key: key(200).into(),
        value: value(200).into(),
        prev_kv: true,
        ..Default::default()
    };
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: key(150).into(), prev_kv: true };
    let nested = pb::TxnRequest {
        success: vec![range(), op(request_op::Request::RequestDeleteRange(delete))],
        ..Default::default()
    };
    let success = vec![
        range(),
        op(request_op::Request::RequestPut(put)),
        op(request_op::Request::RequestTxn(nested)),
        range(),
    ];
    let txn =
        kv(&node).await.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap().into_inner();

    fn pairs(txn: pb::TxnResponse) -> Vec<Vec<KeyValue>> {
        let of = |op: pb::ResponseOp| match op.response.unwrap() {
            response_op::Response::ResponseRange(range) => vec![range.kvs],
            response_op::Response::ResponsePut(put) => vec![put.prev_kv.into_iter().collect()],
            response_op::Response::ResponseDeleteRange(delete) => vec![delete.prev_kvs],
            response_op::Response::ResponseTxn(txn) => pairs(txn),
        };
        txn.responses.into_iter().flat_map(of).collect()
    }
    let [before, replaced, between, deleted, after] = &pairs(txn)[..] else { panic!("not five operations") };
    assert_filled(before, 200);
    assert_filled(replaced, 0);
    assert_filled(between, 201);
    assert_filled(deleted, 150);
    assert_filled(deleted.iter().chain(after), 201);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_that_are_not_read_stay_within_the_budget_and_hold_up_no_other_client() {
    let node = member(16 * MIB).await;
    let revision = fill(&node, 640).await;
    let mut deaf = Vec::new();
    for _ in 0..8 {
        let mut stream = TcpStream::connect(node.addresses().client).await.unwrap();
        let calls = (0..20).map(|number| call(2 * number + 1, "/etcdserverpb.KV/Range", &keys_below(640)));
        stream.write_all(&[&greeting()[..], &calls.collect::<Vec<_>>().concat()].concat()).await.unwrap();
        deaf.push(stream);
    }
    until("the lists have their memory", async || (used_bytes(&node).await > 10 * MIB).then_some(())).await;
    let mut modest = kv(&node).await;
    modest.put(pb::PutRequest { key: "modest".into(), ..Default::default() }).await.unwrap();
    assert_filled(&modest.range(keys_below(3)).await.unwrap().into_inner().kvs, 3);
    // The views are at this revision, so they need none of the records that this removes.
    modest.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    assert!(used_bytes(&node).await <= 18 * MIB);
    drop(deaf);
    until("all memory is returned", async || (used_bytes(&node).await < MIB / 8).then_some(())).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_is_being_sent_outlives_the_compaction_of_its_revision() {
    let node = member(16 * MIB).await;
    fill(&node, 640).await;
    let request = stream::iter([keys_below(640)]);
    let mut client = tonic::client::Grpc::new(channel(&node).await).max_decoding_message_size(usize::MAX);
    client.ready().await.unwrap();
    let (path, codec) = ("/etcdserverpb.KV/Range".parse().unwrap(), tonic_prost::ProstCodec::default());
    // Returns with the headers. The list is larger than the budget, so the member has yet to read most of it.
    let mut list: Streaming<pb::RangeResponse> =
        client.streaming(tonic::Request::new(request), path, codec).await.unwrap().into_inner();
    node.client().delete_prefix("k").await.unwrap();
    let revision = Kv::put(&node.client(), "later", "").await.unwrap();
    let mut other = kv(&node).await;
    let mut compaction = std::pin::pin!(other.compact(pb::CompactionRequest { revision, physical: true }));
    // Each of these writes gives the compaction a turn.
    let writes = async {
        for _ in 0..50 {
            Kv::put(&node.client(), "later", "").await.unwrap();
        }
    };
    tokio::select! {
        ended = &mut compaction => panic!("the records of the list were removed: {ended:?}"),
        () = writes => {}
    }
    assert_filled(&list.message().await.unwrap().unwrap().kvs, 640);
    compaction.await.unwrap();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_writes_waits_and_none_fails() {
    let node = member(1 << 30).await;
    let heavy = kv(&node).await;
    let value = bytes::Bytes::from(harness::noise(64 << 10));
    let put = |number| {
        let (mut heavy, value) = (heavy.clone(), value.clone());
        async move { heavy.put(pb::PutRequest { key: key(number).into(), value, ..Default::default() }).await }
    };
    assert_eq!(try_join_all((0..1_500).map(put)).await.unwrap().len(), 1_500);
    node.shutdown().await;
}

fn create(create: pb::WatchCreateRequest) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) }
}

/// Opens a stream with one watcher of all keys of [`fill`].
async fn watch(channel: &Channel, options: pb::WatchCreateRequest) -> Streaming<pb::WatchResponse> {
    let request = create(pb::WatchCreateRequest { key: "k".into(), range_end: "l".into(), ..options });
    let mut client = WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let mut responses = client.watch(stream::iter([request])).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

async fn events(
    responses: &mut Streaming<pb::WatchResponse>,
    count: usize,
) -> Vec<setstone_proto::mvccpb::Event> {
    let mut events = Vec::new();
    while events.len() < count {
        let response = responses.message().await.unwrap().unwrap();
        assert!(!response.canceled, "{response:?}");
        events.extend(response.events);
    }
    events
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_that_pauses_outlives_a_compaction() {
    let node = member(1 << 30).await;
    let mut responses = watch(&channel(&node).await, Default::default()).await;
    let revision = fill(&node, 400).await;
    kv(&node).await.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
    assert_filled(events(&mut responses, 400).await.iter().rev().filter_map(|event| event.kv.as_ref()), 400);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_values_of_a_delete_arrive_although_they_exceed_the_budget() {
    let node = member(16 * MIB).await;
    let start_revision = fill(&node, 640).await + 1;
    let options = |fragment, start_revision| pb::WatchCreateRequest {
        prev_kv: true,
        fragment,
        start_revision,
        ..Default::default()
    };
    let live = watch(&channel(&node).await, options(false, 0)).await;
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    kv(&node).await.delete_range(delete).await.unwrap();
    let resumed = watch(&channel(&node).await, options(true, start_revision)).await;
    for mut responses in [live, resumed] {
        assert!(used_bytes(&node).await <= 16 * MIB);
        assert_filled(
            events(&mut responses, 640).await.iter().filter_map(|event| event.prev_kv.as_ref()),
            640,
        );
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_streams_and_watchers_leave_room_for_other_calls() {
    let node = member(1 << 30).await;
    let shared = channel(&node).await;
    let mut streams = Vec::new();
    for _ in 0..4_200 {
        streams.push(watch(&shared, Default::default()).await);
    }
    let requests = (0..66_000)
        .map(|number| create(pb::WatchCreateRequest { key: key(number).into(), ..Default::default() }));
    let mut responses =
        WatchClient::new(shared.clone()).watch(stream::iter(requests)).await.unwrap().into_inner();
    for _ in 0..66_000 {
        assert!(!responses.message().await.unwrap().unwrap().canceled);
    }
    KvClient::new(shared).range(keys_below(1)).await.unwrap();
    drop((streams, responses));
    eventually("the watchers have ended", || node.metrics().watchers.get() == 0).await;
    node.shutdown().await;
}

/// Watches the keys of [`fill`] from the start, until this many events have arrived.
async fn resume_as_json(node: &Node, keys: usize) {
    let body = r#"{"create_request":{"key":"aw==","range_end":"bA==","start_revision":1}}"#;
    let mut request = web::request("POST /v3/watch", &[], body);
    // This version has no chunks, so the answer is one endless body.
    *request.version_mut() = http::Version::HTTP_10;
    let (mut answer, mut events) =
        (web::send(node.addresses().client, web::Version::Http1, request).await, 0);
    while events < keys {
        let line = answer.line().await.unwrap();
        assert!(!line.starts_with(r#"{"error""#), "{line}");
        events += line.matches(r#""kv":"#).count();
    }
}

/// Asserts that a new client gets the keys of [`fill`] as a list, in parts, and from the history.
async fn assert_reads_are_served(node: &Node, keys: usize) {
    let reads = async {
        let mut client = kv(node).await;
        assert_filled(&client.range(keys_below(keys)).await.unwrap().into_inner().kvs, keys);
        let (mut parts, mut pairs) =
            (client.range_stream(keys_below(keys)).await.unwrap().into_inner(), vec![]);
        while let Some(part) = parts.message().await.unwrap() {
            pairs.extend(part.range_response.unwrap().kvs);
        }
        assert_filled(&pairs, keys);
        let from_start = pb::WatchCreateRequest { start_revision: 1, ..Default::default() };
        let events = events(&mut watch(&channel(node).await, from_start).await, keys).await;
        assert_filled(events.iter().rev().filter_map(|event| event.kv.as_ref()), keys);
        resume_as_json(node, keys).await;
    };
    tokio::time::timeout(DEADLINE, reads).await.expect("the reads are starved");
}

/// Asks for 600 watchers of a long key. Returns their stream, and for each why it was refused.
async fn idle_watchers(channel: Channel, token: Option<&str>) -> (Streaming<pb::WatchResponse>, Vec<String>) {
    let one = create(pb::WatchCreateRequest { key: vec![b'i'; 16 << 10].into(), ..Default::default() });
    let mut request = tonic::Request::new(stream::iter(vec![one; 600]));
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().unwrap());
    }
    let mut responses = WatchClient::new(channel).watch(request).await.unwrap().into_inner();
    let mut reasons = Vec::new();
    for _ in 0..600 {
        reasons.push(responses.message().await.unwrap().unwrap().cancel_reason);
    }
    (responses, reasons)
}

/// Returns a new connection on which a user has logged in, and the token.
async fn log_in(node: &Node, name: &str) -> (Channel, String) {
    let channel = channel(node).await;
    let login = pb::AuthenticateRequest { name: name.into(), password: "pw".into() };
    let token = AuthClient::new(channel.clone()).authenticate(login).await.unwrap().into_inner().token;
    (channel, token)
}

#[tokio::test(flavor = "multi_thread")]
async fn more_connections_of_one_user_take_no_more_from_another() {
    let mut left = Vec::new();
    for connections in [1, 8] {
        let node = member(16 * MIB).await;
        let store = Remote::new(&node.addresses().client.to_string(), &Options::default()).unwrap();
        for name in ["root", "flood"] {
            store.user_add(name, Some("pw")).await.unwrap();
            store.user_grant_role(name, "root").await.unwrap();
        }
        store.auth_enable().await.unwrap();
        let (modest, own) = log_in(&node, "root").await;
        let (_, token) = log_in(&node, "flood").await;
        let mut flood = Vec::new();
        for _ in 0..connections {
            flood.push(idle_watchers(channel(&node).await, Some(&token)).await);
        }
        let (_, reasons) = idle_watchers(modest, Some(&own)).await;
        left.push(reasons.iter().filter(|reason| reason.is_empty()).count());
        drop(flood);
        node.shutdown().await;
    }
    // Each connection has a small minimum. If it had a share of its own, each would halve the rest.
    assert!(left[0] > 50 && left[1] > left[0] * 2 / 3, "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_watchers_are_refused_at_half_of_the_budget() {
    let node = member(16 * MIB).await;
    fill(&node, 64).await;
    let mut idle = Vec::new();
    for _ in 0..12 {
        let (responses, reasons) = idle_watchers(channel(&node).await, None).await;
        assert_eq!((&*reasons[0], &*reasons[599]), ("", "etcdserver: too many requests"));
        idle.push(responses);
    }
    assert!(used_bytes(&node).await < 9 * MIB);
    let refused = scraped(&node, "setstone_refused_requests_total{reason=\"busy\"}").await;
    assert_eq!(refused as i64, 12 * 600 - node.metrics().watchers.get());
    assert_reads_are_served(&node, 64).await;
    kv(&node)
        .await
        .put(pb::PutRequest { key: "large".into(), value: vec![7; MIB].into(), ..Default::default() })
        .await
        .unwrap();
    drop(idle);
    node.shutdown().await;
}

/// Sends the frames of `open` on each of `streams` streams of 8 connections, and reads nothing. Reads must be served
/// after these clients have taken all memory that reads may have.
async fn assert_cannot_starve_reads(streams: u32, open: impl Fn(u32) -> Vec<u8>) {
    let node = member(16 * MIB).await;
    fill(&node, 200).await;
    let frames: Vec<u8> = (0..streams).flat_map(|number| open(2 * number + 1)).collect();
    let mut deaf = Vec::new();
    for _ in 0..8 {
        let mut stream = TcpStream::connect(node.addresses().client).await.unwrap();
        stream.write_all(&[&greeting()[..], &frames].concat()).await.unwrap();
        deaf.push(stream);
    }
    let is_full = async || (used_bytes(&node).await >= 12 * MIB).then_some(());
    until("the memory of reads is taken", is_full).await;
    assert_reads_are_served(&node, 200).await;
    drop(deaf);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_lists_starve_no_read() {
    assert_cannot_starve_reads(20, |stream| call(stream, "/etcdserverpb.KV/Range", &keys_below(200))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_answers_starve_no_read() {
    let get = pb::RangeRequest { key: key(0).into(), ..Default::default() };
    assert_cannot_starve_reads(100, |stream| call(stream, "/etcdserverpb.KV/Range", &get)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_streams_starve_no_read() {
    let idle = create(pb::WatchCreateRequest { key: "idle".into(), ..Default::default() });
    assert_cannot_starve_reads(600, |stream| call(stream, "/etcdserverpb.Watch/Watch", &idle)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_are_cancelled_together_leave_their_connection_open() {
    const RST_STREAM: u8 = 3;
    let node = member(1 << 30).await;
    let range = |stream| call(stream, "/etcdserverpb.KV/Range", &keys_below(1));
    let cancelled =
        |number: u32| [range(2 * number + 1), frame(RST_STREAM, 0, 2 * number + 1, &[0, 0, 0, 8])].concat();
    let cancelled = (0..3_000).map(cancelled).collect::<Vec<_>>().concat();
    let mut stream = TcpStream::connect(node.addresses().client).await.unwrap();
    stream.write_all(&[&greeting()[..], &cancelled, &range(6_001)].concat()).await.unwrap();
    loop {
        let (kind, number, payload) = read_frame(&mut stream).await;
        assert_ne!(kind, GOAWAY, "{}", String::from_utf8_lossy(&payload));
        if (kind, number) == (DATA, 6_001) {
            break;
        }
    }
    drop(stream);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_sets_the_budget() {
    let directory = tempfile::tempdir().unwrap();
    let (_, said) = refused(directory.path(), &["--memory-budget", "512"]).await;
    assert!(said.contains("use at least 16MiB"), "{said}");
    let process = process::start(directory.path(), &["--memory-budget", "32MiB", "--serve-when-slow"]).await;
    assert_eq!(process.metric("setstone_memory_budget_bytes") as usize, 32 * MIB);
    assert_eq!(process.terminate().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_connects_later_finds_room_for_its_watchers() {
    let node = member(16 * MIB).await;
    let store = Remote::new(&node.addresses().client.to_string(), &Options::default()).unwrap();
    for name in ["root", "flood", "late"] {
        store.user_add(name, Some("pw")).await.unwrap();
        store.user_grant_role(name, "root").await.unwrap();
    }
    store.auth_enable().await.unwrap();
    let (proxy, token) = log_in(&node, "flood").await;
    let mut flood = vec![idle_watchers(proxy.clone(), Some(&token)).await];
    for _ in 0..3 {
        flood.push(idle_watchers(channel(&node).await, Some(&token)).await);
    }
    let (_, reasons) = idle_watchers(proxy, Some(&log_in(&node, "late").await.1)).await;
    assert_eq!(reasons[100], "");
    drop(flood);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_that_are_not_read_stop_no_other_one_on_their_connection() {
    let node = member(64 * MIB).await;
    fill(&node, 350).await;
    let proxy = channel(&node).await;
    let (mut grpc, mut unread) = (tonic::client::Grpc::new(proxy.clone()), Vec::new());
    for _ in 0..8 {
        grpc.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<_, pb::RangeResponse>::default();
        let (request, path) =
            (tonic::Request::new(keys_below(350)), "/etcdserverpb.KV/Range".parse().unwrap());
        unread.push(grpc.server_streaming(request, path, codec).await.unwrap());
    }
    let list = KvClient::new(proxy).max_decoding_message_size(usize::MAX).range(keys_below(350)).await;
    assert_filled(&list.unwrap().into_inner().kvs, 350);
    drop(unread);
    node.shutdown().await;
}
