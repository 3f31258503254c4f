//! Receiving a snapshot from the leader.
//!
//! A received snapshot gets its name before openraft installs it. One that stayed without being installed would take the
//! room that the next transfer needs. So a complete transfer is installed or removed. openraft ignores
//! the snapshot of a deposed leader, and one with nothing new.
//!
//! A complete transfer is installed even if the leader has ended its call; a repeated one is told that all
//! bytes are there. A single file is unpacked with holes punched behind it, and the old key index is freed
//! before the new one is loaded, so neither is held twice.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::{Snapshot, SnapshotFile, Store, check_cluster, meta_of, unavailable};
use crate::env::{Tasks, run_blocking};
use crate::identity::Lineage;
use crate::proto::peer::{SnapshotChunk, SnapshotHead};
use crate::raft::machine::Machine;
use crate::raft::messages::wire;
use crate::raft::types::Vote;
use crate::storage;
use crate::storage::snapshot::{Arrival, SnapshotError, SnapshotHeader};

/// Maximum time between two chunks of a transfer. A link that needs longer carries less than 70 kbit/s.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// What a transfer has brought.
enum Received {
    Bytes(Arrival),
    /// Nothing, because this member has this snapshot already. The answer to an earlier transfer may have been lost.
    Covered(Snapshot),
}

/// A transfer of which all bytes have arrived.
pub(in crate::raft) struct Complete {
    store: Arc<Store>,
    received: Received,
    /// The vote of the sender.
    vote: Vote,
    /// The next transfer waits, because its snapshot may get the same name.
    turn: OwnedMutexGuard<()>,
}

/// Receives a snapshot from [`send`](super::send).
pub(in crate::raft) async fn receive(
    store: &Arc<Store>,
    head: SnapshotHead,
    chunks: &mut Streaming<SnapshotChunk>,
) -> Result<Complete, Status> {
    let vote = wire::leader_vote(head.vote.as_ref(), head.envelope.as_ref())
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let (turn, replaced) = store.start_receiving().await;
    let received = if let Some(own) = store.covering(&head.snapshot_id) {
        Received::Covered(own)
    } else {
        let incoming = store.begin(&head.snapshot_id, head.length).await.map_err(unavailable)?;
        let counter = store.metrics.peer_traffic(head.envelope.map_or(0, |envelope| envelope.from)).received;
        Received::Bytes(fill(&*store.tasks, incoming, chunks, &counter, &replaced).await?)
    };
    Ok(Complete { store: store.clone(), received, vote, turn })
}

impl Complete {
    /// Verifies the snapshot, and passes it to `install`, which returns when openraft has installed or ignored it.
    /// `committed` is the last entry that this member knows to be committed. The caller must not cancel this while the
    /// member runs.
    pub(in crate::raft) async fn install<T, F: Future<Output = Result<T, Status>>>(
        self,
        machine: &Machine,
        committed: Option<storage::LogId>,
        install: impl FnOnce(Vote, Snapshot) -> F,
    ) -> Result<T, Status> {
        let Self { store, received, vote, turn: _turn } = self;
        let incoming = match received {
            Received::Bytes(incoming) => incoming,
            // openraft checks the vote, and ignores the snapshot.
            Received::Covered(own) => return install(vote, own).await,
        };
        let (is_linked, lineage, term) = (store.links(), store.lineage(), vote.leader_id.term);
        let finish =
            move || incoming.finish(is_linked, |header| check_header(header, &lineage, term, committed));
        let (file, header) =
            run_blocking(&*store.tasks, finish).await.map_err(unavailable)?.map_err(refused)?;
        let meta = meta_of(&header).map_err(|error| Status::data_loss(error.to_string()))?;
        let answer = install(vote, Snapshot { meta, snapshot: SnapshotFile(Some(file.clone())) }).await?;
        // A single file may be this member's own snapshot of the same entry. The next snapshot removes it.
        if file.shares_files() || Some(file.id.index) > machine.applied().map(|id| id.index) {
            store.remove_unless_newest(file).await;
        }
        Ok(answer)
    }
}

/// Returns the answer to a sender. After a loss of data, it verifies its own snapshot.
fn refused(error: SnapshotError) -> Status {
    match error {
        SnapshotError::Invalid(text) => Status::failed_precondition(text),
        error @ SnapshotError::Damaged(_) => Status::data_loss(error.to_string()),
        error => unavailable(error),
    }
}

/// Writes chunks to `incoming` until it is complete, or another transfer has `replaced` this one.
pub(super) async fn fill(
    tasks: &dyn Tasks,
    mut incoming: Arrival,
    chunks: &mut Streaming<SnapshotChunk>,
    received: &Counter,
    replaced: &CancellationToken,
) -> Result<Arrival, Status> {
    while incoming.offset() < incoming.length() {
        let chunk = tokio::select! {
            chunk = tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()) => chunk,
            () = replaced.cancelled() => return Err(Status::aborted("another transfer has begun")),
        };
        let chunk = chunk
            .map_err(|_| Status::deadline_exceeded("the next chunk did not come"))??
            .ok_or_else(|| Status::data_loss("the snapshot ended early"))?;
        received.inc_by(chunk.data.len() as u64);
        let write = move || incoming.write(chunk.offset, &chunk.data).map(|()| incoming);
        incoming = run_blocking(tasks, write).await.map_err(unavailable)?.map_err(refused)?;
    }
    Ok(incoming)
}

/// Refuses a snapshot that no leader of this cluster can have sent. openraft would stop at it.
fn check_header(
    header: &SnapshotHeader,
    lineage: &Lineage,
    term: u64,
    committed: Option<storage::LogId>,
) -> Result<(), SnapshotError> {
    check_cluster(lineage, header.cluster)?;
    if header.last.term > term {
        let text = format!("it ends with entry {}, its sender leads term {term}", header.last);
        return Err(SnapshotError::Invalid(text));
    }
    if let Some(committed) = committed
        && (header.last > committed) != (header.last.index > committed.index)
    {
        let text = format!("it ends with entry {}, but entry {committed} is committed here", header.last);
        return Err(SnapshotError::Invalid(text));
    }
    meta_of(header).map(drop)
}
