//! etcd's Lease service.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::codec::CompressionEncoding;
use tonic::server::StreamingService;
use tonic::{Code, Status, Streaming};

use super::kv;
use super::renewal_pace::{Renewed, gathers_until};
use crate::api::calls::leader::{self, LeaderCheck};
use crate::api::calls::permission::{self, Caller, Permit};
use crate::api::calls::{refusals, role_rules};
use crate::api::context::Context;
use crate::api::wire::response::turn_with_memory;
use crate::api::wire::{convert, texts};
use crate::audit::Subject;
use crate::dismissal::Ending;
use crate::env::workers;
use crate::limits::{self, Threshold};
use crate::metrics::Call;
use crate::mvcc::State;
use crate::mvcc::auth::By;
use crate::mvcc::command::{Command, Lifetime, Outcome};
use crate::mvcc::lease::LeaseCommand;
use crate::proto::etcdserverpb as pb;
use crate::raft::store::LeaseQuestion;
use crate::transport::body::until;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, RequestBody, grpc};

/// Grants a lease. A time to live below the shortest that a leader can keep is raised to it; the response has
/// the granted value.
pub(in crate::api) async fn grant(
    api: &Context,
    caller: &Caller,
    request: pb::LeaseGrantRequest,
) -> Result<Bytes, Failure> {
    caller.account.describe(|subject| *subject = Subject::of_lease(request.id));
    let by = caller.identity(api).await?;
    let granted = api.store.grant(by, request.id, request.ttl, Some(&caller.account.share())).await;
    let (reply, term) = granted.map_err(|error| texts::failure(&error))?;
    let Outcome::Granted { id, ttl } = reply.outcome else { return Err(convert::unexpected()) };
    caller.account.note_grant();
    caller.account.describe(|subject| *subject = Subject::of_lease(id));
    let header = Some(api.header(reply.revision, term));
    Ok(grpc::encode(&pb::LeaseGrantResponse { header, id, ttl, error: String::new() }))
}

/// Revokes a lease and deletes the keys that are attached to it.
pub(in crate::api) async fn revoke(
    api: &Context,
    caller: &Caller,
    request: pb::LeaseRevokeRequest,
) -> Result<Bytes, Failure> {
    let command = Command::Lease(LeaseCommand::Revoke { id: request.id });
    let header = Some(kv::propose(api, caller, command).await?.0);
    Ok(grpc::encode(&pb::LeaseRevokeResponse { header }))
}

/// Returns the remaining time of a lease, as the leader's keeper knows it.
pub(in crate::api) async fn time_to_live(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    request: pb::LeaseTimeToLiveRequest,
) -> Result<Bytes, Failure> {
    let pb::LeaseTimeToLiveRequest { id, keys } = request;
    // Only a caller that asks for the keys needs permission to read them.
    let may_see = |state: &State, by: By<'_>| if keys { state.may_see_lease(by, id) } else { Ok(()) };
    let by = permission::check(api, caller, may_see).await.inspect_err(|_| note_lease(caller, id))?;
    let question = LeaseQuestion { id, renew: false };
    let Lifetime { ttl, granted } = ask_leader(api, caller, question).await?;
    let header = Some(api.header_now());
    let mut response =
        pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl: granted, keys: Vec::new() };
    if !keys || ttl < 0 {
        return Ok(grpc::encode(&response));
    }
    list(answers, api.store.position().lease_keys, || {
        response.keys = api.store.lease_keys(id);
        // Other clients may have attached keys since the first check.
        let may_read = |state: &State, by: By<'_>| {
            response.keys.iter().try_for_each(|key| state.auth().may_read(by, key, &[]))
        };
        caller.check_now(api, by, may_read)?;
        Ok(grpc::encode(&response))
    })
    .await
}

/// Asks the leader about a lease. Among several users, each has a share of the leader's queue.
async fn ask_leader(api: &Context, caller: &Caller, question: LeaseQuestion) -> Result<Lifetime, Failure> {
    let share = caller.account.share();
    let slot = || api.lease_questions.take(share.asker()).ok_or(texts::TOO_MANY_REQUESTS);
    let _slot = share.is_tenant().then(slot).transpose()?;
    api.store.lifetime(question).await.map_err(|error| texts::failure(&error))
}

fn note_lease(caller: &Caller, id: i64) {
    caller.account.note_text("lease", format_args!("{id:016x}"));
}

/// Makes an answer with at most `items` items, in the client's turn.
async fn list(
    answers: &Answers,
    items: usize,
    make: impl FnOnce() -> Result<Bytes, Failure>,
) -> Result<Bytes, Failure> {
    let _turn = turn_with_memory(answers, items).await?;
    workers::may_block_if(items > Threshold::StepKeys.get(), make).map(|answer| answers.count(answer))
}

/// Lists all leases.
pub(in crate::api) async fn leases(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
) -> Result<Bytes, Failure> {
    api.store.barrier().await.map_err(|error| texts::failure(&error))?;
    let permit = Permit::ask(api, caller, State::may_see_leases).await?;
    list(answers, api.store.position().leases, || {
        let leases = api.store.leases().into_iter().map(|id| pb::LeaseStatus { id }).collect();
        permit.confirm(api, caller, State::may_see_leases)?;
        Ok(grpc::encode(&pb::LeaseLeasesResponse { header: Some(api.header_now()), leases }))
    })
    .await
}

