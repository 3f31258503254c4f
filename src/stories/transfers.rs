//! Transfers of snapshots between whole members, while newer snapshots replace the one that is read.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use setstone_fakes::noise;

use super::Cluster;
use crate::client::{Client as _, Compact, Kv};
use crate::env::Files as _;
use crate::env::files::Open;
use crate::identity::IdentityFile;
use crate::world::{PEER_PORTS, advance, apply, story, wait_for};

const SECOND: Duration = Duration::from_secs(1);
/// Size of a value. Two of them trigger a snapshot.
const VALUE_BYTES: usize = 40_000;
const VALUES: usize = 40;

/// Starts three members that make snapshots often. Returns also the leader and a follower.
async fn start() -> (Cluster, usize, usize) {
    let cluster = Cluster::with(3, |config| {
        let tuning = &mut config.tuning;
        (tuning.log_bytes_before_snapshot, tuning.log_entries_kept) = (64 << 10, 2);
        tuning.log_segment_bytes = 64 << 10;
    })
    .await;
    let leader = cluster.leader().await;
    (cluster, leader, (leader + 1) % 3)
}

/// Writes values, and waits until the log is cut behind them.
async fn fill(cluster: &Cluster, at: usize) {
    for number in 0..VALUES {
        let value = noise(number as u64, VALUE_BYTES);
        Kv::put(&cluster.node(at).client(), format!("k{number}"), value).await.unwrap();
    }
    advance(8 * SECOND).await;
}

fn snapshots_on_disk(cluster: &Cluster, member: usize) -> usize {
    cluster.hosts[member].files.list(Path::new("/data/snapshots")).unwrap().len()
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_repair_finishes_over_broken_connections_while_clients_write() {
    let (mut cluster, leader, harmed) = start().await;
    fill(&cluster, leader).await;
    cluster.stop(harmed).await;
    let (files, pages) = (cluster.hosts[harmed].files.clone(), Path::new("/data/state/pages"));
    let identity = IdentityFile::new(Arc::new(files.clone()), Path::new("/data"));
    let node = identity.load().unwrap().unwrap().node_id;
    let paths = files.list(pages).unwrap().into_iter().map(|name| pages.join(name));
    let largest = paths.max_by_key(|path| files.about(path).unwrap().bytes).unwrap();
    files.corrupt(&largest, files.about(&largest).unwrap().bytes / 2).unwrap();
    // Without its tree, the start reads the pages.
    files.remove_dir_all(pages).unwrap();
    for donor in cluster.others(harmed) {
        cluster.link(harmed, donor, PEER_PORTS[0], |link| {
            link.answers.breaks_after = Some(VALUES * VALUE_BYTES / 2);
            link.answers.bytes_per_second = Some(400_000);
        });
    }
    cluster.launch(harmed).await;
    let made = |cluster: &Cluster| cluster.node(leader).metrics().snapshots_made.get();
    let (before, client) = (made(&cluster), cluster.node(leader).client());
    for round in 0..20 {
        Kv::put(&client, "busy", noise(round, 2 * VALUE_BYTES)).await.unwrap();
        advance(SECOND / 2).await;
    }
    assert!(made(&cluster) > before + 10);
    assert_eq!(cluster.node(harmed).metrics().damage.found.get(), 1);
    let value = Kv::get(&cluster.node(harmed).client(), "k20").await.unwrap().unwrap().value;
    assert_eq!((value, identity.load().unwrap().unwrap().node_id), (noise(20, VALUE_BYTES), node));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_volume_that_is_short_of_room_takes_its_snapshot_from_a_slow_follower() {
    let (mut cluster, leader, slow) = start().await;
    cluster.stop(slow).await;
    fill(&cluster, leader).await;
    cluster.links_to(slow, &PEER_PORTS, |link| link.requests.bytes_per_second = Some(20_000));
    cluster.launch(slow).await;
    advance(5 * SECOND).await;
    let client = cluster.node(leader).client();
    Kv::delete_prefix(&client, "k").await.unwrap();
    let revision = Kv::put(&client, "last", "").await.unwrap();
    client.compact(Compact { revision, physical: true }).await.unwrap();
    client.defragment().await.unwrap();
    advance(5 * SECOND).await;
    assert_eq!(snapshots_on_disk(&cluster, leader), 2);
    cluster.hosts[leader].files.set_free(1 << 20);
    wait_for("the room", || (snapshots_on_disk(&cluster, leader) == 1).then_some(())).await;
    cluster.hosts[leader].files.set_free(1 << 30);
    cluster.links_to(slow, &PEER_PORTS, |link| link.requests.bytes_per_second = None);
    cluster.serves(slow).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_snapshot_whose_answer_is_lost_is_not_sent_again() {
    let (mut cluster, leader, away) = start().await;
    cluster.stop(away).await;
    fill(&cluster, leader).await;
    let (port, size) = (PEER_PORTS[0], VALUES * VALUE_BYTES);
    let sent = |cluster: &Cluster| cluster.link(leader, away, port, |link| link.requests.sent);
    let before = sent(&cluster);
    cluster.link(leader, away, port, |link| link.answers.delay = SECOND / 5);
    cluster.launch(away).await;
    let [sender, receiver] = [leader, away].map(|member| cluster.node(member).metrics());
    wait_for("the installation", || (receiver.snapshots_received.get() == 1).then_some(())).await;
    assert_eq!(sender.snapshots_sent.get(), 0);
    cluster.reset(leader, away, port);
    wait_for("the answer", || (sender.snapshots_sent.get() == 1).then_some(())).await;
    assert!(sent(&cluster) - before < size + size / 4, "{}", sent(&cluster) - before);
    cluster.serves(away).await;
    Kv::put(&cluster.node(away).client(), "k", "v").await.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_that_is_killed_after_a_received_snapshot_keeps_its_state() {
    let (mut cluster, leader, away) = start().await;
    cluster.stop(away).await;
    fill(&cluster, leader).await;
    cluster.start_again(away).await;
    assert_eq!(cluster.node(away).metrics().snapshots_received.get(), 1);
    cluster.kill(away).await;
    // A rebuild removes the whole directory.
    let (files, marker) = (cluster.hosts[away].files.clone(), Path::new("/data/state/marker"));
    files.open(marker, Open::Create).unwrap();
    cluster.start_again(away).await;
    assert!(files.exists(marker).unwrap(), "the state was rebuilt");
    cluster.shutdown().await;
}
