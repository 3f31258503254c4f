//! Questions to one peer over a stream that stays open, one at a time. Each round of linearizable reads asks some, and a
//! call of its own would cost each question several frames and two tasks.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

use crate::core::identity::NodeId;
use crate::core::limits;
use crate::core::proto::confirmations::confirmations_client::ConfirmationsClient;
use crate::core::proto::confirmations::{TermRequest, TermResponse};
use crate::core::proto::peer::raft_client::RaftClient;
use crate::core::proto::peer::{AppendRequest, AppendResponse, ReadIndexRequest, ReadIndexResponse};

type Answered<T> = Result<Response<T>, Status>;

/// A request that may safely arrive twice.
pub(in crate::core::raft) trait Question: Clone {
    type Answer;

    /// Opens a stream of such questions.
    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>>;

    /// Asks a peer without such streams, in a call of its own.
    async fn call(self, channel: Channel) -> Answered<Self::Answer>;
}

impl Question for AppendRequest {
    type Answer = AppendResponse;

    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>> {
        ConfirmationsClient::new(channel).heartbeats(questions).await
    }

    async fn call(self, channel: Channel) -> Answered<Self::Answer> {
        RaftClient::new(channel).heartbeat(self).await
    }
}

impl Question for ReadIndexRequest {
    type Answer = ReadIndexResponse;

    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>> {
        ConfirmationsClient::new(channel).read_indexes(questions).await
    }

    async fn call(self, channel: Channel) -> Answered<Self::Answer> {
        RaftClient::new(channel).read_index(self).await
    }
}

impl Question for TermRequest {
    type Answer = TermResponse;

    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>> {
        ConfirmationsClient::new(channel).terms(questions).await
    }

    async fn call(self, _: Channel) -> Answered<Self::Answer> {
        Err(Status::unimplemented("the peer's version does not tell its term"))
    }
}

/// The way in which the last question was answered.
#[derive(Default)]
pub(in crate::core::raft) enum Dialogue<Q: Question> {
    #[default]
    Closed,
    Open(mpsc::Sender<Q>, Box<Streaming<Q::Answer>>),
    /// The peer's version has no such streams.
    ByCalls,
}

impl<Q: Question> Dialogue<Q> {
    /// Returns the answer, and the dialogue for the next question. The caller sets the deadline.
    ///
    /// A question that fails or is given up takes the stream with it. So a late answer never counts for a later
    /// question, which would make a read stale.
    pub(in crate::core::raft) async fn ask(
        self,
        channel: impl FnOnce() -> Option<Channel>,
        question: Q,
    ) -> Result<(Q::Answer, Self), Status> {
        let channel = || channel().ok_or_else(|| Status::unavailable("the peer is no member"));
        match self {
            Self::Closed => {}
            // The stream may have broken long ago, so a new one gets the question too.
            Self::Open(questions, mut answers) => {
                if questions.try_send(question.clone()).is_ok()
                    && let Ok(Some(answer)) = answers.message().await
                {
                    return Ok((answer, Self::Open(questions, answers)));
                }
            }
            Self::ByCalls => return Self::call(channel()?, question).await,
        }
        let channel = channel()?;
        let (questions, queue) = mpsc::channel(1);
        // The channel is new, so it has room.
        let _ = questions.try_send(question.clone());
        let mut answers = match Q::open(channel.clone(), ReceiverStream::new(queue)).await {
            Err(status) if status.code() == Code::Unimplemented => {
                return Self::call(channel, question).await;
            }
            opened => Box::new(opened?.into_inner()),
        };
        let answer =
            answers.message().await?.ok_or_else(|| Status::unavailable("the peer did not answer"))?;
        Ok((answer, Self::Open(questions, answers)))
    }

    async fn call(channel: Channel, question: Q) -> Result<(Q::Answer, Self), Status> {
        Ok((question.call(channel).await?.into_inner(), Self::ByCalls))
    }
}

/// The dialogues without an open question, the most recent one last. Questions that overlap each take one.
pub(in crate::core::raft) struct Dialogues<Q: Question>(Mutex<VecDeque<(NodeId, Dialogue<Q>)>>);

impl<Q: Question> Dialogues<Q> {
    pub(in crate::core::raft) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Like [`Dialogue::ask`], in an idle dialogue with `peer`, or in a new one.
    pub(in crate::core::raft) async fn ask(
        &self,
        peer: NodeId,
        channel: impl FnOnce() -> Option<Channel>,
        question: Q,
    ) -> Result<Q::Answer, Status> {
        let (answer, dialogue) = self.take(peer).ask(channel, question).await?;
        let mut idle = self.0.lock();
        if idle.len() >= limits::IDLE_DIALOGUES {
            idle.pop_front();
        }
        idle.push_back((peer, dialogue));
        Ok(answer)
    }

    fn take(&self, peer: NodeId) -> Dialogue<Q> {
        let mut idle = self.0.lock();
        let place = idle.iter().rposition(|(with, _)| *with == peer);
        place.and_then(|place| idle.remove(place)).map(|(_, dialogue)| dialogue).unwrap_or_default()
    }

    /// Ends the streams.
    pub(in crate::core::raft) fn close(&self) {
        self.0.lock().clear();
    }
}
