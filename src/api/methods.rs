//! The dispatch table: finds the service for a gRPC call, checks the caller and counts the call.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response};
use prost::Message;
use setstone_client::internal::{ROOM_HEADER, SURVEY_HEADER};
use tonic::Code;
use tonic::codec::CompressionEncoding;
use tower::Service;

use super::calls::account::{Account, Accounted};
use super::calls::permission::Caller;
use super::calls::{cut_off, leader, permission, refusals, role_rules, server_streaming};
use super::cluster_services::health::HealthService;
use super::cluster_services::{alarm, auth, cluster, maintenance, restore, snapshot, standby};
use super::context::Context;
use super::key_services::{election, follow, kv, lease, lock, range_stream, sharing, times, watch};
use super::probe::Probe;
use super::telemetry::slow::Watched;
use super::telemetry::traced::Traced;
use super::wire::method_list::{
    AuthMethod, Group, KeysMethod, OtherMethod, SharingMethod, StatusMethod, Streaming, Unary, has_unary,
};
use super::wire::response::Answer;
use super::wire::{deadline, request, texts};
use crate::budget::{Charge, Share, Use, Window};
use crate::limits;
use crate::metrics::MethodMetrics;
use crate::proto::lists::{Allowance, Listed};
use crate::proto::nested::Deep;
use crate::proto::{self, client, etcdserverpb as pb, v3electionpb};
use crate::transport::body::until;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, Inbound, RequestBody, grpc, gzip, messages};

/// Memory that a decoded element counts for, in bytes: about that of an operation, which is the largest.
const LIST_ELEMENT_BYTES: usize = 128;
/// Services that tonic serves.
const OF_TONIC: &[&str] = &[
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
];

/// Builds the services that are rarely called and therefore go through tonic: health and reflection.
pub(super) fn streams(probe: Arc<dyn Probe>) -> tonic::service::Routes {
    let health = tonic_health::pb::health_server::HealthServer::new(HealthService { probe })
        .accept_compressed(CompressionEncoding::Gzip);
    let mut routes = tonic::service::Routes::new(health);
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::CLIENT_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    match (reflection().build_v1(), reflection().build_v1alpha()) {
        (Ok(v1), Ok(v1alpha)) => {
            routes = routes
                .add_service(v1.accept_compressed(CompressionEncoding::Gzip))
                .add_service(v1alpha.accept_compressed(CompressionEncoding::Gzip));
        }
        (Err(error), _) | (_, Err(error)) => {
            tracing::error!(%error, "the protobuf descriptors cannot be read; gRPC reflection is off");
        }
    }
    routes.prepare()
}

