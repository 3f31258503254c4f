//! Compares our answers with the recorded ones of etcd 3.7.3. All rows go through the JSON gateway
//! (`gateway.rs`). The KV, Txn, compaction and lease rows are repeated over gRPC, and the health rows
//! over HTTP. `beyond.rs` and `websocket.rs` cover behaviour of the gateway that no row shows.
//!
//! The rows are requests to etcd's JSON gateway, in order, against an empty store. The descriptors turn their
//! bodies into messages and the answers back into JSON, which is compared by value. Ids, terms and sizes
//! differ.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::disallowed_methods)]

mod access;
mod beyond;
mod gateway;
mod locks;
mod pages;
#[path = "../support/mod.rs"]
mod support;
mod websocket;

use std::net::SocketAddr;

use bytes::{Buf, BufMut};
use harness::web::{Reply, get};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor,
    SerializeOptions, Value as Field,
};
use serde_json::{Value, json};
use setstone::config::AuthConfig;
use setstone::{Config, Node};
use setstone_proto::CLIENT_DESCRIPTORS;
use setstone_types::limits;
use support::started;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// A single member in memory.
struct Server(Node);

impl Server {
    async fn start() -> Self {
        let auth = AuthConfig { bcrypt_cost: limits::BCRYPT_COST_MIN, ..AuthConfig::default() };
        // A single member needs no peer port. The address only appears in answers.
        let listen_peer = SocketAddr::from(([127, 0, 0, 1], 32_001));
        Self(started(Config { auth, listen_peer, ..Config::in_memory("golden") }).await)
    }

    fn client(&self) -> SocketAddr {
        self.0.addresses().client
    }

    async fn channel(&self) -> Channel {
        support::channel(self.client()).await
    }
}

fn rows() -> Vec<Value> {
    include_str!("etcd-3.7.3-answers.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn row(number: usize) -> Value {
    rows().into_iter().find(|row| row["n"] == number).unwrap()
}

/// Codec for messages that are known only from their descriptors.
#[derive(Clone)]
struct Dynamic(MessageDescriptor);

impl Codec for Dynamic {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put_slice(&message.encode_to_vec());
        Ok(())
    }
}

impl Decoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        DynamicMessage::decode(self.0.clone(), bytes).map(Some).map_err(|e| Status::internal(e.to_string()))
    }
}

/// Returns the method that the gateway calls for a path.
fn method_of(path: &str) -> Option<MethodDescriptor> {
    let (service, method) = match path {
        _ if locks::method_of(path).is_some() => return locks::method_of(path),
        "/v3/kv/range" => ("KV", "Range"),
        "/v3/kv/put" => ("KV", "Put"),
        "/v3/kv/deleterange" => ("KV", "DeleteRange"),
        "/v3/kv/txn" => ("KV", "Txn"),
        "/v3/kv/compaction" => ("KV", "Compact"),
        "/v3/lease/grant" => ("Lease", "LeaseGrant"),
        "/v3/lease/revoke" => ("Lease", "LeaseRevoke"),
        "/v3/lease/keepalive" => ("Lease", "LeaseKeepAlive"),
        "/v3/lease/timetolive" | "/v3/kv/lease/timetolive" => ("Lease", "LeaseTimeToLive"),
        "/v3/lease/leases" => ("Lease", "LeaseLeases"),
        "/v3/cluster/member/list" => ("Cluster", "MemberList"),
        "/v3/maintenance/status" => ("Maintenance", "Status"),
        "/v3/maintenance/hashkv" => ("Maintenance", "HashKV"),
        "/v3/maintenance/alarm" => ("Maintenance", "Alarm"),
        "/v3/maintenance/hash" => ("Maintenance", "Hash"),
        "/v3/maintenance/defragment" => ("Maintenance", "Defragment"),
        "/v3/maintenance/downgrade" => ("Maintenance", "Downgrade"),
        "/v3/maintenance/transfer-leadership" => ("Maintenance", "MoveLeader"),
        "/v3/cluster/member/add" => ("Cluster", "MemberAdd"),
        "/v3/cluster/member/remove" => ("Cluster", "MemberRemove"),
        "/v3/cluster/member/promote" => ("Cluster", "MemberPromote"),
        "/v3/auth/enable" => ("Auth", "AuthEnable"),
        "/v3/auth/disable" => ("Auth", "AuthDisable"),
        "/v3/auth/status" => ("Auth", "AuthStatus"),
        "/v3/auth/authenticate" => ("Auth", "Authenticate"),
        "/v3/auth/user/add" => ("Auth", "UserAdd"),
        "/v3/auth/user/get" => ("Auth", "UserGet"),
        "/v3/auth/user/grant" => ("Auth", "UserGrantRole"),
        "/v3/auth/role/add" => ("Auth", "RoleAdd"),
        "/v3/auth/role/get" => ("Auth", "RoleGet"),
        _ => return None,
    };
    let pool = DescriptorPool::decode(CLIENT_DESCRIPTORS).unwrap();
    let service = pool.get_service_by_name(&format!("etcdserverpb.{service}")).unwrap();
    service.methods().find(|known| known.name() == method)
}

