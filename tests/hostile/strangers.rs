//! Limits for one client address at a whole member: what it may do, what it is told beyond that, and the
//! metrics that count it.

use std::time::Duration;

use harness::frames::{SETTINGS, headers, skip_to, unlimited_greeting};
use harness::ports::connect_from;
use harness::web::{Connection, Reply, get, request};
use setstone::client::Kv;
use setstone::config::PerAddress;
use setstone::{Config, Node};
use setstone_proto::etcdserverpb as pb;
use setstone_types::limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tonic::Code;

use super::{MEMORY, all_keys, channel, eventually, put, serve, unary};
use crate::support::cluster::Members;
use crate::support::started;

const START: Duration = Duration::from_secs(30);

/// Starts a single member with an admin port.
async fn member(per_address: PerAddress) -> Node {
    let config = Config {
        per_address,
        listen_admin: Some(([127, 0, 0, 1], 0).into()),
        ..Config::in_memory("strangers")
    };
    started(config).await
}

fn counted(node: &Node, line: &str) -> u64 {
    crate::support::metric(node, line) as u64
}

fn refused(node: &Node, reason: &str) -> u64 {
    counted(node, &format!("setstone_refused_requests_total{{reason=\"{reason}\"}}"))
}

/// Returns whether the server closes the connection, which it does at once or never.
async fn is_closed(stream: &mut TcpStream) -> bool {
    let closed = tokio::time::timeout(Duration::from_millis(200), stream.read(&mut [0])).await;
    matches!(closed, Ok(Ok(0) | Err(_)))
}

#[tokio::test]
async fn one_address_cannot_have_all_connections() {
    let _shared = MEMORY.read().await;
    let node = member(PerAddress { connections: 3, ..PerAddress::default() }).await;
    let to = node.addresses().client;
    let line = "setstone_refused_connections_total{port=\"client\",reason=\"address\"}";
    let mut many = Vec::new();
    for _ in 0..3 {
        let mut stream = connect_from([127, 0, 0, 2], to).await;
        stream.write_all(&unlimited_greeting()).await.unwrap();
        assert!(stream.read(&mut [0; 9]).await.unwrap() > 0, "it is greeted");
        many.push(stream);
    }
    let mut one_more = connect_from([127, 0, 0, 2], to).await;
    assert!(is_closed(&mut one_more).await);
    assert_eq!(counted(&node, line), 1);
    put(&channel(to).await, "k", 1).await.expect("another address is served");
    many.pop();
    eventually("there is room again", || node.metrics().client_connections.get() <= 3).await;
    let mut again = connect_from([127, 0, 0, 2], to).await;
    again.write_all(&unlimited_greeting()).await.unwrap();
    assert!(again.read(&mut [0; 9]).await.unwrap() > 0);
    node.shutdown().await;
}

#[tokio::test]
async fn whoever_asks_too_often_is_told_so_by_every_protocol_and_others_are_served() {
    let _shared = MEMORY.read().await;
    let node = member(PerAddress { requests_per_second: 20, ..PerAddress::default() }).await;
    let to = node.addresses().client;
    let busy = channel(to).await;
    let (mut served, mut told) = (0, 0);
    let begin = Instant::now();
    for _ in 0..200 {
        match put(&busy, "k", 1).await {
            Ok(_) => served += 1,
            Err(status) => {
                assert_eq!(status.code(), Code::ResourceExhausted);
                assert_eq!(status.message(), "etcdserver: too many requests");
                told += 1;
            }
        }
    }
    let most = 20 + 20 * (begin.elapsed().as_secs() + 1);
    assert!(served <= most, "{served} were served in {:?}", begin.elapsed());
    assert!(told > 0);
    assert_eq!(refused(&node, "rate"), told);
    let mut other = Connection::over(connect_from([127, 0, 0, 3], to).await).await;
    assert_eq!(other.ask(request("GET /version", &[], "")).await.unwrap().status, 200);
    // Plain HTTP requests on a connection that was open before the address exceeded its rate.
    let mut statuses = Vec::new();
    for _ in 0..60 {
        statuses
            .push(other.ask(request("GET /nothing", &[], "")).await.expect("the connection stays").status);
    }
    assert!(statuses.contains(&429), "{statuses:?}");
    let line = "setstone_refused_connections_total{port=\"client\",reason=\"rate\"}";
    let mut closed = Vec::new();
    while counted(&node, line) == 0 && closed.len() < 200 {
        closed.push(connect_from([127, 0, 0, 3], to).await);
        // The member counts a connection when it accepts it, which is soon.
        tokio::task::yield_now().await;
    }
    assert!(counted(&node, line) > 0, "connections are requests, too");
    node.shutdown().await;
}

#[tokio::test]
async fn whoever_sends_too_much_is_read_slowly_and_others_are_not() {
    const SIZE: usize = 100_000;
    let _shared = MEMORY.read().await;
    let node = member(PerAddress { bytes_per_second: SIZE as u64, ..PerAddress::default() }).await;
    let to = node.addresses().client;
    let heavy = channel(to).await;
    let begin = Instant::now();
    for _ in 0..3 {
        put(&heavy, "k", SIZE).await.expect("slow is not refused");
    }
    assert!(begin.elapsed() >= Duration::from_millis(1_500), "{:?}", begin.elapsed());
    assert!(counted(&node, "setstone_slowed_reads_total") > 0);
    let other = async {
        let mut other = Connection::over(connect_from([127, 0, 0, 3], to).await).await;
        other.ask(request("GET /version", &[], "")).await.unwrap();
    };
    tokio::select! {
        answer = put(&heavy, "k", SIZE) => panic!("the other waits for the heavy one: {answer:?}"),
        () = other => {}
    }
    node.shutdown().await;
}

