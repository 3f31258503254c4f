//! Who gets an answer: while authentication is enabled in the middle of a call, and from which web pages.

use harness::web::{self, Version, post};
use http::Request;
use serde_json::json;
use setstone::client::Kv;
use setstone::proto::etcdserverpb as pb;
use setstone::{Config, Node};

use super::fake;

#[tokio::test]
async fn a_read_that_began_without_users_is_not_answered_from_a_state_with_users() {
    for (path, request) in [
        ("kv/range", json!({"key": "YQ=="})),
        ("kv/txn", json!({"success": [{"request_range": {"key": "YQ=="}}]})),
        ("kv/txn", json!({"compare": [{"key": "YQ=="}]})),
        ("lease/leases", json!({})),
        ("lease/timetolive", json!({"ID": 1})),
        ("election/leader", json!({"name": "YQ=="})),
        ("maintenance/hash", json!({})),
        ("maintenance/hashkv", json!({})),
        ("maintenance/snapshot", json!({})),
    ] {
        let server = fake::serve().await;
        server.store.enable_users_at_next_read();
        let answer = post(server.client, &format!("/v3/{path}"), request.to_string()).await.text().await;
        assert!(answer.contains("user name is empty"), "{path}: {answer}");
        let without_keys = post(server.client, "/v3/kv/txn", "{}").await;
        assert_eq!(without_keys.status, 200, "as in etcd");
    }
    let server = fake::serve().await;
    server.store.enable_users_at_next_read();
    let channel = crate::support::channel(server.client).await;
    let request = pb::RangeRequest { key: "a".into(), ..pb::RangeRequest::default() };
    let mut parts = pb::kv_client::KvClient::new(channel).range_stream(request).await.unwrap().into_inner();
    assert_eq!(parts.message().await.unwrap_err().message(), "etcdserver: user name is empty");
}

#[tokio::test]
async fn a_page_that_cors_does_not_name_neither_writes_nor_opens_a_websocket() {
    let config = Config { cors: vec!["https://a.example".into()], ..Config::in_memory("cors") };
    let node = Node::builder().config(config).set("host-whitelist", "x").start().await.unwrap();
    let (address, store) = (node.addresses().client, node.client());
    // The test's client names the host `x`.
    for (origin, may) in
        [("https://b.example", false), ("null", false), ("https://a.example", true), ("http://x", true)]
    {
        for version in [Version::Http1, Version::Http2] {
            store.delete("a").await.unwrap();
            let put =
                Request::post("/v3/kv/put").header("origin", origin).header("content-type", "text/plain");
            let answer =
                web::send(address, version, put.body(web::whole(r#"{"key": "YQ=="}"#)).unwrap()).await;
            assert_eq!(answer.status, if may { 200 } else { 403 }, "{origin}");
            assert_eq!(store.get("a").await.unwrap().is_some(), may, "{origin}");
        }
        let upgrade = Request::get("/v3/watch")
            .header("origin", origin)
            .header("connection", "Upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
        let answer = web::send(address, Version::Http1, upgrade.body(web::whole("")).unwrap()).await;
        assert_eq!(answer.status, if may { 101 } else { 403 }, "{origin}");
    }
    assert_eq!(
        post(address, "/v3/kv/put", r#"{"key": "YQ=="}"#).await.status,
        200,
        "a program names no origin"
    );
    node.shutdown().await;
}

#[tokio::test]
async fn questions_about_leases_of_one_user_leave_room_for_another() {
    use futures::stream::{FuturesUnordered, StreamExt as _};
    let server = fake::serve().await;
    let call = async |path: &str, body: serde_json::Value| {
        post(server.client, &format!("/v3/auth/{path}"), body.to_string()).await.json().await
    };
    for name in ["root", "a", "b"] {
        call("user/add", json!({"name": name, "password": "pw"})).await;
    }
    call("user/grant", json!({"user": "root", "role": "root"})).await;
    call("enable", json!({})).await;
    let a = call("authenticate", json!({"name": "a", "password": "pw"})).await;
    let b = call("authenticate", json!({"name": "b", "password": "pw"})).await;
    let proxy = tonic::transport::Channel::from_shared(format!("http://{}", server.client)).unwrap();
    let proxy = pb::lease_client::LeaseClient::new(proxy.connect().await.unwrap());
    let ask = async |login: &serde_json::Value| {
        let mut request = tonic::Request::new(pb::LeaseTimeToLiveRequest { id: 1, keys: false });
        request.metadata_mut().insert("token", login["token"].as_str().unwrap().parse().unwrap());
        proxy.clone().lease_time_to_live(request).await
    };
    let permits = server.store.gate.forget_permits(usize::MAX);
    let mut flood: FuturesUnordered<_> = (0..4_097).map(|_| ask(&a)).collect();
    let refused = tokio::time::timeout(harness::waiting::DEADLINE, flood.next()).await.unwrap();
    assert_eq!(refused.unwrap().unwrap_err().message(), "etcdserver: too many requests");
    let release = async {
        let started = harness::metrics::started("Lease", "LeaseTimeToLive");
        let has_arrived = || harness::metrics::value(&server.metrics.encode(), &started) == Some(4_098.0);
        harness::waiting::eventually("the call of b arrives", has_arrived).await;
        server.store.gate.add_permits(permits);
    };
    tokio::join!(ask(&b), release).0.unwrap();
}
