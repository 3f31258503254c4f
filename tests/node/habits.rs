//! What users of etcd are used to: large and deeply nested transactions, and members that move.

use std::net::SocketAddr;
use std::path::Path;

use harness::ports::free_address;
use harness::waiting::until;
use setstone::client::{Client, Kv, Remote};
use setstone::client::{Outcome, Put, Txn, TxnOp};
use setstone::config::{Cluster, Data, InitialCluster, RequestLimits};
use setstone::{Config, Node};
use setstone_proto::etcdserverpb::cluster_client::ClusterClient;
use setstone_proto::etcdserverpb::{MemberListRequest, MemberUpdateRequest};

use crate::support::{ClientPort as _, started};

/// The documented limit on nested transactions.
const NESTING: usize = 128;

/// Starts a member with a limit on operations that installations of etcd use.
async fn generous(data: Data) -> (Node, Remote) {
    let requests = RequestLimits { txn_operations: 102_400, ..RequestLimits::default() };
    let node = started(Config { requests, data, ..Config::in_memory("generous") }).await;
    let remote = node.remote();
    (node, remote)
}

fn put(key: String) -> TxnOp {
    TxnOp::Put(Put { key: key.into(), value: "v".into(), prev_kv: true, ..Put::default() })
}

fn nested(count: usize) -> Txn {
    let of = |op| Txn { success: vec![op], ..Txn::default() };
    (0..count).fold(of(put("k".into())), |inner, _| of(TxnOp::Txn(inner)))
}

/// Sends the transaction of [`nested`] as JSON. Returns the body of the answer.
async fn nested_as_json(at: SocketAddr, count: usize) -> String {
    let innermost = r#"{"success":[{"request_put":{"key":"aw==","value":"dg==","prev_kv":true}}]}"#;
    let json = [&r#"{"success":[{"request_txn":"#.repeat(count), innermost, &"}]}".repeat(count)].concat();
    harness::web::ask(at, "POST /v3/kv/txn", &json).await.body
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_limit_on_operations_holds_for_every_client() {
    let (node, remote) = generous(Data::Memory).await;
    let puts = |count| Txn {
        success: (0..count).map(|number| put(format!("k{number}"))).collect(),
        ..Txn::default()
    };
    for client in [&node.client() as &dyn Client, &remote] {
        assert_eq!(client.txn(puts(500)).await.unwrap().value.outcomes.len(), 500);
    }
    let refused = Client::txn(&node.client(), puts(102_401)).await.unwrap_err().to_string();
    assert!(refused.contains("too many operations"), "{refused}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_are_nested_up_to_a_limit_that_the_refusal_names() {
    let directory = tempfile::tempdir().unwrap();
    let (node, remote) = generous(Data::Directory(directory.path().into())).await;
    Kv::put(&remote, "k", "v").await.unwrap();
    for count in [47, 48, 60, NESTING] {
        for client in [&node.client() as &dyn Client, &remote] {
            let mut result = client.txn(nested(count)).await.unwrap().value;
            for _ in 0..count {
                let Some(Outcome::Txn(inner)) = result.outcomes.pop() else { panic!("not {count} deep") };
                result = inner;
            }
            assert!(matches!(result.outcomes[..], [Outcome::Put(Some(_))]), "{result:?}");
        }
        let answer = nested_as_json(node.addresses().client, count).await;
        assert!(answer.matches("response_txn").count() == count && answer.contains("prev_kv"), "{answer}");
    }
    for count in [NESTING + 1, NESTING + 10] {
        let embedded = Client::txn(&node.client(), nested(count)).await.unwrap_err().to_string();
        let by_grpc = Client::txn(&remote, nested(count)).await.unwrap_err().to_string();
        for refused in [embedded, by_grpc, nested_as_json(node.addresses().client, count).await] {
            assert!(refused.contains("too many nested transactions") && refused.contains("128"), "{refused}");
        }
    }
    node.shutdown().await;
}

/// Starts the member `name` of `founders`, with its peer port at `own`.
async fn member(root: &Path, founders: &[(&str, SocketAddr)], name: &str, own: SocketAddr) -> Node {
    let initial = InitialCluster {
        members: founders.iter().map(|(name, at)| (name.to_string(), at.to_string())).collect(),
        own: own.to_string(),
        existing: false,
        token: "moving".into(),
        force_new: false,
        strict: true,
        max_learners: 1,
    };
    let (cluster, data) = (Cluster::Initial(initial), Data::Directory(root.join(name)));
    Node::start(Config { cluster, data, listen_peer: own, ..Config::in_memory(name) }).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_restarts_at_a_new_address_serves_and_updates_itself() {
    let root = tempfile::tempdir().unwrap();
    let founders = ["a", "b", "c"].map(|name| (name, free_address()));
    let mut nodes = Vec::new();
    for (name, at) in founders {
        nodes.push(member(root.path(), &founders, name, at).await);
    }
    for node in &nodes {
        until("a write", async || Kv::put(&node.client(), "k", "before").await.ok()).await;
    }
    nodes.pop().unwrap().shutdown().await;
    until("a write without it", async || Kv::put(&nodes[0].client(), "k", "meanwhile").await.ok()).await;

    let address = free_address();
    let moved = member(root.path(), &[("c", address)], "c", address).await;
    let read = until("it serves", async || Kv::get(&moved.client(), "k").await.ok()?).await;
    assert_eq!(read.value, "meanwhile");
    let endpoint = tonic::transport::Endpoint::new(format!("http://{}", moved.addresses().client)).unwrap();
    let mut cluster = ClusterClient::new(endpoint.connect_lazy());
    let urls = vec![format!("http://{address}")];
    let members = until("the update", async || {
        let listed = cluster.member_list(MemberListRequest::default()).await.ok()?;
        let update =
            MemberUpdateRequest { id: listed.into_inner().header?.member_id, peer_ur_ls: urls.clone() };
        Some(cluster.member_update(update).await.ok()?.into_inner().members)
    })
    .await;
    assert!(members.len() == 3 && members.iter().any(|member| member.peer_ur_ls == urls), "{members:?}");
    for node in nodes.iter().chain([&moved]) {
        node.shutdown().await;
    }
}
