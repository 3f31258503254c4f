//! What a member answers from its own state, without asking the leader.

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::handle::Consensus;
use super::lease_timers::lease_book;
use super::store::partial::{Lists, Partial, again_if, is_replaced};
use super::store::{DiskUse, EventInfo, MemberInfo, Origin, Position, StoreHash};
use crate::budget::Share;
use crate::env::workers;
use crate::error::Error;
use crate::metrics::running::{self, Stage};
use crate::mvcc::HashForm;
use crate::mvcc::cluster::ClusterEvent;
use crate::mvcc::command::{Range, RangeResult, Txn, TxnResult};

impl Consensus {
    /// Reads a range of any size from the local state.
    pub(crate) async fn range(&self, range: Range) -> Result<Partial<RangeResult>, Error> {
        let (_reading, machine) = (running::enter(Stage::Read), &self.inner.machine);
        if range.range_end.is_empty() {
            return Ok(Partial { result: machine.get(&range).await?, lists: None });
        }
        let lists = Lists::new(machine, Box::new(machine.list(range, None).await?));
        Ok(Partial { result: RangeResult::default(), lists: Some(lists) })
    }

    /// Reads the first pairs of a range from the local state, in the turns of `share`.
    pub(crate) async fn range_part(
        &self,
        range: Range,
        bytes: usize,
        share: Option<&Share>,
    ) -> Result<RangeResult, Error> {
        let (_reading, machine) = (running::enter(Stage::Read), &self.inner.machine);
        again_if(is_replaced, || async {
            let (reading, mut part) =
                (machine.list(range.clone(), Some(bytes)).await?, RangeResult::default());
            reading.collect(machine, share.unwrap_or_else(|| machine.own_share()), &mut part).await?;
            Ok(part)
        })
        .await
    }

    /// Runs a read-only transaction of any size on the local state, in the turn of `share`.
    pub(crate) async fn read_txn(
        &self,
        txn: Txn,
        share: Option<&Share>,
    ) -> Result<Partial<TxnResult>, Error> {
        if !txn.is_read_only() {
            return Err(Error::Invalid("the transaction is not read-only".into()));
        }
        let (_reading, machine) = (running::enter(Stage::Read), &self.inner.machine);
        let (result, reading) = machine.list_txn(&txn, share.unwrap_or_else(|| machine.own_share())).await?;
        Ok(Partial { result, lists: reading.map(|reading| Lists::new(machine, Box::new(reading))) })
    }

    /// Hashes the local state at a revision as etcd's `HashKV` does; 0 means the newest.
    pub(crate) async fn hash(&self, revision: i64) -> Result<StoreHash, Error> {
        let started = Instant::now();
        let hash = self.inner.machine.hash(revision, HashForm::Etcd).await?;
        self.inner.metrics.store.hash_revision_seconds.observe(started.elapsed().as_secs_f64());
        Ok(hash)
    }

    /// Describes this member's disk, if it is sick while those of a majority are sound.
    pub(crate) fn sick_disk(&self) -> Option<String> {
        self.inner.sickness.borrow().map(|sickness| format!("the disk of {} {sickness}", self.id()))
    }

    /// The ids of the leases in the local state. At the leader, the next to expire is the first.
    pub(crate) fn leases(&self) -> Vec<i64> {
        let book = workers::lock(&self.inner.lease_book);
        let now = Instant::now();
        self.inner.machine.with_state(|state| {
            let book = book
                .as_ref()
                .filter(|(epoch, _)| *epoch == lease_book::LeaseEpoch::of(state))
                .map(|(_, book)| book);
            lease_book::by_expiry(book, state.leases(), now)
        })
    }

    /// The progress of this member.
    pub(crate) fn position(&self) -> Position {
        let leader = self.live_leader();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.get_joint_config();
        let is_learner = !voters.iter().any(|voters| voters.contains(&self.inner.mine.node));
        let is_held_back = is_learner && self.inner.machine.cluster().is_held_back(self.id().ordinal());
        let figures = self.inner.machine.figures();
        Position {
            cluster: self.inner.mine.cluster,
            member: self.inner.mine.node,
            leader,
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.map_or(0, |id| id.index),
            applied_index: self.inner.machine.applied().map_or(0, |id| id.index),
            revision: figures.revision,
            compacted: figures.compacted,
            leases: figures.leases,
            lease_keys: figures.lease_keys,
            is_learner,
            is_held_back,
            failure: match &metrics.running_state {
                Ok(()) | Err(openraft::errors::Fatal::Stopped) => None,
                Err(error) => Some(error.to_string()),
            },
        }
    }

    /// The origin of an answer, cheap enough for every request.
    pub(crate) fn origin(&self) -> Origin {
        let term = self.inner.raft.metrics().borrow_watched().current_term;
        Origin { cluster: self.inner.mine.cluster, member: self.inner.mine.node, term }
    }

    /// The members in the local applied state.
    pub(crate) fn members(&self) -> Vec<MemberInfo> {
        let membership = self.inner.machine.applied_membership();
        let membership = membership.membership();
        let started = membership.nodes().map(|(id, node)| MemberInfo {
            id: *id,
            name: node.name.clone(),
            peer_urls: vec![self.inner.peers.url(&node.peer_address)],
            client_urls: node.client_urls.clone(),
            is_learner: !membership.voter_ids().any(|voter| voter == *id),
        });
        let mut members: Vec<MemberInfo> = started.collect();
        // Those that were added and have not joined have no name yet, as in etcd.
        let waiting = {
            let cluster = self.inner.machine.cluster();
            let waits = |ordinal| !members.iter().any(|member| member.id.ordinal() == ordinal);
            let added = cluster.added().filter(|(ordinal, _)| waits(*ordinal));
            let info = added.filter_map(|(ordinal, added)| {
                Some(MemberInfo {
                    id: cluster.admissions.get(&ordinal)?.id,
                    name: String::new(),
                    peer_urls: added.peer_urls.clone(),
                    client_urls: Vec::new(),
                    is_learner: added.learner,
                })
            });
            info.collect::<Vec<_>>()
        };
        members.extend(waiting);
        members
    }

    /// The latest events in the local applied state; the oldest first.
    pub(crate) fn events(&self) -> Vec<EventInfo> {
        let info = |(number, event): (u64, &ClusterEvent)| EventInfo {
            number,
            at_millis: event.at_millis,
            source: event.source.clone(),
            text: event.text.clone(),
        };
        self.inner.machine.cluster().events.iter().map(info).collect()
    }

    /// The disk space that this member uses.
    pub(crate) fn disk_use(&self) -> DiskUse {
        let (engine, figures) = (self.inner.machine.engine(), self.inner.machine.figures());
        DiskUse {
            state: self.inner.machine.file_bytes().max(figures.history_bytes),
            // Clients compare it with the quota, which counts only the records with `--compact-near-quota`.
            state_in_use: if self.inner.room.headroom.is_enabled() {
                figures.history_bytes
            } else {
                engine.occupied(figures.history_bytes)
            },
            keys: figures.keys as u64,
            log: self.inner.log.bytes(),
            snapshots: self.inner.snapshots.bytes(),
        }
    }
}
