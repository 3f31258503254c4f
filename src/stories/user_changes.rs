//! Calls that a change of users overtakes between their check and their execution.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, join, join_all};
use tonic::Status;
use tonic::transport::Channel;

use super::Cluster;
use super::tokens::{enable_users, token_of, with_token};
use crate::client::{Client as _, Embedded, Kv};
use crate::limits;
use crate::mvcc::auth::{Access, Permission};
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::v3electionpb::election_client::ElectionClient;
use crate::proto::v3lockpb::lock_client::LockClient;
use crate::proto::{etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
use crate::world::{PEER_PORTS, advance, apply, story};

/// Time that a request of the follower takes to the leader.
const WAY: Duration = Duration::from_millis(100);
/// Number of the calls that write.
const WRITES: i64 = 9;

struct Scene {
    cluster: Cluster,
    /// The client of the leader.
    root: Embedded,
    /// Leads to the follower.
    channel: Channel,
    /// A token of `ann`, who may do everything with keys.
    token: String,
    revision: i64,
}

impl Scene {
    async fn start() -> Self {
        let cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let (root, follower) = (cluster.node(leader).client(), (leader + 1) % 3);
        let all = Permission { access: Access::ReadWrite, key: "a".into(), range_end: "\0".into() };
        root.user_add("ann", Some("ann")).await.unwrap();
        root.role_add("all").await.unwrap();
        root.role_grant_permission("all", all).await.unwrap();
        root.user_grant_role("ann", "all").await.unwrap();
        enable_users(&cluster).await;
        // The lease of each key has the key's revision as its id.
        for (lease, key) in (2..).zip(["proclaimed", "resigned", "revoked", "shown", "deleted", "unlocked"]) {
            root.grant(lease, 600).await.unwrap();
            root.put_with_lease(key, "", lease).await.unwrap();
        }
        let (channel, revision) = (cluster.channel(follower), Kv::put(&root, "mark", "").await.unwrap());
        let token = token_of(channel.clone(), "ann").await;
        cluster.link(follower, leader, PEER_PORTS[0], |link| link.requests.delay = WAY);
        Self { cluster, root, channel, token, revision }
    }

    /// Makes each call that passes the leader after its check.
    async fn calls(&self) -> Vec<(&'static str, Result<(), Status>)> {
        macro_rules! call {
            ($client:ident.$method:ident($message:expr)) => {{
                let (mut client, request) =
                    ($client::new(self.channel.clone()), with_token($message, &self.token));
                async move { (stringify!($method), client.$method(request).await.map(drop)) }.boxed_local()
            }};
        }
        let put = pb::PutRequest { key: "put".into(), ..Default::default() };
        let success = vec![pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put.clone())) }];
        let delete = pb::DeleteRangeRequest { key: "deleted".into(), ..Default::default() };
        let campaign = election::CampaignRequest { name: "e".into(), lease: 2, value: "v".into() };
        let leader = |key: &'static str, rev| {
            Some(election::LeaderKey { name: "n".into(), key: key.into(), rev, lease: rev })
        };
        let proclaim = election::ProclaimRequest { leader: leader("proclaimed", 2), value: "v".into() };
        let calls: [LocalBoxFuture<'_, _>; 10] = [
            call!(KvClient.put(put)),
            call!(KvClient.txn(pb::TxnRequest { success, ..Default::default() })),
            call!(KvClient.delete_range(delete)),
            call!(LeaseClient.lease_revoke(pb::LeaseRevokeRequest { id: 4 })),
            call!(LeaseClient.lease_time_to_live(pb::LeaseTimeToLiveRequest { id: 5, keys: true })),
            call!(LockClient.lock(lock::LockRequest { name: "l".into(), lease: 2 })),
            call!(LockClient.unlock(lock::UnlockRequest { key: "unlocked".into() })),
            call!(ElectionClient.campaign(campaign)),
            call!(ElectionClient.proclaim(proclaim)),
            call!(ElectionClient.resign(election::ResignRequest { leader: leader("resigned", 3) })),
        ];
        join_all(calls).await
    }

    /// Adds roles, so often that each request of the follower is overtaken.
    async fn add_roles(&self, time: Duration) {
        let end = tokio::time::Instant::now() + time;
        for number in (0..u32::MAX).take_while(|_| tokio::time::Instant::now() < end) {
            advance(WAY / 2).await;
            self.root.role_add(&number.to_string()).await.unwrap();
        }
    }

    /// Checks that `change`, while the calls are on their way, makes each fail with `text` and without effect.
    async fn assert_refused(&self, change: impl Future, text: &str) {
        for (method, result) in join(self.calls(), advance(WAY / 2).then(|()| change)).await.0 {
            assert_eq!(result.expect_err(method).message(), text, "{method}");
        }
        assert_eq!(self.writes().await, 0);
    }

    async fn writes(&self) -> i64 {
        Kv::put(&self.root, "mark", "").await.unwrap() - self.revision - 1
    }
}

#[apply(story!)]
async fn changes_of_other_roles_fail_no_call_and_apply_no_write_twice() {
    let scene = Scene::start().await;
    let failed: Vec<_> = join(scene.calls(), scene.add_roles(5 * WAY))
        .await
        .0
        .into_iter()
        .filter(|(_, result)| result.is_err())
        .collect();
    assert!(failed.is_empty(), "{failed:?}");
    assert_eq!(scene.writes().await, WRITES);
    scene.cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn changes_of_other_roles_fail_no_login() {
    let scene = Scene::start().await;
    join(token_of(scene.channel.clone(), "ann"), scene.add_roles(20 * WAY)).await;
    scene.cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_write_that_is_always_overtaken_is_given_up() {
    let scene = Scene::start().await;
    let (results, ()) = join(scene.calls(), scene.add_roles(limits::REQUEST_TIMEOUT + 10 * WAY)).await;
    assert_eq!(results[0].1.as_ref().unwrap_err().message(), "etcdserver: revision of auth store is old");
    assert_eq!(scene.writes().await, 0);
    scene.cluster.shutdown().await;
}

#[apply(story!)]
async fn a_revoked_permission_refuses_the_calls_on_their_way() {
    let scene = Scene::start().await;
    let revoke = async { scene.root.user_revoke_role("ann", "all").await.unwrap() };
    scene.assert_refused(revoke, "etcdserver: permission denied").await;
    scene.cluster.shutdown().await;
}

#[apply(story!)]
async fn a_new_password_refuses_the_calls_on_their_way() {
    let scene = Scene::start().await;
    let change = async { scene.root.user_change_password("ann", "new").await.unwrap() };
    scene.assert_refused(change, "etcdserver: invalid auth token").await;
    scene.cluster.shutdown().await;
}

#[apply(story!)]
async fn a_new_password_refuses_a_login_on_its_way() {
    let scene = Scene::start().await;
    let mut client = pb::auth_client::AuthClient::new(scene.channel.clone());
    let login = client.authenticate(pb::AuthenticateRequest { name: "ann".into(), password: "ann".into() });
    // The login takes a read index first.
    let change = advance(3 * WAY / 2).then(|()| scene.root.user_change_password("ann", "new"));
    assert!(join(login, change).await.0.unwrap_err().message().contains("authentication failed"));
    scene.cluster.shutdown().await;
}
