//! Watches keys of a cluster.
//!
//! The watcher resumes after a failure, at another endpoint if necessary, for as long as the caller holds it.
//! It resumes at the revision after the last one that it delivered, so no event is missed and none is delivered
//! twice. It ends when the revision that it needs is compacted, or after an error that a retry would not
//! change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};
use tonic::{Code, Streaming};

use super::retry;
use crate::client::connection::failure::{self, Kind};
use crate::client::connection::wire;
use crate::client::streams::watch::{Source, Watch, WatchEvent, Watched, Watcher, begin};
use crate::client::{Connection, Remote};
use crate::error::{Error, Reason};
use crate::limits;
use crate::mvcc::command::Refusal;
use crate::proto::etcdserverpb as pb;

use pb::watch_create_request::FilterType;
use pb::watch_request::RequestUnion;

/// How long a watch may take to begin.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    /// The time of one call.
    OneCall,
    /// As long as a member waits for a quorum, and the time of one call beyond that.
    UntilQuorum,
}

/// Watches keys of a cluster.
pub(crate) fn watch(remote: Remote, watch: Watch) -> Watcher {
    start(remote, watch, Patience::UntilQuorum)
}

/// Watches keys of a cluster that must have a quorum now. Commands report its absence instead of waiting.
pub fn watch_now(remote: &Remote, watch: Watch) -> Watcher {
    start(remote.clone(), watch, Patience::OneCall)
}

fn start(remote: Remote, watch: Watch, patience: Patience) -> Watcher {
    let (waiting, mut waiting_members) = watch::channel(BTreeSet::new());
    let (ask, progress_requests) = mpsc::channel(1);
    let (attempts, mut last_error) = watch::channel(None);
    // A watch with a start revision misses nothing, whenever it begins. Outside a runtime nothing begins before
    // the caller asks, so calls must not wait for that.
    if watch.start_revision == 0 && Handle::try_current().is_ok() {
        remote.starting().add(last_error.clone());
    }
    let (limit, has_resumed) = (remote.timeout(), Arc::<AtomicBool>::default());
    let remote_watch = RemoteWatch {
        next: watch.start_revision,
        remote,
        watch,
        progress_requests,
        open: None,
        attempt: 0,
        timeouts: 0,
        attempts: Some(attempts),
        waiting,
        fragments: Vec::new(),
        has_ended: false,
        has_resumed: has_resumed.clone(),
    };
    let hopeless = async move {
        let is_hopeful = |members: &BTreeSet<usize>| patience == Patience::UntilQuorum && !members.is_empty();
        loop {
            let is_late = timeout(limit, waiting_members.wait_for(is_hopeful)).await.is_err();
            if is_late && patience == Patience::UntilQuorum {
                // The attempt under way may have reached a member that holds it.
                last_error.mark_unchanged();
                if last_error.changed().await.is_err() {
                    // The watch has its first item.
                    std::future::pending::<()>().await;
                }
            }
            let has_hope = is_hopeful(&waiting_members.borrow());
            // An error means that the watch has ended, which also ends this loop.
            if !has_hope || waiting_members.wait_for(BTreeSet::is_empty).await.is_err() {
                break;
            }
        }
        last_error.borrow().clone().unwrap_or(Error::TimedOut)
    };
    let mut watcher = Watcher::new(begin(remote_watch, hopeless), ask);
    watcher.has_resumed = has_resumed;
    watcher
}

/// State of a watch on a cluster. It can move from one endpoint to another.
struct RemoteWatch {
    remote: Remote,
    watch: Watch,
    /// First revision that was not delivered yet; 0 if unknown.
    next: i64,
    progress_requests: mpsc::Receiver<()>,
    open: Option<OpenStream>,
    /// Attempts since the last message of a member.
    attempt: u32,
    /// Those of them that have timed out.
    timeouts: u32,
    /// Receives the errors of the attempts to begin; `None` once the watch has begun.
    attempts: Option<watch::Sender<Option<Error>>>,
    /// Endpoints at which the last attempt found a member that waits for a quorum.
    waiting: watch::Sender<BTreeSet<usize>>,
    /// Events of a revision that is not complete yet.
    fragments: Vec<WatchEvent>,
    has_ended: bool,
    has_resumed: Arc<AtomicBool>,
}

