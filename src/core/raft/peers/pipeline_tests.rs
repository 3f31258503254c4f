#![allow(clippy::unwrap_used)]

use std::time::Duration;

use std::ops::Range;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::BoxStream;
use proptest::prelude::*;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::core::identity::NodeId;
use crate::core::raft::{codec, types};
use crate::core::storage;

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

fn seen(request: &Append) -> Seen {
    let start = request.prev_log_id.map_or(0, |id| id.index + 1);
    (start..start + request.entries.len() as u64, request.leader_commit.unwrap().index)
}

/// A pipeline, and the leader that hands out its requests.
struct Leader {
    pipeline: Pipeline<BoxStream<'static, Append>>,
    state: PeerState,
    input: Option<mpsc::UnboundedSender<Append>>,
    /// The last entry of each request that the pipeline has taken.
    taken: mpsc::UnboundedReceiver<Option<LogId>>,
}

impl Leader {
    fn new() -> Self {
        let ((input, requests), (note, taken)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let requests = UnboundedReceiverStream::new(requests)
            .inspect(move |request| note.send(wire::last_of(request)).unwrap());
        let state = PeerState::default();
        Self { pipeline: Pipeline::new(requests.boxed(), &state), state, input: Some(input), taken }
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
        assert!(leader.pipeline.may_report(Some(id(index))));
    }
    assert!(leader.pipeline.answered().is_none());
}

#[tokio::test(start_paused = true)]
async fn the_number_and_the_size_of_unanswered_requests_are_bounded() {
    let window = limits::PEER_STREAM_WINDOW as usize;
    for (bytes, most) in [(1, limits::APPENDS_IN_FLIGHT), (window / 4, 4), (2 * window, 1)] {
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
async fn a_commit_does_not_hold_back_the_answer_before_it() {
    let mut leader = Leader::new();
    leader.state.awaited.raise(4);
    leader.offer((5..6, 3));
    leader.offer((6..6, 4));
    assert_eq!((leader.now(), leader.now()), (Some((5..6, 3)), None));
    leader.pipeline.answered().unwrap();
    assert!(leader.pipeline.may_report(Some(id(5))));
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
    let delays = limits::COMMIT_DELAY..=limits::COMMIT_DELAY + Duration::from_millis(1);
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
    assert!(leader.pipeline.next_request().await.is_none());
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Entry,
    Commit,
    Await,
    Send,
    Answer,
}

/// Runs the steps against a model of openraft's stamps, which are the numbers of the requests here.
fn check_stamps(steps: Vec<Step>) {
    let (mut leader, mut end, mut reported) = (Leader::new(), 1, None);
    // Stamp and last entry of the requests that openraft has handed out, and of those that were sent.
    let (mut stamps, mut sent, mut now) = (VecDeque::new(), VecDeque::new(), 0);
    let finish = [Step::Await, Step::Send, Step::Answer].repeat(steps.len() + 1);
    for step in steps.into_iter().chain(finish) {
        match step {
            Step::Entry => {
                leader.offer((end..end + 1, 0));
                end += 1;
            }
            Step::Commit => leader.offer((end..end, end - 1)),
            Step::Await => leader.state.awaited.raise(end),
            Step::Send => {
                let request = leader.now();
                while let Ok(last) = leader.taken.try_recv() {
                    now += 1;
                    stamps.push_back((now, last));
                }
                sent.extend(request.map(|(entries, _)| (now, Some(id(entries.end - 1)))));
            }
            Step::Answer => {
                let Some((sent_at, matching)) = sent.pop_front() else { continue };
                leader.pipeline.answered().unwrap();
                if leader.pipeline.may_report(matching) {
                    reported = matching;
                    while let Some((stamp, _)) = stamps.pop_front_if(|(_, last)| *last <= matching) {
                        assert!(stamp <= sent_at, "the answer to {sent_at} confirms the leader at {stamp}");
                    }
                }
            }
        }
    }
    assert!(end == 1 || reported == Some(id(end - 1)), "an answer is lost: {reported:?}");
}

proptest! {
    #[test]
    fn no_answer_confirms_a_later_request(steps in prop::collection::vec(
        prop::sample::select(&[Step::Entry, Step::Commit, Step::Await, Step::Send, Step::Answer][..]),
        0..60,
    )) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(async { check_stamps(steps) });
    }
}
