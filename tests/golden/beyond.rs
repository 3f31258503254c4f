//! Behaviour of the JSON gateway that no recorded row shows: streams in both directions, failed streams,
//! headers, deadlines and limits. etcd 3.7.3 was observed to behave in the same way.

use std::net::SocketAddr;

use harness::waiting::eventually;
use harness::web::{self, Answer, Version, post};
use http::Request;
use serde_json::{Value, json};
use setstone::Config;
use setstone_types::limits;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Server, without_ids};
use crate::support::started;

const BOTH: [Version; 2] = [Version::Http1, Version::Http2];

async fn put(address: SocketAddr, key: &str, value: &str) {
    let mut answer = post(address, "/v3/kv/put", json!({"key": key, "value": value}).to_string()).await;
    let status = answer.status;
    assert_eq!(status, 200, "{}", answer.text().await);
}

/// Returns one line of a stream, without what differs between servers.
async fn result(answer: &mut Answer) -> Value {
    let mut result = without_ids(answer.json_line().await)["result"].take();
    result["header"].as_object_mut().unwrap().remove("revision");
    result.as_object_mut().unwrap().remove("header");
    result
}

#[tokio::test]
async fn a_watcher_is_made_and_ended_by_values_of_one_body() {
    let server = Server::start().await;
    for version in BOTH {
        let (requests, body) = web::pieces();
        let request = Request::post("/v3/watch").body(body).unwrap();
        // The body may be split anywhere, also within a value.
        requests.send("{\"create_request\":{\"key\":\"YQ".into()).await.unwrap();
        requests.send("==\",\"filters\":[\"NODELETE\"],\"watchId\":5}}".into()).await.unwrap();
        let mut answer = web::send(server.client(), version, request).await;
        assert_eq!((answer.status, answer.header("content-type")), (200, "application/json"));
        assert_eq!(result(&mut answer).await, json!({"watch_id": "5", "created": true}), "{version:?}");

        put(server.client(), "YQ==", "MQ==").await;
        let events = result(&mut answer).await;
        assert_eq!(events["watch_id"], "5");
        assert_eq!(events["events"][0]["kv"]["value"], "MQ==");
        assert!(events["events"][0].get("type").is_none(), "PUT is the default, which is left out");

        requests
            .send(" \n{\"cancel_request\":{\"watch_id\":\"5\"}}{\"create_request\"".into())
            .await
            .unwrap();
        assert_eq!(result(&mut answer).await, json!({"watch_id": "5", "canceled": true}));
        requests.send(":{\"key\":\"Yg==\"}}".into()).await.unwrap();
        assert_eq!(result(&mut answer).await, json!({"created": true}));
        // A client that has finished its requests still receives events.
        drop(requests);
        put(server.client(), "Yg==", "Mg==").await;
        assert_eq!(result(&mut answer).await["events"][0]["kv"]["key"], "Yg==");
    }
}

#[tokio::test]
async fn what_is_no_request_ends_the_requests_and_not_the_answers() {
    let server = Server::start().await;
    let body = r#"{"create_request":{"key":"YQ=="}} {"create_request":{"key":"%%%"}} {"create_request":{"key":"Yg=="}}"#;
    let mut answer = post(server.client(), "/v3/watch", body).await;
    assert_eq!(result(&mut answer).await, json!({"created": true}));
    put(server.client(), "Yg==", "Mg==").await;
    put(server.client(), "YQ==", "MQ==").await;
    assert_eq!(result(&mut answer).await["events"][0]["kv"]["key"], "YQ==", "the third was not read");
}

