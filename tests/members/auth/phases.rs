//! In no phase of its life does a member serve a client without a user.

use futures::future::join_all;
use harness::files::copy;
use harness::waiting::{Looks, eventually, until};
use setstone::client::{Client, Connection, Endpoint, Kv, Options, Remote, Watch, Watched};
use setstone::config::Cluster;
use setstone::internal::identity::{REQUEST_FILE, Recovery, Request};
use setstone::{Config, Error};
use setstone_proto::content::item::Item as Kind;
use setstone_proto::content::{Change, Head, Item};
use setstone_proto::{authpb, etcdserverpb as pb};
use tokio::time::Instant;

use super::anonymous::{Call, KEY, Outcome, Round, call_until_all_ask_for_a_user};
use super::world::*;
use crate::support::cluster::{Member, Members};
use crate::support::{bytes_of, known_leader, member_status};

/// Waits until a member serves. Restarts it if it ends because its disk must change, as a kubelet does.
async fn serves(member: &mut Member) {
    let deadline = Instant::now() + 2 * PATIENCE;
    while let Err(error) = member.node().ready(deadline).await {
        assert!(matches!(error, Error::Disk(_)), "{error}");
        member.stop().await;
        member.start().await;
    }
}

/// Starts members, and waits until each [`serves`].
async fn start_all(members: &mut [Member]) {
    join_all(members.iter_mut().map(Member::start)).await;
    join_all(members.iter_mut().map(serves)).await;
}

/// Starts a cluster without users, and waits until every member has caught up.
pub async fn open_cluster(count: u16) -> Members {
    let mut members = Members::new(count);
    start_all(&mut members).await;
    // A member is ready a moment before it knows that there are no users. This call waits for that.
    for member in members.iter() {
        member.store().status().await.unwrap();
    }
    members
}

/// Enables authentication, and then writes the secret.
async fn close(member: &Member) {
    set_up(&remote(member.address(), None)).await;
    Kv::put(&member.store(), KEY, "for root").await.unwrap();
}

/// Starts a member while a client calls all its methods, and waits until it serves.
async fn start_under_calls(member: &mut Member) {
    let calls = call_until_all_ask_for_a_user(member.address());
    let start = async {
        member.start().await;
        serves(member).await;
    };
    tokio::join!(calls, start);
}