fn request_of(row: &Value, kind: MessageDescriptor) -> DynamicMessage {
    let text = match row.get("raw") {
        Some(raw) => raw.as_str().unwrap().to_owned(),
        None => row["body"].to_string(),
    };
    let mut json = serde_json::Deserializer::from_str(&text);
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let mut request = DynamicMessage::deserialize_with_options(kind, &mut json, &options).unwrap();
    if let Some(repeat) = row.get("value_repeat") {
        let (unit, times) = (repeat[0].as_str().unwrap(), repeat[1].as_u64().unwrap() as usize);
        request.set_field_by_name("value", Field::Bytes(unit.repeat(times).into()));
    }
    request
}

/// Makes the call of a row over gRPC. Returns the answer that the gateway would give.
async fn ask(channel: &Channel, row: &Value) -> Value {
    ask_with(channel, row, None).await
}

/// Like [`ask`], with the metadata that the gateway derives from the `Authorization` header.
async fn ask_with(channel: &Channel, row: &Value, authorization: Option<&str>) -> Value {
    let method = method_of(row["path"].as_str().unwrap()).unwrap();
    let request = request_of(row, method.input());
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let mut grpc = tonic::client::Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    let (path, codec) = (path.parse().unwrap(), Dynamic(method.output()));
    let answered = if method.is_client_streaming() {
        let requests = tonic::Request::new(futures::stream::iter([request]));
        let mut answers = grpc.streaming(requests, path, codec).await.unwrap().into_inner();
        let first = answers.message().await.map(Option::unwrap);
        assert!(answers.message().await.unwrap().is_none(), "one answer for one request");
        first
    } else {
        let mut request = tonic::Request::new(request);
        if let Some(authorization) = authorization {
            request.metadata_mut().insert("authorization", authorization.parse().unwrap());
        }
        grpc.unary(request, path, codec).await.map(tonic::Response::into_inner)
    };
    match answered {
        Ok(answer) => {
            let options = SerializeOptions::new().use_proto_field_name(true);
            let json = answer.serialize_with_options(serde_json::value::Serializer, &options).unwrap();
            if method.is_server_streaming() { json!({ "result": json }) } else { json }
        }
        Err(status) => json!({"code": status.code() as i32, "message": status.message()}),
    }
}

/// Removes ids and terms from an answer, and checks that they exist.
fn without_ids(mut answer: Value) -> Value {
    if let Some(result) = answer.get_mut("result") {
        *result = without_ids(result.take());
    }
    if let Some(header) = answer.get_mut("header").and_then(Value::as_object_mut) {
        for field in ["cluster_id", "member_id", "raft_term"] {
            let number = header.remove(field).unwrap_or_else(|| panic!("the header has no {field}"));
            assert_ne!(number.as_str().unwrap(), "0");
        }
    }
    answer
}

