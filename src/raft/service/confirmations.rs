//! Heartbeats, read indexes and terms: their answers, and the gRPC service `Confirmations`, which takes them on streams.

use std::time::Duration;

use futures::future::OptionFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use openraft::raft::{AppendEntriesRequest, AppendError};
use prost::Message as _;
use tonic::{Request, Response, Status, Streaming};

use super::{ResponseStream, Service, first_of, malformed, split_request, stopped};
use crate::discovery::Speaker;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::proto::confirmations::confirmations_server::{Confirmations, ConfirmationsServer};
use crate::proto::confirmations::{TermRequest, TermResponse};
use crate::proto::peer::{AppendRequest, AppendResponse, LogId, ReadIndexRequest, ReadIndexResponse};
use crate::raft::adapters::log_store::durable;
use crate::raft::member::Consensus;
use crate::raft::messages::wire::{self, Appended};
use crate::raft::types::{self, TypeConfig};

/// Time for which the answer to a heartbeat waits for the follower's disk. A good disk needs far less.
const HEARTBEAT_FLUSH_WAIT: Duration = Duration::from_millis(50);

/// Hands a heartbeat to openraft, which takes no message while it saves a vote or cuts the log. A read needs up to eight
/// heartbeats in a row, so a slow disk is not awaited. One that hangs is, so that the leader learns of it.
///
/// The answer only says that this member has granted no later vote. openraft hands a vote to the log before it grants it.
async fn take_heartbeat(
    consensus: &Consensus,
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<Appended, Status> {
    let (log, vote, prev, is_empty) = (
        consensus.core.log(),
        types::stored_vote(&request.vote),
        request.prev_log_id,
        request.entries.is_empty(),
    );
    let mut answer = std::pin::pin!(consensus.core.raft().append_entries(request));
    let answer = match tokio::time::timeout(HEARTBEAT_FLUSH_WAIT, &mut answer).await {
        Ok(answer) => answer,
        Err(_) if is_empty && log.vote() == Some(vote) && !log.disk_times().pending.is_zero() => Ok(Ok(prev)),
        Err(_) => answer.await,
    };
    if log.disk_times().pending >= limits::SLACK_MAX / 2 {
        durable(|done| log.barrier(done)).await.map_err(stopped)?;
    }
    answer.map_err(stopped)
}

impl Service {
    pub(super) fn confirmations_server(&self) -> ConfirmationsServer<Self> {
        ConfirmationsServer::new(self.clone()).max_decoding_message_size(limits::HELLO_BYTES)
    }

    pub(super) async fn answer_heartbeat(
        self,
        speaker: Speaker,
        message: AppendRequest,
    ) -> Result<AppendResponse, Status> {
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        let from = message.envelope.map_or(0, |envelope| envelope.from);
        let traffic = consensus.core.metrics().peer_traffic(from);
        traffic.received.inc_by(message.encoded_len() as u64);
        let leader = NodeId(from);
        let (cut_off, is_unanswered) =
            (consensus.leadership.is_cut_off_from(leader), consensus.leadership.is_unanswered_by(leader));
        let spared = message.spared.iter().copied().map(NodeId).collect();
        let lacks_quorum = message.lacks_quorum;
        let _answering = consensus.leadership.begin_heartbeat();
        let request = wire::append_from_wire(message).map_err(|error| malformed(&error))?;
        let response = take_heartbeat(consensus, request).await?;
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            consensus.peers.note_leader();
            consensus.peers.state().statement.note(leader, spared, lacks_quorum);
        }
        let answer = wire::appended_to_wire(&response);
        let (boot, boot_random) = consensus.core.boot();
        let answer = AppendResponse { boot, boot_random, cut_off, is_unanswered, ..answer };
        traffic.sent.inc_by(answer.encoded_len() as u64);
        Ok(answer)
    }

    pub(super) async fn answer_read_index(
        self,
        speaker: Speaker,
        message: ReadIndexRequest,
    ) -> Result<ReadIndexResponse, Status> {
        let consensus = self.admit(&speaker, message.envelope.as_ref())?;
        if !consensus.core.raft().is_leader() {
            return Err(Status::unavailable("this member does not lead"));
        }
        let follower = NodeId(message.envelope.map_or(0, |envelope| envelope.from));
        let witnessed =
            OptionFuture::from(message.term.map(|term| consensus.reads.witnessed_index(follower, term)));
        let index = match witnessed.await.flatten() {
            Some(id) => id.index,
            None => consensus.reads.read_index().await.map_err(stopped)?,
        };
        let committed = consensus.reads.commit_for(follower).as_ref().map(wire::log_id_to_wire);
        consensus.peers.note_awaited(index);
        let (boot, boot_random) = consensus.core.boot();
        Ok(ReadIndexResponse { id: Some(LogId { term: 0, index }), committed, boot, boot_random })
    }

    fn answer_term(&self, speaker: &Speaker, message: TermRequest) -> Result<TermResponse, Status> {
        let consensus = self.admit(speaker, message.envelope.as_ref())?;
        let (term, (boot, boot_random)) = (consensus.core.witnessed_term(), consensus.core.boot());
        // After a stop, the next process may vote with the same disk.
        if consensus.core.stopping().is_cancelled() {
            return Err(stopped(Error::Stopped));
        }
        Ok(TermResponse { term, boot, boot_random })
    }

    /// Answers the questions of a stream, one after the other.
    async fn answer_each<Q, A, F>(
        &self,
        request: Request<Streaming<Q>>,
        mut answer: impl FnMut(Self, Speaker, Q) -> F + Send + 'static,
    ) -> Result<Response<ResponseStream<A>>, Status>
    where
        Q: Send + 'static,
        F: Future<Output = Result<A, Status>> + Send + 'static,
    {
        let ((speaker, mut questions), service) = (split_request(request), self.clone());
        let first = first_of(&mut questions, limits::PEER_ANSWER_TIMEOUT).await?;
        let questions = futures::stream::iter([Ok(first)]).chain(questions);
        let answers = questions.and_then(move |question| answer(service.clone(), speaker.clone(), question));
        Ok(Response::new(Box::pin(answers)))
    }
}

#[tonic::async_trait]
impl Confirmations for Service {
    type HeartbeatsStream = ResponseStream<AppendResponse>;
    type ReadIndexesStream = ResponseStream<ReadIndexResponse>;
    type TermsStream = ResponseStream<TermResponse>;

    async fn heartbeats(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::HeartbeatsStream>, Status> {
        let mut stream = None;
        let answer = move |service: Self, speaker, message| {
            service.track(&mut stream, &speaker, &message);
            service.answer_heartbeat(speaker, message)
        };
        self.answer_each(request, answer).await
    }

    async fn read_indexes(
        &self,
        request: Request<Streaming<ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexesStream>, Status> {
        self.answer_each(request, Self::answer_read_index).await
    }

    async fn terms(
        &self,
        request: Request<Streaming<TermRequest>>,
    ) -> Result<Response<Self::TermsStream>, Status> {
        let answer =
            |service: Self, speaker, message| std::future::ready(service.answer_term(&speaker, message));
        self.answer_each(request, answer).await
    }
}
