//! The answers of a member that is cut off from its leader (`docs/design/connections.md`).

use http::{HeaderMap, Request, Response};

use crate::core::api::context::Context;
use crate::core::api::wire::method_list::{Group, Streaming, Unary};
use crate::core::api::wire::texts;
use crate::core::limits;
use crate::core::transport::dismissal::Stage;
use crate::core::transport::phases::Reconnection;
use crate::core::transport::{AnswerBody, Failure, status};

/// Returns whether a request comes from one of gRPC's own libraries. Their clients repeat no write after an error, but the
/// libraries repeat a call whose stream was refused.
pub(in crate::core::api) fn is_from_grpc_library<B>(request: &Request<B>) -> bool {
    let agent = request.headers().get(http::header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.split(' ').any(|product| product.starts_with("grpc-")))
}

/// Returns whether headers or trailers end a call with "no leader", after which any client may repeat it.
pub(in crate::core::api) fn needs_leader(headers: &HeaderMap) -> bool {
    headers.get(status::MESSAGE).is_some_and(|text| text == texts::NO_LEADER.text)
}

/// Returns the failure of a call that has begun before the member was cut off. Its change may be applied, and only a read
/// after it has failed. A call for keys has one step, and a repeated lock or campaign adopts its key.
pub(in crate::core::api) fn failure_of_older_call(api: &Context, method: Unary, failure: Failure) -> Failure {
    let may_repeat =
        matches!(method.group(), Group::Keys(_)) || matches!(method, Unary::Lock | Unary::Campaign);
    let is_misleading = !may_repeat && failure.text == texts::NO_LEADER.text && api.dismissal.is_cut_off();
    if is_misleading { texts::TIMED_OUT.into() } else { failure }
}

/// Decides whether one gRPC call is sent to another member.
pub(in crate::core::api) struct Steering<'a> {
    connection: Option<&'a Reconnection>,
    /// The stage at the beginning of the call.
    stage: Stage,
    /// Whether the client repeats the call elsewhere if its stream is refused.
    is_repeated: bool,
}

impl<'a> Steering<'a> {
    pub(in crate::core::api) fn new(
        api: &Context,
        connection: Option<&'a Reconnection>,
        is_library: bool,
    ) -> Self {
        Self { connection, stage: api.dismissal.stage(), is_repeated: is_library }
    }

    /// Returns whether the call may begin. A watch would be silent at a member that gets no entries.
    pub(in crate::core::api) fn admits(&mut self, path: &str) -> bool {
        if self.stage < Stage::Settled || Streaming::of_path(path) != Some(Streaming::Watch) {
            return true;
        }
        // A client that has waited for this connection, although balancers avoid the member, has no other one.
        let is_awaited = |it: &Reconnection| !it.is_requested() && it.age() < limits::AWAITED_CONNECTION_AGE;
        self.is_repeated &= !self.connection.is_some_and(is_awaited);
        !self.is_repeated || self.stage < Stage::Starved
    }

    /// Returns the response, unless the stream must be refused in its place.
    pub(in crate::core::api) fn answer(
        &self,
        response: Response<AnswerBody>,
        api: &Context,
    ) -> Option<Response<AnswerBody>> {
        let was_cut_off = || self.stage > Stage::Linked || api.dismissal.is_cut_off();
        match self.connection.filter(|_| needs_leader(response.headers()) && was_cut_off()) {
            Some(_) if self.is_repeated => return None,
            Some(connection) => end_connection(api, connection),
            None => {}
        }
        Some(response)
    }

    /// Returns the error that makes a gRPC library repeat the call on another connection.
    pub(in crate::core::api) async fn refuse_stream(&self) -> h2::Error {
        if let Some(connection) = self.connection {
            // The library repeats a call only once, so it must know first that this connection ends.
            connection.demand();
            connection.announced().await;
        }
        h2::Reason::REFUSED_STREAM.into()
    }
}

/// Makes a client reconnect after an error. One that returns although balancers avoid the member does so at a limited rate.
pub(in crate::core::api) fn end_connection(api: &Context, connection: &Reconnection) {
    match api.dismissal.stage() {
        Stage::Linked => {}
        Stage::CutOff => connection.demand(),
        Stage::Mended | Stage::Settled | Stage::Starved => connection.request(),
    }
}
