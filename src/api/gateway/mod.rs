//! etcd's JSON gateway: the calls of the API as JSON over plain HTTP, like grpc-gateway with protojson.
//!
//! The gateway knows messages only by their descriptors and makes calls through [`methods::call`], as gRPC
//! does. A new method therefore needs one line in `routes` and nothing else here. Responses of a streaming
//! call are lines of the body, or messages of a websocket.
//!
//! * `routes`: paths and their methods
//! * `read`, `write`: JSON to messages, and messages to JSON
//! * `long`: a long message to JSON, as it arrives
//! * `values`: splits a body into JSON values as it arrives
//! * `unary`, `stream`: calls with one response, and with many; `streamed`: the body of a long one
//! * `websocket`: calls over a websocket
//! * `response`: reads the messages of a gRPC response
//! * `metadata`: gRPC metadata from HTTP headers
//! * `status`: failures as HTTP responses
//! * `origins`: web pages that may call the gateway and read answers

mod long;
mod metadata;
mod origins;
pub(crate) mod read;
mod response;
mod routes;
mod status;
mod stream;
mod streamed;
mod unary;
mod values;
mod websocket;
pub(crate) mod write;

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body::Body;
use hyper::body::Incoming;
use prost_reflect::{DescriptorPool, MethodDescriptor};
use tonic::Code;

use self::origins::Origins;
use self::routes::Route;
use self::status::Form;
use self::values::Values;
use super::context::Context;
use super::methods;
use super::web::http::PortKind;
use super::web::{http as plain_http, redirect};
use crate::metrics::RefusedRequest;
use crate::proto::CLIENT_DESCRIPTORS;
use crate::transport::unread::Answers;
use crate::transport::{Afterwards, AnswerBody, Failure, RequestBody};

/// State that all calls of the gateway share.
#[derive(Debug)]
pub(super) struct Gateway {
    /// Decoded at the first call; `None` if that failed.
    descriptors: OnceLock<Option<DescriptorPool>>,
    origins: Origins,
}

impl Gateway {
    /// Returns a gateway that web pages of these origins may call.
    pub(super) fn new(origins: &[String]) -> Self {
        Self { descriptors: OnceLock::new(), origins: Origins::new(origins) }
    }

    fn method(&self, route: Route) -> Result<MethodDescriptor, Failure> {
        let descriptors = self.descriptors.get_or_init(|| match DescriptorPool::decode(CLIENT_DESCRIPTORS) {
            Ok(descriptors) => Some(descriptors),
            Err(error) => {
                tracing::error!(%error, "the protobuf descriptors cannot be read; the JSON gateway is off");
                None
            }
        });
        let unknown = |what: String| Failure::new(Code::Unimplemented, what);
        // The texts are grpc-go's, as for gRPC calls.
        let service = descriptors
            .as_ref()
            .and_then(|descriptors| descriptors.get_service_by_name(route.service))
            .ok_or_else(|| unknown(format!("unknown service {}", route.service)))?;
        service
            .methods()
            .find(|method| method.name() == route.method)
            .ok_or_else(|| unknown(format!("unknown method {} for service {}", route.method, route.service)))
    }
}

/// One call through the gateway.
struct Call<'a> {
    api: &'a Arc<Context>,
    answers: &'a Answers,
    route: Route,
    method: MethodDescriptor,
}

impl Call<'_> {
    /// Returns a reader of the JSON values in a body.
    fn values<B>(&self, body: B) -> Values<B>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: fmt::Display,
    {
        Values::new(body, self.answers.share(), self.api.inbound.most())
    }

    /// Calls the method, and returns its response as gRPC clients get it.
    async fn answer(
        &self,
        metadata: http::HeaderMap,
        body: RequestBody,
    ) -> Result<response::ResponseReader, Failure> {
        let request = self.route.request(metadata, body)?;
        self.api.wait_for_short_start().await;
        let response = methods::call(self.api, self.answers, request).await;
        Ok(response::ResponseReader::new(response, self.answers.share()))
    }
}

