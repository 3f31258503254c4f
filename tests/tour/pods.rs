//! The life of one cluster in the playground.

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::Signal;
use harness::waiting::until;
use setstone::client::{Client, KeyValue, Kv, txn};
use setstone_types::identity::{NodeId, Ordinal};

use crate::load::Load;
use crate::world::{World, status_of};
use crate::{WRITERS, WRITES, must};

/// Node ids by ordinal.
type Voters = BTreeMap<Ordinal, NodeId>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_outlives_a_failover_scaling_a_lost_volume_and_a_restore() {
    let world = World::start(&["--level-delay", "0s"]).await;
    let founders = voters(&world, 3).await;
    let load = Load::with_writers(world.remote.clone(), "load", WRITERS);
    load.more(WRITES).await;

    fail_over(&world, &load).await;
    assert_eq!(voters(&world, 3).await, founders, "the killed member returns with its node id");

    for size in [5, 3] {
        world.playground.scale(size).await.unwrap();
        let scaled = voters(&world, size).await;
        assert!(scaled.values().take(3).eq(founders.values()), "{scaled:?} lacks one of {founders:?}");
        load.more(WRITES).await;
    }

    lose_a_volume(&world, &founders).await;
    load.more(WRITES).await;
    load.stop_and_check(&world).await;

    restore_a_backup(&world).await;
    world.stop().await;
}

/// Waits until the members are the pods below `size`, and all of them vote and are ready.
async fn voters(world: &World, size: Ordinal) -> Voters {
    until(&format!("{size} pods vote and are ready"), async || {
        world.playground.status().is_ready().then_some(())?;
        let members = world.remote.members().await.ok()?.value;
        let all_vote = members.iter().all(|member| !member.is_learner);
        let ids: Voters = members.iter().map(|member| (member.id.ordinal(), member.id)).collect();
        let is_one_per_pod = members.len() == ids.len() && ids.keys().copied().eq(0..size);
        (all_vote && is_one_per_pod).then_some(ids)
    })
    .await
}

/// Freezes the leader until another member leads and accepts a write, and then kills it.
async fn fail_over(world: &World, load: &Load) {
    let old = world.leader().await;
    let pid = world.pod(old).pid;
    // The playground restarts a killed process at once, and that could win the election. A stopped one cannot.
    world.signal(old, Signal::STOP);
    let new = world.leader_other_than(Some(old)).await;
    let put = txn::put("failover", "done");
    until("the new leader accepts a write", async || Client::put(world.member(new), put.clone()).await.ok())
        .await;
    world.signal(old, Signal::KILL);
    until("the process is replaced", async || world.pod(old).pid.filter(|new| Some(*new) != pid)).await;
    load.more(WRITES).await;
}

/// The pod must vote under a new node id, and the other members must keep theirs.
async fn lose_a_volume(world: &World, before: &Voters) {
    let lost = 1;
    world.playground.delete_volume(lost).await.unwrap();
    world.playground.restart(lost).await.unwrap();
    let after = until("the pod has a new node id", async || {
        Some(voters(world, 3).await).filter(|after| after[&lost] != before[&lost])
    })
    .await;
    assert!(after[&lost].incarnation() > before[&lost].incarnation(), "{after:?}");
    assert_eq!([after[&0], after[&2]], [before[&0], before[&2]]);
}

/// Every member must return to the pairs of the backup, at a revision above all earlier ones.
async fn restore_a_backup(world: &World) {
    until("the cluster has the level of a restore", async || {
        status_of(world, 0).await.filter(|status| status.level == status.newest_level)
    })
    .await;
    let endpoint = world.playground.endpoints().pods[0].clone();
    let file = world.file("backup.db").display().to_string();
    let (saved, _) = world.agreed().await;
    must(&["--endpoints", &endpoint, "snapshot", "save", &file]).await;

    Client::put(&world.remote, txn::put("added", "later")).await.unwrap();
    Client::put(&world.remote, txn::put("failover", "overwritten")).await.unwrap();
    assert!(Kv::delete_prefix(&world.remote, "load/").await.unwrap() > 0);
    let (_, later) = world.agreed().await;

    must(&["--endpoints", &endpoint, "snapshot", "restore", "--yes", &file]).await;
    let (restored, revision) = world.agreed().await;
    assert_eq!(values(&restored), values(&saved));
    assert!(revision > later, "the revision went from {later} to {revision}");
}

/// Leaves out the revisions, because a restore raises them.
fn values(pairs: &[KeyValue]) -> Vec<(&Bytes, &Bytes)> {
    pairs.iter().map(|pair| (&pair.key, &pair.value)).collect()
}