fn recorded(row: &Value) -> Value {
    serde_json::from_str(row["answer"].as_str().unwrap()).unwrap()
}

/// Rows 39 and 40 are JSON errors, which gRPC does not have.
fn is_of_kv_and_leases(row: &Value) -> bool {
    let number = row["n"].as_u64().unwrap();
    (11..=80).contains(&number) && ![39, 40].contains(&number)
}

#[tokio::test]
async fn kv_transactions_compaction_and_leases_answer_as_etcd_does() {
    let server = Server::start().await;
    let channel = server.channel().await;
    let mut compared = 0;
    for row in rows().iter().filter(|row| is_of_kv_and_leases(row)) {
        let answer = without_drawn(without_ids(ask(&channel, row).await), row);
        let expected = without_drawn(without_ids(recorded(row)), row);
        assert_eq!(answer, expected, "row {}: {}", row["n"], row["name"]);
        compared += 1;
    }
    assert_eq!(compared, 68);
}

/// Compares the rows about users. The store starts empty, so the revisions differ. Row 127 is the health
/// check of a server with authentication.
#[tokio::test]
async fn users_roles_and_tokens_answer_as_etcd_does() {
    let server = Server::start().await;
    let channel = server.channel().await;
    let mut token = String::new();
    for number in (106..=126).chain([128]) {
        let row = row(number);
        let header = row["headers"]["Authorization"].as_str().map(|text| text.replace("$TOKEN", &token));
        let mut answer = ask_with(&channel, &row, header.as_deref()).await;
        let mut expected = recorded(&row);
        if number == 122 {
            let made = answer["token"].take();
            made.as_str().unwrap().clone_into(&mut token);
            let recorded = expected["token"].take().as_str().unwrap().to_owned();
            for token in [&token, &recorded] {
                let (letters, index) = token.split_once('.').unwrap();
                assert!(letters.len() == 16 && letters.chars().all(|c| c.is_ascii_alphabetic()), "{token}");
                assert!(index.parse::<u64>().is_ok(), "{token}");
            }
        }
        if expected.get("header").is_some() {
            (answer, expected) = (without_revision(answer), without_revision(expected));
        }
        assert_eq!(answer, expected, "row {number}: {}", row["name"]);
        if number == 126 {
            let Reply { status, body, .. } = get(server.client(), "/health").await;
            assert_eq!((status, body.as_str()), (200, recorded_text(127).as_str()), "row 127");
        }
    }
}

fn recorded_text(number: usize) -> String {
    row(number)["answer"].as_str().unwrap().to_owned()
}

/// Removes lease ids that the server drew, after checking that they are positive. Sorts lists of leases,
/// because their order differs.
fn without_drawn(mut answer: Value, row: &Value) -> Value {
    let is_drawn = |id: &Value| id.as_str().unwrap().parse::<i64>().unwrap() > 0;
    let drawn_here = row["path"] == "/v3/lease/grant" && row["body"].get("ID").is_none();
    if drawn_here && let Some(id) = answer.as_object_mut().unwrap().remove("ID") {
        assert!(is_drawn(&id), "{id}");
    }
    if let Some(leases) = answer.get_mut("leases").and_then(Value::as_array_mut) {
        for lease in leases.iter_mut() {
            let given = ["777", "-3"].contains(&lease["ID"].as_str().unwrap());
            if !given {
                assert!(is_drawn(&lease["ID"]), "{lease}");
                lease["ID"] = json!("drawn");
            }
        }
        leases.sort_by_key(Value::to_string);
    }
    answer
}

