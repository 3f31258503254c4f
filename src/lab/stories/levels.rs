//! The level of whole members: when it rises, and that their disks keep it.

use std::path::Path;
use std::time::Duration;

use harness::waiting::until;
use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client as _, Kv};
use crate::core::env::simulated::noise;
use crate::core::identity::{ClusterId, DiskIdentity, DiskState, IdentityFile, Level, Member, NodeId};
use crate::core::raft::recovery_entries;
use crate::core::storage::{Log, log};
use crate::lab::world::{MOMENT, advance, apply, assert_took, story};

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
    let (env, node_id, folder) = (cluster.hosts[0].env(), NodeId::new(0, 1), Path::new("/data/log"));
    let peer_address = cluster.configs[0].listen_peer.to_string();
    let own = Member { node_id, name: "member-0".into(), peer_address, ..Member::default() };
    let payload = recovery_entries(node_id, own, 0).unwrap().remove(0);
    drop(crate::core::storage::DataDirectory::open(env.files.clone(), Path::new("/data")).unwrap());
    Log::create(&env, folder, log::Options::default()).unwrap();
    let (log, _) = Log::open(&env, folder, log::Options::default()).unwrap();
    log.append(vec![log::Entry { id: log::LogId { term: 0, index: 0 }, payload }], Box::new(Result::unwrap));
    log.save_vote(log::Vote { term: 1, node: Some(node_id.0), committed: false }, Box::new(Result::unwrap));
    log.close().await;
    let identity = DiskIdentity {
        cluster: ClusterId(7),
        supersedes: Vec::new(),
        node_id,
        ordinal: 0,
        state: DiskState::Member,
        boot: 1,
        last_stop: None,
    };
    identity_file(cluster, 0).store(&identity).unwrap();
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
    assert_eq!(stored_levels(&cluster), [Level::FIRST; 3], "it rose while a member was down");

    let begin = Instant::now();
    cluster.start_again(2).await;
    let serves_after = begin.elapsed();
    until("the level", async || (stored_levels(&cluster) == [Level::NEWEST; 3]).then_some(())).await;
    // One check sees the member, and the next one its level, which it names when it gets an entry. The third stores it.
    assert_took(begin, DELAY..=serves_after + DELAY + 3 * CHECK + MOMENT);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_copy_that_a_reader_holds_at_the_first_level_makes_no_write_fail() {
    let mut cluster = Cluster::new(1);
    let tuning = &mut cluster.configs[0].tuning;
    tuning.level_delay = Duration::from_hours(1);
    (tuning.log_segment_bytes, tuning.log_entries_kept) = (64 << 10, 2);
    // The store outgrows this, so the log is cut early, and a later cut frees no room.
    tuning.log_bytes_before_snapshot = 4 << 20;
    found_at_first_level(&cluster).await;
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
