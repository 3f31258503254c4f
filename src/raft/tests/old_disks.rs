//! Disks as a release below the floor has left them.

use std::collections::BTreeMap;

use super::harness::{Cluster, Setup, nodes, open_disk, put};
use crate::env::Env;
use crate::identity::{Level, NodeId};
use crate::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::mvcc::command::{Command, Request};
use crate::raft::adapters::log_store::{LogStore, durable};
use crate::raft::types::{self, Entry, EntryPayload, Membership};
use crate::raft::{PeerNode, codec, cut_old_writes};
use crate::storage::{LogId, Vote};
use crate::world::{World, dice};

/// The content of one disk. It does not know which of its entries are committed, unless its snapshot has them.
#[derive(Clone, Default)]
pub(crate) struct OldDisk {
    /// The ordinals in each half of a joint membership; empty if all members vote.
    pub(crate) joint: Vec<Vec<u16>>,
    /// The entries after the membership.
    pub(crate) requests: Vec<Request>,
    /// Number of `requests` that a snapshot has replaced.
    pub(crate) saved: usize,
}

/// Returns the request with which an old leader raises the level.
pub(crate) fn raise(level: u32) -> Request {
    let raise = ClusterCommand::RaiseLevel { level: Level(level), event: ClusterEvent::default() };
    Request::anonymous(Command::Cluster(raise))
}

impl OldDisk {
    /// Returns a disk at `level` that has written `keys`.
    pub(crate) fn new(level: u32, keys: &[&str]) -> Self {
        let puts = keys.iter().map(|key| put(key, "v"));
        Self { requests: [raise(level)].into_iter().chain(puts).collect(), ..Self::default() }
    }

    /// Writes the log and the snapshot of a member of `nodes` to `/data`.
    pub(crate) async fn write(&self, env: &Env, nodes: BTreeMap<NodeId, PeerNode>) {
        let ids = |half: &Vec<u16>| half.iter().map(|ordinal| NodeId::new(*ordinal, 1)).collect();
        let voters = if self.joint.is_empty() {
            vec![nodes.keys().copied().collect()]
        } else {
            self.joint.iter().map(ids).collect()
        };
        let vote = Vote { term: 1, node: nodes.keys().next().map(|id| id.0), committed: false };
        let membership = EntryPayload::Membership(Membership::new(voters, types::nodes(nodes)).unwrap());
        let batch = |request: &Request| {
            EntryPayload::Normal(codec::encode_batch(&[codec::encode_request(request.clone())]))
        };
        let entry = |(index, payload): (u64, _)| Entry {
            log_id: types::log_id(LogId { term: index.min(1), index }),
            payload,
        };
        let entries: Vec<_> =
            (0..).zip([membership].into_iter().chain(self.requests.iter().map(batch))).map(entry).collect();
        let opened = open_disk(env).unwrap();
        durable(|done| opened.log.save_vote(vote, done)).await.unwrap();
        let store = LogStore::new(opened.log.clone(), None);
        durable(|done| store.write(entries.clone(), done)).await.unwrap();
        if self.saved > 0 {
            for entry in &entries[..=self.saved] {
                opened.machine.apply_whole(entry).unwrap();
            }
            cut_old_writes(&opened.log, &opened.machine, &opened.snapshots).await.unwrap();
        }
        opened.log.close().await;
    }
}

/// Returns a world with a host for each disk. `None` is a founder that has got no entry.
pub(super) async fn old_world(disks: &[Option<OldDisk>]) -> World {
    let world = World::new(disks.len().try_into().unwrap(), &dice());
    for (disk, host) in disks.iter().zip(&world.hosts) {
        if let Some(disk) = disk {
            disk.write(&host.env(), nodes(&world)).await;
        }
    }
    world
}

/// Starts this version on these disks, and returns before the first election.
pub(super) async fn upgraded(disks: &[Option<OldDisk>]) -> Cluster {
    Cluster::on_disks(old_world(disks).await, |_| Setup::default()).await
}
