//! Three real pods with real sockets and volumes, which are killed, stopped, paused and moved under load.
//!
//! * `world.rs`: the pods
//! * `load.rs`: the load, and the check of what it saw
//! * `scaling.rs`, `steps.rs`: the number of pods changes, also in many steps while something
//!   else is wrong
//! * `pods.rs`: pods are deleted
//! * `volumes.rs`, `restored.rs`: one volume, or all of them, are lost, restored or exchanged
//! * `founding.rs`: first installs are disturbed
//! * `second_day.rs`: the size, the ordinals, the namespace or TLS differ from those of the first install
//! * `outside.rs`: DNS and the API server are unavailable
//! * `listing.rs`: pods read more than the size from the API server, or have no token for it
//! * `upgrade.rs`: pods roll from the release to this version and back
//! * `operating.rs`: an operator recovers the cluster and changes its members
//! * `zones.rs`: a zone is down
//! * `leases.rs`: leases survive changes of the leader
//! * `backups.rs`: a backup is restored under load, or starts a cluster
//! * `unnoticed.rs`: a client without retries runs through planned operations
//! * `life`: a primary and a standby with all features, through drawn events

#![allow(clippy::pedantic, clippy::type_complexity)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod backups;
mod founding;
mod leases;
mod life;
mod listing;
mod load;
mod operating;
mod outside;
mod pods;
mod restored;
mod scaling;
mod second_day;
mod steps;
#[path = "../support/mod.rs"]
mod support;
mod unnoticed;
mod upgrade;
mod volumes;
mod world;
mod zones;

use std::time::Duration;

use harness::usage::{cpu, resident};
use harness::waiting::until;
use harness::{Signal, signal_to};
use load::Load;
use setstone::client::Put;
use setstone::client::{Client, Consistency};
use tokio::time::Instant;
use world::{World, prefix, range};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_and_restarted_pods_lose_nothing() {
    let world = World::start(&[]).await;
    let load = Load::start(&world, "load");
    load.more(200).await;

    let leader = world.leader().await;
    let killed = Instant::now();
    world.playground.kill(leader).await.unwrap();
    load.more(200).await;
    let gap = load.longest_gap(killed);
    println!("leader killed: no write for {gap:?}");
    world.ready().await;

    // A deleted follower comes back at another address.
    let leader = world.leader().await;
    for (what, ordinal) in [("follower", (leader + 1) % 3), ("leader", leader)] {
        let before = world.pod(ordinal);
        let begin = Instant::now();
        world.playground.restart(ordinal).await.unwrap();
        let moved = |pod: &setstone_playground::PodStatus| pod.ready && pod.uid != before.uid;
        world
            .playground
            .wait_until(harness::waiting::DEADLINE, |s| s.pod(ordinal).is_some_and(moved))
            .await
            .unwrap();
        load.more(100).await;
        let gap = load.longest_gap(begin);
        println!("{what} restarted, back after {:?}: no write for {gap:?}", begin.elapsed());
        assert_ne!(world.pod(ordinal).address, before.address);
        world.ended_well(ordinal, before.pid.unwrap()).await;
        assert!(!led_to_its_end(&world, ordinal, before.pid.unwrap()), "the {what} left the others to elect");
    }
    load.stop_and_check(&world).await;
    for ordinal in 0..3 {
        let received = world.metric(ordinal, "setstone_snapshots_received_total").await;
        assert_eq!(received, Some(0.0), "pod {ordinal} can catch up from the log");
    }
    world.stop().await;
    for ordinal in 0..3 {
        // Members left and returned, but must not log a warning for every heartbeat. How many requests are slow depends
        // on the machine.
        let is_counted = |line: &&str| line.contains(" WARN ") && !line.contains("setstone::api::slow");
        let warnings = world.log_of(ordinal).lines().filter(is_counted).count();
        assert!(warnings < 30, "pod {ordinal} warned {warnings} times");
    }
}

