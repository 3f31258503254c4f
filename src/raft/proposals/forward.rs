//! Requests that a follower forwards to the leader over one stream. One message takes all waiting requests. Writes
//! have one such stream, and questions about leases another, so that a renewal does not wait behind large writes.
//!
//! When the leader changes, new requests go to the new leader on another stream. The old stream stays open
//! for the answers that are on their way: a leader that stops first hands over, then tells the followers that
//! it takes no more requests, and answers those that it has proposed.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::Streaming;

use super::proposer::{QueuedBytes, ReplyTo};
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::metrics::PeerTraffic;
use crate::proto::peer;
use crate::proto::peer::{ForwardRequest, ForwardResponse, ForwardedReply, ForwardedRequest};
use crate::raft::messages::wire::{self, Proposed};
use crate::raft::peers::commits::ToldCommits;
use crate::raft::peers::connections::{Lane, PeerChannels};
use crate::raft::store::LeaseQuestion;
use crate::supervisor::{Supervisor, Task};

/// Maximum number of messages that wait for the connection. Further requests wait in the queue before it.
const MESSAGES_IN_FLIGHT: usize = 16;

/// A request to the leader.
#[derive(Clone, Debug)]
pub(crate) enum LeaderRequest {
    /// A `setstone.log.v1.Request`.
    Propose(Bytes),
    /// A question that the keeper of the leases answers from its memory.
    Lease(LeaseQuestion),
}

impl LeaderRequest {
    fn bytes(&self) -> usize {
        match self {
            Self::Propose(request) => request.len(),
            Self::Lease(_) => limits::LEASE_QUESTION_BYTES,
        }
    }

    fn numbered(&self, number: u64) -> ForwardedRequest {
        match self {
            Self::Propose(request) => ForwardedRequest { number, request: request.clone(), lease: None },
            Self::Lease(LeaseQuestion { id, renew }) => {
                let lease = peer::LeaseQuestion { id: *id, renew: *renew };
                ForwardedRequest { number, request: Bytes::new(), lease: Some(lease) }
            }
        }
    }
}

/// A request and the receiver of its answer.
pub(crate) struct PendingForward {
    pub(crate) request: LeaderRequest,
    pub(crate) reply: ReplyTo,
    pub(crate) _held: QueuedBytes,
}

/// A request for a certain leader.
pub(crate) struct Forwarded {
    pub(crate) leader: NodeId,
    pub(crate) waiting: PendingForward,
}

/// The streams on which followers forward requests to this member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Followers {
    streams: TaskTracker,
    ending: CancellationToken,
}

impl Followers {
    /// Registers a new stream. `None` if this member takes no more requests.
    pub(crate) fn register(&self) -> Option<FollowerStream> {
        let stream =
            FollowerStream { _open: self.streams.token(), ending: self.ending.clone(), has_ended: false };
        (!self.ending.is_cancelled()).then_some(stream)
    }

    /// Stops taking requests. Returns when all followers have their answers and have closed their streams.
    pub(crate) async fn end(&self) {
        self.ending.cancel();
        self.streams.close();
        self.streams.wait().await;
    }
}

/// The registration of a follower's stream, until the follower closes it.
pub(crate) struct FollowerStream {
    _open: TaskTrackerToken,
    ending: CancellationToken,
    /// Whether the follower knows that this member takes no more requests.
    has_ended: bool,
}

impl FollowerStream {
    /// Returns the messages to the follower: `replies`, and at some point the message that this member takes
    /// no more requests. The stream ends with `replies`. After that message, however, the follower closes it,
    /// because it knows when it has all answers.
    pub(crate) fn answers(
        self,
        replies: impl Stream<Item = Vec<ForwardedReply>> + Send + Unpin + 'static,
    ) -> impl Stream<Item = Result<ForwardResponse, tonic::Status>> + Send {
        futures::stream::unfold((self, replies), |(mut stream, mut replies)| async move {
            let response = tokio::select! {
                some = replies.next() => match some {
                    Some(replies) => ForwardResponse { replies, ..ForwardResponse::default() },
                    None if stream.has_ended => std::future::pending().await,
                    None => return None,
                },
                () = stream.ending.cancelled(), if !stream.has_ended => {
                    stream.has_ended = true;
                    ForwardResponse { ending: true, ..ForwardResponse::default() }
                }
            };
            Some((Ok(response), (stream, replies)))
        })
    }
}

