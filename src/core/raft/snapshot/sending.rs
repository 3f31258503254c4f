//! Sending a snapshot to a peer.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{Snapshot, Store, io_error, name, unavailable};
use crate::core::env::{Tasks, run_blocking};
use crate::core::identity::Level;
use crate::core::limits;
use crate::core::proto::peer::raft_client::RaftClient;
use crate::core::proto::peer::{
    Envelope, InstallSnapshotResponse, SnapshotChunk, SnapshotHead, SnapshotOffsetRequest,
    SnapshotOffsetResponse,
};
use crate::core::raft::messages::peer_levels::TooOld;
use crate::core::raft::messages::wire;
use crate::core::raft::types::Vote;
use crate::core::storage::snapshot::{Outgoing, SnapshotError, SnapshotFile};

/// Slowest expected pass of a receiver over a snapshot, in bytes per second. It extends the deadlines of large
/// snapshots, because a receiver reads its part before it resumes a transfer, and the whole before it answers.
const SLOWEST_PASS: u64 = 16 << 20;

/// The first level at which members receive a linked snapshot as it is stored.
pub(super) const PAGES_LEVEL: Level = Level(4);

/// Returns the time in which a slow receiver reads a snapshot of `length` bytes.
pub(crate) fn slowest_pass(length: u64) -> Duration {
    Duration::from_secs(length / SLOWEST_PASS)
}

/// Sends a snapshot: asks the receiver how much it already has, and sends the rest. Returns the receiver's
/// vote and its boot. `level` is that of the cluster, and `may_read` refuses a receiver that reads too low a one.
pub(crate) async fn send(
    store: &Store,
    mut client: RaftClient<Channel>,
    envelope: Envelope,
    vote: Vote,
    snapshot: Snapshot,
    level: Level,
    may_read: impl Fn(Level) -> Result<(), TooOld>,
) -> Result<(Vote, (u64, u64)), Status> {
    if store.is_damaged() {
        return Err(Status::unavailable("the newest snapshot is damaged, and another is being made"));
    }
    let file = snapshot.snapshot.get().map_err(unavailable)?;
    let outgoing = open(store, file, level >= PAGES_LEVEL).await?;
    let (id, length) = (file.id, outgoing.length());
    let patience = limits::TRANSFER_PATIENCE + slowest_pass(length);
    let snapshot_id = name::of(envelope.from, file, &outgoing);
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
        last: Some(crate::core::proto::peer::LogId { term: id.term, index: id.index }),
        membership_id: None,
        membership: None,
        length,
    };
    let sent = store.metrics.peer_traffic(envelope.to).sent;
    let outgoing = skip(store, file, outgoing, offset).await?;
    let first =
        SnapshotChunk { head: Some(head), offset: outgoing.offset(), data: Bytes::new(), last: false };
    let chunks = futures::stream::iter([first]).chain(chunks(store.tasks.clone(), outgoing));
    let (progress, progressed) = watch::channel(());
    let mut request = tonic::Request::new(chunks.inspect(move |chunk| {
        progress.send_replace(());
        sent.inc_by(chunk.data.len() as u64);
    }));
    crate::core::raft::messages::peer_levels::set_level(request.metadata_mut(), level);
    let answer = tokio::select! {
        answer = client.install_snapshot(request) => answer,
        () = standstill(progressed, patience) => Err(Status::deadline_exceeded("the receiver hangs")),
    };
    if answer.as_ref().is_err_and(|status| status.code() == Code::DataLoss) {
        verify_reported(store, file).await;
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

/// Opens `file` for a transfer, `as_stored` or as one file.
pub(super) async fn open(store: &Store, file: &SnapshotFile, as_stored: bool) -> Result<Outgoing, Status> {
    let (snapshots, opened) = (store.snapshots.clone(), file.clone());
    reading(
        store,
        file,
        move || if as_stored { snapshots.send_stored(&opened) } else { snapshots.send(&opened) },
    )
    .await
}

/// Runs a job that reads `file`, and notes the damage that it finds.
pub(super) async fn reading<T: Send + 'static>(
    store: &Store,
    file: &SnapshotFile,
    job: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, Status> {
    let read = run_blocking(&*store.tasks, job).await.map_err(unavailable)?;
    if let Err(error @ SnapshotError::Damaged(_)) = &read {
        store.note_damage(file, error);
    }
    read.map_err(unavailable)
}

/// Skips the bytes that the receiver has. Dropping the future stops the work.
pub(super) async fn skip(
    store: &Store,
    file: &SnapshotFile,
    mut outgoing: Outgoing,
    offset: u64,
) -> Result<Outgoing, Status> {
    let mut is_behind = offset > 0;
    while is_behind {
        (is_behind, outgoing) =
            reading(store, file, move || Ok((outgoing.skip_towards(offset)?, outgoing))).await?;
    }
    Ok(outgoing)
}

/// Verifies a snapshot on this disk after a receiver found it damaged.
async fn verify_reported(store: &Store, file: &SnapshotFile) {
    let (snapshots, doubted) = (store.snapshots.clone(), file.clone());
    if let Ok(Err(error)) = run_blocking(&*store.tasks, move || snapshots.verify(&doubted)).await {
        store.note_damage(file, &error);
    }
}

/// The remaining bytes. If the snapshot cannot be read, the stream ends early, and the receiver notices.
pub(super) fn chunks(tasks: Arc<dyn Tasks>, outgoing: Outgoing) -> impl Stream<Item = SnapshotChunk> {
    futures::stream::unfold((tasks, outgoing), |(tasks, mut outgoing)| async move {
        let offset = outgoing.offset();
        let read = move || {
            io::Result::Ok((outgoing.read(limits::SNAPSHOT_CHUNK_BYTES).map_err(io_error)?, outgoing))
        };
        let (data, outgoing) = match run_blocking(&*tasks, read).await.flatten() {
            Ok((data, _)) if data.is_empty() => return None,
            Ok(read) => read,
            Err(error) => {
                tracing::warn!(%error, offset, "the snapshot could not be read while it was sent");
                return None;
            }
        };
        let last = outgoing.offset() >= outgoing.length();
        Some((SnapshotChunk { head: None, offset, data, last }, (tasks, outgoing)))
    })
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
