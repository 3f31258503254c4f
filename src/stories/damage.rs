//! A member of three whose identity or log is damaged returns by itself. A volume that is not its own stays as it is.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;

use super::Cluster;
use crate::client::Kv;
use crate::config::{self, InitialCluster};
use crate::env::Files as _;
use crate::error::Error;
use crate::identity::{ClusterId, DiskIdentity, DiskState, IdentityFile, Level};
use crate::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::mvcc::command::{Command, Request};
use crate::node::Node;
use crate::proto::log;
use crate::raft::codec;
use crate::raft::log_store::durable;
use crate::storage::log::Options;
use crate::storage::{Entry, Log, LogId};
use crate::world::{PATIENCE, advance, apply, story};

const HARMED: usize = 2;
const IDENTITY: &str = "/data/identity";

/// Starts three members, writes a key, and stops one member.
async fn one_stopped() -> Cluster {
    let mut cluster = Cluster::start(3).await;
    Kv::put(&cluster.node(HARMED).client(), "k", "acknowledged").await.unwrap();
    cluster.stop(HARMED).await;
    cluster
}

fn identity_file(cluster: &Cluster) -> IdentityFile {
    IdentityFile::new(Arc::new(cluster.hosts[HARMED].files.clone()), Path::new("/data"))
}

fn identity(cluster: &Cluster) -> DiskIdentity {
    identity_file(cluster).load().unwrap().unwrap()
}

/// Starts the member, which must serve as another disk than it was `before`, and stops it.
async fn returns_as_another_disk(cluster: &mut Cluster, before: &DiskIdentity) {
    cluster.start_again(HARMED).await;
    assert_eq!(Kv::get(&cluster.node(HARMED).client(), "k").await.unwrap().unwrap().value, "acknowledged");
    cluster.stop(HARMED).await;
    assert!(identity(cluster).node_id > before.node_id);
}

async fn refusal(cluster: &Cluster) -> String {
    let started = Box::pin(Node::start_within(cluster.configs[HARMED].clone(), cluster.hosts[HARMED].env()));
    let error = match started.await {
        Ok(node) => node.failed().await,
        Err(error) => error,
    };
    let Error::Disk(text) = error else { panic!("{error}") };
    text
}

/// Gives a member the flags of etcd, with all members as its initial cluster.
fn set_initial(cluster: &mut Cluster, member: usize, force_new: bool) {
    let configs = cluster.configs.iter();
    let initial = InitialCluster {
        members: configs.map(|config| (config.name.clone(), config.listen_peer.to_string())).collect(),
        own: cluster.configs[member].listen_peer.to_string(),
        existing: false,
        token: "token".into(),
        force_new,
        strict: true,
        max_learners: 1,
    };
    cluster.configs[member].cluster = config::Cluster::Initial(initial);
}

/// Starts three members with the flags of etcd, writes a key, stops one member and damages its identity.
async fn one_of_etcd_damaged() -> (Cluster, DiskIdentity) {
    let mut cluster = Cluster::new(3);
    for member in 0..3 {
        set_initial(&mut cluster, member, false);
    }
    cluster.start_all().await;
    Kv::put(&cluster.node(HARMED).client(), "k", "acknowledged").await.unwrap();
    cluster.stop(HARMED).await;
    cluster.leader_among(&cluster.others(HARMED)).await;
    let before = identity(&cluster);
    cluster.hosts[HARMED].files.corrupt(Path::new(IDENTITY), 30).unwrap();
    (cluster, before)
}

/// Appends an entry with these requests to the log of the stopped member.
async fn append(cluster: &Cluster, request: Bytes) {
    let (log, _) =
        Log::open(&cluster.hosts[HARMED].env(), Path::new("/data/log"), Options::default()).unwrap();
    let last = log.last().unwrap();
    let (id, payload) = (LogId { index: last.index + 1, ..last }, codec::encode_batch(&[request]).encoded);
    durable(|done| log.append(vec![Entry { id, payload }], done)).await.unwrap();
    log.close().await;
}

