//! openraft's messages to peers. Appends share one stream (`pipeline`). Heartbeats and votes have another connection,
//! and snapshots a third ([`Lane`]).
//!
//! Every message has an envelope with its sender and addressee ([`Sender`]), and every call has a deadline.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::RPCOption;
use openraft::network::v2::RaftNetworkV2;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{LogIdOptionExt as _, OptionalSend, RPCTypes, RaftNetworkFactory};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prost::Message as _;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use super::connections::{Dial, Lane, client, with_deadline};
use super::dialogue::Dialogue;
use super::peer_state::{PeerState, Silence};
use super::pipeline::{Outgoing, Pipeline};
use crate::error::Error;
use crate::identity::{Level, NodeId};
use crate::limits;
use crate::metrics::{Metrics, PeerLabel, PeerTraffic};
use crate::proto::peer;
use crate::proto::peer::raft_client::RaftClient;
use crate::raft::machine::Machine;
use crate::raft::messages::boots::{Boots, Sender};
use crate::raft::messages::peer_levels;
use crate::raft::messages::wire::{self, Appended};
use crate::raft::snapshot::{self, SnapshotFile};
use crate::raft::types::{EntryPayload, LogId, PeerNode, TypeConfig, Vote};
use crate::storage::Log;

/// A call failed: the peer cannot be reached, is too slow, or sent an invalid answer.
type RpcError = RPCError<TypeConfig>;