/// As [`start_under_calls`]. Every method is also called while consensus runs and has heard nothing from the leader.
async fn start_held_under_calls(member: &mut Member) {
    let calls = call_until_all_ask_for_a_user(member.address());
    let start = async {
        member.network.hold();
        member.start().await;
        let runs = || member_status(member.node()).consensus.failure.is_none();
        eventually("consensus runs", runs).await;
        let round = Round::send(member.address(), |_| true).await;
        // This call does not wait for the leader, so the member has seen the others when it is answered.
        Round::send(member.address(), |call| call.name() == "Status").await.assert_refused().await;
        assert!(matches!(member.node().requires_authentication().await, Err(Error::NotServing(_))));
        member.network.release();
        tokio::join!(round.assert_refused(), serves(member));
    };
    tokio::join!(calls, start);
    assert_eq!(member.node().requires_authentication().await, Ok(true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_while_it_replays_its_log_nor_while_it_stops() {
    let mut members = open_cluster(1).await;
    let member = &mut members[0];
    for number in 0..200 {
        Kv::put(&member.store(), format!("before/{number}"), "v").await.unwrap();
    }
    close(member).await;
    let address = member.address();
    let calls = async {
        loop {
            Round::send(address, |_| true).await.assert_refused().await;
        }
    };
    let round = Round::send(address, |_| true).await;
    tokio::select! {
        () = calls => {}
        _ = async { tokio::join!(round.assert_refused(), member.stop()) } => {}
    }
    std::fs::remove_dir_all(member.volume.root.join("state")).unwrap();
    start_under_calls(member).await;
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_with_a_disk_from_before_the_users_nor_with_an_empty_one() {
    let mut members = open_cluster(3).await;
    members[2].stop().await;
    close(&members[0]).await;
    start_held_under_calls(&mut members[2]).await;
    members[2].stop().await;
    std::fs::remove_dir_all(&members[2].volume.root).unwrap();
    start_held_under_calls(&mut members[2]).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_with_a_rolled_back_volume() {
    let mut members = open_cluster(3).await;
    let old = members.root.path().join("old");
    members[2].stop().await;
    copy(&members[2].volume.root, &old);
    start_all(&mut members[2..]).await;
    close(&members[2]).await;
    members[2].stop().await;
    std::fs::remove_dir_all(&members[2].volume.root).unwrap();
    std::fs::rename(old, &members[2].volume.root).unwrap();
    start_under_calls(&mut members[2]).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_as_a_new_pod_that_installs_a_snapshot() {
    let mut members = Members::new(3);
    let all: Vec<Cluster> = members.iter().map(|member| member.config.cluster.clone()).collect();
    for member in &mut members[..2] {
        let Config { cluster: Cluster::Fixed { peers, .. }, tuning, .. } = &mut member.config else {
            panic!()
        };
        peers.pop();
        (tuning.log_bytes_before_snapshot, tuning.log_entries_kept) = (64 << 10, 1);
    }
    start_all(&mut members[..2]).await;
    close(&members[0]).await;
    let has_cut = |member: &Member| member_status(member.node()).consensus.purged_index.is_some();
    until("both members have cut their logs", async || {
        Kv::put(&members[0].store(), "k", harness::noise(16 << 10)).await.unwrap();
        members[..2].iter().all(has_cut).then_some(())
    })
    .await;
    members.stop_all().await;
    for (member, cluster) in members.iter_mut().zip(all) {
        member.config.cluster = cluster;
    }
    start_all(&mut members[..2]).await;
    start_held_under_calls(&mut members[2]).await;
    assert_ne!(member_status(members[2].node()).disk.snapshot_bytes, 0);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_while_a_cluster_starts_from_a_backup_with_users() {
    let mut source = open_cluster(1).await;
    close(&source[0]).await;
    let bytes = bytes_of(source[0].store().snapshot().await.unwrap().value).await;
    source.stop_all().await;
    let seed = source.root.path().join("seed.db");
    std::fs::write(&seed, bytes).unwrap();
    let mut members = Members::new(2);
    for member in members.iter_mut() {
        member.config.seed = Some(seed.to_str().unwrap().parse().unwrap());
    }
    join_all(members.iter_mut().map(start_under_calls)).await;
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_serves_its_users_until_it_restarts_and_no_other_client_while_it_recovers() {
    let mut members = open_cluster(2).await;
    close(&members[0]).await;
    let anonymous = Calls::to(members[0].address()).await;
    let (root, alice) = (anonymous.user("root").await, anonymous.user("alice").await);
    let header = root.range(KEY, "", false).await.unwrap().header.unwrap();
    members[1].stop().await;
    let survivor = &mut members[0];
    eventually("the leader is gone", || member_status(survivor.node()).consensus.leader.is_none()).await;
    assert_eq!(root.range(KEY, "", true).await.unwrap().kvs[0].value, "for root");
    assert_eq!(said(&alice.range("r", "s", true).await), Said::Fine);
    let status: pb::StatusResponse =
        root.ask("etcdserverpb.Maintenance/Status", pb::StatusRequest {}).await.unwrap();
    assert_eq!(status.errors, ["etcdserver: no leader"]);
    let round = Round::send(survivor.address(), |_| true).await;
    let (_, denied) = tokio::join!(round.assert_refused(), alice.range(KEY, "", true));
    denied.unwrap_err();
    drop((anonymous, root, alice));
    survivor.stop().await;

    let (cluster, node) = (
        setstone_types::identity::ClusterId(header.cluster_id),
        setstone_types::identity::NodeId(header.member_id),
    );
    let recovery = Request::Recover(Recovery { cluster, node, everyone: true, ..Recovery::default() });
    std::fs::write(survivor.volume.root.join(REQUEST_FILE), recovery.encode()).unwrap();
    survivor.start().await;
    let round = Round::send(survivor.address(), |_| true).await;
    let ended = tokio::time::timeout(PATIENCE, survivor.node().failed()).await.unwrap();
    assert!(ended.to_string().contains("recovered"), "{ended}");
    survivor.stop().await;
    round.assert_refused().await;
    // The only voter would wait a minute for an answer of the other pod.
    members[1].start().await;
    start_under_calls(&mut members[0]).await;
    assert!(Kv::get(&members[0].store(), KEY).await.unwrap().is_some());
    members.stop_all().await;
}

/// The secret value, and its base64.
const SECRET: (&str, &str) = ("for root", "Zm9yIHJvb3Q=");

/// Returns whether a call changes nothing.
fn reads(call: &Call) -> bool {
    ["Range", "RangeStream", "Txn", "Watch", "Leader", "Observe", "Snapshot", "UserList", "UserGet"]
        .contains(&call.name())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_with_what_a_restore_brings_into_an_open_cluster() {
    let mut members = open_cluster(1).await;
    let address = members[0].address();
    let change = |value: &'static str| {
        let (key, value) = (KEY.into(), value.into());
        Kind::Change(Change { revision: 2, create_revision: 2, version: 1, key, value, ..Change::default() })
    };
    let connection =
        Connection::new(Endpoint::list(&address.to_string()).unwrap()[0].clone(), &Options::default());
    let restore = async |auth_enabled, kinds: Vec<Kind>| {
        let head = Head { revision: 2, bytes: 1, auth_enabled, auth_revision: 5, ..Head::default() };
        let items = kinds.into_iter().map(Item::from).collect();
        connection.restore(head, None, futures::stream::iter([Ok(items)])).await.unwrap();
    };
    restore(false, vec![change("public")]).await;
    let mut watcher = Client::watch(&remote(address, None), Watch { key: KEY.into(), ..Watch::default() });
    assert!(matches!(watcher.next().await, Some(Ok(Watched::Began(_)))));
    let calls = async {
        let mut looks = Looks::within(PATIENCE);
        loop {
            let outcomes = Round::send(address, reads).await.outcomes().await;
            let shown = format!("{:?}", outcomes.iter().map(|(_, outcome)| outcome).collect::<Vec<_>>());
            assert!(!shown.contains(SECRET.1) && !shown.contains("\"root\""), "{shown}");
            if outcomes.iter().all(|(call, outcome)| call.asks_for_a_user(outcome)) {
                return;
            }
            looks.next("every read asks for a user").await;
        }
    };
    let root = authpb::User { name: "root".into(), roles: vec!["root".into()], ..authpb::User::default() };
    let role = authpb::Role { name: "root".into(), ..authpb::Role::default() };
    tokio::join!(calls, restore(true, vec![Kind::Role(role), Kind::User(root), change(SECRET.0)]));
    let ended = watcher.next().await;
    assert!(matches!(ended, Some(Err(_) | Ok(Watched::Compacted(_)))), "{ended:?}");
    call_until_all_ask_for_a_user(address).await;
    drop(connection);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_missed_the_users_passes_on_no_change_of_the_cluster() {
    let mut members = open_cluster(3).await;
    let leads = known_leader(&members[0].store()).await;
    let lags = (leads + 1) % 3;
    members[lags].network.hold();
    close(&members[leads]).await;
    let changes = [
        "Put",
        "Compact",
        "Alarm",
        "Resize",
        "MoveLeader",
        "MemberAdd",
        "MemberRemove",
        "MemberUpdate",
        "MemberPromote",
    ];
    let round = Round::send(members[lags].address(), |call| changes.contains(&call.name())).await;
    // Its own state is from before the users, and has no secret.
    for (_, outcome) in
        Round::send(members[lags].address(), |call| call.name() == "Range").await.outcomes().await
    {
        assert!(matches!(&outcome, Outcome::Served(range) if range["kvs"].is_null()), "{outcome:?}");
    }
    members[lags].network.release();
    round.assert_refused().await;
    assert_eq!(members[leads].store().alarms().await.unwrap().value, []);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_starting_member_reports_no_old_revision_and_no_old_write_as_new() {
    let mut members = open_cluster(3).await;
    members[2].stop().await;
    let mut revision = 0;
    for _ in 0..20 {
        revision = Kv::put(&members[0].store(), "k", "old").await.unwrap();
    }
    let member = &mut members[2];
    member.network.hold();
    member.start().await;
    eventually("consensus runs", || member_status(member.node()).consensus.failure.is_none()).await;
    let client: Remote = remote(member.address(), None);
    let mut watcher = Client::watch(&client, Watch { key: "k".into(), ..Watch::default() });
    let embedded = member.store();
    let release = async {
        for (_, outcome) in
            Round::send(member.address(), |call| call.name() == "Status").await.outcomes().await
        {
            assert!(matches!(&outcome, Outcome::Failed(text) if text.contains("is starting")), "{outcome:?}");
        }
        member.network.release();
    };
    let (began, status, ()) = tokio::join!(watcher.next(), embedded.status(), release);
    assert!(matches!(began, Some(Ok(Watched::Began(at))) if at == revision), "{began:?}");
    assert_eq!(status.unwrap().header.revision, revision);
    assert_eq!(client.status().await.unwrap().header.revision, revision);
    drop((watcher, client));
    members.stop_all().await;
}