/// Returns whether a process was still the last known leader when it ended, and so did not hand over.
fn led_to_its_end(world: &World, ordinal: u16, pid: u32) -> bool {
    let log = world.log_of(ordinal);
    let (until_its_end, _) = log.split_once(&format!("--- playground: ended process {pid}: ")).unwrap();
    let mut leaders = until_its_end.lines().filter(|line| line.contains("the leader changed"));
    leaders.next_back().is_some_and(|line| line.contains(&format!("leader=\"{ordinal}#")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_that_was_away_for_long_catches_up_from_a_snapshot() {
    // The snapshot shares files with the state, and reaches the pod as one file.
    let settings = ["--log-before-snapshot", "256KiB", "--log-entries-kept", "10", "--level-delay", "0s"];
    let world = World::start(&settings).await;
    let away = (world.leader().await + 1) % 3;
    world.signal(away, Signal::STOP);
    // The pod is killed while it is stopped, so it cannot receive these writes.
    let load = Load::start_at(world.without(away), "load");
    load.more(2_000).await;
    let raft = async |ordinal| Some(world::status_of(&world, ordinal).await?.consensus);
    let missed =
        until("an entry that the pod lacks", async || Some(raft((away + 1) % 3).await?.last_index)).await;
    for ordinal in (0..3).filter(|ordinal| *ordinal != away) {
        until(&format!("member {ordinal} cuts its log"), async || {
            raft(ordinal).await?.purged_index.filter(|purged| *purged >= missed)
        })
        .await;
    }
    world.playground.kill(away).await.unwrap();
    until("it received a snapshot", async || {
        world.metric(away, "setstone_snapshots_received_total").await.filter(|received| *received >= 1.0)
    })
    .await;
    world.ready().await;
    load.more(200).await;
    load.stop_and_check(&world).await;
    // The pod can rely on the snapshot that it received.
    world.playground.kill(away).await.unwrap();
    world.ready().await;
    world.agreed().await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_cluster_is_cheap_and_all_killed_at_once_lose_nothing() {
    let world = World::start(&[]).await;
    idle(&world).await;

    let load = Load::start(&world, "load");
    load.more(500).await;
    let pids: Vec<u32> = (0..3).map(|ordinal| world.pod(ordinal).pid.unwrap()).collect();
    let killed = Instant::now();
    for pid in &pids {
        signal_to(*pid, Signal::KILL);
    }
    let again = |status: &setstone_playground::Status| {
        status.is_ready() && status.pods.iter().all(|pod| pod.pid.is_some_and(|pid| !pids.contains(&pid)))
    };
    world.playground.wait_until(harness::waiting::DEADLINE, again).await.unwrap();
    println!("all killed: ready again after {:?}", killed.elapsed());
    load.more(200).await;
    println!("all killed: no write for {:?}", load.longest_gap(killed));
    let history = load.stop().await;
    let (pairs, revision) = world.agreed().await;
    history.check(&world, &pairs).await;

    // Without writes, a second look finds the same revision.
    for ordinal in 0..3 {
        world.signal(ordinal, Signal::KILL);
    }
    let answer = until("the store answers", async || {
        world.remote.get(prefix(b"load"), Consistency::Linearizable).await.ok()
    })
    .await;
    assert_eq!(answer.header.revision, revision);
    world.ready().await;
    world.agreed().await;
    world.stop().await;
}

/// An idle member uses less than 10 % of a core and 60 MiB, and writes nothing. (An optimized build takes
/// less than 3 %: see `tests/clients`.)
async fn idle(world: &World) {
    const SPAN: Duration = Duration::from_secs(10);
    world.leader().await;
    let pods: Vec<u32> = (0..3).map(|ordinal| world.pod(ordinal).pid.unwrap()).collect();
    // Wait until the work after the start is done: no member writes for two seconds.
    let mut written = flushed(world).await;
    let mut since = Instant::now();
    until("the cluster is idle", async || {
        let now = flushed(world).await;
        if now != written {
            (written, since) = (now, Instant::now());
        }
        (since.elapsed() > Duration::from_secs(2)).then_some(())
    })
    .await;
    let before: Vec<Duration> = pods.iter().map(|pid| cpu(*pid)).collect();
    let mut span = tokio::time::interval_at(Instant::now() + SPAN, SPAN);
    span.tick().await;
    for (ordinal, pid) in pods.iter().enumerate() {
        let used = cpu(*pid).checked_sub(before[ordinal]).unwrap();
        let share = used.as_secs_f64() / SPAN.as_secs_f64();
        let memory = resident(*pid);
        println!("idle pod {ordinal}: {:.1} % of a core, {} MiB", share * 100.0, memory >> 20);
        assert!(share < 0.1, "pod {ordinal} used {used:?} of CPU in {SPAN:?}");
        assert!(memory < 24 << 20, "pod {ordinal} has {memory} bytes");
    }
    assert_eq!(flushed(world).await, written, "the pods wrote to their logs");
}

/// Returns, for each pod, how often it synced its log and how many bytes the log has.
async fn flushed(world: &World) -> Vec<(f64, f64)> {
    let mut all = Vec::new();
    for ordinal in 0..3 {
        let syncs = world.metric(ordinal, "etcd_disk_wal_fsync_duration_seconds_count").await.unwrap();
        all.push((syncs, world.metric(ordinal, "setstone_log_bytes").await.unwrap()));
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_leader_is_replaced_and_serves_nothing_stale() {
    let world = World::start(&[]).await;
    let load = Load::start(&world, "load");
    load.more(200).await;
    let old = world.leader().await;
    let put = |value: &str| Put { key: "x".into(), value: value.to_owned().into(), ..Put::default() };
    world.member(old).put(put("old")).await.unwrap();

    let paused = Instant::now();
    world.signal(old, Signal::STOP);
    let new = world.leader_other_than(Some(old)).await;
    println!("leader paused: another after {:?}", paused.elapsed());
    let newer = world.member(new).put(put("new")).await.unwrap();
    // Reads that waited for the old leader, and those after them, must not depend on it.
    for ordinal in (0..3).filter(|ordinal| *ordinal != old) {
        let member = world.impatient(ordinal, Duration::from_secs(8));
        let read = member.get(range(b"x", None), Consistency::Linearizable).await.unwrap();
        assert_eq!(read.value.kvs[0].value, "new");
        println!("leader paused: member {ordinal} reads again after {:?}", paused.elapsed());
    }

    // These requests wait in the paused leader's sockets until it continues.
    let reads: Vec<_> = (0..16)
        .map(|_| {
            let member = world.impatient(old, Duration::from_secs(8));
            tokio::spawn(async move { member.get(range(b"x", None), Consistency::Linearizable).await })
        })
        .collect();
    let write = {
        let member = world.member(old).clone();
        tokio::spawn(async move { member.put(put("of the old leader")).await })
    };
    let address = world.pod(old).address.unwrap();
    until("the requests are there", async || (world::unread(address) > 16).then_some(())).await;
    world.signal(old, Signal::CONT);
    let mut answered = 0;
    for read in reads {
        if let Ok(answer) = read.await.unwrap() {
            answered += 1;
            assert!(answer.header.revision >= newer.header.revision, "stale: {answer:?}");
            assert_ne!(answer.value.kvs[0].value, "old", "stale");
        }
    }
    println!("{answered} of 16 reads of the leader that had been paused were answered");
    let write = write.await.unwrap();
    world.ready().await;
    load.more(200).await;
    let history = load.stop().await;
    let (pairs, _) = world.agreed().await;
    history.check(&world, &pairs).await;
    let x = pairs.iter().find(|pair| pair.key == "x").unwrap();
    match &write {
        Ok(answer) => {
            assert_eq!((x.mod_revision, &x.value[..]), (answer.header.revision, &b"of the old leader"[..]));
        }
        Err(error) if !error.is_outcome_unknown() => assert_eq!(x.value, "new", "{error}"),
        Err(_) => {}
    }
    println!(
        "the write to the leader that had been paused: {:?}",
        write.map(|answer| answer.header.revision)
    );
    world.stop().await;
}

/// The first signal starts a drain, which would take a minute here. The second ends it at once.
#[tokio::test]
async fn a_second_sigterm_hurries() {
    let data = tempfile::tempdir().unwrap();
    let mut serve = support::setstone(&["serve", "--listen-client", "127.0.0.1:0", "--listen-admin", "none"]);
    serve
        .args(["--drain-delay", "60s", "--grace-period", "90s", "--exit-with-stdin", "--data-dir"])
        .arg(data.path().join("data"));
    let mut member =
        harness::Process::start_with(&mut serve, |serve| serve.stdin(std::process::Stdio::piped()));
    member.says("listening").await;
    member.signal(Signal::TERM);
    member.says("a second signal hurries").await;
    let begin = Instant::now();
    member.signal(Signal::TERM);
    let status = member.ended().await;
    assert!(member.log().split_once("a second signal hurries").unwrap().1.contains("stopped"));
    println!("hurried: ended in {:?}", begin.elapsed());
    assert_eq!(status.code(), Some(0));
    assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
}