fn unreachable(error: &(dyn std::error::Error + 'static)) -> RpcError {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    RPCError::Unreachable(Unreachable::from_string(text))
}

/// Makes the clients that openraft sends with.
#[derive(Clone)]
pub struct Factory {
    mine: Sender,
    dial: Arc<dyn Dial>,
    boots: Boots,
    log: Log,
    snapshots: Arc<snapshot::Store>,
    machine: Arc<Machine>,
    state: PeerState,
    metrics: Metrics,
}

impl Factory {
    /// `mine` goes into the envelope of every message.
    pub(crate) fn new(
        mine: Sender,
        dial: Arc<dyn Dial>,
        boots: Boots,
        (log, snapshots): (Log, Arc<snapshot::Store>),
        machine: Arc<Machine>,
        state: PeerState,
        metrics: Metrics,
    ) -> Self {
        Self { mine, dial, boots, log, snapshots, machine, state, metrics }
    }

    fn peer(&self, target: NodeId, node: &PeerNode, lane: Lane) -> Peer {
        Peer {
            target,
            mine: self.mine,
            lane,
            boots: self.boots.clone(),
            log: self.log.clone(),
            snapshots: self.snapshots.clone(),
            machine: self.machine.clone(),
            state: self.state.clone(),
            dial: self.dial.clone(),
            address: node.peer_address.clone(),
            channel: self.dial.channel(target, &node.peer_address, lane),
            heartbeats: Dialogue::Closed,
            silence: Silence::new(target),
            metrics: PeerMetrics::new(&self.metrics, target),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, node: &Arc<PeerNode>) -> Peer {
        self.peer(target, node, Lane::Data)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Arc<PeerNode>) -> Peer {
        self.peer(target, node, Lane::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Arc<PeerNode>) -> Peer {
        self.peer(target, node, Lane::Snapshot)
    }
}

/// The client of one peer, over one connection.
pub struct Peer {
    target: NodeId,
    mine: Sender,
    lane: Lane,
    boots: Boots,
    log: Log,
    snapshots: Arc<snapshot::Store>,
    machine: Arc<Machine>,
    state: PeerState,
    dial: Arc<dyn Dial>,
    address: String,
    channel: Channel,
    heartbeats: Dialogue<peer::AppendRequest>,
    silence: Silence,
    metrics: PeerMetrics,
}

impl Drop for Peer {
    fn drop(&mut self) {
        if self.lane == Lane::Heartbeat {
            self.state.round_trips.forget(self.target);
        }
    }
}

/// The metrics of one peer.
struct PeerMetrics {
    traffic: PeerTraffic,
    round_trip_seconds: Histogram,
    failures: Counter,
}

impl PeerMetrics {
    fn new(metrics: &Metrics, target: NodeId) -> Self {
        let label = PeerLabel { To: format!("{:x}", target.0) };
        Self {
            traffic: metrics.peer_traffic(target.0),
            round_trip_seconds: metrics.peer_round_trip_seconds.get_or_create_owned(&label),
            failures: metrics.peer_send_failures.get_or_create_owned(&label),
        }
    }
}

impl Peer {
    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RpcError {
        RPCError::Timeout(Timeout { action, id: self.mine.node, target: self.target, timeout })
    }

    fn envelope(&self) -> peer::Envelope {
        self.mine.envelope(self.target)
    }

    /// Returns a client for votes and hand-overs. openraft sends them on the connection of entries, where they could wait
    /// behind data.
    fn voter(&self) -> RaftClient<Channel> {
        client(self.dial.channel(self.target, &self.address, Lane::Heartbeat))
    }

    /// Refuses an answer, unless it is from the newest process of the peer: an older one can acknowledge
    /// nothing.
    fn check_boot(&self, boot: u64, boot_random: u64) -> Result<(), RpcError> {
        self.boots.heard(self.target, boot, boot_random).map_err(|error| unreachable(&error))
    }

    fn call_error(&self, status: &tonic::Status) -> RpcError {
        self.note_refusal(status);
        unreachable(status)
    }

    /// Notes a failed call. If another member refused it, the peer is not dialled at this address again.
    fn note_refusal(&self, status: &tonic::Status) {
        if let Some(by) = wire::refused_by(status) {
            self.dial.refused(self.target, &self.address, by);
        }
    }

    async fn within<T>(
        &self,
        action: RPCTypes,
        deadline: Duration,
        call: impl Future<Output = Result<T, tonic::Status>>,
    ) -> Result<T, RpcError> {
        let call = self.state.stopped.run_until_cancelled(tokio::time::timeout(deadline, call));
        match call.await.ok_or_else(|| unreachable(&Error::Stopped))? {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => {
                self.metrics.failures.inc();
                Err(self.call_error(&status))
            }
            Err(_) => {
                self.metrics.failures.inc();
                Err(self.timeout(action, deadline))
            }
        }
    }

    async fn send_heartbeat(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        deadline: Duration,
    ) -> Result<Appended, RpcError> {
        let spared = self.state.statement.made_by(self.mine.node);
        let lacks_quorum = self.state.statement.lacks_quorum(self.mine.node);
        let message =
            peer::AppendRequest { spared, lacks_quorum, ..wire::append_to_wire(self.envelope(), &request) };
        self.metrics.traffic.sent.inc_by(message.encoded_len() as u64);
        let call = std::mem::take(&mut self.heartbeats).ask(|| Some(self.channel.clone()), message);
        let sent = Instant::now();
        let (response, heartbeats) = self.within(RPCTypes::AppendEntries, deadline, call).await?;
        self.heartbeats = heartbeats;
        self.metrics.round_trip_seconds.observe(sent.elapsed().as_secs_f64());
        self.state.round_trips.note(self.target, sent.elapsed());
        self.state.delays.note(self.target, sent.elapsed());
        self.metrics.traffic.received.inc_by(response.encoded_len() as u64);
        self.check_boot(response.boot, response.boot_random)?;
        self.state.complaints.note(self.target, response.cut_off);
        self.state.unanswered.note(self.target, response.is_unanswered);
        wire::appended_from_wire(response, request.prev_log_id).map_err(|error| unreachable(&error))
    }

    /// Fails if the peer would have to apply old writes to a state that ends with the entry `base`.
    async fn check_base(&self, base: Option<LogId>) -> Result<(), tonic::Status> {
        let old = self.state.old_writes.last(&self.log, &self.machine, &**self.snapshots.tasks()).await;
        if is_behind(base, old) {
            return Err(tonic::Status::unavailable("no snapshot has replaced the old writes in the log yet"));
        }
        Ok(())
    }

    /// Sends one snapshot, over as many connections as it takes. Returns the peer's vote and boot.
    ///
    /// After an error openraft would choose the newest snapshot, and the peer would begin at zero. Sending it the older
    /// one instead is no option: openraft takes a success as proof that the peer has the snapshot that it chose.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &snapshot::Snapshot,
    ) -> Result<(Vote, (u64, u64)), tonic::Status> {
        let transfer = snapshot::Transfer::to_follower(&self.snapshots, self.target, snapshot)?;
        loop {
            if self.machine.quarantines(self.mine.node) {
                return Err(tonic::Status::unavailable(
                    "this member's store differs from that of the majority",
                ));
            }
            self.check_base(snapshot.meta.last_log_id).await?;
            let (client, cluster) = (client(self.channel.clone()), self.machine.level());
            let may_read = |reads| self.state.levels.check(self.target, reads, cluster);
            let attempt = self.snapshots.metrics().sending_snapshot(self.target.0);
            let sent = snapshot::send(&self.snapshots, client, self.envelope(), vote, &transfer, may_read);
            let status = match sent.await {
                Ok(answer) => {
                    attempt.complete();
                    // The hold ends here, and openraft reports the peer's position a little later.
                    self.state.positions.note(self.target, snapshot.meta.last_log_id.next_index());
                    return Ok(answer);
                }
                Err(status) => status,
            };
            drop(attempt);
            tracing::debug!(target = %self.target, %status, "a snapshot was not sent");
            self.note_refusal(&status);
            if !transfer.survives(&status) || self.state.stopped.is_cancelled() {
                return Err(status);
            }
            tokio::time::sleep(limits::TRANSFER_RETRY).await;
        }
    }
}

/// The log no longer holds an entry that a peer needs.
#[derive(Debug, thiserror::Error)]
#[error("the log was cut behind entry {}, which the peer needs", .0.as_ref().map_or(0, |id| id.index))]
struct CutEntries(Option<LogId>);

/// Returns whether the log is cut behind the entry that follows `known`.
fn is_behind(known: Option<LogId>, cut: Option<u64>) -> bool {
    cut > known.map(|id| id.index)
}

/// One stream of appends.
struct Appends<'a, S> {
    peer: &'a Peer,
    pipeline: Pipeline<S>,
    /// The pipeline bounds what waits here. `None` after the last request.
    outgoing: Option<mpsc::UnboundedSender<peer::AppendRequest>>,
    /// Up to which entry openraft knows that the peer has the log. It does not cut the log beyond that while this stream
    /// lasts (`try_purge_log`).
    reported: Option<LogId>,
    cut: watch::Receiver<Option<u64>>,
    /// The level that the peer has named, until the first answer shows which of its processes did so.
    reads: Option<Level>,
    /// One timer for all requests: to postpone a timer needs no lock, but to start one does.
    hang: Pin<Box<tokio::time::Sleep>>,
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Appends<'_, S> {
    fn send(&self, Outgoing { request, is_notice }: &Outgoing) {
        let message = peer::AppendRequest {
            is_notice: *is_notice,
            ..wire::append_to_wire(self.peer.envelope(), request)
        };
        self.peer.metrics.traffic.sent.inc_by(message.encoded_len() as u64);
        if let Some(outgoing) = &self.outgoing {
            // If the call has ended, its answers say why.
            let _ = outgoing.send(message);
        }
    }

    /// Sends requests until there is an answer for openraft. `None` if the stream has ended without an error.
    async fn next_answer(
        &mut self,
        responses: &mut tonic::Streaming<peer::AppendResponse>,
    ) -> Option<Result<Appended, RpcError>> {
        // openraft waits for the end of a stream that it no longer needs, so that end must not depend on the peer.
        while !self.pipeline.is_done() {
            let (deadline, reported) = (self.pipeline.deadline(), self.reported);
            if let Some(deadline) = deadline {
                self.hang.as_mut().reset(deadline);
            }
            tokio::select! {
                biased;
                true = self.cut.wait_for(|cut| is_behind(reported, *cut)).map(|cut| cut.is_ok()) => {
                    return Some(Err(unreachable(&CutEntries(reported))));
                }
                response = responses.next() => {
                    let answer = self.take(response?);
                    if let Ok(Ok(matching)) = answer {
                        self.reported = matching;
                    }
                    return Some(answer);
                }
                request = self.pipeline.next_request(), if self.outgoing.is_some() => match request {
                    Some(request) => self.send(&request),
                    None => self.outgoing = None,
                },
                // A peer that hangs sends nothing. Without an unanswered request there is no deadline.
                () = &mut self.hang, if deadline.is_some() => {
                    return Some(Err(self.peer.timeout(RPCTypes::AppendEntries, limits::TRANSFER_PATIENCE)));
                }
            }
        }
        None
    }

    fn take(&mut self, response: Result<peer::AppendResponse, tonic::Status>) -> Result<Appended, RpcError> {
        let response = response.map_err(|status| self.peer.call_error(&status))?;
        let unasked = || unreachable(&tonic::Status::internal("an answer to no request"));
        let request = self.pipeline.answered().ok_or_else(unasked)?;
        self.peer.metrics.traffic.received.inc_by(response.encoded_len() as u64);
        self.peer.check_boot(response.boot, response.boot_random)?;
        if let Some(reads) = self.reads.take() {
            self.peer.state.levels.confirm(self.peer.target, reads, response.boot);
        }
        wire::appended_from_wire(response, request.prev).map_err(|error| unreachable(&error))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<Appended, RpcError> {
        if self.state.is_quiet.load(Ordering::Relaxed) {
            return Err(unreachable(&Error::NoLeader));
        }
        let answer = self.send_heartbeat(request, option.soft_ttl()).await;
        match &answer {
            Ok(_) => self.silence.ended(),
            Err(error) => {
                self.silence.continued(error);
                self.state.round_trips.forget(self.target);
            }
        }
        answer
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<Appended, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if self.lane == Lane::Heartbeat {
            return openraft::network::stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            let Some(first) = input.next().await else {
                return Ok(Box::pin(futures::stream::empty()) as BoxStream<'s, _>);
            };
            // Saves a call for each commit that openraft announces while the peer receives a snapshot.
            if is_behind(first.prev_log_id, *self.state.cut.borrow()) {
                return Err(unreachable(&CutEntries(first.prev_log_id)));
            }
            // Only an empty peer waits. A new leader also names old entries while it seeks the end of a voter's log, and
            // may need that voter for its quorum.
            if first.prev_log_id.is_none() && self.log.purged().is_none() {
                self.check_base(None).await.map_err(|status| unreachable(&status))?;
            }
            let mut pipeline = Pipeline::new(input, &self.state);
            let first = pipeline.send(first);
            let (sender, mut outgoing) = mpsc::unbounded_channel();
            let deadline = option.soft_ttl();
            let (reported, cut) = (first.request.prev_log_id, self.state.cut.subscribe());
            let mut appends = Appends {
                peer: self,
                pipeline,
                outgoing: Some(sender),
                reported,
                cut,
                reads: None,
                // A deadline, not a pause: `next_answer` resets it, and races it against the answers.
                hang: Box::pin(tokio::time::sleep(limits::TRANSFER_PATIENCE)),
            };
            appends.send(&first);
            // Every level reads a new leader's blank entry, so that saves a round trip.
            let is_blank =
                first.request.entries.iter().all(|entry| matches!(entry.payload, EntryPayload::Blank));
            let ahead = is_blank.then(|| outgoing.try_recv().ok()).flatten();
            let outgoing = UnboundedReceiverStream::new(outgoing);
            let mut client = client(self.channel.clone());
            // Entries wait for the peer's level. So a peer that starts, and refuses every call, gets none in vain.
            let cluster = self.machine.level();
            let (admit, checked) = tokio::sync::oneshot::channel();
            let outgoing = futures::stream::iter(ahead).chain(peer_levels::hold_until(checked, outgoing));
            let response = self.within(RPCTypes::AppendEntries, deadline, client.append(outgoing)).await?;
            let reads = peer_levels::level_in(response.metadata());
            self.state.levels.check(self.target, reads, cluster).map_err(|error| unreachable(&error))?;
            appends.reads = Some(reads);
            appends.pipeline.allow_notices(self.target);
            // If the call has ended, its answers say why.
            let _ = admit.send(());
            let answers = futures::stream::unfold(Some((appends, response.into_inner())), |open| async {
                let (mut appends, mut responses) = open?;
                let answer = appends.next_answer(&mut responses).await?;
                let open = matches!(answer, Ok(Ok(_))).then_some((appends, responses));
                Some((answer, open))
            });
            Ok(Box::pin(answers.take_until(self.state.stopped.cancelled())) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let message = wire::vote_request_to_wire(self.envelope(), &request);
        let deadline = option.soft_ttl();
        let mut client = self.voter();
        let response = self
            .within(RPCTypes::Vote, deadline, client.vote(with_deadline(message, deadline)))
            .await?
            .into_inner();
        wire::vote_response_from_wire(&response).map_err(|error| unreachable(&error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let (vote, (boot, boot_random)) = tokio::select! {
            closed = cancel => return Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, &snapshot) => sent.map_err(|status| {
                StreamingError::Unreachable(Unreachable::from_string(status.message()))
            })?,
        };
        self.check_boot(boot, boot_random).map_err(StreamingError::from)?;
        Ok(SnapshotResponse::new(vote))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let message = peer::TransferLeaderRequest {
            envelope: Some(self.envelope()),
            from_leader: Some(wire::vote_to_wire(request.from_leader())),
            to: request.to_node_id().0,
            last: request.last_log_id().map(wire::log_id_to_wire),
        };
        let deadline = option.soft_ttl();
        let mut client = self.voter();
        let call = client.transfer_leader(with_deadline(message, deadline));
        // The target refuses if it has voted in the meantime, or did not get the last entry in time.
        let answer = self.within(RPCTypes::TransferLeader, deadline, call).await;
        let is_asked = *request.to_node_id() == self.target;
        if is_asked && !answer.as_ref().is_ok_and(|answer| answer.get_ref().accepted) {
            self.state.refusals.note();
        }
        answer.map(|_| Ok(()))
    }
}
