//! The web pages at `/`, and what they ask the member for.

use harness::waiting::until;
use harness::web::{self, Answer, Version};
use http::Request;
use serde_json::Value;
use setstone::{Config, Node};

use crate::support::cluster::{Member, Members};
use crate::support::started;

const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

async fn get(address: std::net::SocketAddr, path: &str, accept: &str) -> Answer {
    let request = Request::get(path).header("accept", accept).body(web::whole("")).unwrap();
    web::send(address, Version::Http1, request).await
}

#[tokio::test]
async fn browsers_get_a_page_that_loads_and_embeds_nothing() {
    let config = Config { listen_admin: Some(([127, 0, 0, 1], 0).into()), ..Config::in_memory("page") };
    let node = Node::start(config.clone()).await.unwrap();
    let ports = |node: &Node| [node.addresses().admin.unwrap(), node.addresses().client];
    for port in ports(&node) {
        let mut page = get(port, "/", BROWSER).await;
        assert_eq!((page.status, page.header("content-type")), (200, "text/html; charset=utf-8"));
        assert_eq!(
            (page.header("x-content-type-options"), page.header("x-frame-options")),
            ("nosniff", "DENY")
        );
        let policy = page.header("content-security-policy").to_owned();
        for directive in
            ["default-src 'none'", "connect-src 'self'", "frame-ancestors 'none'", "base-uri 'none'"]
        {
            assert!(policy.contains(directive), "{policy}");
        }
        assert!(!policy.contains("unsafe"), "{policy}");
        assert!(page.text().await.starts_with("<!doctype html>"));
        // Programs get what they got before.
        let mut plain = get(port, "/", "*/*").await;
        assert_eq!((plain.status, plain.text().await.as_str()), (404, "404 page not found\n"));
    }
    node.shutdown().await;

    let node = Node::start(Config { pages: false, ..config }).await.unwrap();
    for port in ports(&node) {
        assert_eq!(get(port, "/", BROWSER).await.status, 404);
    }
    node.shutdown().await;
}

#[tokio::test]
async fn only_the_own_page_may_call_by_default_and_only_by_an_address() {
    let node = started(Config::in_memory("origins")).await;
    for (origin, host, status) in [
        ("http://localhost:2379", "localhost:2379", 200),
        ("https://app.example", "localhost:2379", 403),
        ("http://rebound.example:2379", "rebound.example:2379", 421),
    ] {
        let request = Request::post("/v3/kv/put").header("origin", origin).header("host", host);
        let request = request.body(web::whole(r#"{"key":"YQ=="}"#)).unwrap();
        let answer = web::send(node.addresses().client, Version::Http1, request).await;
        assert_eq!((answer.status, answer.header("access-control-allow-origin")), (status, ""), "{origin}");
    }
    node.shutdown().await;
}

#[tokio::test]
async fn a_program_may_open_a_websocket_with_any_origin_and_name() {
    let node = started(Config::in_memory("websockets")).await;
    let browser = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0");
    for (origin, host, of_page) in
        [("http://setstone:2379", "setstone:2379", 421), ("http://app.example", "localhost:2379", 403)]
    {
        for (header, status) in [
            (("accept", "*/*"), 101),
            (("user-agent", "Python/3.14 websockets/15.0"), 101),
            (browser, of_page),
            (("sec-fetch-site", "cross-site"), of_page),
        ] {
            let upgrade = Request::get("/v3/watch")
                .header("origin", origin)
                .header("host", host)
                .header(header.0, header.1)
                .header("connection", "Upgrade")
                .header("upgrade", "websocket")
                .header("sec-websocket-version", "13")
                .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
            let upgrade = upgrade.body(web::whole("")).unwrap();
            let answer = web::send(node.addresses().client, Version::Http1, upgrade).await;
            assert_eq!(answer.status, status, "{origin} {header:?}");
        }
    }
    node.shutdown().await;
}

/// Two of three members run. Each tells what both report, and why the third does not.
#[tokio::test]
async fn a_member_reports_about_all_pods() {
    let mut members = Members::in_memory(3);
    for member in members.iter_mut() {
        member.config.listen_admin = Some(([127, 0, 0, 1], 0).into());
    }
    let pods = async |member: &Member| {
        let mut answer = get(member.node().addresses().admin.unwrap(), "/pods", "*/*").await;
        assert_eq!((answer.status, answer.header("content-type")), (200, "application/json"));
        answer.json().await["pods"].as_array().unwrap().clone()
    };
    members[0].start().await;
    // Before there is a cluster, the member tells whom it misses.
    let alone =
        until("all pods are named", async || Some(pods(&members[0]).await).filter(|pods| pods.len() == 3))
            .await;
    assert_eq!((&alone[0]["isAnswering"], &alone[0]["status"]["ready"]), (&true.into(), &false.into()));
    assert!(alone[1]["reason"].as_str().unwrap().contains("does not answer"), "{}", alone[1]);

    members[1].start().await;
    members[2].start().await;
    let all_ready = |pods: &Vec<Value>| pods.iter().all(|pod| pod["status"]["ready"] == true);
    let all = until("all are ready", async || Some(pods(&members[0]).await).filter(all_ready)).await;
    let names: Vec<_> = all.iter().map(|pod| (&pod["ordinal"], &pod["status"]["name"])).collect();
    let expected: Vec<(Value, Value)> = (0..3).map(|n| (n.into(), format!("member-{n}").into())).collect();
    assert_eq!(names, expected.iter().map(|(ordinal, name)| (ordinal, name)).collect::<Vec<_>>());
    let mut events = get(members[0].node().addresses().admin.unwrap(), "/events", "*/*").await;
    let events = events.json().await;
    assert!(events["events"][0]["at"].as_str().unwrap().ends_with('Z'), "{events}");

    members[2].stop().await;
    let missing = until("the third is missing", async || {
        Some(pods(&members[1]).await).filter(|pods| pods[2]["status"].is_null())
    })
    .await;
    assert_eq!(missing[2]["address"], members[2].config.listen_peer.to_string());
    assert!(missing[2]["reason"].as_str().unwrap().contains("does not answer"), "{}", missing[2]);
    members.stop_all().await;
}
