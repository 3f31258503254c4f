//! Marks in log entries: what each member once acknowledged as durable. They expose a disk that was rolled
//! back (`docs/design/identity.md`). `mark_writer` writes them.

use std::collections::BTreeMap;

use crate::identity::{Level, NodeId};
use crate::mvcc::cluster::{ClusterCommand, Mark};
use crate::mvcc::command::Command;
use crate::raft::codec::{self, CodecError};
use crate::raft::types::RequestBatch;

/// Adds a mark, unless `marks` holds a higher one of the same member.
pub(in crate::raft) fn add(marks: &mut BTreeMap<NodeId, Mark>, id: NodeId, mark: Mark) {
    let kept = marks.entry(id).or_insert(mark);
    if kept.is_below(&mark) {
        *kept = mark;
    }
}

/// Adds the marks that a log entry holds. A mark is true from the moment it is written, so the entry need not
/// be committed. Returns the level to which the entry raises the cluster, if it does.
pub(in crate::raft) fn add_from(
    batch: &RequestBatch,
    marks: &mut BTreeMap<NodeId, Mark>,
) -> Result<Option<Level>, CodecError> {
    let mut raised = None;
    for request in codec::decode_batch(batch)?.requests {
        match request.command {
            Command::Cluster(ClusterCommand::Marks(found)) => {
                for (id, mark) in found {
                    add(marks, id, mark);
                }
            }
            Command::Cluster(ClusterCommand::RaiseLevel { level, .. }) => raised = raised.max(Some(level)),
            _ => {}
        }
    }
    Ok(raised)
}
