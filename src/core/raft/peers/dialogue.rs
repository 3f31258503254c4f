//! Questions to one peer over a stream that stays open, one at a time. Each round of linearizable reads asks some, and a
//! call of its own would cost each question several frames and two tasks.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};

use crate::core::proto::confirmations::confirmations_client::ConfirmationsClient;
use crate::core::proto::peer::raft_client::RaftClient;
use crate::core::proto::peer::{AppendRequest, AppendResponse, ReadIndexRequest, ReadIndexResponse};

type Answered<T> = Result<Response<T>, Status>;

/// A request that may safely arrive twice.
pub(in crate::core::raft) trait Question: Clone {
    type Answer;

    /// Opens a stream of such questions.
    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>>;

    /// Asks in a call of its own, which every version serves.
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
        channel: Channel,
        question: Q,
    ) -> Result<(Q::Answer, Self), Status> {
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
            Self::ByCalls => return Self::call(channel, question).await,
        }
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
