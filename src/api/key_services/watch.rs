//! etcd's Watch service: one stream of requests and responses, which carries any number of watchers.
//!
//! The session decides which watcher gets which event ([`crate::watch`]). This module translates requests
//! into calls of the session, and its updates into messages. Nothing is
//! encoded before HTTP/2 has room for it, so a client that does not read holds up only its own session.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::api::calls::leader::{self, LeaderCheck};
use crate::api::calls::permission::{self, Caller};
use crate::api::calls::{refusals, role_rules};
use crate::api::context::Context;
use crate::api::wire::request;
use crate::api::wire::texts;
use crate::api::wire::watch_encoding::Sending;
use crate::audit::Operation;
use crate::dismissal::{Ending, Link};
use crate::metrics::Call;
use crate::mvcc::State;
use crate::mvcc::auth::By;
use crate::mvcc::{WatchOptions, WatchedKeys};
use crate::proto::etcdserverpb as pb;
use crate::raft::access::AccessState;
use crate::transport::messages::Messages;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, RequestBody, grpc, status};
use crate::watch::{Create, ReadFailure, Refused, Session, Update};

use pb::watch_request::RequestUnion;

/// Id in responses that belong to no watcher: etcd's `InvalidWatchID`.
const NO_WATCHER: i64 = -1;

/// Answers a call of `Watch`.
pub(in crate::api) fn watch(
    api: &Arc<Context>,
    caller: Caller,
    request: Request<RequestBody>,
) -> Response<AnswerBody> {
    // Taken first, so that the stream also ends if the member is cut off right after the check.
    let dismissed = api.dismissal.token_for(Ending::Watches);
    if api.dismissal.partition().is_some_and(|partition| partition.link == Link::BrokenFromLeader) {
        // The watch would be silent.
        return grpc::failure(&texts::NO_LEADER.into());
    }
    let requires_leader = leader::is_required(request.headers());
    // Taken before any permission is checked, so that every later change leads to another check.
    let auth_changes = api.store.access().map(AccessState::changes);
    caller.identify(api);
    let answers = caller.account.answers();
    let Some(session) = api.hub.open_for(answers.share()).map(Session::leaving_unread) else {
        // etcd's Go client resumes its watchers after a stop, but ends them after "no leader".
        let reason = if api.stopping.is_cancelled() { texts::STOPPED } else { texts::NO_LEADER };
        return grpc::failure(&reason.into());
    };
    let call = WatchCall {
        counted: api.counters.watch.start(),
        api: api.clone(),
        answers,
        session,
        caller,
        user: String::new(),
        auth_changes,
        requests: Some(Messages::new(request.into_body())),
        sending: None,
        response: None,
        dismissed,
        leader: LeaderCheck::new(requires_leader),
        has_ended: false,
    };
    let frames = futures::stream::unfold(call, |mut call| async move {
        let frame = call.next_frame().await?;
        Some((Ok::<_, tonic::Status>(frame), call))
    });
    grpc::stream(tonic::body::Body::new(http_body_util::StreamBody::new(frames)))
}

/// One call of `Watch`.
struct WatchCall {
    api: Arc<Context>,
    counted: Call,
    answers: Answers,
    session: Session,
    caller: Caller,
    /// The user who watches. Empty before the first watcher, and while authentication is disabled.
    user: String,
    /// Signals that users or roles have changed. `None` if there is nothing to follow.
    auth_changes: Option<tokio::sync::watch::Receiver<u64>>,
    /// `None` once the client has closed its side.
    requests: Option<Messages<RequestBody>>,
    sending: Option<Sending>,
    /// A response without events that is ready to be sent.
    response: Option<Bytes>,
    /// Cancelled when the member stops, dismisses its clients, or gets no entries.
    dismissed: CancellationToken,
    leader: LeaderCheck,
    has_ended: bool,
}

/// What the call waits for.
enum Next {
    Request(Result<Option<pb::WatchRequest>, Failure>),
    Update(Result<Option<Update>, ReadFailure>),
    AuthChanged,
    Leaderless(Failure),
    Stopping,
}

impl WatchCall {
    async fn next_frame(&mut self) -> Option<Frame<Bytes>> {
        if self.has_ended {
            return None;
        }
        loop {
            if let Some(response) = self.response.take() {
                return Some(self.data(response));
            }
            // Checked here, because a call that always has something to send must end too.
            if self.sending.as_ref().is_none_or(Sending::is_between_responses)
                && self.dismissed.is_cancelled()
            {
                return Some(self.end(&texts::STOPPED.into()));
            }
            if let Some(sending) = &mut self.sending {
                match sending.next(&self.counted, self.answers.share()).await {
                    Ok(Some(chunk)) => {
                        for (watch_id, bytes) in sending.take_sizes() {
                            self.count(watch_id, bytes);
                        }
                        return Some(self.data(chunk));
                    }
                    Ok(None) => self.sending = None,
                    Err(_) => return Some(self.end(&texts::STOPPED.into())),
                }
            }
            self.recheck_watchers();
            let failure = match self.wait().await {
                Next::Request(Ok(Some(request))) => match self.handle(request).await {
                    Ok(()) => continue,
                    Err(failure) => failure,
                },
                Next::Request(Ok(None)) => {
                    // A client that has closed its side still reads; calls of the JSON gateway do this.
                    self.requests = None;
                    continue;
                }
                // `recheck_watchers` handles a change of users.
                Next::AuthChanged | Next::Update(Ok(None)) => continue,
                Next::Update(Ok(Some(update))) => {
                    self.respond(update);
                    continue;
                }
                Next::Request(Err(failure)) | Next::Leaderless(failure) => failure,
                Next::Update(Err(_)) => {
                    role_rules::demoted(&self.api).unwrap_or_else(|| texts::STOPPED.into())
                }
                Next::Stopping => texts::STOPPED.into(),
            };
            return Some(self.end(&failure));
        }
    }