#[tokio::test]
async fn member_list_status_and_hash_have_etcds_form() {
    let server = Server::start().await;
    let channel = server.channel().await;

    let members = without_ids(ask(&channel, &row(86)).await);
    assert_eq!(members["header"], json!({}), "no revision");
    assert_eq!(fields(&members["members"][0]), fields(&recorded(&row(86))["members"][0]));

    let (status, expected) = (without_ids(ask(&channel, &row(91)).await), recorded(&row(91)));
    assert_eq!(fields(&status), fields(&expected));
    for field in ["version", "storageVersion", "dbSizeQuota", "downgradeInfo"] {
        assert_eq!(status[field], expected[field], "{field}");
    }
    assert_eq!(status["header"], json!({"revision": "1"}));

    ask(&channel, &row(13)).await;
    let (hash, expected) = (without_ids(ask(&channel, &row(101)).await), recorded(&row(101)));
    assert_eq!(fields(&hash), fields(&expected));
    assert_eq!((&hash["compact_revision"], &hash["hash_revision"]), (&json!("-1"), &json!("2")));
}

fn fields(value: &Value) -> Vec<&str> {
    let mut names: Vec<_> = value.as_object().unwrap().keys().map(String::as_str).collect();
    names.sort_unstable();
    names
}

/// Compares rows 86 to 105, after the writes before them. Row 88 is left out: it names a URL of the recorded
/// member.
#[tokio::test]
async fn members_alarms_and_maintenance_answer_as_etcd_does() {
    let server = Server::start().await;
    let channel = server.channel().await;
    for row in rows().iter().filter(|row| is_of_kv_and_leases(row)) {
        ask(&channel, row).await;
    }
    for number in (86..=105).filter(|number| *number != 88) {
        let mut row = row(number);
        if number == 104 {
            // This must be an unknown member, but our only member has the id from the row.
            row["body"]["targetID"] = json!("999");
        }
        if row["method"] == "GET" {
            let Reply { status, kind, body } = get(server.client(), row["path"].as_str().unwrap()).await;
            assert_eq!(status, row["status"].as_u64().unwrap() as u16, "row {number}");
            assert_eq!(kind, row["content_type"].as_str().unwrap(), "row {number}");
            assert_eq!(body.trim_end(), row["answer"].as_str().unwrap(), "row {number}");
            continue;
        }
        let (mut answer, mut expected) = (ask(&channel, &row).await, recorded(&row));
        if expected.get("header").is_some() {
            (answer, expected) = (without_ids(answer), without_ids(expected));
        }
        // Fields that differ between servers.
        let differs: &[&str] = match number {
            86 => &["members"],
            91 => &["dbSize", "dbSizeInUse", "leader", "raftIndex", "raftTerm", "raftAppliedIndex"],
            101 | 102 => &["hash"],
            _ => &[],
        };
        for field in differs {
            assert!(expected.as_object_mut().unwrap().remove(*field).is_some(), "row {number}: {field}");
            let ours = answer.as_object_mut().unwrap().remove(*field);
            assert!(ours.is_some_and(|value| value != json!("0")), "row {number}: {field}");
        }
        assert_eq!(answer, expected, "row {number}: {}", row["name"]);
    }
}

/// Checks the pieces, the number of bytes that each announces as remaining, and the digest at the end.
#[tokio::test]
async fn a_snapshot_is_framed_as_etcds_clients_take_it() {
    use setstone::client::{Client, Options, Remote};
    let server = Server::start().await;
    let client = Remote::new(&server.client().to_string(), &Options::default()).unwrap();
    let answer = client.snapshot().await.unwrap();
    assert!(answer.header.member.0 != 0 && answer.header.revision > 0, "{:?}", answer.header);
    let snapshot = answer.value;
    assert_eq!(snapshot.version(), "3.7.0");
    let total = snapshot.remaining();
    assert!(total > 0 && total.is_multiple_of(512));
    let bytes = support::bytes_of(snapshot).await;
    assert_eq!(bytes.len() as u64, total + 32);
}

