//! The log entries of `setstone recover`, with which one disk continues without the other members
//! (`docs/design/scale.md`). There is no majority to commit them. The caller that appends them treats them,
//! and all entries before them, as committed.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::identity::{Member, NodeId};
use crate::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::mvcc::command::{Command, Request};
use crate::raft::codec;
use crate::raft::types::{EntryPayload, Membership, nodes, peer_node};

/// Returns the payloads of the entries, in order: a membership with `node` as the only voter, and the commands
/// that raise the revision by `revisions` and record the `event`.
///
/// # Errors
/// If openraft rejects the membership.
pub fn recovery_entries(
    node: NodeId,
    own: Member,
    revisions: u32,
    event: ClusterEvent,
) -> Result<Vec<Bytes>, codec::CodecError> {
    let membership = Membership::new(vec![BTreeSet::from([node])], nodes([(node, peer_node(own))]))
        .map_err(|error| codec::CodecError::Membership(error.to_string()))?;
    let encoded = |command| codec::encode_request(Request::anonymous(Command::Cluster(command)));
    let commands = [ClusterCommand::RaiseRevision(revisions), ClusterCommand::Note(event)];
    let batch = codec::encode_batch(&commands.map(encoded));
    Ok(vec![
        codec::encode_payload(&EntryPayload::Membership(membership)),
        codec::encode_payload(&EntryPayload::Normal(batch)),
    ])
}
