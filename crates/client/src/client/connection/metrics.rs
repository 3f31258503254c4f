//! The metrics of a member.

use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use tonic::body::Body;
use tonic::{Response, Status};
use tower::ServiceExt as _;

use super::failure::Kind;
use super::{Connection, attempt};
use crate::error::Error;

/// Maximum size of a member's metrics that the client accepts, in bytes. They have about 100 KiB.
const CALLER_METRICS_BYTES: usize = 4 << 20;

impl Connection {
    /// Returns the metrics that the member serves for Prometheus, as text.
    pub(crate) async fn metrics(&self, limit: Duration) -> Result<String, Error> {
        let wrong = |reason: String| Status::internal(format!("the metrics cannot be read: {reason}"));
        let scrape = async {
            let request = Request::get("/metrics").body(Body::empty());
            let request = request.map_err(|error| wrong(error.to_string()))?;
            let response =
                self.channel().oneshot(request).await.map_err(|error| Status::from_error(error.into()))?;
            if response.status() != StatusCode::OK {
                return Err(wrong(response.status().to_string()));
            }
            let body = Limited::new(response.into_body(), CALLER_METRICS_BYTES).collect().await;
            let body = body.map_err(|error| wrong(error.to_string()))?.to_bytes();
            String::from_utf8(body.into()).map(Response::new).map_err(|error| wrong(error.to_string()))
        };
        attempt(Kind::Read, limit, &self.endpoint, scrape).await
    }
}
