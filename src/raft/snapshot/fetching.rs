//! A snapshot that a damaged member takes from any peer, before consensus runs on it: both sides of the transfer. A
//! snapshot holds only committed entries, so the peer need not lead.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::holding::slowest_pass;
use super::receiving::fill;
use super::transfer::Transfer;
use super::{Store, check_cluster, name, unavailable};
use crate::env::run_blocking;
use crate::identity::NodeId;
use crate::limits;
use crate::proto::peer::{Envelope, SnapshotChunk};
use crate::proto::repairs::repairs_client::RepairsClient;
use crate::proto::repairs::{FetchStateRequest, StateOffer};
use crate::storage::snapshot::Arrival;

/// Time for which a damaged member asks the same member for the rest of a snapshot, without getting any. It covers a new
/// connection. After that, starting over with another member is better.
const REPAIR_RESUME: Duration = Duration::from_secs(10);

/// The bytes of a snapshot, as the answer to a call.
pub(in crate::raft) type Chunks = Pin<Box<dyn Stream<Item = Result<SnapshotChunk, Status>> + Send>>;

/// The answer to a request for a snapshot that is gone. The receiver knows it by its text.
const REPLACED: &str = "a newer snapshot has replaced the offered one";

/// The snapshots that this member has verified for damaged peers.
pub(super) struct Offers {
    /// One permit for the snapshot that is being verified.
    turn: Arc<Semaphore>,
    transfers: Mutex<BTreeMap<NodeId, Transfer>>,
}

impl Default for Offers {
    fn default() -> Self {
        Self { turn: Arc::new(Semaphore::new(1)), transfers: Mutex::default() }
    }
}

impl Offers {
    fn to(&self, peer: NodeId) -> Option<Transfer> {
        let mut transfers = self.transfers.lock();
        transfers.retain(|_, transfer| transfer.hold.check().is_ok());
        transfers.get(&peer).cloned()
    }
}

/// Offers `peer` a sound snapshot with the entry `at_least`: the one that it is fetching, or else the newest, after
/// reading all of it. `mine` is this member.
pub(in crate::raft) async fn offer(
    store: &Store,
    (mine, peer): (NodeId, NodeId),
    at_least: u64,
) -> Result<StateOffer, Status> {
    let is_current = |offered: &Transfer| !offered.hold.is_idle() && offered.hold.file().id.index >= at_least;
    let transfer = if let Some(begun) = store.offers.to(peer).filter(Transfer::has_begun).filter(is_current) {
        begun
    } else {
        let turn = store.offers.turn.clone().try_acquire_owned();
        let turn = turn.map_err(|_| unavailable("it verifies its snapshot"))?;
        let hold = store.hold_newest().ok_or_else(|| unavailable("it has no sound snapshot"))?;
        let transfer = Transfer::new(hold);
        transfer.verify(store, turn).await?;
        store.offers.transfers.lock().insert(peer, transfer.clone());
        transfer
    };
    let opened = transfer.open(store, mine.0).await?;
    Ok(StateOffer { snapshot_id: opened.name })
}

/// Returns the bytes of an offered snapshot from an offset on.
pub(in crate::raft) async fn stream(
    store: &Store,
    mine: NodeId,
    request: &FetchStateRequest,
) -> Result<Chunks, Status> {
    let peer = NodeId(request.envelope.map_or(0, |envelope| envelope.from));
    let transfer = store.offers.to(peer).ok_or_else(|| unavailable(REPLACED))?;
    let opened = transfer.open(store, mine.0).await?;
    if opened.name != request.snapshot_id {
        return Err(unavailable(REPLACED));
    }
    Ok(Box::pin(transfer.chunks(store, opened, request.offset).await?.map(Ok)))
}

/// Receives an offered snapshot, verifies it, and gives it its name beside the other snapshots. Continues an earlier
/// transfer of it, also after a broken connection: the snapshot of another member would begin at zero.
pub(in crate::raft) async fn fetch(
    store: &Store,
    mut client: RepairsClient<Channel>,
    envelope: Envelope,
    StateOffer { snapshot_id }: StateOffer,
) -> Result<(), Status> {
    let length = name::length(&snapshot_id).ok_or_else(|| unavailable("its offer has no length"))?;
    let (mut reached, mut progressed) = (0, Instant::now());
    let mut failure = None;
    let incoming = loop {
        let incoming = store.begin(&snapshot_id, length).await.map_err(unavailable)?;
        let offset = incoming.offset();
        if offset > reached {
            (reached, progressed) = (offset, Instant::now());
        }
        if let Some(failure) = failure.filter(|_| offset == 0 || progressed.elapsed() > REPAIR_RESUME) {
            return Err(failure);
        }
        let request =
            FetchStateRequest { envelope: Some(envelope), snapshot_id: snapshot_id.clone(), offset };
        match fetch_rest(store, &mut client, request, incoming).await {
            Ok(complete) => break complete,
            Err(status) if is_final(&status) => return Err(status),
            Err(status) => failure = Some(status),
        }
        tokio::time::sleep(limits::TRANSFER_RETRY).await;
    };
    let (is_linked, lineage) = (store.links(), store.lineage());
    let finish = move || incoming.finish(is_linked, |header| check_cluster(&lineage, header.cluster));
    run_blocking(&*store.tasks, finish).await.map_err(unavailable)?.map_err(unavailable)?;
    store.metrics.snapshots_received.inc();
    Ok(())
}

/// Returns whether another connection would fail in the same way.
fn is_final(failure: &Status) -> bool {
    matches!(failure.code(), Code::FailedPrecondition | Code::DataLoss) || failure.message() == REPLACED
}

/// Completes `incoming` with one call.
async fn fetch_rest(
    store: &Store,
    client: &mut RepairsClient<Channel>,
    request: FetchStateRequest,
    incoming: Arrival,
) -> Result<Arrival, Status> {
    let received = store.metrics.peer_traffic(request.envelope.map_or(0, |envelope| envelope.to)).received;
    let patience = limits::TRANSFER_PATIENCE + slowest_pass(incoming.length());
    let answer = tokio::time::timeout(patience, client.fetch_state(request)).await;
    let mut chunks = answer.map_err(|_| unavailable("it did not begin the transfer in time"))??.into_inner();
    fill(&*store.tasks, incoming, &mut chunks, &received, &CancellationToken::new()).await
}
