//! The calls that wait at a member whose disk hangs.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use tonic::Code;

use super::Cluster;
use crate::client::{Client, Consistency, Kv};
use crate::error::Error;
use crate::limits::{ELECTION_MAX, HEARTBEAT, REQUEST_TIMEOUT, SLOW_SYNC};
use crate::mvcc::command::Range;
use crate::proto::etcdserverpb as pb;
use crate::proto::etcdserverpb::kv_client::KvClient;
use crate::proto::v3lockpb::LockRequest;
use crate::proto::v3lockpb::lock_client::LockClient;
use crate::world::{MOMENT, advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);
/// Time in which a member finds that its disk hangs, and hands over.
const NOTICED: Duration = Duration::from_millis(1_200);
/// The member that hangs, as its distance from the leader.
const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// Starts an idle cluster. Also returns the member with `role`, and another one.
async fn start(size: u16, role: usize, serve_when_slow: bool) -> (Cluster, usize, usize) {
    let cluster = Cluster::with(size, |config| config.internal.serve_when_slow = serve_when_slow).await;
    advance(3 * SECOND).await;
    let sick = (cluster.leader().await + role) % usize::from(size);
    (cluster, sick, (sick + 1) % usize::from(size))
}

/// Stalls a disk under writes. A leader then has as many entries on their way as it may, and proposes no more.
async fn hang(cluster: &Cluster, sick: usize) {
    cluster.stall_disk(sick);
    for _ in 0..10 {
        let _ = tokio::time::timeout(MOMENT / 10, Kv::put(&cluster.node(sick).client(), "first", "")).await;
    }
}

/// Ends the hang, and checks how often the member then finds `k` written.
async fn recover(cluster: Cluster, sick: usize, writes: i64) {
    cluster.resume_disks();
    cluster.serves(sick).await;
    advance(SECOND).await;
    assert_eq!(Kv::get(&cluster.connection(sick), "k").await.unwrap().map_or(0, |kv| kv.version), writes);
    cluster.shutdown().await;
}

async fn has_locally(client: &impl Client) -> Result<bool, Error> {
    let range = Range { key: "k".into(), ..Range::default() };
    Ok(!Client::get(client, range, Consistency::Serializable).await?.value.kvs.is_empty())
}

