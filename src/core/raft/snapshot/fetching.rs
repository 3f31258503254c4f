//! A snapshot that a damaged member takes from any peer, before consensus runs on it: both sides of the transfer. A
//! snapshot holds only committed entries, so the peer need not lead.

use std::pin::Pin;

use futures::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::sending::{PAGES_LEVEL, chunks, open, reading, skip, slowest_pass};
use super::{Store, check_cluster, fill, name, unavailable};
use crate::core::env::run_blocking;
use crate::core::identity::{Level, NodeId};
use crate::core::limits;
use crate::core::proto::peer::{Envelope, SnapshotChunk};
use crate::core::proto::repairs::repairs_client::RepairsClient;
use crate::core::proto::repairs::{FetchStateRequest, StateOffer};
use crate::core::storage::snapshot::{Form, SnapshotFile};

/// The bytes of a snapshot, as the answer to a call.
pub(in crate::core::raft) type Chunks = Pin<Box<dyn Stream<Item = Result<SnapshotChunk, Status>> + Send>>;

fn newest(store: &Store) -> Result<SnapshotFile, Status> {
    let newest = store.newest().and_then(|newest| newest.snapshot.0).filter(|_| !store.is_damaged());
    newest.ok_or_else(|| unavailable("it has no sound snapshot"))
}

/// Reads all of the newest snapshot, and offers it if it is sound. `mine` is this member, `level` that of the cluster.
pub(in crate::core::raft) async fn offer(
    store: &Store,
    mine: NodeId,
    level: Level,
) -> Result<StateOffer, Status> {
    let turn =
        store.offering.clone().try_acquire_owned().map_err(|_| unavailable("it verifies its snapshot"))?;
    let file = newest(store)?;
    let (snapshots, verified) = (store.snapshots.clone(), file.clone());
    let verify = move || {
        let _turn = turn;
        snapshots.verify(&verified)
    };
    reading(store, &file, verify).await?;
    let outgoing = open(store, &file, level >= PAGES_LEVEL).await?;
    Ok(StateOffer { snapshot_id: name::of(mine.0, &file, &outgoing), level: level.0 })
}

/// Returns the bytes of an offered snapshot from an offset on.
pub(in crate::core::raft) async fn stream(
    store: &Store,
    mine: NodeId,
    request: &FetchStateRequest,
) -> Result<Chunks, Status> {
    let file = newest(store)?;
    let outgoing = open(store, &file, name::form(&request.snapshot_id) != Form::File).await?;
    if name::of(mine.0, &file, &outgoing) != request.snapshot_id {
        return Err(unavailable("a newer snapshot has replaced the offered one"));
    }
    let outgoing = skip(store, &file, outgoing, request.offset).await?;
    Ok(Box::pin(chunks(store.tasks.clone(), outgoing).map(Ok)))
}

/// Receives an offered snapshot, verifies it, and gives it its name beside the other snapshots. Continues an earlier
/// transfer of it.
pub(in crate::core::raft) async fn fetch(
    store: &Store,
    mut client: RepairsClient<Channel>,
    envelope: Envelope,
    StateOffer { snapshot_id, level }: StateOffer,
) -> Result<(), Status> {
    let length = name::length(&snapshot_id).ok_or_else(|| unavailable("its offer has no length"))?;
    let incoming = store.begin(&snapshot_id, length).await.map_err(unavailable)?;
    let request = FetchStateRequest { envelope: Some(envelope), snapshot_id, offset: incoming.offset() };
    let answer =
        tokio::time::timeout(limits::TRANSFER_PATIENCE + slowest_pass(length), client.fetch_state(request))
            .await;
    let mut chunks = answer.map_err(|_| unavailable("it did not begin the transfer in time"))??.into_inner();
    let received = store.metrics.peer_traffic(envelope.to).received;
    let incoming = fill(&*store.tasks, incoming, &mut chunks, &received, &CancellationToken::new()).await?;
    let (is_linked, lineage) = (store.links_at(Level::from_wire(level)), store.lineage());
    let finish = move || incoming.finish(is_linked, |header| check_cluster(&lineage, header.cluster));
    run_blocking(&*store.tasks, finish).await.map_err(unavailable)?.map_err(unavailable)?;
    store.metrics.snapshots_received.inc();
    Ok(())
}
