//! Clients leave a member that is cut off from the leader, and no other member.

use std::time::Duration;

use futures::StreamExt as _;
use harness::waiting::until;
use prost::Message;
use setstone_fakes::noise;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};
use tonic::Streaming;

use super::Cluster;
use super::connections::{connect, greet, post};
use crate::client::{Client, Consistency, Kv};
use crate::env::Stream;
use crate::limits::{
    BALANCER_TIME, CUT_OFF_SETTINGS_WAIT, EVIDENCE_LAPSE, HTTP1_NOTICE, QUEUE_LEAVE_TIMEOUT, READER_MEMORY,
    READER_SETTINGS_WAIT, SETTINGS_WAIT,
};
use crate::mvcc::command::Range;
use crate::proto::etcdserverpb as pb;
use crate::proto::etcdserverpb::cluster_client::ClusterClient;
use crate::proto::etcdserverpb::lease_client::LeaseClient;
use crate::proto::etcdserverpb::watch_client::WatchClient;
use crate::proto::v3lockpb::LockRequest;
use crate::proto::v3lockpb::lock_client::LockClient;
use crate::world::{MOMENT, PEER_PORTS, Reach, advance, apply, assert_took, story};

const SECOND: Duration = Duration::from_secs(1);
/// Time in which a follower notices a broken link.
const NOTICED: Duration = Duration::from_secs(3);

/// Returns whether connections from one member to another are dropped. Each is its distance from the first leader.
type Form = fn(usize, usize) -> bool;
const BOTH_WAYS: Form = |from, to| from + to == 2 && from * to == 0;
const INTO_FOLLOWER: Form = |_, to| to == 2;
const OUT_OF_FOLLOWER: Form = |from, _| from == 2;
const INTO_LEADER: Form = |_, to| to == 0;
const OUT_OF_LEADER: Form = |from, _| from == 0;
const FOLLOWER_ALONE: Form = |from, to| from == 2 || to == 2;
const BETWEEN_FOLLOWERS: Form = |from, to| from * to == 2;
const NONE: Form = |_, _| false;

/// Starts an idle cluster with the key `k`. Also returns its members, the leader first.
async fn start(size: u16) -> (Cluster, Vec<usize>) {
    start_as(size, false).await
}

async fn start_as(size: u16, replaces_etcd: bool) -> (Cluster, Vec<usize>) {
    let cluster = Cluster::with(size, |config| config.internal.replaces_etcd = replaces_etcd).await;
    Kv::put(&cluster.client(), "k", "").await.unwrap();
    advance(3 * SECOND).await;
    let leader = cluster.leader().await;
    let members = [vec![leader], cluster.others(leader)].concat();
    (cluster, members)
}

fn drop_links(cluster: &Cluster, members: &[usize], form: Form) {
    for (from, to) in (0..members.len()).flat_map(|from| (0..members.len()).map(move |to| (from, to))) {
        let reach = if from != to && form(from, to) { Reach::Silent } else { Reach::Open };
        cluster.set_peer_reach(members[from], members[to], reach);
    }
}

fn is_cut_off(cluster: &Cluster, member: usize) -> bool {
    cluster.node(member).health().clauses.iter().any(|clause| clause.name == "leader_linked")
}

/// Returns the members that count as cut off at some moment of this time.
async fn cut_off_within(cluster: &Cluster, members: &[usize], time: Duration) -> Vec<usize> {
    let (end, mut found) = (Instant::now() + time, Vec::new());
    while Instant::now() < end {
        advance(SECOND / 5).await;
        let new: Vec<_> =
            members.iter().filter(|it| !found.contains(*it) && is_cut_off(cluster, **it)).collect();
        found.extend(new);
    }
    found
}

async fn returns(cluster: &Cluster, member: usize) {
    until("the return", async || (!is_cut_off(cluster, member)).then_some(())).await;
}

fn with_header<T>(message: T, name: &'static str, value: &'static str) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(name, value.parse().unwrap());
    request
}