/// Renews a lease once a second.
async fn renew(client: &impl Client, lease: i64, times: u32) {
    for _ in 0..times {
        let begin = Instant::now();
        assert!(client.keep_alive(lease).await.unwrap().value > 0);
        assert_took(begin, Duration::ZERO..=NOTICED);
        advance(SECOND.saturating_sub(begin.elapsed())).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_dismissal_answers_waiting_writes_and_ends_waiting_reads() {
    for role in [LEADER, FOLLOWER] {
        let (cluster, sick, _) = start(3, role, false).await;
        let (client, mut kv, begin) =
            (cluster.connection(sick), KvClient::new(cluster.channel(sick)), Instant::now());
        hang(&cluster, sick).await;
        let (puts, grant, get, time_to_live) = tokio::join!(
            join_all((0..20).map(|_| Kv::put(&client, "k", ""))),
            client.grant(0, 60),
            kv.range(pb::RangeRequest { key: "k".into(), ..pb::RangeRequest::default() }),
            client.time_to_live(7, false),
        );
        assert_took(begin, ELECTION_MAX..=NOTICED);
        assert!(puts.iter().all(Result::is_ok) && grant.is_ok(), "{puts:?} {grant:?}");
        assert_eq!(get.unwrap_err().code(), Code::Unavailable);
        assert!(time_to_live.unwrap_err().is_retryable());
        recover(cluster, sick, 20).await;
    }
}

#[apply(story!)]
async fn a_dismissal_lets_the_leader_answer_a_read_only_transaction() {
    let (cluster, sick, sound) = start(3, FOLLOWER, false).await;
    hang(&cluster, sick).await;
    Kv::put(&cluster.connection(sound), "k", "").await.unwrap();
    let is_absent = pb::Compare {
        key: "k".into(),
        target_union: Some(pb::compare::TargetUnion::Version(0)),
        ..pb::Compare::default()
    };
    let txn = pb::TxnRequest { compare: vec![is_absent], ..pb::TxnRequest::default() };
    assert!(!KvClient::new(cluster.channel(sick)).txn(txn).await.unwrap().into_inner().succeeded);
    recover(cluster, sick, 1).await;
}

#[apply(story!)]
async fn a_dismissal_makes_a_writer_with_a_newer_token_log_in_again() {
    let (cluster, sick, sound) = start(3, FOLLOWER, false).await;
    let client = cluster.client();
    client.user_add("root", Some("root")).await.unwrap();
    client.role_add("root").await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    advance(SECOND).await;
    cluster.stall_disk(sick);
    let mut auth = pb::auth_client::AuthClient::new(cluster.channel(sound));
    let mut put = tonic::Request::new(pb::PutRequest { key: "k".into(), ..pb::PutRequest::default() });
    // The first logins make the disk hang.
    for _ in 0..3 {
        let login = pb::AuthenticateRequest { name: "root".into(), password: "root".into() };
        let token = auth.authenticate(login).await.unwrap().into_inner().token;
        put.metadata_mut().insert("token", token.parse().unwrap());
    }
    let refused = KvClient::new(cluster.channel(sick)).put(put).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: invalid auth token");
    cluster.resume_disks();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_hung_member_that_keeps_its_clients_grants_a_lease_before_it_expires() {
    let (cluster, sick, _) = start(3, FOLLOWER, true).await;
    hang(&cluster, sick).await;
    let client = cluster.connection(sick);
    client.grant(7, 3).await.unwrap();
    renew(&client, 7, 4).await;
    recover(cluster, sick, 0).await;
}

#[apply(story!)]
async fn a_write_that_the_hung_leader_has_proposed_is_not_sent_again() {
    let (cluster, sick, _) = start(3, LEADER, false).await;
    cluster.stall_disk(sick);
    assert!(Kv::put(&cluster.connection(sick), "k", "").await.unwrap_err().is_outcome_unknown());
    recover(cluster, sick, 1).await;
}

#[apply(story!)]
async fn a_leader_proposes_nothing_behind_an_overdue_sync() {
    let (cluster, sick, _) = start(3, LEADER, false).await;
    let client = cluster.connection(sick);
    cluster.stall_disk(sick);
    assert!(tokio::time::timeout(SLOW_SYNC + MOMENT, Kv::put(&client, "first", "")).await.is_err());
    Kv::put(&client, "k", "").await.unwrap();
    recover(cluster, sick, 1).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_hung_member_that_keeps_its_clients_renews_their_leases_and_names_the_leader() {
    for role in [LEADER, FOLLOWER] {
        let (cluster, sick, sound) = start(3, role, true).await;
        let client = cluster.connection(sick);
        let lease = client.grant(0, 3).await.unwrap().value.id;
        hang(&cluster, sick).await;
        renew(&client, lease, 6).await;
        let leader = |member| cluster.node(member).health().status["consensus"]["leader"].clone();
        assert_eq!(leader(sick), leader(sound));
        recover(cluster, sick, 0).await;
    }
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn renewals_and_writes_follow_a_further_change_of_leader() {
    for role in [LEADER, FOLLOWER] {
        let (mut cluster, sick, _) = start(5, role, false).await;
        let client = cluster.node(sick).client();
        let lease = client.grant(0, 3).await.unwrap().value.id;
        hang(&cluster, sick).await;
        renew(&client, lease, 3).await;
        let next = cluster.leader_among(&cluster.others(sick)).await;
        cluster.crash(next).await;
        renew(&client, lease, 10).await;
        Kv::put(&client, "k", "").await.unwrap();
        recover(cluster, sick, 1).await;
    }
}

/// Checks that the calls of a client wait for the disk of its member, and then see what the cluster has committed.
async fn waits_for_the_disk(cluster: &Cluster, client: &impl Client, sound: usize) {
    let write = async {
        Kv::put(client, "k", "").await.unwrap();
        assert!(has_locally(client).await.unwrap());
    };
    let read = async {
        advance(NOTICED).await;
        assert!(Kv::get(&cluster.connection(sound), "k").await.unwrap().is_some());
        assert!(Kv::get(client, "k").await.unwrap().is_some());
    };
    let resume = async {
        advance(4 * SECOND).await;
        cluster.resume_disks();
    };
    tokio::join!(write, read, resume);
}

#[apply(story!)]
#[ignore = "slow"]
async fn clients_that_stay_wait_for_the_disk() {
    for role in [LEADER, FOLLOWER] {
        let (cluster, sick, sound) = start(3, role, true).await;
        hang(&cluster, sick).await;
        waits_for_the_disk(&cluster, &cluster.connection(sick), sound).await;
        recover(cluster, sick, 1).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn an_embedded_client_is_not_dismissed() {
    for role in [LEADER, FOLLOWER] {
        let (cluster, sick, sound) = start(3, role, false).await;
        hang(&cluster, sick).await;
        waits_for_the_disk(&cluster, &cluster.node(sick).client(), sound).await;
        recover(cluster, sick, 1).await;
    }
}

#[apply(story!)]
async fn a_serializable_read_does_not_miss_a_write_that_was_answered_early() {
    let (cluster, sick, sound) = start(3, FOLLOWER, false).await;
    hang(&cluster, sick).await;
    Kv::put(&cluster.connection(sick), "k", "").await.unwrap();
    // Without a sound majority, the member takes clients again although its disk still hangs.
    cluster.isolate(sound);
    advance(3 * ELECTION_MAX).await;
    let resume = async {
        advance(HEARTBEAT).await;
        cluster.resume_disks();
    };
    let client = cluster.connection(sick);
    assert!(tokio::join!(has_locally(&client), resume).0.unwrap());
    cluster.isolate(sick);
    assert!(has_locally(&client).await.unwrap(), "once the write is applied, the read needs no quorum");
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_waiting_lock_is_sent_to_another_member_and_leaves_no_key() {
    for (serve_when_slow, limit) in [(false, NOTICED), (true, REQUEST_TIMEOUT + ELECTION_MAX)] {
        let (cluster, sick, sound) = start(3, FOLLOWER, serve_when_slow).await;
        let client = cluster.connection(sound);
        let lock = async |member, lease| {
            LockClient::new(cluster.channel(member)).lock(LockRequest { name: "lock".into(), lease }).await
        };
        for lease in [1, 2] {
            client.grant(lease, 60).await.unwrap();
        }
        lock(sound, 1).await.unwrap();
        advance(2 * SECOND).await;
        cluster.stall_disk(sick);
        let begin = Instant::now();
        assert_eq!(lock(sick, 2).await.unwrap_err().code(), Code::Unavailable);
        assert_took(begin, ELECTION_MAX..=limit);
        assert_eq!(client.get_prefix("lock/").await.unwrap().len(), 1);
        recover(cluster, sick, 0).await;
    }
}
