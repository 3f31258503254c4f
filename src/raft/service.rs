//! The gRPC service `Raft`, which receives the messages of peers. It refuses messages for another member
//! before openraft sees them, and all messages before consensus runs.
//!
//! The services `confirmations`, `departures`, `digests`, `disks` and `repairs` admit messages in the same way.

mod confirmations;
mod departures;
mod digests;
mod disks;
mod repairs;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{Stream, StreamExt, TryFutureExt as _, TryStreamExt as _};
use openraft::raft::AppendError;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

pub(crate) use self::departures::Departure;
use super::member::Consensus;
use super::messages::peer_levels;
use super::messages::wire;
use super::peers::evidence::OpenStream;
use super::proposals::proposer::ReplyTo;
use super::snapshot;
use super::store::LeaseQuestion;
use crate::discovery::Speaker;
use crate::env::observer::contacts;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::metrics::PeerTraffic;
use crate::mvcc::command::Rejection;
use crate::proto::peer::raft_server::{Raft, RaftServer};
use crate::proto::peer::{
    AppendRequest, AppendResponse, Envelope, ForwardRequest, ForwardResponse, ForwardedReply, HashRequest,
    HashResponse, InstallSnapshotResponse, ReachRequest, ReachResponse, ReadIndexRequest, ReadIndexResponse,
    SnapshotChunk, SnapshotOffsetRequest, SnapshotOffsetResponse, StoreHash, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse, hash_response,
};
use crate::supervisor::Task;

/// The service. It gets consensus when that starts.
#[derive(Clone, Default)]
pub struct Service {
    consensus: Arc<OnceLock<Consensus>>,
    /// Empty if the member has no clients to drain.
    departure: Arc<OnceLock<Departure>>,
}

impl Service {
    /// Returns a service without consensus, which refuses every message.
    pub fn new() -> Self {
        Self::default()
    }

    /// Hands consensus to the service. Call it once.
    pub fn set(&self, consensus: Consensus) {
        // A second call changes nothing. Consensus starts once in a process.
        let _ = self.consensus.set(consensus);
    }

    /// Returns a tonic server with the limits for messages between members.
    pub(crate) fn raft_server(self) -> RaftServer<Self> {
        RaftServer::new(self)
            .max_decoding_message_size(limits::LARGEST_ENTRY_BYTES)
            // Only answers to forwarded requests are larger than other messages between members.
            .max_encoding_message_size(limits::CALLER_ANSWER_BYTES)
    }

    /// Returns this service and the others that need consensus.
    pub(crate) fn into_routes(self) -> Routes {
        Routes::new(self.digests_server())
            .add_service(self.confirmations_server())
            .add_service(self.departures_server())
            .add_service(self.disks_server())
            .add_service(self.repairs_server())
            .add_service(self.raft_server())
    }

    fn consensus(&self) -> Result<&Consensus, Status> {
        self.consensus.get().ok_or_else(wire::not_started)
    }

    /// Refuses a message for another member, or from a sender that does not match the certificate of the
    /// connection.
    fn admit(&self, speaker: &Speaker, envelope: Option<&Envelope>) -> Result<&Consensus, Status> {
        let consensus = self.consensus()?;
        let from = NodeId(envelope.map_or(0, |envelope| envelope.from));
        if !speaker.speaks_for(from.ordinal()) {
            return Err(Status::permission_denied(format!("the certificate is not that of member {from}")));
        }
        consensus.peers.admit(envelope).map_err(|why| wire::refusal(&why, consensus.core.id()))?;
        contacts::note(from.0);
        Ok(consensus)
    }

    /// Counts the stream of `message` as a sign of its leader's life, for as long as `stream` is kept.
    fn track(&self, stream: &mut Option<OpenStream>, speaker: &Speaker, message: &AppendRequest) {
        if stream.is_none()
            && let Ok(consensus) = self.admit(speaker, message.envelope.as_ref())
        {
            *stream = consensus.peers.state().evidence.open(message);
        }
    }
}