/// Opens a watch of `k`, and waits until it is created.
async fn watch(cluster: &Cluster, member: usize, has_leader: &'static str) -> Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
    let first =
        pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
    let request = with_header(futures::stream::iter([first]), "hasleader", has_leader);
    let mut events = WatchClient::new(cluster.channel(member)).watch(request).await.unwrap().into_inner();
    assert!(events.message().await.unwrap().unwrap().created);
    events
}

/// Opens a stream of renewals, and waits for the first answer.
async fn renewals(cluster: &Cluster, member: usize) -> Streaming<pb::LeaseKeepAliveResponse> {
    let requests =
        futures::stream::iter([pb::LeaseKeepAliveRequest { id: 1 }]).chain(futures::stream::pending());
    let mut answers =
        LeaseClient::new(cluster.channel(member)).lease_keep_alive(requests).await.unwrap().into_inner();
    answers.message().await.unwrap();
    answers
}

/// How a call of a gRPC library begins.
#[derive(Debug, PartialEq, Eq)]
enum Begin {
    Answered,
    Failed,
    RefusedAfterGoAway,
}

/// Makes the first call on a connection as a gRPC library does, with frames of its own: libraries hide their order.
async fn call(stream: &mut Box<dyn Stream>, method: &str, message: impl Message) -> Begin {
    call_with(stream, method, "false", message).await
}

async fn call_with(
    stream: &mut Box<dyn Stream>,
    method: &str,
    has_leader: &str,
    message: impl Message,
) -> Begin {
    const END_STREAM: u8 = 1;
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const GOAWAY: u8 = 7;
    let mut block = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", &*format!("/etcdserverpb.{method}")),
        ("hasleader", has_leader),
        ("content-type", "application/grpc"),
        ("user-agent", "grpc-go/1.80.0"),
    ] {
        block.extend(
            [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat(),
        );
    }
    let data = [vec![0, 0, 0, 0, message.encoded_len() as u8], message.encode_to_vec()].concat();
    for (kind, flags, payload) in [(HEADERS, 4, block), (DATA, END_STREAM, data)] {
        stream
            .write_all(&[vec![0, 0, payload.len() as u8, kind, flags, 0, 0, 0, 1], payload].concat())
            .await
            .unwrap();
    }
    let mut goes_away = false;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await.unwrap();
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        stream.read_exact(&mut payload).await.unwrap();
        match head[3] {
            GOAWAY => goes_away = true,
            HEADERS if head[4] & END_STREAM == 0 => return Begin::Answered,
            HEADERS => return Begin::Failed,
            RST_STREAM => {
                assert!(goes_away && payload == u32::from(h2::Reason::REFUSED_STREAM).to_be_bytes());
                return Begin::RefusedAfterGoAway;
            }
            _ => {}
        }
    }
}

/// Connects as a gRPC library does, and waits for the member's settings.
async fn settings(cluster: &Cluster, member: usize) -> Box<dyn Stream> {
    let mut stream = greet(cluster, member).await;
    read_settings(&mut stream).await;
    stream
}

async fn read_settings(stream: &mut Box<dyn Stream>) {
    let length = stream.read_u32().await.unwrap() >> 8;
    stream.read_exact(&mut vec![0; 5 + length as usize]).await.unwrap();
}

async fn settings_after(cluster: &Cluster, member: usize, wait: Duration) -> Box<dyn Stream> {
    let begin = Instant::now();
    let stream = settings(cluster, member).await;
    assert_took(begin, wait..=wait + MOMENT);
    stream
}

async fn gets_no_settings(cluster: &Cluster, member: usize) {
    let begin = Instant::now();
    greet(cluster, member).await.read_u8().await.unwrap_err();
    assert_took(begin, SETTINGS_WAIT..=SETTINGS_WAIT + MOMENT);
}

fn range(serializable: bool) -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), serializable, ..Default::default() }
}

