//! Backups that are read from a held snapshot, while the store goes on.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use setstone_fakes::noise;
use setstone_fakes::simulated_files::SimulatedFiles;

use super::Cluster;
use crate::backups;
use crate::client::{Client, Compact, Kv, Snapshot};
use crate::env::Files as _;
use crate::env::files::Open;
use crate::error::Error;
use crate::limits;
use crate::proto::content::item::Item;
use crate::world::{PEER_PORTS, advance, apply, story};

const SECOND: Duration = Duration::from_secs(1);

/// Reads a backup to its end, and returns the key and the value of each change.
pub(super) async fn changes(mut backup: Snapshot) -> Result<Vec<(Bytes, Bytes)>, Error> {
    let (files, path) = (SimulatedFiles::new(1), Path::new("/backup"));
    let (file, mut end) = (files.open(path, Open::Create).unwrap(), 0);
    while let Some(piece) = backup.next().await? {
        file.write_at(&piece, end).unwrap();
        end += piece.len() as u64;
    }
    let (mut content, mut changes) = (backups::open(&files, path).unwrap(), Vec::new());
    while let Some(item) = content.next().unwrap() {
        if let Some(Item::Change(change)) = item.item {
            changes.push((change.key, change.value));
        }
    }
    Ok(changes)
}

#[apply(story!)]
async fn a_follower_that_lags_saves_every_acknowledged_write() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (writer, follower) = (cluster.node(leader).client(), cluster.node((leader + 1) % 3).client());
    for count in 1..=20 {
        Kv::put(&writer, "k", "v").await.unwrap();
        assert_eq!(changes(follower.snapshot().await.unwrap().value).await.unwrap().len(), count);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_follower_that_cannot_catch_up_in_time_gives_no_backup() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let slow = (leader + 1) % 3;
    let (writer, follower) = (cluster.node(leader).client(), cluster.node(slow).client());
    cluster.links_to(slow, &PEER_PORTS, |link| link.requests.bytes_per_second = Some(20_000));
    Kv::put(&writer, "k", noise(1, 1 << 20)).await.unwrap();
    assert_eq!(follower.snapshot().await.err(), Some(Error::TimedOut));
    cluster.links_to(slow, &PEER_PORTS, |link| link.requests.bytes_per_second = None);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_without_a_quorum_saves_what_it_has() {
    let cluster = Cluster::start(3).await;
    let store = cluster.node(0).client();
    Kv::put(&store, "k", "v").await.unwrap();
    cluster.partition(0);
    for _ in 0..2 {
        let saved = changes(store.snapshot().await.unwrap().value).await;
        assert_eq!(saved, Ok(vec![("k".into(), "v".into())]));
        advance(limits::REQUEST_TIMEOUT).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_reader_that_pauses_blocks_no_compaction_and_loses_its_snapshot_in_the_end() {
    let cluster = Cluster::start(1).await;
    let store = cluster.node(0).client();
    let value = |number| noise(number, 1 << 20);
    let written: Vec<_> = (0..5).map(|number| (Bytes::from("k"), value(number))).collect();
    for (key, value) in &written {
        Kv::put(&store, key, value).await.unwrap();
    }
    let (patient, late) = (store.snapshot().await.unwrap().value, store.snapshot().await.unwrap().value);
    let revision = Kv::put(&store, "k", "v").await.unwrap();
    store.compact(Compact { revision, physical: true }).await.unwrap();
    store.defragment().await.unwrap();
    let snapshots = || cluster.hosts[0].files.list(Path::new("/data/snapshots")).unwrap().len();
    advance(limits::SNAPSHOT_STALL.saturating_sub(10 * SECOND)).await;
    assert!(changes(patient).await == Ok(written) && snapshots() == 2);
    advance(20 * SECOND).await;
    assert_eq!((snapshots(), changes(late).await.err()), (1, Some(Error::TimedOut)));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_volume_without_room_for_a_snapshot_gives_backups_that_delay_compaction_only_for_a_time() {
    let cluster = Cluster::start(1).await;
    let store = cluster.node(0).client();
    let written: Vec<_> = (0..5).map(|number| (Bytes::from("k"), noise(number, 1 << 20))).collect();
    for (key, value) in &written {
        Kv::put(&store, key, value).await.unwrap();
    }
    advance(10 * SECOND).await;
    cluster.hosts[0].files.refuse_hard_links();
    cluster.hosts[0].files.set_free(4 << 20);
    let (patient, late) = (store.snapshot().await.unwrap(), store.snapshot().await.unwrap().value);
    advance(2 * limits::HOLD_PATIENCE).await;
    Kv::delete(&store, "k").await.unwrap();
    store.compact(Compact { revision: patient.header.revision, physical: false }).await.unwrap();
    advance(limits::HOLD_PATIENCE / 2).await;
    assert_eq!(changes(patient.value).await, Ok(written));
    advance(limits::HOLD_PATIENCE).await;
    assert!(cluster.node(0).metrics().store.last_compaction.get() > 0);
    assert_eq!(changes(late).await.err(), Some(crate::client::Refusal::NoSpace.into()));
    cluster.shutdown().await;
}