/// Answers one gRPC call.
pub(super) async fn call(
    api: &Arc<Context>,
    answers: &Answers,
    request: Request<RequestBody>,
) -> Response<AnswerBody> {
    let is_compressed = match gzip::is_used(request.headers()) {
        Ok(is_compressed) => is_compressed,
        Err(failure) => return grpc::failure(&failure),
    };
    let method = Unary::of_path(request.uri().path());
    let version = request.headers().get("client-api-version").map(HeaderValue::as_bytes);
    api.metrics.client_request(method.is_none(), version);
    let Some(method) = method else {
        let method = Streaming::of_path(request.uri().path());
        let is_read_here = !matches!(method, None | Some(Streaming::KeepAlive | Streaming::Snapshot));
        let request =
            if is_compressed && !is_read_here { request.map(messages::decompressed) } else { request };
        return match method {
            Some(method) => Box::pin(stream(api, answers, method, request)).await,
            None => Box::pin(call_unlisted(api, request)).await,
        };
    };
    if let Err(failure) = leader::check(api, request.headers()).await {
        return grpc::failure(&failure);
    }
    let mut counted = api.counters.of(method).map(MethodMetrics::start);
    let caller = Caller::of(&request, Account::of_unary(api, answers, method));
    let mut accounted = Accounted::new(api, &caller.account);
    let user = || caller.account.user();
    let mut watched = Watched::new(&api.slow, method, &user);
    let mut traced = Traced::new(api.tracer.as_ref(), request.headers(), method);
    // Only these can wait for longer than the request time-out.
    let limit = match method {
        Unary::Lock | Unary::Campaign | Unary::Authenticate => deadline::from_headers(request.headers()),
        _ => None,
    };
    let survey = if method == Unary::Status { survey_wait(request.headers()) } else { None };
    let was_cut_off = api.dismissal.is_cut_off();
    let answered = call_unary(api, answers, method, &caller, request.into_body());
    let answered = match limit {
        None => answered.await,
        // Boxed, because it holds the future twice.
        limit => Box::pin(deadline::within(limit, answered)).await,
    };
    let answered = answered.map_err(|failure| {
        caller.identify(api);
        if was_cut_off { failure } else { cut_off::failure_of_older_call(api, method, failure) }
    });
    accounted.ends(answered.as_ref());
    let (response, code) = match answered {
        Ok(answer) => {
            api.metrics.client_bytes_sent.inc_by(answer.length() as u64);
            watched.ends(Code::Ok, Some(&answer));
            traced.ends(None);
            let response = if is_compressed {
                Box::pin(answer.into_compressed(answers)).await
            } else {
                answer.into_response()
            };
            if method == Unary::Status && api.compact_near_quota {
                // Boxed, because the response would enlarge the future of every call.
                (Box::pin(with_room(api, survey, response)).await, Code::Ok)
            } else {
                (response, Code::Ok)
            }
        }
        Err(failure) => {
            refusals::count(api, &failure, answers.is_exhausted());
            role_rules::redirect(answers, &failure);
            watched.ends(failure.code, None);
            traced.ends(Some(&failure));
            (grpc::failure(&failure), failure.code)
        }
    };
    if let Some(counted) = &mut counted {
        counted.ends(code as i32);
    }
    response
}

/// Adds what Setstone's client needs to know, and etcd's messages have no field for.
async fn with_room(
    api: &Context,
    survey: Option<Duration>,
    mut response: Response<AnswerBody>,
) -> Response<AnswerBody> {
    let room = api.store.room_without_history(survey).await;
    response.headers_mut().insert(ROOM_HEADER, room.into());
    response
}

/// Returns how long a call waits for a survey of the history, if it asks for one. The answer must meet its deadline.
fn survey_wait(headers: &HeaderMap) -> Option<Duration> {
    let limit = deadline::from_headers(headers).unwrap_or(Duration::MAX);
    headers.contains_key(SURVEY_HEADER).then(|| crate::limits::QUOTA_SURVEY_WAIT.min(limit / 2))
}

async fn call_unary(
    api: &Context,
    answers: &Answers,
    method: Unary,
    caller: &Caller,
    body: RequestBody,
) -> Result<Answer, Failure> {
    if !api.store.is_caught_up() {
        Box::pin(wait_for_start(api, method)).await?;
    }
    // A learner serves what etcd's learners serve, and the methods that only show something to operators.
    let is_for_learners = matches!(
        method,
        Unary::Status | Unary::Range | Unary::Events | Unary::Version | Unary::Load | Unary::Member
    );
    if api.store.is_held_back() && !is_for_learners {
        return Err(texts::LEARNER_NOT_SUPPORTED.into());
    }
    permission::admit(api, permission::rule(method), caller).await?;
    role_rules::admit(api, caller, role_rules::work(method)).await?;
    let (share, writes) = (answers.share(), matches!(method, Unary::Put | Unary::DeleteRange | Unary::Txn));
    // The message stays in the connection meanwhile, so flow control holds the client back.
    if writes && !share.wait_for_memory(Window::Writes).await {
        return Err(texts::TOO_MANY_REQUESTS.into());
    }
    let mut held = None;
    let body = Arriving {
        body,
        share,
        window: if writes { Window::Writes } else { Window::Calls },
        held: &mut held,
        account: &caller.account,
    };
    match method.group() {
        Group::Keys(KeysMethod::Range) => kv::range(api, caller, answers, receive(api, body).await?.0).await,
        Group::Keys(KeysMethod::Put) => {
            let (request, size) = receive(api, body).await?;
            kv::put(api, caller, answers, request, size).await
        }
        Group::Keys(KeysMethod::DeleteRange) => {
            let (request, size) = receive(api, body).await?;
            kv::delete_range(api, caller, answers, request, size).await
        }
        Group::Keys(KeysMethod::Txn) => {
            let (request, size) = receive(api, body).await?;
            let request = Deep::whole(request).ok_or_else(texts::too_deep)?;
            kv::txn(api, caller, answers, request, size).await
        }
        // Boxed, because the rarer methods would enlarge the future of every read.
        Group::Other(other) => {
            let answer = Box::pin(call_other(api, caller, answers, other, body)).await?;
            if permission::only_shows(method) {
                Box::pin(permission::admit(api, permission::rule(method), caller)).await?;
            }
            Ok(answer.into())
        }
        Group::Status(method) => Box::pin(call_status(api, caller, method, body)).await.map(Answer::from),
        Group::Sharing(method) => {
            Box::pin(call_sharing(api, caller, answers, method, body)).await.map(Answer::from)
        }
        Group::Auth(method) => Box::pin(call_auth(api, caller, method, body)).await.map(Answer::from),
    }
}