/// Stream to one endpoint.
struct OpenStream {
    endpoint: usize,
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
    /// Whether the member has confirmed the watcher.
    is_created: bool,
}

impl Source for RemoteWatch {
    async fn next(&mut self) -> Option<Result<Watched, Error>> {
        if self.has_ended {
            return None;
        }
        loop {
            let result = match self.receive().await {
                Ok(response) => self.item(response),
                Err(error) => self.back_off(error).await.map(|()| None),
            };
            match result {
                Ok(None) => {}
                Ok(Some(item)) => {
                    self.has_ended = matches!(item, Watched::Compacted(_));
                    return Some(Ok(item));
                }
                Err(error) => {
                    self.has_ended = true;
                    self.attempts = None;
                    return Some(Err(error));
                }
            }
        }
    }
}

impl RemoteWatch {
    /// Returns the next message. Opens a stream if there is none.
    async fn receive(&mut self) -> Result<pb::WatchResponse, Error> {
        // The time doubles, because on a slow link every attempt to log in might be cut off.
        let limit = limits::CALLER_ATTEMPT_MIN
            .max(self.remote.timeout() / 4)
            .saturating_mul(1 << self.timeouts.min(2));
        if self.open.is_none() {
            let (endpoint, connection) =
                self.remote.choose().ok_or_else(|| Error::Invalid("no endpoints".into()))?;
            let opened = open(connection, &self.watch, self.next, limit).await;
            if let Err(error) = &opened {
                self.blame(endpoint, error);
            }
            let (requests, responses) = opened?;
            self.fragments.clear();
            self.open = Some(OpenStream { endpoint, requests, responses, is_created: false });
        }
        let Some(open) = &mut self.open else { return Err(Error::NoLeader) };
        loop {
            // A watch can be silent for any time, but only after the member has confirmed it.
            let patience = if open.is_created { Duration::MAX } else { limit };
            let message = timeout(patience, open.responses.message());
            let requested = async {
                match self.progress_requests.recv().await {
                    Some(()) => {}
                    None => std::future::pending().await,
                }
            };
            let message = tokio::select! {
                message = message => message,
                () = requested, if open.is_created => {
                    let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                    // Full: a request is already pending.
                    let _ = open.requests.try_send(pb::WatchRequest { request_union: Some(progress) });
                    continue;
                }
            };
            return match message {
                Ok(Ok(Some(response))) if is_token_rejected(&self.remote, &response) => {
                    Err(unavailable("the cluster rejected the token"))
                }
                Ok(Ok(Some(response))) => Ok(response),
                Ok(Ok(None)) => Err(unavailable("the member ended the stream")),
                Ok(Err(status)) => Err(failure::from_status(&status, Kind::Read, "a watched member")),
                Err(_) => Err(Error::TimedOut),
            };
        }
    }

