#![allow(clippy::unwrap_used)]

use std::time::Duration;

use std::ops::Range;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::identity::NodeId;
use crate::raft::{codec, types};
use crate::storage;

fn id(index: u64) -> LogId {
    types::log_id(storage::LogId { term: 1, index })
}

/// The entries and the commit of a request.
type Seen = (Range<u64>, u64);

fn request((entries, commit): Seen, bytes: usize) -> Append {
    let payload = || EntryPayload::Normal(codec::encode_batch(&[Bytes::from(vec![0; bytes])]));
    Append {
        vote: types::Vote::new_committed(1, NodeId::new(0, 1)),
        prev_log_id: entries.start.checked_sub(1).map(id),
        leader_commit: Some(id(commit)),
        entries: entries.map(|index| types::Entry { log_id: id(index), payload: payload() }).collect(),
    }
}

fn seen(Outgoing { request, .. }: &Outgoing) -> Seen {
    let start = request.prev_log_id.map_or(0, |id| id.index + 1);
    (start..start + request.entries.len() as u64, request.leader_commit.unwrap().index)
}

/// A pipeline, and the leader that hands out its requests.
struct Leader {
    pipeline: Pipeline<BoxStream<'static, Append>>,
    state: PeerState,
    input: Option<mpsc::UnboundedSender<Append>>,
}

impl Leader {
    fn new() -> Self {
        let (input, requests) = mpsc::unbounded_channel();
        let requests = UnboundedReceiverStream::new(requests);
        let state = PeerState::default();
        Self { pipeline: Pipeline::new(requests.boxed(), &state), state, input: Some(input) }
    }

    fn offer(&self, seen: Seen) {
        self.offer_sized(seen, 1);
    }

    fn offer_sized(&self, seen: Seen, bytes: usize) {
        self.state.appended.send_replace(seen.0.end - 1);
        self.input.as_ref().unwrap().send(request(seen, bytes)).unwrap();
    }

    /// Returns the request that is sent at once.
    fn now(&mut self) -> Option<Seen> {
        let next = tokio::task::unconstrained(self.pipeline.next_request());
        next.now_or_never().flatten().as_ref().map(seen)
    }
}

#[tokio::test(start_paused = true)]
async fn entries_do_not_wait_for_answers() {
    let mut leader = Leader::new();
    for index in 1..=5 {
        leader.offer((index..index + 1, 0));
        assert_eq!(leader.now(), Some((index..index + 1, 0)));
    }
    for index in 1..=5 {
        assert_eq!(leader.pipeline.answered().unwrap().prev, Some(id(index - 1)));
    }
    assert!(leader.pipeline.answered().is_none());
}

#[tokio::test(start_paused = true)]
async fn the_number_and_the_size_of_unanswered_requests_are_bounded() {
    let window = limits::PEER_STREAM_WINDOW as usize;
    for (bytes, most) in [(1, APPENDS_IN_FLIGHT), (window / 4, 4), (2 * window, 1)] {
        let mut leader = Leader::new();
        (1..=most as u64 + 2).for_each(|index| leader.offer_sized((index..index + 1, 0), bytes));
        assert_eq!(std::iter::from_fn(|| leader.now()).count(), most, "{bytes}");
        leader.pipeline.answered().unwrap();
        assert_eq!(std::iter::from_fn(|| leader.now()).count(), 1, "{bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_answer_has_its_own_time() {
    let (mut leader, patience) = (Leader::new(), limits::TRANSFER_PATIENCE);
    assert_eq!(leader.pipeline.deadline(), None);
    tokio::time::advance(10 * patience).await;
    for index in 1..=2 {
        leader.offer((index..index + 1, 0));
        leader.now().unwrap();
    }
    for _ in 0..2 {
        assert_eq!(leader.pipeline.deadline(), Some(Instant::now() + patience));
        tokio::time::advance(patience / 2).await;
        leader.pipeline.answered().unwrap();
    }
    assert_eq!(leader.pipeline.deadline(), None);
}

#[tokio::test(start_paused = true)]
async fn a_commit_waits_for_the_answers_before_it() {
    let mut leader = Leader::new();
    leader.state.awaited.raise(4);
    leader.offer((5..6, 3));
    leader.offer((6..6, 4));
    assert_eq!((leader.now(), leader.now()), (Some((5..6, 3)), None));
    leader.pipeline.answered().unwrap();
    assert_eq!(leader.now(), Some((6..6, 4)));
}

#[tokio::test(start_paused = true)]
async fn a_commit_goes_with_the_next_entries() {
    let mut leader = Leader::new();
    for seen in [(5..5, 4), (5..5, 5), (5..7, 5), (7..9, 6)] {
        leader.offer(seen);
    }
    assert_eq!(leader.now(), Some((5..7, 5)));
    assert_eq!(leader.now(), Some((7..9, 6)));
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_nothing_follows_goes_alone_after_a_moment() {
    let (mut leader, start) = (Leader::new(), Instant::now());
    leader.offer((5..5, 4));
    assert_eq!(leader.now(), None);
    // The delay starts with the first commit, and the message carries the last one.
    leader.offer((5..5, 5));
    assert_eq!(seen(&leader.pipeline.next_request().await.unwrap()), (5..5, 5));
    // Timers go on by whole milliseconds.
    let delays = COMMIT_DELAY..=COMMIT_DELAY + Duration::from_millis(1);
    assert!(delays.contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_a_client_waits_for_goes_at_once() {
    let mut leader = Leader::new();
    leader.state.awaited.raise(4);
    leader.state.awaited.raise(3);
    leader.offer((5..5, 4));
    assert_eq!(leader.now(), Some((5..5, 4)));
    leader.pipeline.answered().unwrap();
    leader.offer((6..6, 5));
    assert_eq!(leader.now(), None, "no client waits for it");
    leader.state.awaited.raise(5);
    assert_eq!(leader.now(), Some((6..6, 5)));
}

#[tokio::test(start_paused = true)]
async fn a_delayed_commit_is_sent_at_the_end() {
    let mut leader = Leader::new();
    leader.offer((5..5, 4));
    leader.input = None;
    assert_eq!(leader.now(), Some((5..5, 4)));
    assert!(leader.pipeline.next_request().await.is_none() && !leader.pipeline.is_done());
    leader.pipeline.answered().unwrap();
    assert!(leader.pipeline.is_done());
}

#[tokio::test(start_paused = true)]
async fn a_notice_awaits_no_answer_and_is_not_sent_for_a_commit_that_the_peer_knows() {
    let (mut leader, peer) = (Leader::new(), NodeId::new(1, 1));
    leader.pipeline.allow_notices(peer);
    leader.state.awaited.raise(5);
    leader.state.awaited.note_told(peer, 4);
    leader.state.awaited.note_told(NodeId::new(2, 1), 5);
    leader.offer((5..5, 4));
    assert_eq!(leader.now(), None);
    leader.offer((6..6, 5));
    let notice = leader.pipeline.next_request().await.unwrap();
    assert_eq!((seen(&notice), notice.is_notice), ((6..6, 5), true));
    assert!(leader.pipeline.answered().is_none());
    // openraft needs an answer to the last request of a stream.
    leader.offer((7..7, 6));
    leader.input = None;
    assert!(!leader.pipeline.next_request().await.unwrap().is_notice);
}