fn of_newer_level() -> Bytes {
    log::Request { level: Level::NEWEST.0 + 1, ..log::Request::default() }.encode_to_vec().into()
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_member_returns_after_damage_to_its_identity() {
    let mut cluster = one_stopped().await;
    // The signature, the level, the checksum and the body; then the whole file.
    for offset in [Some(0), Some(9), Some(16), Some(30), None] {
        let (before, files) = (identity(&cluster), &cluster.hosts[HARMED].files);
        match offset {
            Some(offset) => files.corrupt(Path::new(IDENTITY), offset).unwrap(),
            None => files.remove_file(Path::new(IDENTITY)).unwrap(),
        }
        returns_as_another_disk(&mut cluster, &before).await;
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_damaged_identity_gives_away_no_volume_of_another_cluster_or_an_unknown_one() {
    let mut cluster = one_stopped().await;
    let (own, files) = (identity(&cluster), cluster.hosts[HARMED].files.clone());
    let foreign = DiskIdentity { cluster: ClusterId(own.cluster.0 ^ 1), ..own };
    identity_file(&cluster).store(&foreign).unwrap();
    files.corrupt(Path::new(IDENTITY), 30).unwrap();
    let segments = files.list(Path::new("/data/log")).unwrap();
    cluster.launch(HARMED).await;
    advance(PATIENCE).await;
    assert!(!cluster.node(HARMED).health().serving);
    cluster.stop(HARMED).await;
    let after = identity(&cluster);
    assert_eq!((after.cluster, after.node_id), (foreign.cluster, foreign.node_id));
    assert!(matches!(after.state, DiskState::Lost { successor: None, .. }), "{after:?}");
    assert_eq!(files.list(Path::new("/data/log")).unwrap(), segments);

    for name in [IDENTITY, "/data/identity.spare"] {
        files.corrupt(Path::new(name), 30).unwrap();
    }
    assert!(refusal(&cluster).await.contains("give it an empty volume"));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_returns_after_an_entry_was_altered_on_its_way() {
    let mut cluster = one_stopped().await;
    let put = log::request::Command::Put(log::Put {
        key: "k".into(),
        value: "no frame".into(),
        ..log::Put::default()
    });
    let frame = log::Request { command: Some(put), compressed: vec![0], level: 4, ..log::Request::default() };
    for altered in [frame.encode_to_vec().into(), of_newer_level()] {
        let before = identity(&cluster);
        append(&cluster, altered).await;
        returns_as_another_disk(&mut cluster, &before).await;
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_entries_of_a_newer_version_are_no_damage() {
    let cluster = one_stopped().await;
    let raise =
        ClusterCommand::RaiseLevel { level: Level(Level::NEWEST.0 + 1), event: ClusterEvent::default() };
    append(&cluster, codec::encode_request(Request::anonymous(Command::Cluster(raise)))).await;
    append(&cluster, of_newer_level()).await;
    assert!(refusal(&cluster).await.contains("this version reads up to"));
    assert_eq!(identity(&cluster).state, DiskState::Member);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_lost_disk_forces_no_new_cluster_beside_one_that_works() {
    let (mut cluster, before) = one_of_etcd_damaged().await;
    set_initial(&mut cluster, HARMED, true);
    assert!(refusal(&cluster).await.contains("its cluster has a leader"));
    set_initial(&mut cluster, HARMED, false);
    returns_as_another_disk(&mut cluster, &before).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_whose_flags_name_only_itself_is_told_to_name_the_others() {
    let (mut cluster, before) = one_of_etcd_damaged().await;
    if let config::Cluster::Initial(initial) = &mut cluster.configs[HARMED].cluster {
        initial.members = initial.members.split_off(HARMED);
    }
    assert!(refusal(&cluster).await.contains("name them in --initial-cluster"));
    set_initial(&mut cluster, HARMED, false);
    returns_as_another_disk(&mut cluster, &before).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_returns_although_its_spare_names_a_disk_that_an_older_version_has_retired() {
    let mut cluster = one_stopped().await;
    let (first, files) = (identity(&cluster), cluster.hosts[HARMED].files.clone());
    files.corrupt(Path::new(IDENTITY), 30).unwrap();
    returns_as_another_disk(&mut cluster, &first).await;

    let label = format!("retired-{}-{}", first.cluster, first.node_id).replace('#', "-");
    let (second, aside) = (identity(&cluster), Path::new("/data").join(label));
    files.create_dir_all(&aside).unwrap();
    IdentityFile::new(Arc::new(files.clone()), &aside).store(&first.lost("earlier")).unwrap();
    files.rename(&aside.join("identity.spare"), Path::new("/data/identity.spare")).unwrap();
    files.corrupt(Path::new(IDENTITY), 30).unwrap();
    returns_as_another_disk(&mut cluster, &second).await;
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_replaced_member_leaves_no_metric_series() {
    let mut cluster = one_stopped().await;
    let label = |cluster: &Cluster| format!("=\"{:x}\"", identity(cluster).node_id.0);
    let is_exported = |cluster: &Cluster, label: &str| {
        cluster.others(HARMED).iter().any(|other| cluster.node(*other).metrics().encode().contains(label))
    };
    let old = label(&cluster);
    advance(PATIENCE).await;
    assert!(is_exported(&cluster, &format!("To{old}")), "a member that is down keeps its series");
    cluster.hosts[HARMED].files.remove_dir_all(Path::new("/data")).unwrap();
    cluster.start_again(HARMED).await;
    advance(PATIENCE).await;
    assert!(is_exported(&cluster, &format!("To{}", label(&cluster))) && !is_exported(&cluster, &old));
    cluster.shutdown().await;
}