/// The message of a unary call, before it is received.
struct Arriving<'a> {
    body: RequestBody,
    share: &'a Share,
    /// What a large message counts as once it is there.
    window: Window,
    /// Keeps it counted until the call ends.
    held: &'a mut Option<Charge>,
    account: &'a Account,
}

/// Waits until this member has caught up after its start. Methods that describe the member fail with the reason.
async fn wait_for_start(api: &Context, method: Unary) -> Result<(), Failure> {
    if matches!(method, Unary::Status | Unary::Events | Unary::Version | Unary::Member) {
        return api.store.catch_up_if_led().await.map_err(|reason| texts::starting(&reason));
    }
    permission::wait_until_known(api).await
}

/// Calls a method that neither reads nor writes keys.
async fn call_other(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    method: OtherMethod,
    body: Arriving<'_>,
) -> Result<Bytes, Failure> {
    match method {
        OtherMethod::Compact => kv::compact(api, caller, receive_change(api, caller, body).await?).await,
        OtherMethod::LeaseGrant => lease::grant(api, caller, receive(api, body).await?.0).await,
        OtherMethod::LeaseRevoke => lease::revoke(api, caller, receive(api, body).await?.0).await,
        OtherMethod::LeaseTimeToLive => {
            lease::time_to_live(api, caller, answers, receive(api, body).await?.0).await
        }
        OtherMethod::LeaseLeases => {
            let _: (pb::LeaseLeasesRequest, _) = receive(api, body).await?;
            lease::leases(api, caller, answers).await
        }
        OtherMethod::Lock => {
            let (request, size) = receive(api, body).await?;
            lock::lock(api, caller, request, size).await
        }
        OtherMethod::Unlock => lock::unlock(api, caller, receive(api, body).await?.0).await,
        OtherMethod::Campaign => {
            let (request, size) = receive(api, body).await?;
            election::campaign(api, caller, request, size).await
        }
        OtherMethod::Proclaim => {
            let (request, size) = receive(api, body).await?;
            Box::pin(election::proclaim(api, caller, request, size)).await
        }
        OtherMethod::Leader => election::leader(api, caller, answers, receive(api, body).await?.0).await,
        OtherMethod::Resign => election::resign(api, caller, receive(api, body).await?.0).await,
        OtherMethod::MemberAdd => {
            cluster::member_add(api, caller, receive_change(api, caller, body).await?).await
        }
        OtherMethod::MemberRemove => {
            cluster::member_remove(api, caller, receive_change(api, caller, body).await?).await
        }
        OtherMethod::MemberUpdate => {
            cluster::member_update(api, caller, receive_change(api, caller, body).await?).await
        }
        OtherMethod::MemberPromote => {
            cluster::member_promote(api, caller, receive_change(api, caller, body).await?).await
        }
        OtherMethod::MoveLeader => {
            maintenance::move_leader(api, receive_change(api, caller, body).await?).await
        }
        OtherMethod::MemberList => cluster::member_list(api, receive(api, body).await?.0).await,
        OtherMethod::Status => {
            let _: (pb::StatusRequest, _) = receive(api, body).await?;
            Ok(maintenance::status(api))
        }
        OtherMethod::Alarm => alarm::alarm(api, caller, receive(api, body).await?.0).await,
        OtherMethod::Defragment => {
            let _: (pb::DefragmentRequest, _) = receive(api, body).await?;
            maintenance::defragment(api).await
        }
        OtherMethod::Hash => {
            let _: (pb::HashRequest, _) = receive(api, body).await?;
            maintenance::hash(api).await
        }
        OtherMethod::Downgrade => maintenance::downgrade(api, receive(api, body).await?.0).await,
        OtherMethod::HashKv => maintenance::hash_kv(api, receive(api, body).await?.0).await,
        OtherMethod::Resize => cluster::resize(api, caller, receive_change(api, caller, body).await?).await,
        OtherMethod::Events => {
            let _: (client::EventsRequest, _) = receive(api, body).await?;
            Ok(cluster::events(api))
        }
        OtherMethod::Version => {
            let _: (client::VersionRequest, _) = receive(api, body).await?;
            Ok(cluster::version(api))
        }
        OtherMethod::Times => times::list(api, caller, answers, receive(api, body).await?.0).await,
        OtherMethod::Follow => follow::follow(api, caller, receive_revisions(api, body).await?).await,
    }
}

