//! SIGTERM as Kubernetes sends it: another member takes over leadership, running requests are answered, and
//! the process ends in time.

use std::time::Duration;

use harness::waiting::Looks;
use harness::{Member, Signal};
use setstone::client::{Client, Kv};
use setstone_types::identity::NodeId;
use tokio::time::Instant;

use crate::process;
use crate::support::ClientPort as _;

/// Minimum election timeout. No member campaigns earlier on its own.
const ELECTION: Duration = Duration::from_secs(8);
const GRACE: Duration = Duration::from_secs(20);

/// Starts three members that find each other by a fixed list. Also returns the index of the leader.
async fn three(root: &std::path::Path) -> (Vec<Member>, usize) {
    let grace = format!("{}s", GRACE.as_secs());
    let shortest = format!("{}s", ELECTION.as_secs());
    let arguments = [
        ["--election-min", &shortest, "--election-max", "9s"],
        ["--drain-delay", "0s", "--grace-period", &grace],
    ];
    let members = process::start_cluster::<3>(root, &arguments.concat()).await;
    let leader = leader(&members[0]).await.unwrap();
    let (leader, _) = leader;
    (members, usize::from(leader.ordinal()))
}

/// Returns the leader that this member knows, and its term.
async fn leader(member: &Member) -> Option<(NodeId, u64)> {
    let status = member.remote().status().await.ok()?.value;
    Some((status.leader?, status.term))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_told_to_stop_hands_over_and_answers_what_is_in_flight() {
    let root = tempfile::tempdir().unwrap();
    let (mut members, old) = three(root.path()).await;
    let mut stopping = members.remove(old);
    let (old, term) = leader(&stopping).await.unwrap();
    let store = stopping.remote();
    Kv::put(&store, "before", "1").await.unwrap();

    // Stop the followers, so that the write is still running when the signal arrives.
    for follower in &mut members {
        follower.pause().await;
    }
    let puts = harness::metrics::started("KV", "Put");
    let in_flight = tokio::spawn(async move { Kv::put(&store, "in flight", "1").await });
    stopping.until("the write arrived", |process| process.metric(&puts) == 2.0).await;
    assert!(!in_flight.is_finished());
    let told = Instant::now();
    stopping.signal(Signal::TERM);
    let drains = |process: &Member| process.http("/readyz").body.contains("[-]not draining failed");
    stopping.until("it is not ready any more", drains).await;
    assert!(!in_flight.is_finished());
    for follower in &members {
        follower.signal(Signal::CONT);
    }
    in_flight.await.unwrap().unwrap();
    assert_eq!(stopping.exit_code().await, 0);
    let took = told.elapsed();
    assert!(took < GRACE, "{took:?}");

    // The hand-over is immediate: no member would have campaigned on its own yet.
    let mut looks = Looks::within(Duration::from_secs(20));
    let now = loop {
        if let Some((now, newer)) = leader(&members[0]).await
            && now != old
        {
            assert!(newer > term);
            break now;
        }
        looks.next("another leader").await;
    };
    assert!(told.elapsed() < ELECTION, "{now} leads after {:?}", told.elapsed());
    for member in &members {
        for key in ["before", "in flight"] {
            assert!(Kv::get(&member.remote(), key).await.unwrap().is_some(), "{key}");
        }
        Kv::put(&member.remote(), "after", "1").await.unwrap();
    }
    for member in members {
        assert_eq!(member.terminate().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_sigterm_hurries() {
    let directory = tempfile::tempdir().unwrap();
    let patient = ["--drain-delay", "60s", "--grace-period", "120s"];
    let mut member = process::start(directory.path(), &patient).await;
    Kv::put(&member.remote(), "k", "v").await.unwrap();
    member.signal(Signal::TERM);
    // The kernel merges two signals that arrive together.
    let drains = |process: &Member| process.http("/readyz").body.contains("[-]not draining failed");
    member.until("the first was heard", drains).await;
    assert!(Kv::get(&member.remote(), "k").await.unwrap().is_some(), "it serves while it drains");
    let hurried = Instant::now();
    member.signal(Signal::TERM);
    assert_eq!(member.exit_code().await, 0);
    assert!(hurried.elapsed() < Duration::from_secs(20), "{:?}", hurried.elapsed());
    assert!(directory.path().join("state/closed-cleanly").exists(), "hurried, and yet in order");
}

/// A unit of systemd with `Type=notify` is started when the member serves.
#[tokio::test]
async fn systemd_learns_when_the_member_serves_and_stops() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let systemd = std::os::unix::net::UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(harness::waiting::DEADLINE)).unwrap();
    let told = || {
        let mut text = [0; 64];
        let length = systemd.recv(&mut text).unwrap();
        String::from_utf8(text[..length].to_vec()).unwrap()
    };
    let under = ["env".to_owned(), format!("NOTIFY_SOCKET={}", path.display())];
    let member = process::spawn(&under, &directory.path().join("data"), &[]);
    assert_eq!(told(), "READY=1\n");
    assert_eq!(member.http("/readyz").status, 200);
    assert_eq!(member.terminate().await, 0);
    assert_eq!(told(), "STOPPING=1\n");
}
