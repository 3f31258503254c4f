//! Streams of watches.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use tokio::time::Instant;
use tonic::Code;

use super::Cluster;
use crate::limits;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::watch_client::WatchClient;
use crate::proto::etcdserverpb::watch_request::RequestUnion;
use crate::proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest};
use crate::world::{MOMENT, advance, apply, assert_took, story};

#[apply(story!)]
async fn a_member_that_stops_ends_an_open_stream_and_does_not_wait_for_it() {
    let mut cluster = Cluster::start(1).await;
    let create = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut responses = WatchClient::new(cluster.channel(0)).watch(requests).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    let begin = Instant::now();
    cluster.stop(0).await;
    let status = responses.message().await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: server stopped"));
    assert_took(begin, Duration::ZERO..=MOMENT);
}

#[apply(story!)]
async fn a_new_watcher_ends_its_stream_once_a_standby_has_sent_its_client_away() {
    let cluster = Cluster::with(1, |config| config.internal.seeding.is_standby = true).await;
    let create = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let (channel, (sender, requests)) = (cluster.channel(0), futures::channel::mpsc::unbounded());
    sender.unbounded_send(request.clone()).unwrap();
    let mut responses = WatchClient::new(channel.clone()).watch(requests).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    advance(limits::RECONNECT_AGE).await;
    KvClient::new(channel).put(PutRequest { key: "k".into(), ..PutRequest::default() }).await.unwrap_err();
    assert!(tokio::time::timeout(limits::REQUEST_TIMEOUT, responses.message()).await.is_err());
    sender.unbounded_send(request).unwrap();
    assert_eq!(responses.message().await.unwrap_err().message(), "etcdserver: server stopped");
    cluster.shutdown().await;
}