/// Hands each request to the stream of its leader. Runs until `cancel`.
pub(crate) async fn run(
    (peers, lane): (PeerChannels, Lane),
    mut queue: mpsc::Receiver<Forwarded>,
    (supervisor, tasks): (Supervisor, TaskTracker),
    cancel: CancellationToken,
) {
    let mut current: Option<(NodeId, mpsc::Sender<PendingForward>)> = None;
    loop {
        let forwarded = tokio::select! {
            forwarded = queue.recv() => forwarded,
            () = cancel.cancelled() => None,
        };
        let Some(Forwarded { leader, waiting: mut pending }) = forwarded else { break };
        if let Some((to, link)) = &current
            && *to == leader
        {
            match link.send(pending).await {
                Ok(()) => continue,
                // The stream has ended, and this request was not sent.
                Err(mpsc::error::SendError(back)) => pending = back,
            }
        }
        let (link, requests) = mpsc::channel(limits::BATCH_REQUESTS);
        // The channel is new, so it has room for one request.
        let _ = link.try_send(pending);
        let serving = serve((peers.clone(), lane), leader, requests, cancel.clone());
        supervisor.spawn(Task::Forwarder, &tasks, Box::pin(serving));
        current = Some((leader, link));
    }
    queue.close();
    while let Some(forwarded) = queue.recv().await {
        forwarded.waiting.reply.answer(Err(Error::Stopped));
    }
}

/// The stream to one leader, and the requests without an answer.
struct LeaderStream {
    leader: NodeId,
    /// `None` after the last request.
    outgoing: Option<mpsc::Sender<ForwardRequest>>,
    answers: Streaming<ForwardResponse>,
    /// By number. If one is dropped, its caller learns that the outcome is unknown.
    unanswered: BTreeMap<u64, PendingForward>,
    next_number: u64,
    traffic: PeerTraffic,
    commits: ToldCommits,
}

/// Forwards requests to one leader until the stream breaks, or until another member leads and all requests
/// are answered.
async fn serve(
    (peers, lane): (PeerChannels, Lane),
    leader: NodeId,
    mut requests: mpsc::Receiver<PendingForward>,
    cancel: CancellationToken,
) {
    let link = tokio::select! {
        link = open(&peers, lane, leader) => link,
        () = cancel.cancelled() => None,
    };
    if let Some(link) = link {
        tokio::select! {
            () = link.run(&mut requests) => {}
            () = cancel.cancelled() => {}
        }
    }
    return_unsent(&mut requests, &mut Vec::new()).await;
}

/// Answers the requests that were never sent with [`Error::NoLeader`], so that their callers ask the next
/// leader.
async fn return_unsent(requests: &mut mpsc::Receiver<PendingForward>, waiting: &mut Vec<PendingForward>) {
    requests.close();
    for pending in waiting.drain(..) {
        pending.reply.answer(Err(Error::NoLeader));
    }
    while let Some(pending) = requests.recv().await {
        pending.reply.answer(Err(Error::NoLeader));
    }
}

async fn open(peers: &PeerChannels, lane: Lane, leader: NodeId) -> Option<LeaderStream> {
    let (mut client, envelope) = peers.connect(leader, lane).ok()?;
    let (outgoing, messages) = mpsc::channel(MESSAGES_IN_FLIGHT);
    outgoing.try_send(ForwardRequest { envelope: Some(envelope), requests: Vec::new() }).ok()?;
    let call = client.forward(ReceiverStream::new(messages));
    let answers = match tokio::time::timeout(limits::PEER_ANSWER_TIMEOUT, call).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) => {
            tracing::debug!(%leader, text = status.message(), "the leader does not take requests");
            peers.note_refusal(leader, &status);
            return None;
        }
        Err(_) => return None,
    };
    Some(LeaderStream {
        leader,
        outgoing: Some(outgoing),
        answers,
        unanswered: BTreeMap::new(),
        next_number: 0,
        traffic: peers.traffic(leader),
        commits: peers.commits.clone(),
    })
}

impl LeaderStream {
    async fn run(mut self, requests: &mut mpsc::Receiver<PendingForward>) {
        let mut waiting = Vec::new();
        while self.outgoing.is_some() || !self.unanswered.is_empty() {
            let outgoing = self.outgoing.clone();
            // Reads answers even while a message waits for the connection: the leader takes no more requests
            // until its answers are read.
            tokio::select! {
                permit = next_permit(outgoing, requests, &mut waiting) => match permit {
                    Some(permit) => self.send(permit, &mut waiting),
                    None => self.outgoing = None,
                },
                answer = self.answers.next() => {
                    if !self.take_answer(answer) {
                        break;
                    }
                    if self.outgoing.is_none() {
                        return_unsent(requests, &mut waiting).await;
                    }
                }
            }
        }
        return_unsent(requests, &mut waiting).await;
    }

