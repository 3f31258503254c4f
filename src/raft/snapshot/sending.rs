//! Sending a snapshot to a peer.
//!
//! A broken transfer is repeated within one call of openraft, which would choose the newest snapshot for its
//! next call. A peer that has received nothing holds no snapshot between attempts. If the receiver finds
//! damage, the sender verifies its snapshot.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::holding::slowest_pass;
use super::transfer::Transfer;
use super::{Snapshot, Store, unavailable};
use crate::identity::{Level, NodeId};
use crate::limits;
use crate::proto::peer::raft_client::RaftClient;
use crate::proto::peer::{
    Envelope, InstallSnapshotResponse, SnapshotChunk, SnapshotHead, SnapshotOffsetRequest,
    SnapshotOffsetResponse,
};
use crate::raft::messages::peer_levels::TooOld;
use crate::raft::messages::wire;
use crate::raft::types::Vote;

impl Transfer {
    /// Begins the transfer of the newest snapshot to a peer that continues with the log.
    pub(crate) fn to_follower(store: &Store, peer: NodeId, snapshot: &Snapshot) -> Result<Self, Status> {
        let hold = store.hold_for(Some(peer));
        let hold = hold.filter(|hold| Some(hold.file()) == snapshot.snapshot.0.as_ref());
        let hold = hold.ok_or_else(|| unavailable("the snapshot is replaced, or is being made anew"))?;
        store.backlogs.begin(peer, hold.file().id.index + 1);
        Ok(Self::new(hold))
    }

    /// Returns whether another attempt should continue this transfer after `failure`. Otherwise the peer loses nothing
    /// by starting with the newest snapshot.
    pub(crate) fn survives(&self, failure: &Status) -> bool {
        let is_refused = matches!(failure.code(), Code::FailedPrecondition | Code::DataLoss);
        self.has_begun() && self.hold.check().is_ok() && !is_refused
    }
}

/// Sends a snapshot: asks the receiver how much it already has, and sends the rest. Returns the receiver's
/// vote and its boot. `may_read` refuses a receiver that reads too low a level.
pub(crate) async fn send(
    store: &Store,
    mut client: RaftClient<Channel>,
    envelope: Envelope,
    vote: Vote,
    transfer: &Transfer,
    may_read: impl Fn(Level) -> Result<(), TooOld>,
) -> Result<(Vote, (u64, u64)), Status> {
    let opened = transfer.open(store, envelope.from).await?;
    let (id, length, snapshot_id) = (transfer.hold.file().id, opened.length, opened.name.clone());
    let patience = limits::TRANSFER_PATIENCE + slowest_pass(length);
    let question = SnapshotOffsetRequest { envelope: Some(envelope), snapshot_id: snapshot_id.clone() };
    let SnapshotOffsetResponse { offset, level: reads } =
        tokio::time::timeout(patience, client.snapshot_offset(question))
            .await
            .map_err(|_| {
                Status::deadline_exceeded("the receiver did not answer how much of the snapshot it has")
            })??
            .into_inner();
    may_read(Level::from_wire(reads)).map_err(|error| Status::failed_precondition(error.to_string()))?;
    let head = SnapshotHead {
        envelope: Some(envelope),
        vote: Some(wire::vote_to_wire(&vote)),
        snapshot_id,
        last: Some(crate::proto::peer::LogId { term: id.term, index: id.index }),
        membership_id: None,
        membership: None,
        length,
    };
    let sent = store.metrics.peer_traffic(envelope.to).sent;
    let first = SnapshotChunk { head: Some(head), offset, data: Bytes::new(), last: false };
    let chunks = futures::stream::iter([first]).chain(transfer.chunks(store, opened, offset).await?);
    let (progress, progressed) = watch::channel(());
    let request = tonic::Request::new(chunks.inspect(move |chunk| {
        progress.send_replace(());
        sent.inc_by(chunk.data.len() as u64);
    }));
    let answer = tokio::select! {
        answer = client.install_snapshot(request) => answer,
        () = standstill(progressed, patience) => Err(Status::deadline_exceeded("the receiver hangs")),
    };
    if answer.as_ref().is_err_and(|status| status.code() == Code::DataLoss) {
        // It notes the damage that it finds.
        let _ = transfer.verify(store, ()).await;
    }
    let InstallSnapshotResponse { vote, boot, boot_random } = answer?.into_inner();
    store.metrics.snapshots_sent.inc();
    let vote = vote.ok_or_else(|| Status::internal("the receiver's answer has no vote"))?;
    Ok((wire::vote_from_wire(&vote), (boot, boot_random)))
}

/// Returns when `progress` has not changed for `patience`. The sender is dropped after the last chunk.
async fn standstill(mut progress: watch::Receiver<()>, patience: Duration) {
    while let Ok(changed) = tokio::time::timeout(patience, progress.changed()).await {
        if changed.is_err() {
            return tokio::time::sleep(patience).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_is_late_only_without_progress() {
        let ((progress, progressed), patience) = (watch::channel(()), Duration::from_secs(10));
        let mut late = std::pin::pin!(standstill(progressed, patience));
        for _ in 0..100 {
            assert_eq!((&mut late).now_or_never(), None);
            tokio::time::advance(patience / 2).await;
            progress.send_replace(());
        }
        drop(progress);
        let last = tokio::time::Instant::now();
        late.await;
        assert!((patience..2 * patience).contains(&last.elapsed()));
    }
}