/// Splits a request into its message and the identity in the client's certificate.
fn split_request<T>(request: Request<T>) -> (Speaker, T) {
    (Speaker::of(request.extensions()), request.into_inner())
}

/// Returns the first message of a stream, which has the envelope for all of them.
async fn first_of<T>(messages: &mut Streaming<T>, limit: Duration) -> Result<T, Status> {
    tokio::time::timeout(limit, messages.message())
        .await
        .map_err(|_| Status::deadline_exceeded("the first message did not come"))??
        .ok_or_else(|| Status::invalid_argument("the stream is empty"))
}

fn malformed(error: &super::codec::CodecError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Raft for Service {
    type AppendStream = ResponseStream<AppendResponse>;
    type ForwardStream = ResponseStream<ForwardResponse>;

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let consensus = self.consensus()?.clone();
        let service = self.clone();
        // openraft accepts a stream of requests without errors. This holds the error that ended the stream.
        let ended: Arc<Mutex<Option<Status>>> = Arc::default();
        let reason = ended.clone();
        let (speaker, messages) = split_request(request);
        // Known from the first message on.
        let traffic: Arc<OnceLock<PeerTraffic>> = Arc::default();
        let (answered, metrics) = (traffic.clone(), consensus.core.metrics().clone());
        // Whether each request that openraft has taken, and not answered yet, is a notice.
        let notices: Arc<Mutex<VecDeque<bool>>> = Arc::default();
        let taken = notices.clone();
        let requests = messages.scan(None, move |stream, message| {
            let checked = message.and_then(|message| {
                service.admit(&speaker, message.envelope.as_ref())?;
                service.track(stream, &speaker, &message);
                let from = message.envelope.map_or(0, |envelope| envelope.from);
                let traffic = traffic.get_or_init(|| metrics.peer_traffic(from));
                traffic.received.inc_by(message.encoded_len() as u64);
                taken.lock().push_back(message.is_notice);
                wire::append_from_wire(message).map_err(|error| malformed(&error))
            });
            futures::future::ready(match checked {
                Ok(request) => Some(request),
                Err(status) => {
                    if let Some(traffic) = traffic.get() {
                        traffic.failures.inc();
                    }
                    *reason.lock() = Some(status);
                    None
                }
            })
        });
        let (boot, boot_random) = consensus.core.boot();
        let reads = consensus.core.newest_level();
        let follower = consensus.clone();
        let answers = consensus.core.raft().stream_append(requests).map(move |answer| {
            let answer = answer.map_err(stopped)?;
            if !matches!(answer, Err(AppendError::HigherVote(_))) {
                follower.peers.note_leader();
            }
            // If a notice fails, the stream ends, and the first request of the next one learns why.
            if notices.lock().pop_front() == Some(true) {
                return Ok(None);
            }
            let response = AppendResponse { boot, boot_random, ..wire::appended_to_wire(&answer) };
            if let Some(traffic) = answered.get() {
                traffic.sent.inc_by(response.encoded_len() as u64);
            }
            Ok(Some(response))
        });
        let answers = answers.try_filter_map(futures::future::ok::<_, Status>);
        let last = futures::stream::once(async move { ended.lock().take() })
            .filter_map(|status| futures::future::ready(status.map(Err)));
        let mut response = Response::new(Box::pin(answers.chain(last)) as Self::AppendStream);
        peer_levels::set_level(response.metadata_mut(), reads);
        Ok(response)
    }

    async fn heartbeat(&self, request: Request<AppendRequest>) -> Result<Response<AppendResponse>, Status> {
        let (speaker, message) = split_request(request);
        self.track(&mut None, &speaker, &message);
        self.clone().answer_heartbeat(speaker, message).await.map(Response::new)
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let mut request = wire::vote_request_from_wire(&message).map_err(|error| malformed(&error))?;
        consensus.leadership.admit_vote(&mut request, message.leader_transfer);
        let response = consensus.core.raft().vote(request).await.map_err(stopped)?;
        Ok(Response::new(wire::vote_response_to_wire(&response)))
    }

    async fn pre_vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let request = wire::vote_request_from_wire(&message).map_err(|error| malformed(&error))?;
        let response = if message.has_evidence {
            consensus.leadership.answer_early_pre_vote(&request).await
        } else {
            consensus.leadership.answer_pre_vote(&request)
        };
        Ok(Response::new(wire::vote_response_to_wire(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        // Below the floor, only a pre-vote shows whether a majority would take this member's entries.
        if message.to == consensus.core.id().0
            && (consensus.leadership.shuns_lead() || !consensus.core.is_at_floor())
        {
            return Ok(Response::new(TransferLeaderResponse { accepted: false }));
        }
        let from = message.from_leader.as_ref().ok_or_else(|| Status::invalid_argument("no vote"))?;
        let request = openraft::raft::TransferLeaderRequest::new(
            wire::vote_from_wire(from),
            NodeId(message.to),
            message.last.as_ref().map(wire::log_id_from_wire),
        );
        let accepted = consensus.core.raft().handle_transfer_leader(request).await.map_err(stopped)?.is_ok();
        Ok(Response::new(TransferLeaderResponse { accepted }))
    }

    async fn snapshot_offset(
        &self,
        request: Request<SnapshotOffsetRequest>,
    ) -> Result<Response<SnapshotOffsetResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let offset = consensus.core.snapshots().offset(&message.snapshot_id).await.map_err(stopped)?;
        Ok(Response::new(SnapshotOffsetResponse { offset, level: consensus.core.newest_level().0 }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<InstallSnapshotResponse>, Status> {
        let (speaker, mut chunks) = split_request(request);
        let first = first_of(&mut chunks, limits::REQUEST_TIMEOUT).await?;
        let head = first.head.ok_or_else(|| Status::invalid_argument("the snapshot has no head"))?;
        let consensus = self.admit(&speaker, head.envelope.as_ref())?;
        let from = head.envelope.map_or(0, |envelope| envelope.from);
        let transfer = consensus.core.metrics().receiving_snapshot(from);
        let complete = snapshot::receive(consensus.core.snapshots(), head, &mut chunks).await?;
        // The installation outlasts the call, which openraft ends at any moment, also for a new address of this member.
        let (member, (answer, answered)) = (consensus.clone(), oneshot::channel());
        consensus.core.spawn(Task::Job, async move {
            let install =
                |vote, snapshot| member.core.raft().install_full_snapshot(vote, snapshot).map_err(stopped);
            drop(
                answer.send(complete.install(member.core.machine(), member.core.committed(), install).await),
            );
        });
        let response = answered.await.map_err(|_| stopped("this member stops"))??;
        transfer.complete();
        let (boot, boot_random) = consensus.core.boot();
        let vote = Some(wire::vote_to_wire(&response.vote));
        Ok(Response::new(InstallSnapshotResponse { vote, boot, boot_random }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let (speaker, mut messages) = split_request(request);
        let first = first_of(&mut messages, limits::PEER_ANSWER_TIMEOUT).await?;
        let consensus = self.admit(&speaker, first.envelope.as_ref())?.clone();
        let from = first.envelope.map_or(0, |envelope| envelope.from);
        let traffic = consensus.core.metrics().peer_traffic(from);
        let entered = consensus
            .writes
            .followers()
            .register()
            .ok_or_else(|| stopped("this member takes no more requests"))?;
        let (replies, answered) = mpsc::unbounded_channel();
        let (mut unread, gate) = Unread::new();
        // Ends with the follower's stream. Later answers go into a channel without a reader.
        let leader = consensus.clone();
        let PeerTraffic { sent, received, .. } = traffic;
        consensus.core.spawn(Task::Job, async move {
            let mut next = Some(first);
            while let Some(message) = next {
                received.inc_by(message.encoded_len() as u64);
                for forwarded in message.requests {
                    if !unread.room().await {
                        return;
                    }
                    let reply = ReplyTo::follower(forwarded.number, replies.clone());
                    if let Some(lease) = forwarded.lease {
                        let question = LeaseQuestion { id: lease.id, renew: lease.renew };
                        leader.leases.enqueue_question(question, reply);
                        continue;
                    }
                    leader.writes.enqueue(forwarded.request, reply).await;
                }
                next = messages.message().await.ok().flatten();
            }
        });
        let teller = consensus.clone();
        let replies = tokio_stream::wrappers::UnboundedReceiverStream::new(answered)
            .map(move |(number, mut proposed)| {
                if let Ok(applied) = &mut proposed {
                    consensus.peers.note_awaited(applied.index);
                    if consensus.core.is_quarantined() {
                        applied.reply = Err(Rejection::Unanswered);
                    }
                }
                ForwardedReply { number, reply: Some(wire::proposed_to_wire(proposed)) }
            })
            .ready_chunks(limits::BATCH_REQUESTS)
            .map(move |replies| {
                gate.taken(replies.len());
                replies
            })
            .flat_map(|replies| futures::stream::iter(bounded(replies)))
            .inspect(move |replies| {
                sent.inc_by(replies.iter().map(|reply| reply.encoded_len() as u64).sum());
            });
        let answers = entered.answers(replies).map_ok(move |answer| ForwardResponse {
            committed: teller.reads.commit_for(NodeId(from)).as_ref().map(wire::log_id_to_wire),
            ..answer
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn reach(&self, request: Request<ReachRequest>) -> Result<Response<ReachResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        Ok(Response::new(ReachResponse {
            unix_millis: consensus.core.clock().unix_millis(),
            boot: consensus.core.boot().0,
            statement: consensus.peers.state().statement.to_wire(),
        }))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let (speaker, message) = split_request(request);
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let outcome = match consensus.reads.hash_for_members(message.revision).await {
            Ok(hash) => hash_response::Outcome::Hash(StoreHash {
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                hash_revision: hash.hash_revision,
            }),
            Err(Error::Refused(refusal)) => hash_response::Outcome::Refused(refusal as u32),
            Err(error) => return Err(stopped(error)),
        };
        Ok(Response::new(HashResponse { outcome: Some(outcome) }))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let (speaker, message) = split_request(request);
        self.clone().answer_read_index(speaker, message).await.map(Response::new)
    }
}

/// Bound on the answers that a follower has not read. At the bound, this member takes no more requests of the
/// follower.
struct Unread {
    asked: usize,
    taken: watch::Receiver<usize>,
}

impl Unread {
    fn new() -> (Self, AnswersSent) {
        let (sender, taken) = watch::channel(0);
        (Self { asked: 0, taken }, AnswersSent(sender))
    }

    /// Waits until one more request may be taken. Returns false if the stream of answers is closed.
    async fn room(&mut self) -> bool {
        self.asked += 1;
        let asked = self.asked;
        self.taken.wait_for(|taken| asked - taken <= limits::PROPOSER_QUEUE_REQUESTS).await.is_ok()
    }
}

/// Counts the answers that were sent.
struct AnswersSent(watch::Sender<usize>);

impl AnswersSent {
    fn taken(&self, count: usize) {
        self.0.send_modify(|taken| *taken += count);
    }
}

/// Splits replies into messages. Each has about [`limits::BATCH_BYTES`] at most, or one larger reply.
fn bounded(replies: Vec<ForwardedReply>) -> Vec<Vec<ForwardedReply>> {
    let mut messages = Vec::new();
    let mut message = Vec::new();
    let mut bytes = 0;
    for reply in replies {
        bytes += reply.encoded_len();
        message.push(reply);
        if bytes >= limits::BATCH_BYTES {
            bytes = 0;
            messages.push(std::mem::take(&mut message));
        }
    }
    if !message.is_empty() {
        messages.push(message);
    }
    messages
}