    /// Sends one message with as many of the waiting requests as fit.
    fn send(&mut self, permit: mpsc::OwnedPermit<ForwardRequest>, waiting: &mut Vec<PendingForward>) {
        let mut bytes = 0;
        let count = waiting
            .iter()
            .take_while(|pending| {
                let fits = bytes < limits::BATCH_BYTES;
                bytes += pending.request.bytes();
                fits
            })
            .count();
        let mut requests = Vec::with_capacity(count);
        for pending in waiting.drain(..count) {
            let number = self.next_number;
            self.next_number += 1;
            requests.push(pending.request.numbered(number));
            self.unanswered.insert(number, pending);
        }
        let message = ForwardRequest { envelope: None, requests };
        self.traffic.sent.inc_by(message.encoded_len() as u64);
        permit.send(message);
    }

    /// Processes a message of the leader. Returns false if the stream has ended.
    fn take_answer(&mut self, answer: Option<Result<ForwardResponse, tonic::Status>>) -> bool {
        let response = match answer {
            Some(Ok(response)) => response,
            Some(Err(status)) => {
                tracing::info!(leader = %self.leader, text = status.message(), "the stream to the leader broke");
                return false;
            }
            None => return false,
        };
        self.traffic.received.inc_by(response.encoded_len() as u64);
        if let Some(committed) = &response.committed {
            self.commits.note(self.leader, wire::log_id_from_wire(committed));
        }
        if response.ending {
            self.outgoing = None;
        }
        for reply in response.replies {
            let Some(pending) = self.unanswered.remove(&reply.number) else { continue };
            pending.reply.answer(proposed_of(reply.reply));
        }
        true
    }
}

/// Fills `waiting` if it is empty, and then waits until the connection takes a message. `None` if there will
/// be no more requests. Can be dropped without loss, because `waiting` holds the requests.
async fn next_permit(
    outgoing: Option<mpsc::Sender<ForwardRequest>>,
    requests: &mut mpsc::Receiver<PendingForward>,
    waiting: &mut Vec<PendingForward>,
) -> Option<mpsc::OwnedPermit<ForwardRequest>> {
    let Some(outgoing) = outgoing else { return std::future::pending().await };
    if waiting.is_empty() && requests.recv_many(waiting, limits::BATCH_REQUESTS).await == 0 {
        return None;
    }
    outgoing.reserve_owned().await.ok()
}

fn proposed_of(reply: Option<crate::proto::peer::Reply>) -> Proposed {
    let reply = reply.ok_or_else(|| Error::OutcomeUnknown("the leader's answer is empty".into()))?;
    wire::proposed_from_wire(reply)?.ok_or(Error::NoLeader)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;

    type Replies = mpsc::UnboundedSender<Vec<ForwardedReply>>;

    fn begin(followers: &Followers) -> (Replies, impl Stream<Item = ForwardResponse> + use<>) {
        let (replies, answered) = mpsc::unbounded_channel();
        let answers = followers.register().unwrap().answers(UnboundedReceiverStream::new(answered));
        (replies, answers.map(Result::unwrap).boxed())
    }

    #[tokio::test]
    async fn answers_end_with_what_is_answered() {
        let (replies, answers) = begin(&Followers::default());
        replies.send(vec![ForwardedReply { number: 7, reply: None }]).unwrap();
        drop(replies);
        let answers: Vec<ForwardResponse> = answers.collect().await;
        assert_eq!(answers.len(), 1);
        assert_eq!((answers[0].replies[0].number, answers[0].ending), (7, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_was_told_leaves_when_it_has_all_answers() {
        let followers = Followers::default();
        let (replies, mut answers) = begin(&followers);
        let leader = followers.clone();
        let mut end = tokio::spawn(async move { leader.end().await });
        let told = answers.next().await.unwrap();
        assert!(told.ending && told.replies.is_empty());
        assert!(followers.register().is_none(), "no more are taken");
        replies.send(vec![ForwardedReply { number: 7, reply: None }]).unwrap();
        drop(replies);
        assert_eq!(answers.next().await.unwrap().replies[0].number, 7);
        let long = Duration::from_hours(1);
        assert!(tokio::time::timeout(long, answers.next()).await.is_err(), "it has not left yet");
        assert!(tokio::time::timeout(long, &mut end).await.is_err());
        drop(answers);
        end.await.unwrap();
    }
}
