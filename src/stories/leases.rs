//! Leases on whole members: etcd's rules over the network, through the leader and followers, while leaders
//! change.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use harness::waiting::until;
use tokio::time::Instant;
use tonic::codec::CompressionEncoding;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use super::Cluster;
use crate::client::{Client, Consistency, KeptLease, Put, Range, Txn, TxnOp};
use crate::proto::etcdserverpb as pb;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use crate::world::{MOMENT, PEER_PORTS, advance, apply, assert_took, soon, story};

fn put(key: &str, lease: i64) -> Put {
    Put { key: key.to_owned().into(), value: "v".into(), lease, ..Put::default() }
}

fn prefix(prefix: &str) -> Range {
    let range_end = crate::client::prefix_end(prefix.as_bytes());
    Range { key: prefix.to_owned().into(), range_end, ..Range::default() }
}

async fn count(client: &impl Client, of: &str) -> i64 {
    let range = Range { count_only: true, ..prefix(of) };
    client.get(range, Consistency::Linearizable).await.unwrap().value.count
}

/// Waits until no key has this prefix, and asserts that a lease of `seconds` from `begin` on explains the time.
async fn expires(client: &impl Client, of: &str, begin: Instant, seconds: u64) {
    let ttl = Duration::from_secs(seconds);
    // Skips virtual time, in which polls would only cost CPU. An early end still fails the lower bound.
    tokio::time::sleep_until(begin + ttl - MOMENT).await;
    until(&format!("{of} is gone"), async || (count(client, of).await == 0).then_some(())).await;
    assert_took(begin, ttl..=ttl + MOMENT);
}

#[apply(story!)]
async fn a_late_answer_to_a_renewal_counts() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (follower, delay) = (cluster.others(leader)[0], Duration::from_secs(2));
    let client = cluster.connection(follower);
    let lease = client.grant(0, 60).await.unwrap().value.id;
    client.keep_alive(lease).await.unwrap();
    cluster.link(follower, leader, PEER_PORTS[0], |link| link.answers.delay = delay);
    let begin = Instant::now();
    assert_eq!(client.keep_alive(lease).await.unwrap().value, 60);
    assert_took(begin, delay..=delay + MOMENT);
}