/// Calls a method about the status of this member, or the conditions of its cluster.
async fn call_status(
    api: &Context,
    caller: &Caller,
    method: StatusMethod,
    body: Arriving<'_>,
) -> Result<Bytes, Failure> {
    match method {
        StatusMethod::Member => {
            let _: (proto::status::MemberRequest, _) = receive(api, body).await?;
            maintenance::member_status(api, caller).await
        }
        StatusMethod::Standby => follow::standby(api, caller, receive(api, body).await?.0).await,
        StatusMethod::Role => standby::role(api, caller, receive(api, body).await?.0).await,
        StatusMethod::Apply => standby::apply(api, caller, receive_revisions(api, body).await?).await,
    }
}

/// Calls a method about clients that share the cluster.
async fn call_sharing(
    api: &Context,
    caller: &Caller,
    answers: &Answers,
    method: SharingMethod,
    body: Arriving<'_>,
) -> Result<Bytes, Failure> {
    match method {
        SharingMethod::Usage => sharing::usage(api, caller, answers, receive(api, body).await?.0).await,
        SharingMethod::Load => {
            let answer = sharing::load(api, receive(api, body).await?.0)?;
            permission::admit(api, permission::Rule::Root, caller).await.map(|()| answer)
        }
        SharingMethod::SetLimit => sharing::set_limit(api, caller, receive(api, body).await?.0).await,
        SharingMethod::RemoveLimit => {
            let (request, _): (proto::sharing::RemoveLimitRequest, _) = receive(api, body).await?;
            sharing::remove_limit(api, caller, request.prefix).await
        }
        SharingMethod::ListLimits => {
            let _: (proto::sharing::ListLimitsRequest, _) = receive(api, body).await?;
            sharing::list_limits(api, caller, answers).await
        }
    }
}