#[tokio::test]
async fn keep_alives_are_answered_one_by_one_and_end_with_the_body() {
    let server = Server::start().await;
    for version in BOTH {
        let granted = post(server.client(), "/v3/lease/grant", r#"{"TTL":60}"#).await.json().await;
        let id = granted["ID"].as_str().unwrap();
        let body = format!("{{\"ID\":{id}}}\n{{\"ID\":\"{id}\"}}{{\"ID\":4}}");
        let request = Request::post("/v3/lease/keepalive").body(web::whole(body)).unwrap();
        let mut answer = web::send(server.client(), version, request).await;
        for expected in [json!({"ID": id, "TTL": "60"}), json!({"ID": id, "TTL": "60"}), json!({"ID": "4"})] {
            assert_eq!(result(&mut answer).await, expected);
        }
        assert_eq!(answer.line().await, None);
    }
    let mut answer = post(server.client(), "/v3/lease/keepalive", "").await;
    assert_eq!((answer.status, answer.header("content-type")), (200, ""));
    assert_eq!(answer.text().await, "");
}

#[tokio::test]
async fn a_stream_that_fails_says_so_in_its_last_line() {
    let Server(node) = Server::start().await;
    let (requests, body) = web::pieces();
    requests.send(r#"{"create_request":{"key":"YQ=="}}"#.into()).await.unwrap();
    let request = Request::post("/v3/watch").body(body).unwrap();
    let mut answer = web::send(node.addresses().client, Version::Http2, request).await;
    assert_eq!(result(&mut answer).await, json!({"created": true}));
    let stopping = tokio::spawn(async move { node.shutdown().await });
    let failure = json!({"error": {"code": 14, "message": "etcdserver: server stopped"}});
    assert_eq!(answer.json_line().await, failure);
    assert_eq!(answer.line().await, None);
    drop(answer);
    stopping.await.unwrap();
}

#[tokio::test]
async fn web_pages_may_read_what_they_are_allowed_to() {
    let server = Server(started(Config { cors: vec!["*".into()], ..Config::in_memory("cors") }).await);
    let ask = async |method: &str, path: &str, origin: &str| {
        let request = Request::builder().method(method).uri(path).header("origin", origin);
        let request = request.header("host", "localhost");
        web::send(server.client(), Version::Http1, request.body(web::whole("")).unwrap()).await
    };
    for path in ["/v3/kv/range", "/health", "/nowhere"] {
        let mut answer = ask("OPTIONS", path, "https://a.example").await;
        assert_eq!((answer.status, answer.text().await.as_str()), (200, ""), "{path}");
        assert_eq!(answer.header("access-control-allow-origin"), "*");
        assert_eq!(answer.header("access-control-allow-methods"), "POST, GET, OPTIONS, PUT, DELETE");
        assert_eq!(answer.header("access-control-allow-headers"), "accept, content-type, authorization");
    }
    for (method, path) in [("POST", "/v3/kv/range"), ("GET", "/version"), ("GET", "/nowhere")] {
        assert_eq!(ask(method, path, "x").await.header("access-control-allow-origin"), "*", "{path}");
    }
    let config = Config { cors: vec!["https://a.example".into()], ..Config::in_memory("cors") };
    let node = started(config).await;
    for (origin, allowed) in [("https://a.example", "https://a.example"), ("https://b.example", "")] {
        let request = Request::get("/version").header("origin", origin).header("host", "localhost");
        let request = request.body(web::whole("")).unwrap();
        let answer = web::send(node.addresses().client, Version::Http1, request).await;
        assert_eq!(answer.header("access-control-allow-origin"), allowed, "{origin}");
    }
}

#[tokio::test]
async fn paths_methods_and_bodies_are_taken_as_etcd_takes_them() {
    let server = Server::start().await;
    let ask = async |method: &str, path: &str, body: &str| {
        let mut seen = Vec::new();
        for version in BOTH {
            let request =
                Request::builder().method(method).uri(path).body(web::whole(body.to_owned())).unwrap();
            let mut answer = web::send(server.client(), version, request).await;
            assert_eq!(answer.header("content-type"), "application/json", "{method} {path} {body}");
            seen.push((answer.status, answer.json().await));
        }
        assert_eq!(seen[0], seen[1], "HTTP/1 and HTTP/2");
        seen.remove(0)
    };
    let not_found = (404, json!({"code": 5, "message": "Not Found"}));
    for path in ["/v3/", "/v3/kv", "/v3/kv/range/", "/v3beta/nothing"] {
        assert_eq!(ask("POST", path, "{}").await, not_found, "{path}");
    }
    assert_eq!(ask("GET", "/v3/nothing", "").await, not_found);
    let not_allowed = (501, json!({"code": 12, "message": "Method Not Allowed"}));
    for method in ["GET", "PUT", "DELETE", "PATCH"] {
        assert_eq!(ask(method, "/v3/kv/range", "{\"key\":\"YQ==\"}").await, not_allowed, "{method}");
    }
    // An empty body is an empty message. Whatever follows the first value is ignored.
    assert_eq!(ask("POST", "/v3/cluster/member/list", "").await.0, 200);
    assert_eq!(ask("POST", "/v3/kv/range", " ").await.1["message"], "etcdserver: key is not provided");
    assert_eq!(ask("POST", "/v3/kv/range", "{\"key\":\"YQ==\"} ]garbage").await.0, 200);
    for wrong in [
        "[]",
        "null",
        "{\"key\":\"YQ==\",\"key\":\"YQ==\"}",
        "{\"limit\":1.5}",
        "{\"limit\":\"x\"}",
        "{'key':1}",
    ] {
        let (status, answer) = ask("POST", "/v3/kv/range", wrong).await;
        assert_eq!((status, &answer["code"]), (400, &json!(3)), "{wrong}");
    }
    let (status, answer) = ask("POST", "/v3/lease/revoke", "{\"ID\":7}").await;
    assert_eq!(
        (status, answer),
        (404, json!({"code": 5, "message": "etcdserver: requested lease not found"}))
    );
}

#[tokio::test]
async fn bodies_are_bounded() {
    let server = Server::start().await;
    let long = format!(
        "{{\"key\":\"{}\"}}",
        "A".repeat(limits::GATEWAY_VALUE_SHARE * limits::RECEIVED_MESSAGE_BYTES)
    );
    let mut answer = post(server.client(), "/v3/kv/range", long).await;
    assert_eq!((answer.status, &answer.json().await["code"]), (429, &json!(8)));
}

#[tokio::test]
async fn a_connection_serves_one_call_after_the_other() {
    let server = Server::start().await;
    let body = r#"{"key":"YQ=="} and what follows"#;
    let request = |end: &str| {
        format!("POST /v3/kv/range HTTP/1.1\r\nHost: x\r\n{end}Content-Length: {}\r\n\r\n{body}", body.len())
    };
    let both = request("") + &request("Connection: close\r\n");
    // Both requests are sent before the first answer, which no library does.
    let (mut stream, mut answers) =
        (tokio::net::TcpStream::connect(server.client()).await.unwrap(), String::new());
    stream.write_all(both.as_bytes()).await.unwrap();
    stream.read_to_string(&mut answers).await.unwrap();
    let (head, rest) = answers.split_once("\r\n\r\n").unwrap();
    assert!(
        head.starts_with("HTTP/1.1 200") && head.lines().any(|line| line == "content-type: application/json")
    );
    assert_eq!(rest.matches("HTTP/1.1 200 OK").count(), 1, "{rest}");
    assert_eq!(rest.matches("\"revision\":\"1\"").count(), 2, "{rest}");
}

/// Both streams must end: one that has received an answer, and one that has not.
#[tokio::test]
async fn a_watcher_whose_client_leaves_is_forgotten() {
    let Server(node) = Server::start().await;
    let (address, streams) = (node.addresses().client, &node.metrics().watch_streams);
    for version in BOTH {
        let request =
            Request::post("/v3/watch").body(web::whole(r#"{"create_request":{"key":"YQ=="}}"#)).unwrap();
        let mut told = web::send(address, version, request).await;
        assert_eq!(result(&mut told).await, json!({"created": true}));
        // Without a request, no answer can begin.
        let request = Request::post("/v3/watch").body(web::whole("")).unwrap();
        let silent = tokio::spawn(web::send(address, version, request));
        eventually("both are there", || streams.get() == 2).await;
        drop(told);
        silent.abort();
        eventually("both are gone", || streams.get() == 0).await;
    }
    node.shutdown().await;
}