    /// Adds responses to the load of a watcher's prefix.
    fn count(&self, watch_id: i64, bytes: usize) {
        self.caller.account.note_prefix(self.session.key_of(watch_id).unwrap_or_default());
        self.caller.account.count(&self.api, 0, bytes, None);
    }

    fn data(&self, chunk: Bytes) -> Frame<Bytes> {
        self.api.metrics.client_bytes_sent.inc_by(chunk.len() as u64);
        Frame::data(self.answers.count(chunk))
    }

    fn end(&mut self, failure: &Failure) -> Frame<Bytes> {
        self.has_ended = true;
        self.counted.ends(failure.code as i32);
        Frame::trailers(status::trailers(failure))
    }

    async fn wait(&mut self) -> Next {
        let Self { session, requests, leader, api, caller, auth_changes, dismissed, .. } = self;
        // At most one response waits, so a client that sends requests and does not read is not read from
        // either.
        let is_interrupted = session.is_interrupted();
        let may_receive = requests.is_some() && !session.has_answers() && !is_interrupted;
        let update = async {
            loop {
                let update = session.step().await?;
                if update.is_some() || is_interrupted {
                    return Ok(update);
                }
            }
        };
        let rest = async {
            tokio::select! {
                request = next_request(api, requests), if may_receive => match request {
                    Ok(Some((request, size))) => {
                        api.counters.watch.received();
                        api.metrics.client_bytes_received.inc_by(size as u64);
                        caller.account.note_received(size);
                        Next::Request(Ok(Some(request)))
                    }
                    Ok(None) => Next::Request(Ok(None)),
                    Err(failure) => Next::Request(Err(failure)),
                },
                update = update => Next::Update(update),
                failure = leader.lost(api) => Next::Leaderless(failure),
                () = dismissed.cancelled() => Next::Stopping,
            }
        };
        tokio::select! {
            biased;
            // First, so that no event is delivered after its permission was revoked.
            () = auth_changed(auth_changes) => Next::AuthChanged,
            next = rest => next,
        }
    }

