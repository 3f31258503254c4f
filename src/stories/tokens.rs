//! The times of simple tokens.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::Cluster;
use crate::client::{Credentials, Kv, Options, Remote, Watched};
use crate::limits::ANONYMOUS_BARRIER_PACE;
use crate::proto::etcdserverpb::auth_client::AuthClient;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::{AuthenticateRequest, RangeRequest};
use crate::world::{MOMENT, PEER_PORTS, advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(10);

/// Starts one member with authentication. Also returns a token of `root`.
async fn log_in() -> (Cluster, String) {
    let cluster = Cluster::with(1, |config| config.auth.token_ttl = TTL).await;
    enable_users(&cluster).await;
    let token = token_of(cluster.channel(0), "root").await;
    (cluster, token)
}

pub(super) async fn enable_users(cluster: &Cluster) {
    let client = cluster.client();
    client.user_add("root", Some("root")).await.unwrap();
    client.role_add("root").await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
}

/// Logs in a user whose password is its name.
pub(super) async fn token_of(member: Channel, user: &str) -> String {
    let login = AuthenticateRequest { name: user.into(), password: user.into() };
    AuthClient::new(member).authenticate(login).await.unwrap().into_inner().token
}

pub(super) fn with_token<T>(message: T, token: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse().unwrap());
    request
}

/// Starts three members with authentication. Also returns the leader and a follower.
async fn three() -> (Cluster, usize, usize) {
    let cluster = Cluster::start(3).await;
    enable_users(&cluster).await;
    advance(SECOND).await;
    let leader = cluster.leader().await;
    (cluster, leader, (leader + 1) % 3)
}

async fn read(member: Channel, token: &str) -> Result<(), Status> {
    let range = RangeRequest { key: "k".into(), serializable: true, ..RangeRequest::default() };
    KvClient::new(member).range(with_token(range, token)).await.map(drop)
}

async fn is_valid(member: Channel, token: &str) -> bool {
    let Err(status) = read(member, token).await else { return true };
    assert_eq!((status.code(), status.message()), (Code::Unauthenticated, "etcdserver: invalid auth token"));
    false
}

#[apply(story!)]
async fn a_token_is_void_when_it_was_not_used_for_its_time_to_live() {
    let (cluster, token) = log_in().await;
    for _ in 0..3 {
        advance(TTL.saturating_sub(MOMENT)).await;
        assert!(is_valid(cluster.channel(0), &token).await);
    }
    advance(TTL).await;
    assert!(!is_valid(cluster.channel(0), &token).await);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn an_unknown_token_is_refused_at_once() {
    let (cluster, _) = log_in().await;
    let far = format!("x.{}", u64::MAX);
    for token in [&*far, "", "Basic x", "x.1", "x.-1", "x.18446744073709551616"] {
        let begin = Instant::now();
        assert!(!is_valid(cluster.channel(0), token).await);
        assert_took(begin, Duration::ZERO..=MOMENT);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn tokens_of_another_cluster_are_refused_at_once_and_share_read_indexes() {
    let (cluster, _, follower) = three().await;
    let (channel, before) = (cluster.channel(follower), cluster.packets());
    advance(SECOND).await;
    let (idle, before) = (cluster.packets() - before, cluster.packets());
    let call = async |number: u32| {
        advance(number * SECOND / 500).await;
        let begin = Instant::now();
        assert!(!is_valid(channel.clone(), &format!("x.{}", 1_000_000 + number)).await);
        assert_took(begin, Duration::ZERO..=MOMENT);
    };
    join_all((0..500).map(call)).await;
    // A round takes two packets; the third is the margin for heartbeats and flow control.
    let rounds = (SECOND.as_millis() / ANONYMOUS_BARRIER_PACE.as_millis()) as usize;
    let packets = cluster.packets() - before;
    assert!(packets <= idle + 3 * rounds, "{packets} packets, and {idle} when idle");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_read_index_from_before_a_login_does_not_refuse_its_token() {
    let (cluster, leader, lags) = three().await;
    cluster.link(leader, lags, PEER_PORTS[0], |link| link.requests.delay = 6 * MOMENT);
    cluster.link(lags, leader, PEER_PORTS[0], |link| link.answers.delay = 4 * MOMENT);
    let unknown = tokio::spawn(is_valid(cluster.channel(lags), "x.1000000"));
    advance(MOMENT).await;
    let token = token_of(cluster.channel(leader), "root").await;
    assert!(is_valid(cluster.channel(lags), &token).await && !unknown.await.unwrap());
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_that_cannot_catch_up_does_not_refuse_a_new_token() {
    let (cluster, leader, lags) = three().await;
    cluster.partition(lags);
    let token = token_of(cluster.channel(leader), "root").await;
    let credentials = Some(Credentials::from_token(&token).unwrap());
    let options = Options { credentials, timeout: 60 * SECOND, ..cluster.options() };
    let mut watcher = Kv::watch(&Remote::new(&cluster.address(lags).to_string(), &options).unwrap(), "k");
    let status = read(cluster.channel(lags), &token).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: no leader"));
    advance(SECOND).await;
    cluster.rejoin(lags);
    assert!(matches!(watcher.next().await.unwrap().unwrap(), Watched::Began(_)));
    assert!(is_valid(cluster.channel(lags), &token).await);
    cluster.shutdown().await;
}