#[apply(story!)]
async fn an_answer_that_took_half_the_time_to_live_is_checked_again() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let client = cluster.connection(follower);
    let hold = |is_held| cluster.link(follower, leader, PEER_PORTS[0], |link| link.answers.is_held = is_held);
    for (millis, expected) in [(1_500, 2), (3_000, 0)] {
        let lease = client.grant(0, 2).await.unwrap().value.id;
        client.keep_alive(lease).await.unwrap();
        hold(true);
        let (answer, ()) = tokio::join!(client.keep_alive(lease), async {
            advance(Duration::from_millis(millis)).await;
            hold(false);
        });
        assert_eq!(answer.unwrap().value, expected, "after {millis} ms");
        advance(Duration::from_millis(1_500)).await;
        assert_eq!(client.keep_alive(lease).await.unwrap().value, expected, "the answer was true");
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_link_that_is_always_slow_does_not_make_a_follower_ask_twice() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let delay = Duration::from_millis(1_100);
    cluster.link(follower, leader, PEER_PORTS[0], |link| link.answers.delay = delay);
    advance(4 * delay).await;
    let lease = cluster.connection(leader).grant(0, 2).await.unwrap().value.id;
    let client = cluster.connection(follower);
    client.keep_alive(lease).await.unwrap();
    let begin = Instant::now();
    assert_eq!(client.keep_alive(lease).await.unwrap().value, 2);
    assert_took(begin, delay..=delay + MOMENT);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn every_member_grants_renews_and_tells() {
    let cluster = Cluster::start(3).await;
    let (members, leader) = ([0, 1, 2].map(|member| cluster.connection(member)), cluster.leader().await);
    for (index, member) in members.iter().enumerate() {
        let granted = member.grant(0, 60).await.unwrap().value;
        assert!(granted.id > 0 && granted.ttl == 60, "{granted:?}");
        let key = format!("k{index}");
        member.put(put(&key, granted.id)).await.unwrap();
        // Every member answers. Followers ask the leader.
        for other in &members {
            assert_eq!(other.keep_alive(granted.id).await.unwrap().value, 60);
            let life = other.time_to_live(granted.id, true).await.unwrap().value;
            assert!(life.ttl == 59 && life.granted == 60, "{life:?}");
            assert_eq!(life.keys, [key.as_str()], "a member that was asked has applied what the leader had");
            assert_eq!(other.time_to_live(4_711, true).await.unwrap().value.ttl, -1);
            assert_eq!(other.keep_alive(4_711).await.unwrap().value, 0, "an unknown lease is no error");
            assert!(other.leases().await.unwrap().value.contains(&granted.id));
        }
        members[(leader + index) % 3].revoke(granted.id).await.unwrap();
        for other in &members {
            assert_eq!(other.keep_alive(granted.id).await.unwrap().value, 0);
            assert_eq!(count(other, &key).await, 0);
        }
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_lease_ends_after_its_time_and_not_before_with_thousands_of_keys_at_one_revision() {
    const KEYS: usize = 5_000;
    let cluster = Cluster::start(3).await;
    let client = cluster.client();
    let lease = client.grant(0, 60).await.unwrap().value.id;
    for chunk in (0..KEYS).collect::<Vec<_>>().chunks(100) {
        let success =
            chunk.iter().map(|number| TxnOp::Put(put(&format!("many/{number:04}"), lease))).collect();
        client.txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
    assert_eq!(client.time_to_live(lease, true).await.unwrap().value.keys.len(), KEYS);

    let short = client.grant(0, 2).await.unwrap().value.id;
    let before = client.put(put("one/key", short)).await.unwrap().header.revision;
    let renewed = Instant::now();
    assert_eq!(client.keep_alive(short).await.unwrap().value, 2);
    expires(&client, "one/", renewed, 2).await;

    // Move the many keys to a lease that expires.
    let (begin, ending) = (Instant::now(), client.grant(0, 5).await.unwrap().value.id);
    for chunk in (0..KEYS).collect::<Vec<_>>().chunks(100) {
        let success =
            chunk.iter().map(|number| TxnOp::Put(put(&format!("many/{number:04}"), ending))).collect();
        client.txn(Txn { success, ..Txn::default() }).await.unwrap();
    }
    let last = client.get(prefix("many/"), Consistency::Linearizable).await.unwrap().value.revision;
    assert_eq!(client.time_to_live(lease, true).await.unwrap().value.keys.len(), 0, "they hang on one lease");
    expires(&client, "many/", begin, 5).await;
    let range = Range { count_only: true, ..prefix("many/") };
    let now = client.get(range, Consistency::Linearizable).await.unwrap().header.revision;
    assert_eq!(now, last + 1, "all at one revision");
    assert!(before < last);
    for index in 0..3 {
        let member = &cluster.connection(index);
        let was = Range { revision: last, count_only: true, ..prefix("many/") };
        let was = member.get(was, Consistency::Linearizable).await.unwrap().value.count;
        assert_eq!((was, count(member, "many/").await), (KEYS as i64, 0), "member {index}");
    }
    cluster.shutdown().await;
}

/// Events as kube-apiserver stores them: a lease with the events' time to live plus five per cent, a thousand
/// objects on it, and neither keep-alives nor a revocation.
#[apply(story!)]
#[ignore = "slow"]
async fn a_lease_that_a_thousand_objects_share_ends_by_itself() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client();
    let (begin, lease) = (Instant::now(), client.grant(0, 10).await.unwrap().value.id);
    futures::stream::iter(0..1_000)
        .for_each_concurrent(64, |number| {
            let client = client.clone();
            async move {
                let compare = crate::client::Compare {
                    key: format!("/registry/events/{number}").into(),
                    range_end: "".into(),
                    result: crate::client::CompareResult::Equal,
                    operand: crate::client::Operand::Mod(0),
                };
                let success = vec![TxnOp::Put(put(&format!("/registry/events/{number}"), lease))];
                let txn = Txn { compares: vec![compare], success, ..Txn::default() };
                assert!(client.txn(txn).await.unwrap().value.succeeded);
            }
        })
        .await;
    assert_eq!(count(&client, "/registry/events/").await, 1_000);
    expires(&client, "/registry/events/", begin, 10).await;
    assert_eq!(client.leases().await.unwrap().value, [] as [i64; 0]);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_new_leader_begins_leases_anew_and_ends_them_soon_after() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client();
    let lease = client.grant(0, 3).await.unwrap().value.id;
    client.put(put("k", lease)).await.unwrap();
    // Let some of the lease's time pass. The next leader must restore it.
    advance(Duration::from_secs(2)).await;
    let stopped = Instant::now();
    cluster.stop(leader).await;
    assert_eq!(count(&client, "k").await, 1);
    expires(&client, "k", stopped, 3).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_kept_lease_outlives_its_leader_and_is_lost_when_it_is_revoked() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client();
    let lease = KeptLease::grant(client.clone(), Duration::from_secs(2)).await.unwrap();
    client.put(put("kept", lease.id())).await.unwrap();
    for _ in 0..2 {
        let leader = cluster.leader().await;
        cluster.stop(leader).await;
        // Longer than the time to live: the lease must still exist afterwards.
        advance(Duration::from_secs(3)).await;
        assert!(!lease.is_lost());
        assert_eq!(count(&client, "kept").await, 1);
        cluster.start_again(leader).await;
    }
    let adopted = KeptLease::adopt(client.clone(), lease.id()).await.unwrap();
    client.revoke(lease.id()).await.unwrap();
    for lease in [&lease, &adopted] {
        soon(lease.lost()).await;
        assert!(lease.is_lost());
    }
    assert!(KeptLease::adopt(client.clone(), lease.id()).await.is_err());

    // Dropping a lease does not revoke it. It expires by itself.
    let begin = Instant::now();
    let dropped = KeptLease::grant(client.clone(), Duration::from_secs(2)).await.unwrap();
    client.put(put("dropped", dropped.id())).await.unwrap();
    drop(dropped);
    assert_eq!(count(&client, "dropped").await, 1);
    expires(&client, "dropped", begin, 2).await;
    // A revocation deletes the keys at once.
    let lease = KeptLease::grant(client.clone(), Duration::from_mins(1)).await.unwrap();
    client.put(put("revoked", lease.id())).await.unwrap();
    lease.revoke().await.unwrap();
    assert_eq!(count(&client, "revoked").await, 0);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_lease_is_lost_when_nobody_answers_for_as_long_as_it_lives() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    let begin = Instant::now();
    let lease = KeptLease::grant(client, Duration::from_secs(2)).await.unwrap();
    cluster.shutdown().await;
    soon(lease.lost()).await;
    assert_eq!(begin.elapsed(), Duration::from_secs(2));
}

#[apply(story!)]
#[ignore = "slow"]
async fn one_stream_keeps_many_leases_and_ends_so_that_its_client_goes_on_elsewhere() {
    const LEASES: i64 = 2_000;
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = Arc::new(cluster.client());
    futures::stream::iter(1..=LEASES)
        .for_each_concurrent(64, |id| {
            let client = client.clone();
            async move {
                client.grant(id, 60).await.unwrap();
            }
        })
        .await;
    let before = client.status().await.unwrap().value.index;
    for member in [leader, (leader + 1) % 3] {
        let mut leases = LeaseClient::new(cluster.channel(member));
        let requests = futures::stream::iter((0..=LEASES).map(|id| pb::LeaseKeepAliveRequest { id }));
        let answers = leases.lease_keep_alive(requests).await.unwrap().into_inner();
        let answers: Vec<_> = answers.map(Result::unwrap).collect().await;
        let got: Vec<(i64, i64)> = answers.iter().map(|answer| (answer.id, answer.ttl)).collect();
        let expected: Vec<(i64, i64)> = (0..=LEASES).map(|id| (id, if id == 0 { 0 } else { 60 })).collect();
        assert_eq!(got, expected, "answers keep the order of the requests");
    }
    // The count may include the marks that the leader writes.
    let written = client.status().await.unwrap().value.index - before;
    assert!(written < 100, "{written} entries of the log for {LEASES} keep-alives, twice");
    // A member that stops must report it on the stream.
    let mut leases = LeaseClient::new(cluster.channel(leader));
    let (requests, queue) = tokio::sync::mpsc::channel(8);
    requests.send(pb::LeaseKeepAliveRequest { id: 1 }).await.unwrap();
    let queue = tokio_stream::wrappers::ReceiverStream::new(queue);
    let mut answers = leases.lease_keep_alive(queue).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl, 60);
    cluster.stop(leader).await;
    let status = answers.message().await.unwrap_err();
    assert_eq!((status.code(), status.message()), (tonic::Code::Unavailable, "etcdserver: server stopped"));
    assert_eq!(client.keep_alive(1).await.unwrap().value, 60, "another member goes on");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn clients_may_compress_the_messages_of_every_service() {
    let cluster = Cluster::start(1).await;
    let channel = cluster.channel(0);
    let gzip = CompressionEncoding::Gzip;
    let mut leases = LeaseClient::new(channel.clone()).send_compressed(gzip).accept_compressed(gzip);
    leases.lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 60 }).await.unwrap();
    let requests = futures::stream::iter([pb::LeaseKeepAliveRequest { id: 7 }]);
    let mut renewed = leases.lease_keep_alive(requests).await.unwrap().into_inner();
    assert_eq!(renewed.message().await.unwrap().unwrap().ttl, 60);
    let mut maintenance =
        MaintenanceClient::new(channel.clone()).send_compressed(gzip).accept_compressed(gzip);
    let mut snapshot = maintenance.snapshot(pb::SnapshotRequest {}).await.unwrap().into_inner();
    assert!(!snapshot.message().await.unwrap().unwrap().blob.is_empty());
    let mut health = HealthClient::new(channel).send_compressed(gzip).accept_compressed(gzip);
    health.check(HealthCheckRequest::default()).await.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn nobody_promises_without_a_quorum() {
    let mut cluster = Cluster::start(3).await;
    let (members, leader) = ([0, 1, 2].map(|member| cluster.connection(member)), cluster.leader().await);
    let lease = members[leader].grant(0, 60).await.unwrap().value.id;
    for other in (0..3).filter(|other| *other != leader) {
        cluster.stop(other).await;
    }
    let alone = &members[leader];
    assert!(alone.keep_alive(lease).await.is_err());
    assert!(alone.time_to_live(lease, false).await.is_err());
    cluster.shutdown().await;
}

#[apply(story!)]
async fn what_is_written_down_outlasts_a_restart_and_a_renewal_takes_it_back() {
    let mut cluster =
        Cluster::with(1, |config| config.tuning.lease_checkpoint = Some(Duration::from_secs(1))).await;
    let (client, left, renewed) = (cluster.client(), 100, 101);
    for lease in [left, renewed] {
        client.grant(lease, 100).await.unwrap();
    }
    advance(Duration::from_secs(20)).await;
    assert_eq!(client.keep_alive(renewed).await.unwrap().value, 100);
    cluster.stop(0).await;
    cluster.start_again(0).await;
    let life = async |lease| client.time_to_live(lease, false).await.unwrap().value.ttl;
    let (of_left, of_renewed) = (life(left).await, life(renewed).await);
    assert!((79..=81).contains(&of_left), "{of_left}: written down");
    assert!(of_renewed >= 99, "{of_renewed}: renewed since");
    cluster.shutdown().await;
}

async fn with_checkpoints(size: u16) -> Cluster {
    Cluster::with(size, |config| config.tuning.lease_checkpoint = Some(crate::limits::LEASE_CHECKPOINT)).await
}

#[apply(story!)]
async fn an_orderly_stop_of_the_leader_neither_prolongs_nor_shortens_a_lease() {
    for size in [3, 1] {
        let mut cluster = with_checkpoints(size).await;
        let (client, left, renewed) = (cluster.client(), 100, 101);
        for lease in [left, renewed] {
            client.grant(lease, 30).await.unwrap();
        }
        client.put(put("left", left)).await.unwrap();
        let begin = Instant::now();
        advance(Duration::from_secs(27)).await;
        let leader = cluster.leader().await;
        let restart = async {
            cluster.stop(leader).await;
            cluster.start_again(leader).await;
        };
        // The renewal competes with the checkpoint.
        tokio::join!(restart, client.keep_alive(renewed)).1.unwrap();
        let life = client.time_to_live(renewed, false).await.unwrap().value.ttl;
        assert!(life >= 28, "{life}");
        until("the end of the key", async || (count(&client, "left").await == 0).then_some(())).await;
        assert_took(begin, Duration::from_secs(30).saturating_sub(MOMENT)..=Duration::from_secs(32));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn a_checkpoint_that_cannot_commit_delays_a_hand_over_by_its_limit() {
    let cluster = with_checkpoints(3).await;
    cluster.client().grant(100, 30).await.unwrap();
    let leader = cluster.leader().await;
    cluster.others(leader).into_iter().for_each(|follower| cluster.stall_log(follower));
    let (gate, begin) = (cluster.node(leader).gate(), Instant::now());
    assert!(!gate.consensus().unwrap().leadership.hand_over(begin + Duration::from_secs(3), |_| false).await);
    let limit = crate::limits::HANDOVER_CHECKPOINT;
    assert_took(begin, limit..=limit + MOMENT);
    cluster.resume_disks();
    assert_eq!(cluster.client().keep_alive(100).await.unwrap().value, 30);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn hostile_requests_are_refused_and_change_nothing() {
    let cluster = Cluster::start(1).await;
    let mut leases = LeaseClient::new(cluster.channel(0));
    for (id, ttl, code) in [
        (0, i64::MAX, tonic::Code::OutOfRange),
        (0, 9_000_000_001, tonic::Code::OutOfRange),
        (5, i64::MAX, tonic::Code::OutOfRange),
    ] {
        let status = leases.lease_grant(pb::LeaseGrantRequest { id, ttl }).await.unwrap_err();
        assert_eq!(status.code(), code, "{id} {ttl}");
    }
    for id in [0, -1, i64::MIN, i64::MAX] {
        let status = leases.lease_revoke(pb::LeaseRevokeRequest { id }).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::NotFound, "{id}");
        let life = leases.lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys: true }).await.unwrap();
        assert_eq!((life.get_ref().ttl, life.get_ref().granted_ttl), (-1, 0));
    }
    for (ttl, least) in [(i64::MIN, 2), (0, 2), (1, 2), (9_000_000_000, 9_000_000_000)] {
        let granted = leases.lease_grant(pb::LeaseGrantRequest { id: 0, ttl }).await.unwrap();
        assert_eq!(granted.get_ref().ttl, least);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn regular_renewals_wait_for_each_other_and_urgent_ones_do_not() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.connection((cluster.leader().await + 1) % 3);
    let mut streams = Vec::new();
    for _ in 0..20 {
        let (id, mut stream) = (follower.grant(0, 10).await.unwrap().value.id, follower.keep_alives());
        stream.keep_alive(id).await.unwrap();
        streams.push((id, stream));
    }
    // The renewals begin 10 ms apart. Returns how long the slowest took, and the packets between the members.
    let mut renew_after = async |seconds| {
        advance(Duration::from_secs(seconds)).await;
        let packets = cluster.packets();
        let renewals = streams.iter_mut().zip(0..).map(async |((id, stream), place)| {
            advance(Duration::from_millis(10 * place)).await;
            let begin = Instant::now();
            assert_eq!(stream.keep_alive(*id).await.unwrap(), 10);
            begin.elapsed()
        });
        let slowest = futures::future::join_all(renewals).await.into_iter().max().unwrap();
        (slowest.as_millis(), cluster.packets() - packets)
    };
    let (regular, hasty, late) = (renew_after(3).await, renew_after(0).await, renew_after(8).await);
    assert!(
        (90..=120).contains(&regular.0) && hasty.0 <= 20 && late.0 <= 20,
        "{regular:?} {hasty:?} {late:?}"
    );
    assert!(regular.1 < 60 && late.1 >= 80, "{regular:?} {late:?}");
    cluster.shutdown().await;
}
