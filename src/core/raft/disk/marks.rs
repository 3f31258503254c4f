//! Marks in log entries: what each member once acknowledged as durable. They expose a disk that was rolled
//! back (`docs/design/identity.md`). `mark_writer` writes them.

use std::collections::BTreeMap;

use crate::core::identity::NodeId;
use crate::core::mvcc::cluster::{ClusterCommand, Mark};
use crate::core::mvcc::command::Command;
use crate::core::raft::codec;
use crate::core::raft::types::RequestBatch;

/// Adds a mark, unless `marks` holds a higher one of the same member.
pub(in crate::core::raft) fn add(marks: &mut BTreeMap<NodeId, Mark>, id: NodeId, mark: Mark) {
    let kept = marks.entry(id).or_insert(mark);
    if kept.is_below(&mark) {
        *kept = mark;
    }
}

/// Adds the marks that a log entry holds. A mark is true from the moment it is written, so the entry need not
/// be committed.
pub(super) fn add_from(batch: &RequestBatch, marks: &mut BTreeMap<NodeId, Mark>) -> Result<(), String> {
    for request in codec::decode_batch(batch).map_err(|error| error.to_string())?.0 {
        if let Command::Cluster(ClusterCommand::Marks(found)) = request.command {
            for (id, mark) in found {
                add(marks, id, mark);
            }
        }
    }
    Ok(())
}
