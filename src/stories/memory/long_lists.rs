//! Requests with lists that would take far more memory than their bytes.

use tonic::Code;

use super::Cluster;
use crate::limits::{LIST_ELEMENTS, TXN_OPERATIONS};
use crate::proto::etcdserverpb::cluster_client::ClusterClient;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::request_op::Request;
use crate::proto::etcdserverpb::watch_client::WatchClient;
use crate::proto::etcdserverpb::{self as pb, watch_request};
use crate::proto::setstone::v1::content_client::ContentClient;
use crate::proto::{client, content};
use crate::world::{apply, story};

/// Returns a transaction whose `failure` repeats one operation.
fn repeating(operation: Request, count: usize) -> pb::TxnRequest {
    pb::TxnRequest { failure: vec![pb::RequestOp { request: Some(operation) }; count], ..Default::default() }
}

fn read() -> Request {
    Request::RequestRange(pb::RangeRequest { key: "k".into(), ..Default::default() })
}

#[track_caller]
fn assert_too_many(status: &tonic::Status) {
    assert!(status.message().contains("too many elements"), "{status}");
}

#[apply(story!)]
async fn the_client_port_counts_the_lists_of_calls_and_streams() {
    let cluster = Cluster::start(1).await;
    let channel = cluster.channel(0);

    // Each path through it has no more operations than one transaction may have.
    let third = TXN_OPERATIONS / 3;
    let nested = |levels| {
        (0..levels).fold(repeating(read(), third), |inner, _| repeating(Request::RequestTxn(inner), third))
    };
    KvClient::new(channel.clone()).txn(nested(1)).await.unwrap();
    let refused = KvClient::new(channel.clone()).txn(nested(2)).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::InvalidArgument, "etcdserver: too many operations in txn request")
    );

    let add = pb::MemberAddRequest { peer_ur_ls: vec![String::new(); LIST_ELEMENTS + 1], is_learner: false };
    assert_too_many(&ClusterClient::new(channel.clone()).member_add(add).await.unwrap_err());

    let create = pb::WatchCreateRequest { filters: vec![0; LIST_ELEMENTS + 1], ..Default::default() };
    let watch = pb::WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) };
    let watched = async {
        WatchClient::new(channel.clone())
            .watch(futures::stream::iter([watch]))
            .await?
            .into_inner()
            .message()
            .await
    };
    assert_too_many(&watched.await.unwrap_err());

    let items = vec![content::Item::default(); 2 * LIST_ELEMENTS];
    let restore = client::RestoreRequest { items: items.clone(), ..Default::default() };
    assert_too_many(
        &ContentClient::new(channel.clone()).restore(futures::stream::iter([restore])).await.unwrap_err(),
    );
    let step = client::follow_request::Step::Repeat(content::Repeat { items, ..Default::default() });
    assert_too_many(
        &ContentClient::new(channel).follow(client::FollowRequest { step: Some(step) }).await.unwrap_err(),
    );
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_higher_limit_on_operations_holds_through_a_follower() {
    let operations = 2 * LIST_ELEMENTS;
    let cluster = Cluster::with(2, |config| config.requests.txn_operations = operations).await;
    let follower = 1 - cluster.leader().await;
    let put = Request::RequestPut(pb::PutRequest { key: "k".into(), ..Default::default() });
    let txn = pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(put) }],
        ..repeating(read(), operations)
    };
    assert!(KvClient::new(cluster.channel(follower)).txn(txn).await.unwrap().into_inner().succeeded);
    cluster.shutdown().await;
}