/// Like kube-apiserver or a benchmark: hundreds of connections from one address, all at full speed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_hundred_clients_of_one_address_are_hindered_by_no_default() {
    let _shared = MEMORY.read().await;
    let node = member(PerAddress::default()).await;
    let to = node.addresses().client;
    let clients: Vec<_> = (0..512)
        .map(|number| {
            tokio::spawn(async move {
                let channel = channel(to).await;
                for _ in 0..4 {
                    put(&channel, &format!("k{number}"), 100).await.unwrap();
                    unary::<_, pb::RangeResponse>(
                        &channel,
                        "/etcdserverpb.KV/Range",
                        pb::RangeRequest { key: format!("k{number}").into(), ..pb::RangeRequest::default() },
                    )
                    .await
                    .unwrap();
                }
            })
        })
        .collect();
    for client in clients {
        client.await.unwrap();
    }
    let text = node.metrics().encode();
    for line in text
        .lines()
        .filter(|line| line.starts_with("setstone_refused_") || line.starts_with("setstone_slowed_"))
    {
        assert!(line.ends_with(" 0"), "{line}");
    }
    node.shutdown().await;
}

#[tokio::test]
async fn refused_requests_are_counted_by_their_reason() {
    let _shared = MEMORY.read().await;
    let (node, address) = serve().await;
    let channel = channel(address).await;
    put(&channel, "k", limits::RECEIVED_MESSAGE_BYTES).await.unwrap_err();
    put(&channel, "k", limits::REQUEST_BYTES).await.unwrap_err();
    let text = node.metrics().encode();
    for line in ["too_large\"} 2\n", "busy\"} 0\n", "unread\"} 0\n"] {
        assert!(text.contains(&format!("setstone_refused_requests_total{{reason=\"{line}")), "{text}");
    }
    node.shutdown().await;
}

/// The peer port also closes silent connections.
#[tokio::test]
async fn the_peer_port_closes_connections_that_say_nothing() {
    let _shared = MEMORY.read().await;
    // The other member never starts. This one waits for it and listens.
    let mut members = Members::in_memory(2);
    members[0].start().await;
    let node = members[0].node();
    let mut silent = TcpStream::connect(node.addresses().peer.unwrap()).await.unwrap();
    silent.write_all(b"PRI * HT").await.unwrap();
    // The member has timers of its own, so the test uses real time.
    let mut rest = Vec::new();
    let limit = limits::CONNECTION_HEADER_TIMEOUT + START;
    let _ = tokio::time::timeout(limit, silent.read_to_end(&mut rest)).await.expect("it is closed");
    let line = "setstone_refused_connections_total{port=\"peer\",reason=\"silent\"}";
    assert_eq!(counted(node, line), 1);
    members.stop_all().await;
}

/// A peer may send a round trip's worth of entries. A client's streams have small windows, because there are many.
#[tokio::test]
async fn peers_have_larger_windows_than_clients() {
    const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
    let _shared = MEMORY.read().await;
    let mut members = Members::in_memory(2);
    members[0].start().await;
    let node = members[0].node();
    for (port, expected) in
        [(node.addresses().peer.unwrap(), 4_u32 << 20), (node.addresses().client, 256 << 10)]
    {
        let mut stream = TcpStream::connect(port).await.unwrap();
        stream.write_all(&unlimited_greeting()).await.unwrap();
        // This member waits for its peer, so its client port sends settings only after a request.
        stream.write_all(&headers(1, "/etcdserverpb.KV/Range")).await.unwrap();
        let settings = skip_to(&mut stream, SETTINGS).await;
        let window = settings.chunks(6).find_map(|setting| setting.strip_prefix(&INITIAL_WINDOW_SIZE));
        assert_eq!(window, Some(&expected.to_be_bytes()[..]));
    }
    members.stop_all().await;
}

/// Probes, metrics and status must reveal neither keys and values, nor users and roles.
#[tokio::test]
async fn the_admin_port_tells_no_secrets() {
    let _shared = MEMORY.read().await;
    let node = member(PerAddress::default()).await;
    node.client().put("secret-key", "secret-value").await.unwrap();
    let client = channel(node.addresses().client).await;
    let user = pb::AuthUserAddRequest {
        name: "secret-user".into(),
        password: "secret-password".into(),
        ..pb::AuthUserAddRequest::default()
    };
    let _: pb::AuthUserAddResponse = unary(&client, "/etcdserverpb.Auth/UserAdd", user).await.unwrap();
    let role = pb::AuthRoleAddRequest { name: "secret-role".into() };
    let _: pb::AuthRoleAddResponse = unary(&client, "/etcdserverpb.Auth/RoleAdd", role).await.unwrap();
    let admin = node.addresses().admin.unwrap();
    for path in
        ["/status", "/metrics", "/health", "/version", "/livez?verbose", "/readyz?verbose", "/readyz/x", "/"]
    {
        let Reply { body, .. } = get(admin, path).await;
        assert!(!body.contains("secret"), "{path}: {body}");
    }
    // The admin port must not accept any other request.
    for request in [
        "POST /v3/kv/range",
        "POST /v3/auth/user/list",
        "GET /debug/pprof/",
        "GET /debug/vars",
        "PUT /status",
    ] {
        let Reply { status, body, .. } = harness::web::ask(admin, request, "{}").await;
        assert!(matches!(status, 404 | 405) && !body.contains("secret"), "{request}: {status} {body}");
    }
    let by_grpc: Result<pb::RangeResponse, _> =
        unary(&channel(admin).await, "/etcdserverpb.KV/Range", all_keys()).await;
    assert!(by_grpc.is_err());
    node.shutdown().await;
}
