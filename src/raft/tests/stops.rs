//! Stops while openraft's worker still has work for the state.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::harness::*;
use super::snapshots::{one_lags, small_logs};
use crate::limits::Threshold;

/// Longest time of a step on a slow disk.
const SLOW_STEP: Duration = Duration::from_millis(400);

/// Makes a member's disk slow until it `is_at_work`. That step stays slow, and later ones overtake it.
async fn begin_slow_step(cluster: &Cluster, member: usize, is_at_work: impl Fn() -> bool) {
    let latency = &cluster.hosts[member].tasks.latency;
    let usual = latency.swap(SLOW_STEP.as_micros() as u64, Ordering::Relaxed);
    wait_for("the slow step", || is_at_work().then_some(())).await;
    advance(Duration::from_millis(1)).await;
    latency.store(usual, Ordering::Relaxed);
}

/// Stops a member in the order of the product: peer port, consensus, engine. Returns the errors that are logged.
async fn errors_of_stop(cluster: &Cluster, member: usize) -> String {
    let log = tempfile::NamedTempFile::new().unwrap();
    let errors = tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing::Level::ERROR);
    let _in_use = tracing::subscriber::set_default(errors.with_writer(log.reopen().unwrap()).finish());
    cluster.isolate(member);
    advance(SLOW_STEP / 20).await;
    let consensus = &cluster.members[member].consensus;
    consensus.shutdown().await;
    consensus.core.machine().engine().close().unwrap();
    advance(2 * SLOW_STEP).await;
    std::io::read_to_string(log).unwrap()
}

#[apply(story!)]
async fn a_stop_finishes_one_entry_and_leaves_the_others_to_the_next_start() {
    let mut cluster = Cluster::start(3).await;
    let [leader, follower, _] = cluster.roles().await;
    let (writer, stopped) = (&cluster.members[leader].consensus, &cluster.members[follower].consensus);
    let before = stopped.core.machine().figures().revision;
    let long = writer.writes.propose(put("long", &"x".repeat(Threshold::LongApplyBytes.get())));
    tokio::join!(begin_slow_step(&cluster, follower, || stopped.core.machine().is_busy()), long).1.unwrap();
    writer.writes.propose(put("short", "v")).await.unwrap();
    wait_for("the commit", || (stopped.core.committed() >= writer.core.committed()).then_some(())).await;
    assert!(stopped.core.machine().is_busy());

    assert_eq!(errors_of_stop(&cluster, follower).await, "");
    assert_eq!(stopped.core.machine().figures().revision, before + 1);
    cluster.members[follower].restart_with(Setup::default()).await;
    cluster.rejoin(follower);
    assert_eq!(cluster.converge().await, before + 2);
    cluster.stop().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_stop_during_the_installation_of_a_snapshot_logs_no_error() {
    let (mut cluster, follower) = one_lags().await;
    cluster.rejoin(follower);
    let installing = &cluster.members[follower].metrics.store.installing_snapshot;
    begin_slow_step(&cluster, follower, || installing.get() == 1).await;

    assert_eq!(errors_of_stop(&cluster, follower).await, "");
    cluster.members[follower].restart_with(small_logs()).await;
    cluster.rejoin(follower);
    cluster.converge().await;
    cluster.stop().await;
}
