//! An address that now belongs to another member, as after the replacement of a pod.

use std::sync::atomic::Ordering;
use std::time::Duration;

use harness::waiting::eventually;
use setstone::client::Kv;
use tokio::time::Instant;

use crate::support::cluster::Members;
use crate::support::known_leader;

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_refuses_is_not_taken_for_another() {
    let mut members = Members::in_memory(3).started().await;
    let leader = known_leader(&members[0].store()).await;
    let (moved, other) = ((leader + 1) % 3, (leader + 2) % 3);
    members[moved].stop().await;

    // Another member answers at the old address, over sound connections.
    let network = members[leader].network.clone();
    network.detours.lock().insert(members[moved].config.listen_peer, members[other].config.listen_peer);
    let taken = || network.detours_taken.load(Ordering::Relaxed);
    eventually("the leader leaves the address again and again", || taken() >= 8).await;
    Kv::put(&members[leader].store(), "meanwhile", "1").await.unwrap();

    network.detours.lock().clear();
    members[moved].start().await;
    members[moved].node().ready(Instant::now() + Duration::from_secs(20)).await.unwrap();
    assert!(Kv::get(&members[moved].store(), "meanwhile").await.unwrap().is_some());
    members.stop_all().await;
}
