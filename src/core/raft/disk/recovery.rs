//! The log entries of `setstone recover`, with which one disk continues without the other members
//! (`docs/design/scale.md`). There is no majority to commit them. The caller that appends them treats them,
//! and all entries before them, as committed.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::open::Opened;
use crate::core::identity::{Member, NodeId};
use crate::core::mvcc::cluster::ClusterCommand;
use crate::core::mvcc::command::{Command, Request};
use crate::core::raft::adapters::log_store::durable;
use crate::core::raft::old_writes::REPEATABLE_LEVEL;
use crate::core::raft::types::{self, EntryPayload, Membership, nodes, peer_node};
use crate::core::raft::{codec, snapshot};

/// Returns the payloads of the entries, in order: a membership with `node` as the only voter, and a command
/// that raises the revision by `revisions`.
///
/// # Errors
/// If openraft rejects the membership.
pub fn recovery_entries(node: NodeId, own: Member, revisions: u32) -> Result<Vec<Bytes>, codec::CodecError> {
    let membership = Membership::new(vec![BTreeSet::from([node])], nodes([(node, peer_node(own))]))
        .map_err(|error| codec::CodecError::Membership(error.to_string()))?;
    let raise = Request::anonymous(Command::Cluster(ClusterCommand::RaiseRevision(revisions)));
    let batch = codec::encode_batch(&[codec::encode_request(raise)]);
    Ok(vec![
        codec::encode_payload(&EntryPayload::Membership(membership)),
        codec::encode_payload(&EntryPayload::Normal(batch)),
    ])
}

impl Opened {
    /// Replaces the applied entries by a snapshot, if the cluster is below [`REPEATABLE_LEVEL`]. The other members join a
    /// recovered disk before the level can rise, and must not apply its old writes again. Blocks.
    pub(crate) async fn cut_old_writes(&self) -> std::io::Result<()> {
        if self.machine.level() >= REPEATABLE_LEVEL {
            return Ok(());
        }
        // A full volume must not prevent the recovery.
        if self.snapshots.newest_index() < self.machine.applied().map(|applied| applied.index)
            && let Err(error) = snapshot::save_content(&self.snapshots, &self.machine, None)
        {
            tracing::warn!(%error, "no snapshot was made, so members that join repeat the old writes in the log");
        }
        let saved = self.snapshots.newest().and_then(|newest| newest.meta.last_log_id);
        let Some(saved) = saved.filter(|_| saved <= self.machine.applied()) else { return Ok(()) };
        if self.log.purged().is_some_and(|purged| purged.index >= saved.index) {
            return Ok(());
        }
        durable(|done| self.log.purge(types::stored_log_id(&saved), done)).await
    }
}
