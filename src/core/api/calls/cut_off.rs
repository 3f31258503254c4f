//! The answers of a member that is cut off from its leader (`docs/design/connections.md`).

use http::{HeaderMap, Request};

use crate::core::api::context::Context;
use crate::core::api::wire::texts;
use crate::core::limits;
use crate::core::transport::dismissal::Stage;
use crate::core::transport::phases::Reconnection;
use crate::core::transport::status;

/// Returns whether a request comes from one of gRPC's own libraries. Their clients repeat no write after an error, but the
/// libraries repeat a call whose stream was refused.
pub(in crate::core::api) fn is_from_grpc_library<B>(request: &Request<B>) -> bool {
    let agent = request.headers().get(http::header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.split(' ').any(|product| product.starts_with("grpc-")))
}

/// Returns whether a client has no other member: it has waited for this connection, although balancers avoid the member.
pub(in crate::core::api) fn has_no_choice(stage: Stage, connection: &Reconnection) -> bool {
    stage >= Stage::Settled && !connection.is_requested() && connection.age() < limits::AWAITED_CONNECTION_AGE
}

/// Returns whether headers or trailers end a call with "no leader", after which any client may repeat it.
pub(in crate::core::api) fn needs_leader(headers: &HeaderMap) -> bool {
    headers.get(status::MESSAGE).is_some_and(|text| text == texts::NO_LEADER.text)
}

/// Makes a gRPC library repeat its call on another connection.
pub(in crate::core::api) async fn refuse_stream(connection: &Reconnection) -> h2::Error {
    // The library repeats a call only once, so it must know first that this connection ends.
    connection.demand();
    connection.announced().await;
    h2::Reason::REFUSED_STREAM.into()
}

/// Makes any other client reconnect. One that returns although balancers avoid the member does so at a limited rate.
pub(in crate::core::api) fn end_connection(api: &Context, connection: &Reconnection) {
    match api.dismissal.stage() {
        Stage::Linked => {}
        Stage::CutOff => connection.demand(),
        Stage::Settled | Stage::Starved => connection.request(),
    }
}