    async fn handle(&mut self, request: pb::WatchRequest) -> Result<(), Failure> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(&create).await?,
            Some(RequestUnion::CancelRequest(cancel)) => self.session.cancel(cancel.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => self.session.ask_progress(),
            // etcd ignores it too.
            None => {}
        }
        Ok(())
    }

    /// Creates or denies a watcher. An error ends the stream.
    async fn create(&mut self, create: &pb::WatchCreateRequest) -> Result<(), Failure> {
        // The client's calls may go to another cluster by now, and its new watchers must follow them.
        if self.answers.visitor().is_some_and(|visitor| visitor.reconnection.is_requested()) {
            return Err(texts::STOPPED.into());
        }
        // As in etcd, an empty key stands for the smallest one.
        let key = if create.key.is_empty() { b"\0" } else { create.key.as_ref() };
        let may_read = |state: &State, by: By<'_>| state.auth().may_read(by, key, &create.range_end);
        // As in etcd, an invalid start revision is reported before a missing permission.
        if create.start_revision >= 0 {
            self.caller.account.note_keys(Operation::Get, &create.key, &create.range_end);
            let checked = permission::check(&self.api, &self.caller, may_read).await;
            self.caller.account.settle(&self.api, checked.as_ref().map(drop), None);
            match checked {
                Ok(identity) => self.user = identity.user,
                // This member cannot catch up to judge the caller. A denial is final; after this error, clients resume.
                Err(Failure { code: Code::Unavailable | Code::ResourceExhausted, .. }) => {
                    return Err(texts::STOPPED.into());
                }
                Err(_) if self.dismissed.is_cancelled() => return Err(texts::STOPPED.into()),
                Err(failure) => {
                    refusals::count(&self.api, &failure, false);
                    self.session.deny(texts::watch_denied(&failure));
                    return Ok(());
                }
            }
        }
        self.session.create(create_request(create));
        Ok(())
    }

    /// Cancels the watchers that have lost their permission, if users or roles have changed. etcd lets them
    /// continue. Returns their ids.
    fn recheck_watchers(&mut self) -> Vec<i64> {
        let Self { api, session, caller, user, auth_changes: Some(changes), .. } = self else {
            return Vec::new();
        };
        if matches!(changes.has_changed(), Ok(false)) {
            return Vec::new();
        }
        changes.mark_unchanged();
        // Cancelled only after the closure, because cancelling reads the state as well.
        let mut ending = Vec::new();
        api.store.look(&mut |state| {
            ending.extend(session.watched().filter_map(|(watch_id, keys)| {
                let (key, range_end) = keys.as_range();
                let refusal = state.auth().may_go_on_reading(user, key, range_end).err()?;
                let failure = texts::refusal(refusal);
                refusals::count(api, &failure, false);
                let [key, range_end] = [key, range_end].map(Bytes::copy_from_slice);
                caller.account.describe(|subject| subject.add(Operation::Get, &key, &range_end));
                caller.account.log(api, Err(&failure), || None);
                Some((watch_id, texts::watch_denied(&failure)))
            }));
        });
        let mut ids: Vec<i64> = ending.iter().map(|(watch_id, _)| *watch_id).collect();
        ids.sort_unstable();
        session.end_denied(ending);
        ids
    }

    /// Queues the response for an update, or starts to send events.
    fn respond(&mut self, update: Update) {
        if matches!(update, Update::Refused { reason: Refused::TooMany, .. }) {
            refusals::count(&self.api, &texts::TOO_MANY_REQUESTS.into(), false);
        }
        let header = |revision| Some(self.api.header(revision, 0));
        let response = match update {
            Update::Events(delivery) => {
                // The events may be newer than the last check.
                let (denied, header) = (self.recheck_watchers(), self.api.header(delivery.revision, 0));
                self.sending = Some(Sending::new(delivery, &header, denied));
                return;
            }
            Update::Created { watch_id, revision } => {
                pb::WatchResponse { header: header(revision), watch_id, created: true, ..Default::default() }
            }
            Update::Refused { reason, revision } => pb::WatchResponse {
                header: header(revision),
                watch_id: NO_WATCHER,
                created: true,
                canceled: true,
                cancel_reason: refusal(reason).into(),
                ..Default::default()
            },
            Update::Canceled { watch_id, revision } => {
                pb::WatchResponse { header: header(revision), watch_id, canceled: true, ..Default::default() }
            }
            Update::Compacted { watch_id, compacted } => pb::WatchResponse {
                // Without a revision, as in etcd.
                header: header(0),
                watch_id,
                canceled: true,
                compact_revision: compacted,
                ..Default::default()
            },
            Update::TooLarge { watch_id, revision } => pb::WatchResponse {
                header: header(revision),
                watch_id,
                canceled: true,
                cancel_reason: texts::REQUEST_TOO_LARGE.text.into(),
                ..Default::default()
            },
            Update::Denied { watch_id, why, revision } => pb::WatchResponse {
                header: header(revision),
                watch_id: watch_id.unwrap_or(NO_WATCHER),
                created: watch_id.is_none(),
                canceled: true,
                cancel_reason: why.into(),
                ..Default::default()
            },
            Update::Progress { watch_id, revision } => pb::WatchResponse {
                header: header(revision),
                watch_id: watch_id.unwrap_or(NO_WATCHER),
                ..Default::default()
            },
        };
        self.counted.sent();
        let encoded = grpc::encode(&response);
        self.count(response.watch_id, encoded.len());
        self.response = Some(encoded);
    }
}

async fn next_request(
    api: &Context,
    requests: &mut Option<Messages<RequestBody>>,
) -> Result<Option<(pb::WatchRequest, usize)>, Failure> {
    match requests {
        Some(requests) => request::next(requests, request::allowance(&api.requests)).await,
        None => Ok(None),
    }
}

async fn auth_changed(changes: &mut Option<tokio::sync::watch::Receiver<u64>>) {
    let Some(changes) = changes else { return std::future::pending().await };
    // The change stays marked as unseen until `recheck_watchers` handles it.
    match changes.has_changed() {
        Ok(true) => {}
        Ok(false) => match changes.changed().await {
            Ok(()) => changes.mark_changed(),
            Err(_) => std::future::pending().await,
        },
        Err(_) => std::future::pending().await,
    }
}

fn create_request(create: &pb::WatchCreateRequest) -> Create {
    let has = |filter| create.filters.contains(&i32::from(filter));
    let options = WatchOptions::default()
        .with(WatchOptions::NO_PUT, has(pb::watch_create_request::FilterType::Noput))
        .with(WatchOptions::NO_DELETE, has(pb::watch_create_request::FilterType::Nodelete))
        .with(WatchOptions::PREVIOUS, create.prev_kv)
        .with(WatchOptions::FRAGMENT, create.fragment)
        .with(WatchOptions::PROGRESS, create.progress_notify);
    Create {
        keys: WatchedKeys::new(&create.key, &create.range_end),
        watch_id: create.watch_id,
        start_revision: create.start_revision,
        options,
    }
}

fn refusal(reason: Refused) -> &'static str {
    match reason {
        Refused::EmptyRange => texts::WATCH_EMPTY_RANGE,
        Refused::DuplicateId => texts::WATCH_DUPLICATE_ID,
        Refused::NegativeStart => texts::COMPACTED.text,
        Refused::TooMany => texts::TOO_MANY_REQUESTS.text,
    }
}
