//! Probes, metrics and the page of pods, for the server of a program that embeds a member.

use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};

use super::life::Life;
use crate::embedded::Executor;

/// A [`tower::Service`] that answers as the admin port does. [`Node::admin_service`](super::Node::admin_service)
/// returns one. Cloning is cheap.
///
/// | Path | Answer to `GET` |
/// |---|---|
/// | `/readyz`, `/livez` | readiness and liveness, for the kubelet |
/// | `/primary` | whether this is a serving member of a primary, for a load balancer |
/// | `/metrics` | metrics, for Prometheus |
/// | `/` | the page of pods, for a browser |
/// | `/status`, `/pods`, `/events`, `/health`, `/version` | JSON |
///
/// It changes nothing and shows no key, but it has no authentication. It works below any prefix that the server
/// removes, as axum's `nest_service` does. After the node is dropped, every answer has the status 503.
#[derive(Clone)]
pub struct AdminService {
    life: Weak<Life>,
    executor: Executor,
}

impl AdminService {
    pub(super) fn new(life: &Arc<Life>, executor: Executor) -> Self {
        Self { life: Arc::downgrade(life), executor }
    }
}

impl fmt::Debug for AdminService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminService").finish_non_exhaustive()
    }
}

impl<B> tower::Service<Request<B>> for AdminService {
    type Response = Response<Full<Bytes>>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let life = self.life.upgrade().filter(|life| !life.dropped.is_cancelled());
        let api = life.and_then(|life| life.instance().api.get().cloned());
        let (request, executor) = (request.map(drop), self.executor.clone());
        let answering = async move {
            let (head, body) = api?.answer_admin(&request).await.into_parts();
            Some(Response::from_parts(head, Full::new(body.collect().await.ok()?.to_bytes())))
        };
        Box::pin(async move { Ok(executor.run(answering).await.flatten().unwrap_or_else(stopped)) })
    }
}

fn stopped() -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from("the member has stopped\n"));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response
}