#[tokio::test]
async fn health_and_version_answer_as_etcd_does() {
    let server = Server::start().await;
    // Row 8 belongs to the JSON gateway.
    for number in [1, 2, 3, 4, 5, 6, 7, 9, 10, 98, 99] {
        let row = row(number);
        let (method, path) = (row["method"].as_str().unwrap(), row["path"].as_str().unwrap());
        let Reply { status, kind, body } =
            harness::web::ask(server.client(), &format!("{method} {path}"), "").await;
        assert_eq!(status, row["status"].as_u64().unwrap() as u16, "row {number}");
        assert_eq!(kind, row["content_type"].as_str().unwrap(), "row {number}");
        let expected = row["answer"].as_str().unwrap();
        match number {
            1 => {
                let (ours, theirs): (Value, Value) =
                    (serde_json::from_str(&body).unwrap(), serde_json::from_str(expected).unwrap());
                for field in fields(&theirs) {
                    let numeric =
                        ours[field].as_str().unwrap().split('.').all(|part| part.parse::<u32>().is_ok());
                    assert!(numeric, "{field} of {ours}");
                }
                assert_eq!(ours["setstone"], env!("CARGO_PKG_VERSION"));
            }
            6 => assert_eq!(sorted(&body), sorted(expected), "row {number}"),
            _ => assert_eq!(body.trim_end(), expected, "row {number}"),
        }
    }
}

/// Of each stream, only the first line was recorded.
#[tokio::test]
async fn watchers_are_answered_as_etcd_does() {
    let server = Server::start().await;
    let channel = server.channel().await;
    // Repeat the writes and the compaction that the recorded server had seen.
    for row in rows().iter().filter(|row| is_of_kv_and_leases(row)) {
        ask(&channel, row).await;
    }
    let pool = DescriptorPool::decode(CLIENT_DESCRIPTORS).unwrap();
    let method =
        pool.get_service_by_name("etcdserverpb.Watch").unwrap().methods().next().expect("it has a method");
    for number in 81..=85 {
        let row = row(number);
        let request = request_of(&row, method.input());
        let mut grpc = tonic::client::Grpc::new(channel.clone());
        grpc.ready().await.unwrap();
        let requests = tokio_stream::once(request);
        let path = "/etcdserverpb.Watch/Watch".parse().unwrap();
        let mut responses = grpc
            .streaming(tonic::Request::new(requests), path, Dynamic(method.output()))
            .await
            .unwrap()
            .into_inner();
        let first = responses.message().await.unwrap().unwrap();
        let options = SerializeOptions::new().use_proto_field_name(true);
        let answer = first.serialize_with_options(serde_json::value::Serializer, &options).unwrap();
        let (answer, expected) =
            (without_revision(answer), without_revision(recorded(&row)["result"].clone()));
        assert_eq!(answer, expected, "row {number}");
        if number == 82 {
            let second = responses.message().await.unwrap().unwrap();
            assert_eq!(second.get_field_by_name("canceled").unwrap().as_bool(), Some(true));
            assert!(second.get_field_by_name("compact_revision").unwrap().as_i64().unwrap() > 2);
        }
    }
}

/// Removes the revision. It differs because not all earlier rows were repeated.
fn without_revision(answer: Value) -> Value {
    let mut answer = without_ids(answer);
    answer["header"].as_object_mut().unwrap().remove("revision").expect("a revision");
    answer
}

fn sorted(lines: &str) -> Vec<&str> {
    let mut lines: Vec<_> = lines.lines().collect();
    lines.sort_unstable();
    lines
}

#[tokio::test]
async fn what_is_not_there_is_unimplemented() {
    let server = Server::start().await;
    let channel = server.channel().await;
    let kind = method_of("/v3/kv/range").unwrap();
    for (path, text) in [
        ("/etcdserverpb.KV/RangeAll", "unknown method RangeAll for service etcdserverpb.KV"),
        ("/etcdserverpb.Nothing/Range", "unknown service etcdserverpb.Nothing"),
    ] {
        let mut grpc = tonic::client::Grpc::new(channel.clone());
        grpc.ready().await.unwrap();
        let request = tonic::Request::new(DynamicMessage::new(kind.input()));
        let status = grpc.unary(request, path.parse().unwrap(), Dynamic(kind.output())).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
    }
}