    /// Converts a message to an item for the caller, if it results in one.
    fn item(&mut self, response: pb::WatchResponse) -> Result<Option<Watched>, Error> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        (self.attempt, self.timeouts) = (0, 0);
        if response.compact_revision > 0 {
            return Ok(Some(Watched::Compacted(response.compact_revision)));
        }
        if response.canceled {
            let code = match Reason::of_text(&response.cancel_reason) {
                Reason::Refused(Refusal::Compacted) => Code::OutOfRange,
                Reason::Refused(Refusal::PermissionDenied) => Code::PermissionDenied,
                _ => Code::InvalidArgument,
            };
            let text = response.cancel_reason;
            return Err(Error::Remote { code: code as i32, text, outcome_unknown: false });
        }
        if response.created {
            if let Some(open) = &mut self.open {
                open.is_created = true;
                self.remote.blame(open.endpoint, None);
            }
            if self.next == 0 {
                self.next = revision + 1;
            }
            self.has_resumed.store(self.attempts.is_none(), Ordering::Relaxed);
            return Ok(self.attempts.take().map(|_| Watched::Began(revision)));
        }
        if response.events.is_empty() {
            // Everything up to this revision was delivered, so a new stream can start after it.
            self.next = self.next.max(revision + 1);
            return Ok(Some(Watched::Progress(revision)));
        }
        self.fragments.extend(response.events.into_iter().map(wire::watch_event));
        let Some(last) = self.fragments.last().filter(|_| !response.fragment) else { return Ok(None) };
        self.next = last.kv.mod_revision + 1;
        Ok(Some(Watched::Events(std::mem::take(&mut self.fragments))))
    }

    /// Records that an attempt at an endpoint has failed.
    fn blame(&self, endpoint: usize, error: &Error) {
        self.remote.blame(endpoint, Some(Instant::now() + limits::CALLER_BLAME));
        // A member that starts holds a call until it has a quorum, so the attempt may time out first.
        let waits = matches!(error, Error::TimedOut) || Reason::of(error) == Reason::NoLeader;
        self.waiting.send_if_modified(|all| if waits { all.insert(endpoint) } else { all.remove(&endpoint) });
    }

    /// Handles a failed stream: pauses before the next attempt, or returns the error if there is none.
    async fn back_off(&mut self, error: Error) -> Result<(), Error> {
        if let Some(open) = self.open.take() {
            self.blame(open.endpoint, &error);
        }
        if !is_transient(&error) {
            return Err(error);
        }
        if let Some(attempts) = &self.attempts {
            attempts.send_replace(Some(error.clone()));
        }
        self.attempt += 1;
        self.timeouts += u32::from(matches!(error, Error::TimedOut));
        let pause = self.remote.pause(self.attempt);
        tracing::debug!(%error, attempt = self.attempt, next = self.next, ?pause, "watch interrupted; resuming");
        tokio::time::sleep(pause).await;
        Ok(())
    }
}

/// Returns whether the watcher was rejected because of its token, and another attempt can request a new one. In
/// that case the token is discarded.
fn is_token_rejected(remote: &Remote, response: &pb::WatchResponse) -> bool {
    let Some(credentials) = remote.credentials() else { return false };
    response.canceled
        && Reason::of_text(&response.cancel_reason).rejects_token()
        && credentials.discard(credentials.token().as_ref())
}

fn unavailable(text: &str) -> Error {
    Error::Remote { code: Code::Unavailable as i32, text: text.into(), outcome_unknown: false }
}

/// Returns whether a new stream may succeed. Watching changes nothing, so more codes qualify than for a read.
fn is_transient(error: &Error) -> bool {
    let broken = |code| matches!(code, Code::Unknown | Code::Cancelled | Code::Internal);
    retry::is_safe(error, Kind::Read)
        || matches!(error, Error::Remote { code, .. } if broken(Code::from_i32(*code)))
}

/// Opens a stream with one watcher.
async fn open(
    connection: Connection,
    watch: &Watch,
    start_revision: i64,
    limit: Duration,
) -> Result<(mpsc::Sender<pb::WatchRequest>, Streaming<pb::WatchResponse>), Error> {
    let filters = [(watch.no_put, FilterType::Noput), (watch.no_delete, FilterType::Nodelete)];
    let create = pb::WatchCreateRequest {
        key: watch.key.clone(),
        range_end: watch.range_end.clone(),
        start_revision,
        progress_notify: watch.progress,
        filters: filters.into_iter().filter(|(on, _)| *on).map(|(_, filter)| filter.into()).collect(),
        prev_kv: watch.prev_kv,
        watch_id: 0,
        fragment: true,
    };
    let (requests, sent) = mpsc::channel(2);
    // Cannot fail: the queue is new.
    let _ = requests.try_send(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    if let Some(credentials) = connection.credentials() {
        connection.authenticate_if_needed(credentials, limit).await?;
    }
    let responses = connection.watch(sent, limit).await?;
    Ok((requests, responses))
}