/// Calls a method of etcd's Auth service.
async fn call_auth(
    api: &Context,
    caller: &Caller,
    method: AuthMethod,
    body: Arriving<'_>,
) -> Result<Bytes, Failure> {
    match method {
        AuthMethod::AuthEnable => {
            let _: (pb::AuthEnableRequest, _) = receive(api, body).await?;
            auth::enable(api, caller).await
        }
        AuthMethod::AuthDisable => {
            let _: (pb::AuthDisableRequest, _) = receive(api, body).await?;
            auth::disable(api, caller).await
        }
        AuthMethod::AuthStatus => {
            let _: (pb::AuthStatusRequest, _) = receive(api, body).await?;
            auth::status(api).await
        }
        AuthMethod::Authenticate => auth::authenticate(api, caller, receive(api, body).await?.0).await,
        AuthMethod::UserAdd => auth::user_add(api, caller, receive(api, body).await?.0).await,
        AuthMethod::UserGet => auth::user_get(api, caller, receive(api, body).await?.0).await,
        AuthMethod::UserList => {
            let _: (pb::AuthUserListRequest, _) = receive(api, body).await?;
            auth::user_list(api, caller).await
        }
        AuthMethod::UserDelete => auth::user_delete(api, caller, receive(api, body).await?.0).await,
        AuthMethod::UserChangePassword => {
            auth::user_change_password(api, caller, receive(api, body).await?.0).await
        }
        AuthMethod::UserGrantRole => auth::user_grant_role(api, caller, receive(api, body).await?.0).await,
        AuthMethod::UserRevokeRole => auth::user_revoke_role(api, caller, receive(api, body).await?.0).await,
        AuthMethod::RoleAdd => auth::role_add(api, caller, receive(api, body).await?.0).await,
        AuthMethod::RoleGet => auth::role_get(api, caller, receive(api, body).await?.0).await,
        AuthMethod::RoleList => {
            let _: (pb::AuthRoleListRequest, _) = receive(api, body).await?;
            auth::role_list(api, caller).await
        }
        AuthMethod::RoleDelete => auth::role_delete(api, caller, receive(api, body).await?.0).await,
        AuthMethod::RoleGrantPermission => {
            auth::role_grant_permission(api, caller, receive(api, body).await?.0).await
        }
        AuthMethod::RoleRevokePermission => {
            auth::role_revoke_permission(api, caller, receive(api, body).await?.0).await
        }
    }
}

/// Receives the request's message. Returns it with its size in bytes.
async fn receive<M: Message + Default + Listed>(
    api: &Context,
    body: Arriving<'_>,
) -> Result<(M, usize), Failure> {
    receive_within(api, body, &api.inbound, request::allowance(&api.requests)).await
}

/// Receives revisions of a followed store. `--max-request-bytes` does not apply: a revision cannot be split, and a short
/// request may have deleted very many keys in one.
async fn receive_revisions<M: Message + Default + Listed>(
    api: &Context,
    body: Arriving<'_>,
) -> Result<M, Failure> {
    Ok(receive_within(api, body, &Inbound::new(limits::REQUEST_BYTES_MAX), Allowance::Content).await?.0)
}

async fn receive_within<M: Message + Default + Listed>(
    api: &Context,
    body: Arriving<'_>,
    inbound: &Inbound,
    allowance: Allowance,
) -> Result<(M, usize), Failure> {
    let Arriving { body, share, window, held, account } = body;
    let encoded = grpc::receive(body, inbound, Some(share)).await?;
    let request::Decoded { message, size, elements } = request::decode(encoded, allowance)?;
    let memory = size + elements * LIST_ELEMENT_BYTES;
    *held = (size >= limits::CALL_BYTES).then(|| share.charge(Use::Passing(window), memory));
    api.metrics.client_bytes_received.inc_by(size as u64);
    account.note_received(size);
    Ok((message, size))
}

/// Receives a request to change the cluster, and checks the caller against the newest users.
async fn receive_change<M: Message + Default + Listed>(
    api: &Context,
    caller: &Caller,
    body: Arriving<'_>,
) -> Result<M, Failure> {
    let (message, _) = receive(api, body).await?;
    permission::check_change(api, caller).await?;
    Ok(message)
}

/// Waits until this member has caught up after its start, and has a leader if the call requires one.
async fn wait_for_start_of_stream(
    api: &Context,
    method: Streaming,
    headers: &http::HeaderMap,
) -> Result<(), Failure> {
    // A member without a quorum can still be backed up.
    if !matches!(method, Streaming::Snapshot | Streaming::Restore) {
        leader::check(api, headers).await?;
    }
    match permission::wait_until_known(api).await {
        // etcd's Go client ends its watchers after "no leader", and resumes them after any other failure with this
        // code (`run` in `client/v3/watch.go`).
        Err(_) if method == Streaming::Watch => Err(texts::starting("it has not caught up with the cluster")),
        Err(failure) if method == Streaming::Snapshot => Err(snapshot::explained(failure)),
        known => known,
    }
}