/// Renews leases for as long as the client sends keep-alives, this member serves, and it has a leader if the client
/// requires one.
pub(in crate::api) async fn keep_alive(
    api: &Arc<Context>,
    caller: Caller,
    request: http::Request<RequestBody>,
) -> http::Response<AnswerBody> {
    // Taken first, so that the stream also ends if the member is cut off right after the check.
    let dismissed = api.dismissal.token_for(Ending::Renewals).cancelled_owned();
    if api.dismissal.partition().is_some_and(|partition| partition.ends(Ending::Renewals)) {
        return grpc::failure(&texts::NO_LEADER.into());
    }
    let requires_leader = leader::is_required(request.headers());
    let codec = tonic_prost::ProstCodec::<pb::LeaseKeepAliveResponse, pb::LeaseKeepAliveRequest>::default();
    let mut grpc = tonic::server::Grpc::new(codec).accept_compressed(CompressionEncoding::Gzip);
    let caller = Arc::new(caller);
    let counted = Some(api.counters.keep_alive.start());
    let mut response = grpc.streaming(KeepAlive { api: Arc::clone(api), caller, counted }, request).await;
    if requires_leader {
        let api = Arc::clone(api);
        let leaderless = async move { drop(LeaderCheck::new(true).lost(&api).await) };
        response = response.map(|body| until(body, leaderless, texts::NO_LEADER.into()));
    }
    response.map(|body| AnswerBody::Stream(until(body, dismissed, texts::STOPPED.into())))
}

/// One stream of keep-alives. Responses keep the order of the requests, of which at most
/// [`limits::KEEP_ALIVES_IN_FLIGHT`] are in flight. As in etcd, a keep-alive that cannot be answered ends the
/// stream, and the client opens another one at a member that can answer.
struct KeepAlive {
    api: Arc<Context>,
    caller: Arc<Caller>,
    /// Counts the call, which happens once.
    counted: Option<Call>,
}

type KeepAlives = Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

impl StreamingService<pb::LeaseKeepAliveRequest> for KeepAlive {
    type Response = pb::LeaseKeepAliveResponse;
    type ResponseStream = KeepAlives;
    type Future = std::future::Ready<Result<tonic::Response<KeepAlives>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<pb::LeaseKeepAliveRequest>>) -> Self::Future {
        let (api, caller) = (Arc::clone(&self.api), Arc::clone(&self.caller));
        let last = Arc::new(Mutex::new(None));
        let answers = request
            .into_inner()
            .map(move |request| {
                let (api, caller, last) = (Arc::clone(&api), Arc::clone(&caller), Arc::clone(&last));
                async move {
                    let request = request?;
                    api.counters.keep_alive.received();
                    let gathering =
                        gathers_until(last.lock().take(), request.id, Instant::now(), api.started);
                    if let Some(until) = gathering {
                        // The pause is the purpose: the renewals of other streams end theirs at the same moment.
                        tokio::time::sleep_until(until).await;
                    }
                    let asked = Instant::now();
                    let renewed = renew(&api, &caller, request.id).await;
                    *last.lock() = renewed.as_ref().ok().map(|it| Renewed { id: it.id, asked, ttl: it.ttl });
                    caller.account.settle(&api, renewed.as_ref().map(drop), Some(asked));
                    renewed.map_err(Status::from)
                }
            })
            .buffered(limits::KEEP_ALIVES_IN_FLIGHT);
        let stream = self.counted.take().map(|counted| (Box::pin(answers), counted));
        std::future::ready(Ok(tonic::Response::new(Box::pin(futures::stream::unfold(stream, next_answer)))))
    }
}

/// Returns the next answer of a stream of keep-alives, and counts it. Nothing follows a failure.
async fn next_answer<S>(stream: Option<(S, Call)>) -> Option<(S::Item, Option<(S, Call)>)>
where
    S: Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Unpin,
{
    let (mut answers, mut counted) = stream?;
    match answers.next().await {
        Some(Ok(answer)) => {
            counted.sent();
            Some((Ok(answer), Some((answers, counted))))
        }
        Some(Err(status)) => {
            counted.ends(status.code() as i32);
            Some((Err(status), None))
        }
        None => {
            counted.ends(Code::Ok as i32);
            None
        }
    }
}

async fn renew(api: &Context, caller: &Caller, id: i64) -> Result<pb::LeaseKeepAliveResponse, Failure> {
    let may_keep = |state: &State, by: By<'_>| {
        state.auth().is_somebody(by)?;
        state.may_keep_lease(by, id)
    };
    permission::check(api, caller, may_keep)
        .await
        .inspect_err(|failure| refusals::count(api, failure, false))
        .inspect_err(|_| note_lease(caller, id))?;
    // Taken before the renewal, as in etcd: a client may rely on the lease having existed at this revision.
    let header = Some(api.header_now());
    let lifetime = ask_leader(api, caller, LeaseQuestion { id, renew: true })
        .await
        .inspect_err(|failure| role_rules::redirect(&caller.account.answers(), failure))?;
    // For a lease that does not exist this is 0, not an error.
    Ok(pb::LeaseKeepAliveResponse { header, id, ttl: lifetime.ttl.max(0) })
}
