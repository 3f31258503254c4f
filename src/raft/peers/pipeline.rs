//! The appends that are on their way to one peer, and which request is sent when.
//!
//! While requests are unanswered, another one is taken only if the log has new entries: each answer advances the
//! commit, so a request that only carries it would soon be outdated. When all are answered, such a request waits up to
//! `COMMIT_DELAY` for the next entries, which carry the commit too. It does not wait if a client of a follower
//! needs the commit.
//!
//! A peer that takes *notices* does not answer such a request, and gets none for a commit that it knows from the answer to
//! a write or a read (`commits`).

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::Instant;

use super::peer_state::{AwaitedEntry, PeerState};
use crate::identity::NodeId;
use crate::limits;
use crate::raft::messages::wire;
use crate::raft::types::{EntryPayload, LogId, TypeConfig};

/// Time for which the leader delays a commit notification, so that it can travel with the next entries.
///
/// It is longer than a write takes on a good disk, so in a series of writes each one carries the notification
/// for the previous one. It is short because watchers and serializable reads on followers see a write that
/// much later.
const COMMIT_DELAY: Duration = Duration::from_millis(1);
/// Maximum number of append messages to one peer without an answer. A follower's openraft takes as many at a time.
const APPENDS_IN_FLIGHT: usize = 64;

type Append = AppendEntriesRequest<TypeConfig>;

/// A request without an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    /// The entry before its first one.
    pub(super) prev: Option<LogId>,
    /// Its last entry.
    end: Option<LogId>,
    /// Size of its entries.
    bytes: usize,
}

/// A request that must be sent.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) request: Append,
    /// Whether it only carries the commit, and gets no answer.
    pub(super) is_notice: bool,
}

/// A request without entries that waits for the next entries.
#[derive(Debug)]
struct Delayed {
    request: Append,
    until: Instant,
}

/// The requests to one peer. See the module.
pub(super) struct Pipeline<S> {
    /// `None` after the last request.
    input: Option<S>,
    delayed: Option<Delayed>,
    sent: VecDeque<Sent>,
    /// Since when the first of `sent` is the next to be answered.
    since: Instant,
    appended: watch::Receiver<u64>,
    awaited: watch::Receiver<u64>,
    answers: AwaitedEntry,
    /// The peer, if it takes notices.
    noticed: Option<NodeId>,
}

impl<S: Stream<Item = Append> + Unpin> Pipeline<S> {
    pub(super) fn new(input: S, state: &PeerState) -> Self {
        Self {
            input: Some(input),
            delayed: None,
            sent: VecDeque::new(),
            since: Instant::now(),
            appended: state.appended.subscribe(),
            awaited: state.awaited.subscribe(),
            answers: state.awaited.clone(),
            noticed: None,
        }
    }

    /// Notes that the peer takes notices.
    pub(super) fn allow_notices(&mut self, peer: NodeId) {
        self.noticed = Some(peer);
    }

    /// Returns the next request, which the caller must send; `None` after the last one. Can be dropped without loss.
    pub(super) async fn next_request(&mut self) -> Option<Outgoing> {
        while let Some(input) = &mut self.input {
            let is_open = self.sent.len() < APPENDS_IN_FLIGHT
                && self.sent.iter().map(|sent| sent.bytes).sum::<usize>()
                    < limits::PEER_STREAM_WINDOW as usize;
            let last = self.sent.back();
            let next = async {
                if !is_open {
                    pending::<()>().await;
                }
                if let Some(last) = last {
                    let end = last.end.map(|id| id.index);
                    // Fails only when this member stops.
                    let _ = self.appended.wait_for(|appended| Some(*appended) > end).await;
                }
                input.next().await
            };
            let next = tokio::select! {
                biased;
                () = is_due(self.delayed.as_ref(), &mut self.awaited) => None,
                next = next => Some(next),
            };
            let Some(next) = next else {
                let Some(peer) = self.noticed else { break };
                let request = self.delayed.take()?.request;
                if self.answers.is_told(peer, commit_of(&request)) {
                    continue;
                }
                return Some(Outgoing { request, is_notice: true });
            };
            match next {
                None => self.input = None,
                Some(request) if request.entries.is_empty() => {
                    let until = self.delayed.as_ref().map(|delayed| delayed.until);
                    let until = until.unwrap_or_else(|| Instant::now() + COMMIT_DELAY);
                    self.delayed = Some(Delayed { request, until });
                }
                Some(request) => return Some(self.send(request)),
            }
        }
        let delayed = self.delayed.take()?;
        Some(self.send(delayed.request))
    }

    /// Notes that `request` is sent. It replaces a delayed one.
    pub(super) fn send(&mut self, request: Append) -> Outgoing {
        let (prev, end) = (request.prev_log_id, wire::last_of(&request));
        self.delayed = None;
        let sizes = request.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(batch) => batch.encoded.len(),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        });
        let bytes = sizes.sum();
        if self.sent.is_empty() {
            self.since = Instant::now();
        }
        self.sent.push_back(Sent { prev, end, bytes });
        Outgoing { request, is_notice: false }
    }

    /// Notes an answer, and returns its request; `None` if there is none.
    pub(super) fn answered(&mut self) -> Option<Sent> {
        let sent = self.sent.pop_front()?;
        self.since = Instant::now();
        Some(sent)
    }

    /// Returns whether the last request has been answered.
    pub(super) fn is_done(&self) -> bool {
        self.input.is_none() && self.delayed.is_none() && self.sent.is_empty()
    }

    /// Returns when the peer counts as hanging. The pings of the connection find a transfer that makes no progress.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.sent.front().map(|_| self.since + limits::TRANSFER_PATIENCE)
    }
}

fn commit_of(request: &Append) -> u64 {
    request.leader_commit.as_ref().map_or(0, |id| id.index)
}

/// Waits until a delayed request must be sent.
async fn is_due(delayed: Option<&Delayed>, awaited: &mut watch::Receiver<u64>) {
    let Some(Delayed { request, until }) = delayed else { return pending().await };
    let commit = commit_of(request);
    let _ = tokio::time::timeout_at(*until, awaited.wait_for(|awaited| *awaited >= commit)).await;
}

#[cfg(test)]
#[path = "pipeline_tests.rs"]
mod tests;
