//! The level of whole members: when it rises, and that their disks keep it.

use std::path::Path;
use std::time::Duration;

use harness::waiting::until;
use setstone_fakes::noise;
use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client as _, Kv};
use crate::identity::{ClusterId, DiskIdentity, DiskState, FLOOR_LEVEL, IdentityFile, Level, NodeId};
use crate::raft::PeerNode;
use crate::raft::tests::old_disks::OldDisk;
use crate::world::{MOMENT, advance, apply, assert_took, story};

const DELAY: Duration = Duration::from_secs(10);
/// Time between two checks of the level: by the leader, and by each member for its disk.
const CHECK: Duration = Duration::from_secs(1);

fn identity_file(cluster: &Cluster, member: usize) -> IdentityFile {
    IdentityFile::new(cluster.hosts[member].env().files, Path::new("/data"))
}

fn stored_levels(cluster: &Cluster) -> [Level; 3] {
    [0, 1, 2].map(|member| {
        let file = identity_file(cluster, member);
        file.load().unwrap();
        file.level()
    })
}

/// Gives member 0 the volume of an empty cluster at the first level.
pub(super) async fn found_at_first_level(cluster: &Cluster) {
    give_old_disk(cluster, 0, 1, &OldDisk::default()).await;
}

/// Gives a member the volume of an old cluster that has the first `size` members.
async fn give_old_disk(cluster: &Cluster, ordinal: u16, size: u16, disk: &OldDisk) {
    let node = |ordinal: u16| {
        let config = &cluster.configs[usize::from(ordinal)];
        let (name, peer_address) = (config.name.clone(), config.listen_peer.to_string());
        (NodeId::new(ordinal, 1), PeerNode { name, peer_address, client_urls: Vec::new() })
    };
    disk.write(&cluster.hosts[usize::from(ordinal)].env(), (0..size).map(node).collect()).await;
    let identity = DiskIdentity {
        cluster: ClusterId(7),
        supersedes: Vec::new(),
        node_id: NodeId::new(ordinal, 1),
        ordinal,
        state: DiskState::Member,
        boot: 1,
        last_stop: None,
    };
    identity_file(cluster, ordinal.into()).store(&identity).unwrap();
}

#[apply(story!)]
async fn an_old_cluster_with_a_lost_volume_is_at_the_floor_when_it_serves_and_admits() {
    let mut cluster = Cluster::new(3);
    for ordinal in 0..2 {
        give_old_disk(&cluster, ordinal, 3, &OldDisk::new(3, &["old"])).await;
    }
    for member in 0..3 {
        cluster.launch(member).await;
    }
    for member in 0..3 {
        cluster.serves(member).await;
        assert_eq!(cluster.status(member).level, FLOOR_LEVEL.0);
        assert!(Kv::get(&cluster.node(member).client(), "old").await.unwrap().is_some());
    }
    assert_eq!(cluster.node(2).metrics().snapshots_received.get(), 1, "it has applied the old writes again");
    advance(CHECK).await;
    assert_eq!(stored_levels(&cluster), [FLOOR_LEVEL; 3]);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_new_cluster_has_the_newest_level_without_the_delay() {
    let cluster = Cluster::start(3).await;
    for member in 0..3 {
        assert_eq!(cluster.connection(member).version().await.unwrap().level, Level::NEWEST);
    }
    advance(CHECK).await;
    assert_eq!(stored_levels(&cluster), [Level::NEWEST; 3]);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_level_rises_one_delay_after_the_last_member_has_returned() {
    let mut cluster = Cluster::new(3);
    cluster.configs.iter_mut().for_each(|config| config.tuning.level_delay = DELAY);
    found_at_first_level(&cluster).await;
    cluster.start_all().await;
    advance(DELAY / 2).await;
    cluster.stop(2).await;
    advance(DELAY + CHECK).await;
    assert_eq!(stored_levels(&cluster), [FLOOR_LEVEL; 3], "it rose while a member was down");

    let begin = Instant::now();
    cluster.start_again(2).await;
    let serves_after = begin.elapsed();
    until("the level", async || (stored_levels(&cluster) == [Level::NEWEST; 3]).then_some(())).await;
    // One check sees the member, and the next one its level, which it names when it gets an entry. The third stores it.
    assert_took(begin, DELAY..=serves_after + DELAY + 3 * CHECK + MOMENT);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_copy_that_a_reader_holds_without_hard_links_makes_no_write_fail() {
    let mut cluster = Cluster::new(1);
    let tuning = &mut cluster.configs[0].tuning;
    (tuning.log_segment_bytes, tuning.log_entries_kept) = (64 << 10, 2);
    // The store outgrows this, so the log is cut early, and a later cut frees no room.
    tuning.log_bytes_before_snapshot = 4 << 20;
    cluster.hosts[0].files.refuse_hard_links();
    cluster.start_all().await;
    let store = cluster.node(0).client();
    for number in 0..16 {
        Kv::put(&store, format!("k{number}"), noise(number, 256 << 10)).await.unwrap();
    }
    let held = store.snapshot().await.unwrap();
    advance(2 * CHECK).await;
    // The reserve, one copy of the store, and a little more.
    cluster.hosts[0].files.set_free((64 + 4 + 2) << 20);
    Kv::put(&store, "later", "1").await.unwrap();
    let newer = store.snapshot().await.unwrap();
    advance(5 * CHECK).await;
    Kv::put(&store, "later", "2").await.unwrap();
    drop((held, newer));
    cluster.shutdown().await;
}
