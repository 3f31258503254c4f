//! Restores that are too large for a volume, with the default sizes of the log and the reserve.

use std::time::Duration;

use futures::StreamExt as _;
use setstone_fakes::noise;

use super::Cluster;
use crate::client::{Client as _, Kv};
use crate::limits::{DISK_RESERVE_BYTES, LOG_SEGMENT_BYTES, RESTORE_RECLAIM_PATIENCE};
use crate::proto::content::{Change, Head, Item, item};
use crate::world::{advance, apply, story};

const VALUE_BYTES: usize = 500 << 10;
const KEYS: i64 = 100;
const PACE: Duration = Duration::from_millis(50);
/// Free space above the floor. A restore leaves little of the first segment, and no room for a second one.
const SPARE: u64 = 2 * LOG_SEGMENT_BYTES - (1 << 20);

/// Restores 50 MB through the leader, while the volume of `small` has [`SPARE`] bytes. Every write beside
/// the restore and after it must succeed.
async fn restore_too_much(cluster: &Cluster, small: usize) {
    let store = cluster.connection(cluster.leader().await);
    cluster.hosts[small].files.set_free(DISK_RESERVE_BYTES + 2 * LOG_SEGMENT_BYTES + SPARE);
    advance(Duration::from_secs(2)).await;
    let value = noise(0, VALUE_BYTES);
    let items = futures::stream::iter(2..KEYS + 2).then(async |revision| {
        // Simulated disks do not slow a restore down.
        advance(PACE / 10).await;
        let (key, value) = (format!("r{revision}").into(), value.clone());
        let change =
            Change { revision, create_revision: revision, version: 1, key, value, ..Change::default() };
        Ok(vec![Item::from(item::Item::Change(change))])
    });
    let restore = async {
        let head = Head { revision: KEYS + 1, ..Head::default() };
        let refusal = store.restore(head, None, Box::pin(items)).await.unwrap_err().to_string();
        advance(RESTORE_RECLAIM_PATIENCE + Duration::from_secs(3)).await;
        refusal
    };
    let writes = async {
        loop {
            Kv::put(&store, "beside", noise(1, 18_000)).await.unwrap();
            advance(PACE).await;
        }
    };
    let refusal: String = tokio::select! {
        refusal = restore => refusal,
        never = writes => never,
    };
    assert!(refusal.contains("has no room for"), "{refusal}");
}

#[apply(story!)]
#[ignore = "slow"]
async fn writes_succeed_beside_a_restore_that_has_taken_the_rest_of_a_segment() {
    let cluster = Cluster::start(1).await;
    restore_too_much(&cluster, 0).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_restore_that_is_too_large_for_a_follower_fails_and_no_write_does() {
    let cluster = Cluster::start(2).await;
    let follower = 1 - cluster.leader().await;
    restore_too_much(&cluster, follower).await;
    let events = cluster.connection(0).events().await.unwrap().value;
    assert_eq!(events.iter().filter(|event| event.text.contains("abandoned")).count(), 1, "{events:?}");
    cluster.shutdown().await;
}
