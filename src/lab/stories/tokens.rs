//! The times of simple tokens.

use std::time::Duration;

use tokio::time::Instant;
use tonic::Code;

use super::Cluster;
use crate::core::limits::TOKEN_WAIT;
use crate::core::proto::etcdserverpb::auth_client::AuthClient;
use crate::core::proto::etcdserverpb::kv_client::KvClient;
use crate::core::proto::etcdserverpb::{AuthenticateRequest, RangeRequest};
use crate::lab::world::{MOMENT, advance, apply, assert_took, story};

const TTL: Duration = Duration::from_secs(10);

/// Starts one member with authentication. Also returns a token of `root`.
async fn log_in() -> (Cluster, String) {
    let cluster = Cluster::with(1, |config| config.auth.token_ttl = TTL).await;
    let client = cluster.client();
    client.user_add("root", Some("root")).await.unwrap();
    client.role_add("root").await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    let login = AuthenticateRequest { name: "root".into(), password: "root".into() };
    let answer = AuthClient::new(cluster.channel(0)).authenticate(login).await.unwrap();
    (cluster, answer.into_inner().token)
}

async fn is_valid(cluster: &Cluster, token: &str) -> bool {
    let range = RangeRequest { key: "k".into(), serializable: true, ..RangeRequest::default() };
    let mut request = tonic::Request::new(range);
    request.metadata_mut().insert("token", token.parse().unwrap());
    let Err(status) = KvClient::new(cluster.channel(0)).range(request).await else { return true };
    assert_eq!((status.code(), status.message()), (Code::Unauthenticated, "etcdserver: invalid auth token"));
    false
}

#[apply(story!)]
async fn a_token_is_void_when_it_was_not_used_for_its_time_to_live() {
    let (cluster, token) = log_in().await;
    for _ in 0..3 {
        advance(TTL.saturating_sub(MOMENT)).await;
        assert!(is_valid(&cluster, &token).await);
    }
    advance(TTL).await;
    assert!(!is_valid(&cluster, &token).await);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_waits_only_for_a_token_whose_entry_may_still_come() {
    let (cluster, _) = log_in().await;
    let far = format!("x.{}", u64::MAX);
    for token in [&*far, "", "Basic x", "x.1", "x.-1", "x.18446744073709551616"] {
        let wait = if token == far { TOKEN_WAIT } else { Duration::ZERO };
        let begin = Instant::now();
        assert!(!is_valid(&cluster, token).await);
        assert_took(begin, wait..=wait + MOMENT);
    }
    cluster.shutdown().await;
}
