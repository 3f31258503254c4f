//! What a member answers from its own state, without asking the leader.

use openraft::async_runtime::watch::WatchReceiver;
use setstone_types::crc;
use tokio::time::Instant;

use super::Reads;
use crate::budget::Share;
use crate::error::Error;
use crate::identity::NodeId;
use crate::metrics::running::{self, Stage};
use crate::mvcc::cluster::ClusterEvent;
use crate::mvcc::command::{Range, RangeResult, Txn, TxnResult};
use crate::mvcc::{HashForm, layout};
use crate::raft::store::partial::{Lists, Partial, again_if, is_replaced};
use crate::raft::store::{EventInfo, MemberInfo, Origin, Position, StoreHash};

impl Reads {
    /// Reads a range of any size from the local state.
    pub(crate) async fn range(&self, range: Range) -> Result<Partial<RangeResult>, Error> {
        let (_reading, machine) = (running::enter(Stage::Read), self.core.machine());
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
        let (_reading, machine) = (running::enter(Stage::Read), self.core.machine());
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
        let (_reading, machine) = (running::enter(Stage::Read), self.core.machine());
        let (result, reading) = machine.list_txn(&txn, share.unwrap_or_else(|| machine.own_share())).await?;
        Ok(Partial { result, lists: reading.map(|reading| Lists::new(machine, Box::new(reading))) })
    }

    /// Hashes the local state at a revision as etcd's `HashKV` does; 0 means the newest.
    pub(crate) async fn hash(&self, revision: i64) -> Result<StoreHash, Error> {
        let started = Instant::now();
        let hash = self.core.machine().hash(revision, HashForm::Etcd).await?;
        self.core.metrics().store.hash_revision_seconds.observe(started.elapsed().as_secs_f64());
        Ok(hash)
    }

    /// The progress of this member.
    pub(crate) fn position(&self) -> Position {
        let leader = self.live_leader();
        let metrics = self.core.raft().metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.get_joint_config();
        let is_learner = !voters.iter().any(|voters| voters.contains(&self.core.id()));
        let is_held_back = is_learner && self.core.machine().cluster().is_held_back(self.core.id().ordinal());
        let figures = self.core.machine().figures();
        Position {
            cluster: self.core.mine().cluster,
            member: self.core.id(),
            leader,
            term: metrics.current_term,
            last_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.map_or(0, |id| id.index),
            applied_index: self.core.machine().applied().map_or(0, |id| id.index),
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
        let term = self.core.raft().metrics().borrow_watched().current_term;
        Origin { cluster: self.core.mine().cluster, member: self.core.id(), term }
    }

    /// The members in the local applied state.
    pub(crate) fn members(&self) -> Vec<MemberInfo> {
        let membership = self.core.machine().applied_membership();
        let membership = membership.membership();
        let started = membership.nodes().map(|(id, node)| MemberInfo {
            id: *id,
            name: node.name.clone(),
            peer_urls: vec![self.peers.channels().url(&node.peer_address)],
            client_urls: node.client_urls.clone(),
            is_learner: !membership.voter_ids().any(|voter| voter == *id),
        });
        let mut members: Vec<MemberInfo> = started.collect();
        // Those that were added and have not joined have no name yet, as in etcd.
        let waiting = {
            let cluster = self.core.machine().cluster();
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
        self.core.machine().cluster().events.iter().map(info).collect()
    }

    /// Returns a checksum of everything that clients have stored in the local state, and its revision.
    pub(in crate::raft) async fn hash_all(&self) -> Result<(u32, i64), Error> {
        let pin = self.core.machine().pin_for_backup()?;
        let hash = move || {
            let mut crc = 0;
            let visited = pin.visit_verified(&mut |key, value| {
                if layout::is_content(key) {
                    crc = crc::crc32c_append(crc::crc32c_append(crc, key), value);
                }
                Ok(())
            });
            visited.map(|()| (crc, pin.revision)).map_err(|error| error.of_whole_read())
        };
        let started = Instant::now();
        let hash = self.core.blocking(hash).await?;
        self.core.metrics().store.hash_seconds.observe(started.elapsed().as_secs_f64());
        hash
    }

    /// Hashes the local state at a revision, in the form that members compare; 0 means the newest.
    pub(crate) async fn hash_for_members(&self, revision: i64) -> Result<StoreHash, Error> {
        self.core.machine().hash(revision, HashForm::Members).await
    }

    /// The leader, if it is alive and has a quorum. A member whose disk hangs accepts no heartbeats, but it is sick only while its peers
    /// report a leader.
    fn live_leader(&self) -> Option<NodeId> {
        let of_peers = self
            .sickness
            .borrow()
            .is_some()
            .then(|| self.peers.route().leader())
            .flatten()
            .filter(|id| *id != self.core.id());
        of_peers.or_else(|| self.core.leader().filter(|_| self.peers.leader_has_quorum()))
    }
}
