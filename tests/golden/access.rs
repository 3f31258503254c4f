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
    let node = Node::start(config).await.unwrap();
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