async fn only_the_far_member_refuses(size: u16, form: Form, far: usize, limit: Duration) {
    let (cluster, members) = start(size).await;
    let (member, client) = (members[far], cluster.connection(members[far]));
    drop_links(&cluster, &members, form);
    assert_eq!(cut_off_within(&cluster, &members, limit).await, [member]);
    assert_eq!(cut_off_within(&cluster, &members, 10 * SECOND).await, [member]);
    let report = cluster.node(member).health();
    assert!(report.live && !report.ready && !report.serving);
    let problems = cluster.status(member).problems;
    let codes: Vec<_> = problems.iter().map(|problem| &*problem.code).collect();
    let reported = ["cut_off", "no_leader", "member_down"].map(|code| codes.contains(&code));
    assert_eq!(reported, [true, false, false], "{problems:?}");

    let begin = Instant::now();
    let refused = Kv::put(&client, "k", "refused").await.unwrap_err();
    assert!(!refused.is_outcome_unknown() && refused.to_string().contains("no leader"), "{refused}");
    let range = Range { key: "k".into(), ..Range::default() };
    assert_eq!(Client::get(&client, range, Consistency::Serializable).await.unwrap().value.count, 1);
    let all = cluster.client();
    for _ in 0..size {
        Kv::put(&all, "k", "").await.unwrap();
    }
    assert_took(begin, Duration::ZERO..=SECOND);

    drop_links(&cluster, &members, NONE);
    let (begin, written) = (Instant::now(), Kv::get(&all, "k").await.unwrap());
    returns(&cluster, member).await;
    assert_took(begin, Duration::ZERO..=8 * SECOND);
    assert!(cluster.status(member).consensus.revision >= written.unwrap().mod_revision);
    Kv::put(&client, "k", "").await.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_follower_without_a_link_to_the_leader_refuses_at_once() {
    only_the_far_member_refuses(3, BOTH_WAYS, 2, NOTICED).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_link_that_is_broken_one_way_cuts_off_only_its_far_end() {
    only_the_far_member_refuses(3, INTO_FOLLOWER, 2, NOTICED).await;
    only_the_far_member_refuses(5, OUT_OF_FOLLOWER, 2, NOTICED).await;
    // An election or a hand-over comes first.
    only_the_far_member_refuses(3, OUT_OF_LEADER, 0, 4 * SECOND).await;
    only_the_far_member_refuses(3, INTO_LEADER, 0, 7 * SECOND).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_library_learns_of_the_end_of_its_connection_before_its_call_is_refused() {
    let (cluster, members) = start(3).await;
    let (member, mut old) = (members[2], settings(&cluster, members[2]).await);
    drop_links(&cluster, &members, BOTH_WAYS);
    advance(NOTICED).await;
    let put = pb::PutRequest { key: "refused".into(), ..Default::default() };
    assert_eq!(call(&mut old, "KV/Put", put).await, Begin::RefusedAfterGoAway);
    // A balancer may still lead here, so the client must not be held.
    for has_leader in ["false", "true"] {
        let mut new = settings_after(&cluster, member, CUT_OFF_SETTINGS_WAIT).await;
        assert_eq!(call_with(&mut new, "Watch/Watch", has_leader, ()).await, Begin::RefusedAfterGoAway);
    }
    drop_links(&cluster, &members, NONE);
    returns(&cluster, member).await;
    assert_eq!(Kv::get(&cluster.connection(member), "refused").await.unwrap(), None);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn settings_are_held_back_until_the_member_returns() {
    let (cluster, members) = start(3).await;
    let member = members[2];
    drop_links(&cluster, &members, OUT_OF_FOLLOWER);
    advance(NOTICED + BALANCER_TIME).await;
    // Setstone's client sends first, so it needs no settings for its reads.
    let (client, read) = (cluster.connection(member), Range { key: "k".into(), ..Range::default() });
    Client::get(&client, read, Consistency::Serializable).await.unwrap();
    gets_no_settings(&cluster, member).await;
    drop_links(&cluster, &members, NONE);
    let mut held = greet(&cluster, member).await;
    read_settings(&mut held).await;
    assert!(!is_cut_off(&cluster, member));
    assert_eq!(call(&mut held, "KV/Range", range(false)).await, Begin::Answered);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn two_of_five_members_stay_out_of_the_rotation_while_they_are_cut_off() {
    let (cluster, members) = start(5).await;
    drop_links(&cluster, &members, |from, to| from * to == 0 && from + to >= 3);
    advance(NOTICED + BALANCER_TIME).await;
    for member in [members[3], members[4]] {
        gets_no_settings(&cluster, member).await;
    }
    assert_eq!(cut_off_within(&cluster, &members, 5 * SECOND).await, members[3..]);
    let all = cluster.client();
    for number in 0..5 {
        Kv::put(&all, "k", noise(number, 300_000)).await.unwrap();
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_connection_that_waits_while_the_partition_settles_does_not_stay() {
    let (cluster, members) = start(3).await;
    let member = members[2];
    drop_links(&cluster, &members, BOTH_WAYS);
    while !is_cut_off(&cluster, member) {
        advance(MOMENT).await;
    }
    advance(BALANCER_TIME.saturating_sub(CUT_OFF_SETTINGS_WAIT / 2)).await;
    let mut stream = settings_after(&cluster, member, CUT_OFF_SETTINGS_WAIT).await;
    let begin = call_with(&mut stream, "Watch/Watch", "true", ()).await;
    assert_eq!(begin, Begin::RefusedAfterGoAway, "its client may have other members");
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_that_replaces_etcd_sends_settings_and_refuses_silent_watches() {
    let (cluster, members) = start_as(3, true).await;
    let member = members[2];
    drop_links(&cluster, &members, BOTH_WAYS);
    advance(NOTICED + BALANCER_TIME).await;
    for (method, has_leader, expected) in [
        ("KV/Range", "false", Begin::RefusedAfterGoAway),
        ("KV/Range", "true", Begin::RefusedAfterGoAway),
        ("KV/RangeStream", "false", Begin::RefusedAfterGoAway),
        ("Lease/LeaseKeepAlive", "false", Begin::RefusedAfterGoAway),
        ("Watch/Watch", "false", Begin::RefusedAfterGoAway),
        ("Watch/Watch", "true", Begin::Failed),
    ] {
        let mut new = settings_after(&cluster, member, CUT_OFF_SETTINGS_WAIT).await;
        assert_eq!(call_with(&mut new, method, has_leader, range(false)).await, expected, "{method}");
    }
    drop_links(&cluster, &members, OUT_OF_FOLLOWER);
    advance(3 * NOTICED).await;
    let mut new = settings_after(&cluster, member, CUT_OFF_SETTINGS_WAIT).await;
    assert_eq!(call(&mut new, "Watch/Watch", ()).await, Begin::Answered, "entries arrive");
    drop(new);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_library_that_has_read_serializably_gets_settings_for_a_minute() {
    let (cluster, members) = start(3).await;
    let member = members[2];
    assert_eq!(call(&mut settings(&cluster, member).await, "KV/Range", range(true)).await, Begin::Answered);
    drop_links(&cluster, &members, BOTH_WAYS);
    for method in ["KV/RangeStream", "KV/Range"] {
        advance(READER_MEMORY.saturating_sub(2 * SECOND)).await;
        let mut new = settings_after(&cluster, member, CUT_OFF_SETTINGS_WAIT).await;
        assert_eq!(call(&mut new, method, range(true)).await, Begin::Answered, "{method}");
    }
    let mut new = settings_after(&cluster, member, READER_SETTINGS_WAIT).await;
    assert_eq!(call(&mut new, "Watch/Watch", ()).await, Begin::RefusedAfterGoAway);
    advance(READER_MEMORY).await;
    gets_no_settings(&cluster, member).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn json_clients_reconnect_and_the_embedded_client_stays() {
    let (cluster, members) = start(3).await;
    let member = members[2];
    let (mut busy, mut idle) = (connect(&cluster, member).await, connect(&cluster, member).await);
    assert_eq!([post(&mut busy, "put").await, post(&mut idle, "put").await], [(200, false); 2]);
    drop_links(&cluster, &members, OUT_OF_FOLLOWER);
    advance(NOTICED).await;
    assert_eq!(post(&mut busy, "put").await, (503, true));
    timeout(BALANCER_TIME + HTTP1_NOTICE, idle.read_u8())
        .await
        .expect("the idle connection is closed")
        .unwrap_err();
    let embedded = cluster.node(member).client();
    let (read, ()) = tokio::join!(Kv::get(&embedded, "k"), async {
        advance(SECOND).await;
        drop_links(&cluster, &members, NONE);
    });
    read.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn renewals_end_at_once_and_watches_stay_while_entries_arrive() {
    let (cluster, members) = start(3).await;
    let member = members[2];
    let mut renewals = renewals(&cluster, member).await;
    let watches = [watch(&cluster, member, "false").await, watch(&cluster, member, "true").await];
    drop_links(&cluster, &members, OUT_OF_FOLLOWER);
    let ended = timeout(NOTICED, renewals.message()).await.unwrap().unwrap_err();
    assert_eq!(ended.message(), "etcdserver: server stopped");
    advance(2 * BALANCER_TIME).await;
    Kv::put(&cluster.connection(members[0]), "k", "").await.unwrap();
    for mut events in watches {
        assert_eq!(events.message().await.unwrap().unwrap().events.len(), 1);
    }
    drop(renewals);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn watches_and_waiting_locks_end_once_without_entries() {
    let (cluster, members) = start(3).await;
    let (member, sound) = (members[2], cluster.connection(members[0]));
    for lease in [1, 2] {
        sound.grant(lease, 600).await.unwrap();
    }
    sound.lock(b"lock", 1, SECOND).await.unwrap();
    let (mut plain, mut with_leader) =
        (watch(&cluster, member, "false").await, watch(&cluster, member, "true").await);
    let mut locks = LockClient::new(cluster.channel(member));
    let (waited, plain_end, end_with_leader, ()) = tokio::join!(
        locks.lock(LockRequest { name: "lock".into(), lease: 2 }),
        plain.message(),
        with_leader.message(),
        async {
            advance(SECOND).await;
            drop_links(&cluster, &members, BOTH_WAYS);
        }
    );
    for ended in [waited.map(drop), plain_end.map(drop), end_with_leader.map(drop)] {
        assert_eq!(ended.unwrap_err().message(), "etcdserver: server stopped");
    }
    let again = WatchClient::new(cluster.channel(member)).watch(futures::stream::pending()).await;
    assert_eq!(again.unwrap_err().message(), "etcdserver: no leader");
    advance(2 * QUEUE_LEAVE_TIMEOUT).await;
    drop_links(&cluster, &members, NONE);
    returns(&cluster, member).await;
    advance(SECOND).await;
    assert_eq!(Kv::get_prefix(&sound, "lock/").await.unwrap().len(), 1, "the waiter's key is deleted");
    drop((plain, with_leader));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_returns_as_soon_after_repeated_faults_as_after_the_first() {
    let (cluster, members) = start(3).await;
    let member = members[2];
    for _ in 0..3 {
        drop_links(&cluster, &members, OUT_OF_FOLLOWER);
        advance(NOTICED).await;
        assert!(is_cut_off(&cluster, member));
        drop_links(&cluster, &members, NONE);
        let mended = Instant::now();
        returns(&cluster, member).await;
        assert_took(mended, Duration::ZERO..=4 * SECOND);
        Kv::put(&cluster.connection(member), "k", "").await.unwrap();
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn nothing_changes_without_evidence() {
    let (mut cluster, members) = start(3).await;
    for form in [FOLLOWER_ALONE, NONE, BETWEEN_FOLLOWERS] {
        drop_links(&cluster, &members, form);
        assert_eq!(cut_off_within(&cluster, &members, 10 * SECOND).await, [0; 0]);
    }
    drop_links(&cluster, &members, NONE);
    advance(10 * SECOND).await;
    drop_links(&cluster, &members, OUT_OF_FOLLOWER);
    advance(NOTICED).await;
    assert!(is_cut_off(&cluster, members[2]));
    // Heartbeats still arrive, but their leader has no majority without this member.
    cluster.crash(members[1]).await;
    advance(EVIDENCE_LAPSE + 2 * SECOND).await;
    assert_eq!(cut_off_within(&cluster, &[members[0], members[2]], 10 * SECOND).await, [0; 0]);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_slow_link_a_hung_disk_and_elections_cut_nobody_off() {
    let (mut cluster, members) = start(5).await;
    let (far, writer) = (members[2], cluster.client());
    for (from, to) in cluster.others(far).into_iter().flat_map(|other| [(far, other), (other, far)]) {
        for port in PEER_PORTS {
            cluster.link(from, to, port, |link| {
                for way in [&mut link.requests, &mut link.answers] {
                    (way.delay, way.bytes_per_second) = (SECOND / 5, Some(500_000));
                }
            });
        }
    }
    let load = async {
        for number in 0..10 {
            Kv::put(&writer, "k", noise(number, 300 << 10)).await.unwrap();
        }
    };
    assert_eq!(tokio::join!(cut_off_within(&cluster, &members, 8 * SECOND), load).0, [0; 0]);

    cluster.stall_disk(members[1]);
    Kv::put(&cluster.connection(members[0]), "k", "").await.unwrap();
    assert_eq!(cut_off_within(&cluster, &members, 15 * SECOND).await, [0; 0]);
    cluster.resume_disks();
    assert_eq!(cut_off_within(&cluster, &members, 3 * SECOND).await, [0; 0]);

    for is_crash in [false, true] {
        let leader = cluster.leader().await;
        if is_crash {
            cluster.crash(leader).await;
        } else {
            cluster.stop(leader).await;
        }
        assert_eq!(cut_off_within(&cluster, &cluster.others(leader), 6 * SECOND).await, [0; 0]);
        cluster.launch(leader).await;
        assert_eq!(cut_off_within(&cluster, &members, 6 * SECOND).await, [0; 0]);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_start_behind_a_broken_link_is_no_partition() {
    let (mut cluster, members) = start(3).await;
    cluster.stop(members[2]).await;
    cluster.launch(members[2]).await;
    drop_links(&cluster, &members, BOTH_WAYS);
    assert_eq!(cut_off_within(&cluster, &members, 10 * SECOND).await, [0; 0]);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_change_that_was_applied_is_not_reported_as_refused() {
    let mut cluster = Cluster::listed_as_in_etcd(3);
    cluster.start_all().await;
    advance(10 * SECOND).await;
    let leader = cluster.leader().await;
    let member = cluster.others(leader)[0];
    cluster.set_peer_reach(leader, member, Reach::Silent);
    let request = pb::MemberAddRequest { peer_ur_ls: vec!["http://10.9.9.9:2380".into()], is_learner: true };
    let failed = ClusterClient::new(cluster.channel(member)).member_add(request).await.unwrap_err();
    assert_eq!(cluster.status(leader).members.len(), 4);
    assert_eq!(failed.message(), "etcdserver: request timed out");
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_link_is_judged_also_while_the_member_catches_up() {
    let (cluster, members) = start(3).await;
    let (leader, member) = (members[0], members[2]);
    let says = |text| {
        let clauses = cluster.node(member).health().clauses;
        assert!(clauses.iter().any(|clause| clause.detail.contains(text)), "{clauses:?}");
    };
    drop_links(&cluster, &members, BOTH_WAYS);
    advance(NOTICED).await;
    cluster.links_to(member, &PEER_PORTS, |link| link.requests.largest_packet = Some(1_400));
    Kv::put(&cluster.connection(leader), "k", noise(0, 4_000)).await.unwrap();
    drop_links(&cluster, &members, NONE);
    advance(10 * SECOND).await;
    says("has not caught up");
    drop_links(&cluster, &members, BOTH_WAYS);
    advance(NOTICED).await;
    says("does not hear the leader");
    cluster.shutdown().await;
}
