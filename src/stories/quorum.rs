//! What members answer while they lack a majority.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use harness::web::Reply;
use serde_json::json;
use tonic::Code;

use super::Cluster;
use super::backups::changes;
use super::ports::{ask, metric};
use super::tokens::{enable_users, token_of, with_token};
use crate::client::{Client as _, Kv};
use crate::limits;
use crate::proto::etcdserverpb as pb;
use crate::proto::etcdserverpb::cluster_client::ClusterClient;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::world::{MOMENT, Reach, advance, apply, story};

const ADMIN_PORT: u16 = 2390;
/// The errors of a call without a quorum. It gets the second one if its deadline ends an attempt.
const NO_QUORUM: [&str; 2] = ["etcdserver: no leader", "etcdserver: request timed out"];

async fn lose_quorum(cluster: &mut Cluster) {
    cluster.crash(1).await;
    advance(Duration::from_secs(10)).await;
}

async fn get(cluster: &Cluster, port: u16, path: &str) -> Reply {
    ask(cluster, port, &format!("GET {path}"), &[], "").await
}

/// Starts two members with authentication, and users without permissions.
async fn with_users(names: &[&str]) -> Cluster {
    let cluster = Cluster::start(2).await;
    for name in names {
        cluster.client().user_add(name, Some(name)).await.unwrap();
    }
    enable_users(&cluster).await;
    cluster
}

