//! The answers of a member that is cut off from its leader (`docs/design/connections.md`).
//!
//! Streams of renewals are accepted again as soon as the link works, so a client with one endpoint keeps its
//! lease.
//!
//! A client with all endpoints repeats a refused call only once. So calls still fail if two members are cut off, with
//! values above 256 KiB in Go, or with `round_robin` in the C core of gRPC. A client that sends before it has the
//! server's HTTP/2 settings, such as tonic or a proxy, is refused at once, and must choose another member itself.
//!
//! A member that hears no leader refuses new watches, because they would be silent. Once balancers avoid it, it also
//! ends its watches, observers, feeds, and waiting locks and campaigns, whose keys it deletes when it returns.

use http::{Request, Response};

use super::leader;
use crate::api::context::Context;
use crate::api::wire::method_list::{Group, Streaming, Unary};
use crate::api::wire::texts;
use crate::transport::grpc::LacksLeader;
use crate::transport::phases::Reconnection;
use crate::transport::{AnswerBody, Failure};

/// Returns whether a request comes from one of gRPC's own libraries. Their clients repeat no write after an error, but the
/// libraries repeat a call whose stream was refused.
pub(in crate::api) fn is_from_grpc_library<B>(request: &Request<B>) -> bool {
    let agent = request.headers().get(http::header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.split(' ').any(|product| product.starts_with("grpc-")))
}

/// Returns the failure of a call that has begun before the member was cut off. Its change may be applied, and only a read
/// after it has failed. A call for keys has one step, and a repeated lock or campaign adopts its key.
pub(in crate::api) fn failure_of_older_call(api: &Context, method: Unary, failure: Failure) -> Failure {
    let may_repeat =
        matches!(method.group(), Group::Keys(_)) || matches!(method, Unary::Lock | Unary::Campaign);
    let is_misleading = !may_repeat && failure.lacks_leader() && api.dismissal.is_cut_off();
    if is_misleading { texts::TIMED_OUT.into() } else { failure }
}

/// Returns whether a request opens a watch that requires a leader. Its client would repeat a refused stream for ever, and
/// never learn that its only member has none.
pub(in crate::api) fn is_watch_with_leader<B>(request: &Request<B>) -> bool {
    leader::is_required(request.headers())
        && Streaming::of_path(request.uri().path()) == Some(Streaming::Watch)
}

/// Returns whether a call has failed with "no leader", after which any client may repeat it.
pub(in crate::api) fn lacks_leader(response: &Response<AnswerBody>) -> bool {
    response.extensions().get::<LacksLeader>().is_some()
}

/// Returns the error that makes a gRPC library repeat a call on another connection.
pub(in crate::api) async fn refuse_stream(connection: &Reconnection) -> h2::Error {
    // The library repeats a call only once, so it must know first that this connection ends.
    connection.demand();
    connection.announced().await;
    h2::Reason::REFUSED_STREAM.into()
}

/// Makes a client reconnect after an error. One that returns although balancers avoid the member does so at a limited rate.
pub(in crate::api) fn end_connection(api: &Context, connection: &Reconnection) {
    match api.dismissal.partition() {
        None => {}
        Some(partition) if partition.is_settled => connection.request(),
        Some(_) => connection.demand(),
    }
}