/// Answers a call of a streaming method.
async fn stream(
    api: &Arc<Context>,
    answers: &Answers,
    method: Streaming,
    request: Request<RequestBody>,
) -> Response<AnswerBody> {
    if let Err(failure) = wait_for_start_of_stream(api, method, request.headers()).await {
        return grpc::failure(&failure);
    }
    if api.store.is_held_back() && method != Streaming::Snapshot {
        return grpc::failure(&texts::LEARNER_NOT_SUPPORTED.into());
    }
    let caller = Caller::of(&request, Account::of_stream(api, answers, method));
    let admit = async {
        permission::admit(api, permission::rule_of_stream(method), &caller).await?;
        role_rules::admit(api, &caller, role_rules::work_of_stream(method)).await
    };
    if let Err(failure) = admit.await {
        refusals::count(api, &failure, false);
        role_rules::redirect(answers, &failure);
        caller.account.settle(api, Err(&failure), None);
        return grpc::failure(&failure);
    }
    match method {
        Streaming::Watch => watch::watch(api, caller, request),
        Streaming::KeepAlive => lease::keep_alive(api, caller, request).await,
        Streaming::RangeStream => {
            let account = caller.account.clone();
            let parts = |request| range_stream::parts(api.clone(), caller, request);
            server_streaming::call(api, answers, account, &api.counters.range_stream, request, parts).await
        }
        Streaming::Observe => {
            let account = caller.account.clone();
            let observe = |request: v3electionpb::LeaderRequest| {
                election::observe(api.clone(), caller, answers.clone(), &request.name)
            };
            server_streaming::call(api, answers, account, &api.counters.observe, request, observe).await
        }
        Streaming::Feed => {
            let account = caller.account.clone();
            let feed = |request| standby::feed(api.clone(), caller, request);
            server_streaming::call(api, answers, account, &api.counters.feed, request, feed).await
        }
        Streaming::Snapshot => snapshot::snapshot(api, caller, request).await,
        Streaming::Restore => restore::restore(api, caller, answers, request).await,
    }
}

/// Answers a call of a service that tonic serves, or of a method that does not exist.
async fn call_unlisted(api: &Context, request: Request<RequestBody>) -> Response<AnswerBody> {
    let path = request.uri().path();
    let (service, method) = path.get(1..).and_then(|rest| rest.rsplit_once('/')).unwrap_or((path, ""));
    if OF_TONIC.contains(&service) {
        let stopped = api.stopping.clone().cancelled_owned();
        let Ok(response) = api.streams.clone().call(request).await;
        return response.map(|body| AnswerBody::Stream(until(body, stopped, texts::STOPPED.into())));
    }
    if api.store.is_held_back() {
        return grpc::failure(&texts::LEARNER_NOT_SUPPORTED.into());
    }
    // The texts are those of grpc-go.
    let known = has_unary(service) || service == "etcdserverpb.Watch";
    let text = if known {
        format!("unknown method {method} for service {service}")
    } else {
        format!("unknown service {service}")
    };
    grpc::failure(&Failure::new(Code::Unimplemented, text))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;
    use crate::api::wire::method_list::UNARY;

    #[test]
    fn every_method_of_the_descriptors_is_served() {
        let pool = prost_reflect::DescriptorPool::decode(proto::CLIENT_DESCRIPTORS).unwrap();
        let mut described: Vec<String> = pool
            .services()
            .flat_map(|service| service.methods().collect::<Vec<_>>())
            .map(|method| format!("/{}/{}", method.parent_service().full_name(), method.name()))
            .collect();
        described.sort();
        let mut served: Vec<String> =
            UNARY.iter().map(|(service, method)| format!("/{service}/{method}")).collect();
        served.extend(described.iter().filter(|path| Streaming::of_path(path).is_some()).cloned());
        served.sort();
        assert_eq!(described, served);
        for (number, path) in UNARY.iter().map(|(service, method)| format!("/{service}/{method}")).enumerate()
        {
            assert_eq!(Unary::of_path(&path).map(|method| method as usize), Some(number));
        }
        assert_eq!(Unary::of_path("/etcdserverpb.KV/RangeStream"), None);
    }

    #[test]
    fn the_descriptors_can_be_reflected() {
        assert!(
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(proto::CLIENT_DESCRIPTORS)
                .build_v1()
                .is_ok()
        );
    }
}
