//! A read that began without users is not answered from a state with users.

use futures::channel::mpsc;
use futures::future::join_all;
use serde_json::json;
use tonic_prost::ProstCodec;

use super::Cluster;
use super::ports::ask;
use super::tokens::enable_users;
use crate::client::Kv;
use crate::limits::{self, Threshold};
use crate::proto::etcdserverpb as pb;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::world::{MOMENT, advance, apply, story};

const NO_USER: &str = "etcdserver: user name is empty";

#[apply(story!)]
async fn authentication_refuses_a_read_that_waits_for_its_turn() {
    let cluster = Cluster::start(1).await;
    let (root, port) = (cluster.node(0).client(), cluster.address(0).port());
    // So many that a transaction reads them in steps.
    for key in 0..=Threshold::StepPairs.get() {
        Kv::put(&root, format!("a/{key}"), "").await.unwrap();
    }
    root.user_add("root", Some("root")).await.unwrap();
    root.role_add("root").await.unwrap();
    root.user_grant_role("root", "root").await.unwrap();
    let share = cluster.node(0).budget().share();
    let turns = join_all((0..limits::STEPS_PER_WORKER).map(|_| share.step(limits::STEP_PAIRS))).await;

    let range = json!({"key": "YQ==", "range_end": "Yg=="});
    let calls = [
        ("kv/range", range.clone()),
        ("kv/txn", json!({"success": [{"request_range": range}]})),
        ("kv/txn", json!({"compare": [range]})),
        ("lease/leases", json!({})),
        ("election/leader", json!({"name": "YQ=="})),
    ];
    let by_json = join_all(calls.iter().map(async |(path, body)| {
        let reply = ask(&cluster, port, &format!("POST /v3/{path}"), &[], &body.to_string()).await;
        assert_eq!(reply.json()["message"], NO_USER, "{path} {body}");
    }));
    let in_parts = async {
        let request = pb::RangeRequest { key: "a".into(), ..pb::RangeRequest::default() };
        let mut parts = KvClient::new(cluster.channel(0)).range_stream(request).await.unwrap().into_inner();
        assert_eq!(parts.message().await.unwrap_err().message(), NO_USER);
    };
    tokio::join!(by_json, in_parts, async {
        advance(MOMENT).await;
        root.auth_enable().await.unwrap();
        drop(turns);
    });
    assert_eq!(ask(&cluster, port, "POST /v3/kv/txn", &[], "{}").await.status, 200, "as in etcd");
    cluster.shutdown().await;
}

/// These calls are admitted when their headers arrive.
#[apply(story!)]
async fn authentication_refuses_a_read_whose_message_is_on_its_way() {
    let cluster = Cluster::start(1).await;
    let paths = [
        "/etcdserverpb.Lease/LeaseTimeToLive",
        "/etcdserverpb.Maintenance/Hash",
        "/etcdserverpb.Maintenance/HashKV",
        "/etcdserverpb.Maintenance/Snapshot",
    ];
    let (senders, messages): (Vec<_>, Vec<_>) = paths.iter().map(|_| mpsc::unbounded()).unzip();
    let calls = join_all(paths.into_iter().zip(messages).map(async |(path, message)| {
        let mut client = tonic::client::Grpc::new(cluster.channel(0));
        client.ready().await.unwrap();
        let codec = ProstCodec::<(), ()>::default();
        let answer = client.streaming(tonic::Request::new(message), path.parse().unwrap(), codec).await;
        assert_eq!(answer.expect_err(path).message(), NO_USER, "{path}");
    }));
    tokio::join!(calls, async {
        advance(MOMENT).await;
        enable_users(&cluster).await;
        for sender in senders {
            sender.unbounded_send(()).unwrap();
        }
    });
    cluster.shutdown().await;
}