#[apply(story!)]
async fn serializable_reads_need_no_quorum_and_linearizable_ones_wait_for_it() {
    let cluster = Cluster::start(2).await;
    Kv::put(&cluster.node(0).client(), "k", "v").await.unwrap();
    let range = |serializable| {
        let mut client = KvClient::new(cluster.channel(0));
        let request = pb::RangeRequest { key: "k".into(), serializable, ..pb::RangeRequest::default() };
        tokio::spawn(async move { client.range(request).await.unwrap().into_inner().count })
    };
    cluster.partition(1);
    let (local, waiting) = (range(true), range(false));
    let mut client = ClusterClient::new(cluster.channel(0));
    let members =
        tokio::spawn(async move { client.member_list(pb::MemberListRequest { linearizable: true }).await });
    advance(2 * MOMENT).await;
    assert_eq!([local.is_finished(), waiting.is_finished(), members.is_finished()], [true, false, false]);
    cluster.rejoin(1);
    assert_eq!([local.await.unwrap(), waiting.await.unwrap()], [1, 1]);
    assert_eq!(members.await.unwrap().unwrap().into_inner().members.len(), 2);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_client_port_reports_the_lack_of_a_leader_in_etcds_words() {
    let mut cluster = Cluster::start(2).await;
    let port = cluster.address(0).port();
    cluster.partition(1);
    // The member still knows its leader when this check begins.
    let Reply { status, body, .. } = get(&cluster, port, "/health").await;
    let unread =
        NO_QUORUM.map(|text| format!("{{\"health\":\"false\",\"reason\":\"RANGE ERROR:{text}\"}}\n"));
    assert!(status == 503 && unread.contains(&body), "{status} {body}");

    lose_quorum(&mut cluster).await;
    let Reply { status, body, .. } = get(&cluster, port, "/health").await;
    assert_eq!((status, body.trim_end()), (503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#));
    let Reply { status, body, .. } = get(&cluster, port, "/readyz").await;
    assert_eq!(status, 503);
    let lines = NO_QUORUM.map(|text| format!("[-]linearizable_read failed: {text}\n[+]non_learner ok\n"));
    assert!(lines.iter().any(|lines| body.contains(lines)), "{body}");
    for path in ["/readyz/non_learner", "/readyz?exclude=linearizable_read&exclude=serializable_read"] {
        assert_eq!(get(&cluster, port, path).await.status, 200, "{path}");
    }

    let status = MaintenanceClient::new(cluster.channel(0)).status(pb::StatusRequest {}).await;
    assert_eq!(status.unwrap().into_inner().errors, ["etcdserver: no leader"]);
    let mut client = KvClient::new(cluster.channel(0));
    let put = client.put(pb::PutRequest { key: "k".into(), ..Default::default() }).await.unwrap_err();
    let range = client.range(pb::RangeRequest { key: "k".into(), ..Default::default() }).await.unwrap_err();
    for failed in [put, range] {
        assert!(failed.code() == Code::Unavailable && NO_QUORUM.contains(&failed.message()), "{failed}");
    }

    let (headers, create) = ([("grpc-metadata-hasleader", "true")], r#"{"create_request":{"key":"YQ=="}}"#);
    let watch = ask(&cluster, port, "POST /v3/watch", &headers, create).await;
    assert_eq!((watch.status, watch.kind.as_str()), (503, "application/json"));
    assert_eq!(watch.json(), json!({"error": {"code": 14, "message": "etcdserver: no leader"}}));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_admin_port_tells_why_a_member_is_not_ready() {
    let mut cluster =
        Cluster::with(2, |config| config.listen_admin = Some((config.listen_client.ip(), ADMIN_PORT).into()))
            .await;
    let body = get(&cluster, ADMIN_PORT, "/readyz?verbose").await.body;
    assert!(body.contains("[+]leader known ok\n") && body.ends_with("\nok\n"), "{body}");
    assert_eq!(get(&cluster, ADMIN_PORT, "/status").await.json()["ready"], true);
    assert_eq!(get(&cluster, cluster.address(0).port(), "/status").await.status, 404);
    let Reply { status, kind, body } = get(&cluster, ADMIN_PORT, "/metrics").await;
    assert_eq!((status, kind.as_str()), (200, "text/plain; version=0.0.4; charset=utf-8"));
    assert!(body.contains("etcd_server_has_leader 1\n") && body.contains("setstone_ready 1\n"), "{body}");

    lose_quorum(&mut cluster).await;
    let Reply { status, body, .. } = get(&cluster, ADMIN_PORT, "/readyz").await;
    assert_eq!(status, 503);
    assert!(
        body.contains("[-]leader known failed: no leader for ") && body.ends_with("\nnot ok\n"),
        "{body}"
    );
    for (path, status) in [("/livez", 200), ("/readyz/live", 200), ("/readyz/other", 404)] {
        assert_eq!(get(&cluster, ADMIN_PORT, path).await.status, status, "{path}");
    }
    let body = get(&cluster, ADMIN_PORT, "/metrics").await.body;
    assert!(body.contains("etcd_server_has_leader 0\n") && body.contains("setstone_ready 0\n"), "{body}");
    cluster.shutdown().await;
}

/// A member that cannot catch up may not know the newest permissions.
#[apply(story!)]
async fn a_member_that_cannot_catch_up_denies_nothing() {
    let mut cluster = with_users(&["ann"]).await;
    let token = token_of(cluster.channel(0), "ann").await;
    let mut client = KvClient::new(cluster.channel(0));
    let mut refusal = async || {
        let put = with_token(pb::PutRequest { key: "k".into(), ..Default::default() }, &token);
        client.put(put).await.unwrap_err().message().to_owned()
    };
    assert_eq!(refusal().await, "etcdserver: permission denied");
    lose_quorum(&mut cluster).await;
    let refusal = refusal().await;
    assert!(NO_QUORUM.contains(&refusal.as_str()), "{refusal}");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn questions_about_leases_of_one_user_leave_room_for_another() {
    let cluster = with_users(&["ann", "bob"]).await;
    let proxy = cluster.channel(0);
    let (ann, bob) = (token_of(proxy.clone(), "ann").await, token_of(proxy.clone(), "bob").await);
    let ask = async |token: &str| {
        let request = with_token(pb::LeaseTimeToLiveRequest { id: 1, keys: false }, token);
        LeaseClient::new(proxy.clone()).lease_time_to_live(request).await
    };
    cluster.partition(1);
    let mut flood: FuturesUnordered<_> = (0..=limits::LEASE_QUESTIONS_OF_TENANT).map(|_| ask(&ann)).collect();
    assert_eq!(flood.next().await.unwrap().unwrap_err().message(), "etcdserver: too many requests");
    assert_eq!(metric(&cluster, r#"setstone_refused_requests_total{reason="busy"}"#), 1);
    let rejoin = async {
        advance(MOMENT).await;
        cluster.rejoin(1);
    };
    tokio::join!(ask(&bob), rejoin).0.unwrap();
    drop(flood);
    cluster.shutdown().await;
}

/// Time in which all members notice that the majority is gone: the leader's timeout and one step, or two timeouts.
const NOTICED: Duration = Duration::from_secs(2);

/// Checks for a minute that the members neither serve nor name a leader. That spans two quiet periods of a leader.
async fn assert_none_serves(cluster: &Cluster, members: &[usize]) {
    for look in 0..120 {
        for &member in members {
            let status = cluster.status(member);
            let seen = (status.ready, status.serving, status.consensus.leader);
            assert_eq!(seen, (false, false, None), "member {member} at look {look}");
        }
        advance(Duration::from_millis(500)).await;
    }
}

/// Ends a majority of the members. `first` is the distance of the first survivor from the leader.
async fn lose_majority(size: u16, first: usize) {
    let mut cluster = Cluster::start(size).await;
    Kv::put(&cluster.node(0).client(), "k", "v").await.unwrap();
    advance(Duration::from_secs(3)).await;
    let (leader, size) = (cluster.leader().await, usize::from(size));
    let members: Vec<usize> = (0..size).map(|step| (leader + first + step) % size).collect();
    let (survivors, dead) = members.split_at(size / 2);
    for &member in dead {
        cluster.crash(member).await;
    }
    advance(NOTICED).await;
    assert_none_serves(&cluster, survivors).await;

    let mut printed = 0;
    for &member in survivors {
        printed += usize::from(cluster.status(member).start.hint.unwrap().contains("recover --cluster"));
        let request = pb::RangeRequest { key: "k".into(), serializable: true, ..pb::RangeRequest::default() };
        let range = KvClient::new(cluster.channel(member)).range(request).await;
        assert_eq!(range.unwrap().into_inner().count, 1);
        let backup = cluster.node(member).client().snapshot().await.unwrap().value;
        assert_eq!(changes(backup).await.unwrap().len(), 1);
    }
    assert_eq!(printed, 1, "survivors that print the command for a recovery");

    cluster.start_again(dead[0]).await;
    for &member in survivors {
        cluster.serves(member).await;
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_leader_and_its_follower_do_not_serve_without_the_other_three() {
    lose_majority(5, 0).await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn no_survivor_of_a_majority_serves() {
    for (size, first) in [(3, 0), (3, 1), (5, 1)] {
        lose_majority(size, first).await;
    }
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_follower_on_the_leaders_side_of_a_partition_does_not_serve() {
    let cluster = Cluster::start(5).await;
    let leader = cluster.leader().await;
    let minority = [leader, (leader + 1) % 5];
    let majority = [2, 3, 4].map(|step| (leader + step) % 5);
    let set_reach = |reach| {
        for (one, other) in minority.into_iter().flat_map(|one| majority.map(|other| (one, other))) {
            cluster.set_peer_reach(one, other, reach);
            cluster.set_peer_reach(other, one, reach);
        }
    };
    set_reach(Reach::Silent);
    advance(NOTICED).await;
    assert_none_serves(&cluster, &minority).await;
    Kv::put(&cluster.node(majority[0]).client(), "k", "v").await.unwrap();
    set_reach(Reach::Open);
    for member in minority {
        cluster.serves(member).await;
    }
    cluster.shutdown().await;
}
