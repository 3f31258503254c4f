//! Questions to one peer over a stream that stays open, one at a time. Each round of linearizable reads asks some, and a
//! call of its own would cost each question several frames and two tasks.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use crate::identity::NodeId;
use crate::proto::confirmations::confirmations_client::ConfirmationsClient;
use crate::proto::confirmations::{TermRequest, TermResponse};
use crate::proto::peer::{AppendRequest, AppendResponse, ReadIndexRequest, ReadIndexResponse};

/// Maximum number of idle streams of one kind of question. Up to 17 rounds overlap, and each asks two of five voters.
const IDLE_DIALOGUES: usize = 64;

type Answered<T> = Result<Response<T>, Status>;

/// A request that may safely arrive twice.
pub(in crate::raft) trait Question: Clone {
    type Answer;

    /// Opens a stream of such questions.
    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>>;
}

impl Question for AppendRequest {
    type Answer = AppendResponse;

    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>> {
        ConfirmationsClient::new(channel).heartbeats(questions).await
    }
}

impl Question for ReadIndexRequest {
    type Answer = ReadIndexResponse;

    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>> {
        ConfirmationsClient::new(channel).read_indexes(questions).await
    }
}

impl Question for TermRequest {
    type Answer = TermResponse;

    async fn open(channel: Channel, questions: ReceiverStream<Self>) -> Answered<Streaming<Self::Answer>> {
        ConfirmationsClient::new(channel).terms(questions).await
    }
}

/// The stream on which the last question was answered.
#[derive(Default)]
pub(in crate::raft) enum Dialogue<Q: Question> {
    #[default]
    Closed,
    Open(mpsc::Sender<Q>, Box<Streaming<Q::Answer>>),
}

impl<Q: Question> Dialogue<Q> {
    /// Returns the answer, and the dialogue for the next question. The caller sets the deadline.
    ///
    /// A question that fails or is given up takes the stream with it. So a late answer never counts for a later
    /// question, which would make a read stale.
    pub(in crate::raft) async fn ask(
        self,
        channel: impl FnOnce() -> Option<Channel>,
        question: Q,
    ) -> Result<(Q::Answer, Self), Status> {
        // The stream may have broken long ago, so a new one gets the question too.
        if let Self::Open(questions, mut answers) = self
            && questions.try_send(question.clone()).is_ok()
            && let Ok(Some(answer)) = answers.message().await
        {
            return Ok((answer, Self::Open(questions, answers)));
        }
        let channel = channel().ok_or_else(|| Status::unavailable("the peer is no member"))?;
        let (questions, queue) = mpsc::channel(1);
        // The channel is new, so it has room.
        let _ = questions.try_send(question);
        let mut answers = Box::new(Q::open(channel, ReceiverStream::new(queue)).await?.into_inner());
        let answer =
            answers.message().await?.ok_or_else(|| Status::unavailable("the peer did not answer"))?;
        Ok((answer, Self::Open(questions, answers)))
    }
}

/// The dialogues without an open question, the most recent one last. Questions that overlap each take one.
pub(in crate::raft) struct Dialogues<Q: Question>(Mutex<VecDeque<(NodeId, Dialogue<Q>)>>);

impl<Q: Question> Dialogues<Q> {
    pub(in crate::raft) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Like [`Dialogue::ask`], in an idle dialogue with `peer`, or in a new one.
    pub(in crate::raft) async fn ask(
        &self,
        peer: NodeId,
        channel: impl FnOnce() -> Option<Channel>,
        question: Q,
    ) -> Result<Q::Answer, Status> {
        let (answer, dialogue) = self.take(peer).ask(channel, question).await?;
        let mut idle = self.0.lock();
        if idle.len() >= IDLE_DIALOGUES {
            idle.pop_front();
        }
        idle.push_back((peer, dialogue));
        Ok(answer)
    }

    fn take(&self, peer: NodeId) -> Dialogue<Q> {
        let mut idle = self.0.lock();
        let place = idle.iter().rposition(|(with, _)| *with == peer);
        place.and_then(|place| idle.remove(place)).map_or_default(|(_, dialogue)| dialogue)
    }

    /// Ends the streams.
    pub(in crate::raft) fn close(&self) {
        self.0.lock().clear();
    }
}