/// Returns the paths of the gateway, each with the path of its gRPC method.
pub(crate) fn paths() -> impl Iterator<Item = (String, String)> {
    routes::all().map(|(name, route)| (format!("/v3/{name}"), route.path()))
}

/// Answers a plain HTTP request on the client port: redirects, calls of the gateway, websockets, health and
/// metrics.
pub(super) async fn answer(
    gateway: &Arc<Gateway>,
    api: &Arc<Context>,
    answers: &Answers,
    afterwards: &Afterwards,
    request: Request<Incoming>,
) -> Response<AnswerBody> {
    let allowed = gateway.origins.allowed(request.headers());
    let mut response = if request.method() == Method::OPTIONS && !plain_http::asks_for_primary(&request) {
        // As in etcd, an OPTIONS request gets the headers and no body. Its status 200 would pass a probe.
        Response::new(AnswerBody::Plain(Bytes::new()))
    } else if let Some(elsewhere) = redirect::answer(&request) {
        elsewhere
    } else if let Some(name) = routes::name_of(request.uri().path()) {
        match (routes::find(name), request.method() == Method::POST) {
            _ if !gateway.origins.may_call(&request) => {
                api.metrics.refused(RefusedRequest::Permission);
                let text = "etcdserver: the origin of this web page is not permitted; add it to --cors";
                status::response(&Failure::new(Code::PermissionDenied, text), Form::Bare)
            }
            (route, _) if super::web::callers::is_upgrade(&request) => {
                websocket::answer(gateway, api, answers, afterwards, route, request)
            }
            (Some(route), true) => dispatch(gateway, api, answers, route, request).await,
            (Some(_), false) => {
                status::response(&Failure::new(Code::Unimplemented, "Method Not Allowed"), Form::Bare)
            }
            (None, _) => status::response(&Failure::new(Code::NotFound, "Not Found"), Form::Bare),
        }
    } else {
        plain_http::answer(api, PortKind::Client, answers, &request).await
    };
    if let Some(origin) = allowed.filter(|_| response.status() != StatusCode::SWITCHING_PROTOCOLS) {
        origins::allow(origin, response.headers_mut());
    }
    response
}

async fn dispatch<B>(
    gateway: &Gateway,
    api: &Arc<Context>,
    answers: &Answers,
    route: Route,
    request: Request<B>,
) -> Response<AnswerBody>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::fmt::Display,
{
    let method = match gateway.method(route) {
        Ok(method) => method,
        Err(failure) => return status::response(&failure, Form::Bare),
    };
    let call = Call { api, answers, route, method };
    if call.method.is_server_streaming() {
        stream::answer(call, request).await
    } else {
        unary::answer(&call, request).await
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;

    /// What is served and has a path in etcd can be reached.
    #[test]
    fn routes_lead_to_methods() {
        let gateway = Gateway::new(&[]);
        let mut unknown = Vec::new();
        for (_, route) in routes::all() {
            match gateway.method(route) {
                Ok(method) => assert_eq!(method.name(), route.method),
                Err(failure) => {
                    assert_eq!(failure.code, Code::Unimplemented);
                    unknown.push(route.service);
                }
            }
        }
        assert!(!unknown.contains(&"etcdserverpb.KV"), "{unknown:?}");
        let pool = gateway.descriptors.get().unwrap().as_ref().unwrap();
        // etcd has no path for these.
        let pathless = ["RangeStream"];
        for service in pool.services().filter(|service| !service.full_name().starts_with("setstone.")) {
            for method in service.methods().filter(|method| !pathless.contains(&method.name())) {
                let is_routed = routes::all()
                    .any(|(_, route)| route.service == service.full_name() && route.method == method.name());
                assert!(is_routed, "{} has no path", method.full_name());
            }
        }
    }

    /// What `read` does not take apart does not occur.
    #[test]
    fn messages_have_no_maps_and_no_well_known_types() {
        let pool = DescriptorPool::decode(CLIENT_DESCRIPTORS).unwrap();
        for message in pool.all_messages() {
            assert!(!message.full_name().starts_with("google.protobuf."), "{}", message.full_name());
            assert!(message.fields().all(|field| !field.is_map()), "{}", message.full_name());
        }
    }
}
