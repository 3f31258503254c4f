//! Which web pages get an answer.

use harness::web::{self, Version, post};
use http::Request;
use setstone::client::Kv;
use setstone::{Config, Node};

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
            .header("user-agent", "Mozilla/5.0 (X11; Linux x86_64)")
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
