//! The released module `setstone::raft`.

use std::sync::Arc;

use super::commands::{Reply, released_replies};
use super::proto::peer::Envelope;
use super::store::with_revision;
use crate::config::Tuning;
use crate::core::env::{Clock, Env, Random};
use crate::core::error::{Error, StartError};
use crate::core::identity::{Level, Lineage, NodeId};
use crate::core::metrics::Metrics;
use crate::core::mvcc::command::{Range, RangeResult, Refusal, Txn, TxnResult};
use crate::core::proto::peer;
use crate::core::raft;
use crate::core::raft::types::{self, CommittedLeaderId, RequestBatch};
pub use crate::core::raft::{
    Consensus, Dial, Gate, Lane, MembersSeen, OpenError, Opened, PeerNode, Recovered, Sender, Service,
    peer_node, recovery_entries,
};
use crate::core::storage::engine::state::EngineKind;
use crate::core::storage::log::Options;
use crate::core::storage::{self, DataDirectory, Log};

pub mod access {
    pub use crate::core::raft::access::AccessState;
}

pub mod backup {
    pub use crate::core::raft::backup::{Backup, Piece};
}

pub mod boots {
    pub use crate::core::raft::boots::{Boots, Sender, WrongMessage};
}

pub mod codec {
    use crate::core::raft::codec;
    pub use crate::core::raft::codec::{CodecError, encode_batch};
    use crate::core::raft::types::RequestBatch;
    use crate::released::commands::Request;

    pub fn decode_batch(batch: &RequestBatch) -> Result<Vec<Request>, CodecError> {
        let released = |request| Request::try_from(request).map_err(|_| CodecError::Missing("command"));
        codec::decode_batch(batch)?.0.into_iter().map(released).collect()
    }

    pub fn encode_request(request: Request) -> bytes::Bytes {
        codec::encode_request(request.into())
    }
}

pub mod gate {
    pub use crate::core::raft::gate::Gate;
}

pub mod handle {
    pub use super::{Consensus, Parts};
}

pub mod lease {
    pub use crate::core::raft::store::LeaseQuestion;
}

pub mod machine {
    pub use crate::core::raft::machine::{
        EngineHistory, EventSink, IndexCopies, Machine, MachineError, Pin, Published, When,
    };
}

pub mod network {
    pub use crate::core::raft::network::{Dial, Factory, Lane, Peer, PeerChannels};
}

pub mod service {
    pub use crate::core::raft::service::Service;
}

pub mod snapshot {
    pub use crate::core::raft::snapshot::{Builder, Snapshot, SnapshotFile, Store};
}

pub mod store {
    pub use crate::released::store::{
        DiskUse, EventInfo, Items, LeaseQuestion, MemberInfo, Origin, Position, SharedStore, Store, StoreHash,
    };
}

pub fn open(
    env: &Env,
    directory: &DataDirectory,
    options: Options,
    engine: EngineKind,
    lineage: Lineage,
    metrics: &Metrics,
) -> Result<Opened, OpenError> {
    raft::open(env, directory, options, engine, lineage, metrics)?.or_lost()
}

pub struct Parts {
    pub mine: Sender,
    pub log: Log,
    pub committed: Option<storage::LogId>,
    pub machine: Arc<machine::Machine>,
    pub snapshots: Arc<snapshot::Store>,
    pub dial: Arc<dyn Dial>,
    pub boots: boots::Boots,
    pub random: Arc<dyn Random>,
    pub clock: Arc<dyn Clock>,
    pub newest_level: Level,
    pub tuning: Tuning,
    pub metrics: Metrics,
}

impl Consensus {
    pub async fn start(parts: Parts) -> Result<Self, Error> {
        let parts = raft::Parts {
            mine: parts.mine,
            log: parts.log,
            committed: parts.committed,
            machine: parts.machine,
            snapshots: parts.snapshots,
            dial: parts.dial,
            boots: parts.boots,
            random: parts.random,
            clock: parts.clock,
            newest_level: parts.newest_level,
            tuning: parts.tuning,
            metrics: parts.metrics,
            may_compress: false,
            audit: None,
            supervisor: crate::core::supervisor::Supervisor::default(),
        };
        Self::launch(parts).await.map_err(StartError::into_public)
    }

    #[deprecated(note = "use `wait_for_leader_change`")]
    pub async fn another_leads_than(&self, leader: Option<NodeId>) -> bool {
        self.wait_for_leader_change(leader).await
    }
}

impl boots::Boots {
    pub fn admit(&self, mine: &Sender, envelope: Option<&Envelope>) -> Result<NodeId, boots::WrongMessage> {
        let live =
            |envelope: &Envelope| prost::Message::decode(&prost::Message::encode_to_vec(envelope)[..]).ok();
        let envelope: Option<peer::Envelope> = envelope.and_then(live);
        self.check(mine, envelope.as_ref())
    }
}

type Payload = openraft::EntryPayload<RequestBatch, openraft::Membership<NodeId, PeerNode>>;
type Entry = openraft::Entry<CommittedLeaderId, Payload>;

fn core_entry(entry: &Entry) -> Result<types::Entry, codec::CodecError> {
    let payload = match &entry.payload {
        Payload::Blank => types::EntryPayload::Blank,
        Payload::Normal(batch) => types::EntryPayload::Normal(batch.clone()),
        Payload::Membership(all) => {
            let nodes = types::nodes(all.nodes().map(|(id, node)| (*id, node.clone())));
            let all = types::Membership::new(all.get_joint_config().clone(), nodes);
            types::EntryPayload::Membership(
                all.map_err(|error| codec::CodecError::Membership(error.to_string()))?,
            )
        }
    };
    Ok(types::Entry { log_id: entry.log_id, payload })
}

impl machine::Machine {
    pub fn membership(&self) -> types::PlainMembership {
        types::plain_membership(&self.applied_membership())
    }

    pub fn apply(&self, entry: &Entry) -> Result<Vec<Result<Reply, Refusal>>, machine::MachineError> {
        let entry = core_entry(entry).map_err(|error| machine::MachineError::Record("entry", error))?;
        self.apply_whole(&entry).map(released_replies)
    }

    pub async fn range(&self, range: &Range) -> Result<(RangeResult, i64), Error> {
        if range.range_end.is_empty() {
            return self.get(range).await.map(with_revision);
        }
        raft::partial::again_if(raft::partial::is_replaced, || async {
            let mut result = RangeResult::default();
            self.list(range.clone()).await?.collect(self, self.own_share(), &mut result).await?;
            Ok(with_revision(result))
        })
        .await
    }

    pub async fn range_part(&self, range: &Range, bytes: usize) -> Result<(RangeResult, i64), Error> {
        self.first_pairs(range, bytes).await.map(with_revision)
    }

    pub fn read_txn(&self, txn: &Txn) -> Result<Option<(TxnResult, i64)>, Error> {
        let result = if txn.is_read_only() { self.read_txn_within(txn, usize::MAX)? } else { None };
        Ok(result.map(|result| (result.revision, result)).map(|(revision, result)| (result, revision)))
    }
}
