//! Answers that end within a message.
//!
//! tonic reports each of them as an internal error of its decoder, and drops the status that the server has sent. Here that
//! status becomes the error of the body, which tonic passes on.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http::header::CONTENT_TYPE;
use http_body::Frame;
use tonic::body::Body;
use tonic::{Code, Status};

/// The body of an answer. It fails with the status in its trailers, or because it has none.
#[derive(Debug, Default)]
pub struct Checked {
    body: Body,
    awaits_status: bool,
}

pub(super) fn checked(response: Response<Body>) -> Response<Checked> {
    // The channel also fetches the metrics, as plain HTTP.
    let is_grpc = response
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    let awaits_status = is_grpc && !response.headers().contains_key("grpc-status");
    response.map(|body| Checked { body, awaits_status })
}

impl http_body::Body for Checked {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let part = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let is_data = matches!(&part, Some(Ok(frame)) if frame.is_data());
        if is_data || !std::mem::take(&mut self.awaits_status) {
            return Poll::Ready(part);
        }
        Poll::Ready(Some(match part {
            Some(Ok(frame)) => match frame.trailers_ref().and_then(Status::from_header_map) {
                Some(status) if status.code() != Code::Ok => Err(status),
                _ => Ok(frame),
            },
            Some(Err(status)) => Err(status),
            None => Err(Status::unavailable("the answer broke off")),
        }))
    }
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, StatusCode};
    use http_body_util::StreamBody;
    use tonic::Streaming;
    use tonic::codec::Codec as _;

    use super::*;

    /// Returns what tonic makes of half a message, and of `end`.
    async fn error_after_half(end: Option<Status>) -> Status {
        let trailers = end.map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).unwrap();
            Frame::trailers(trailers)
        });
        let frames = [Frame::data(Bytes::from_static(&[0, 0, 0, 0, 9, 1]))].into_iter().chain(trailers);
        let body = Body::new(StreamBody::new(futures::stream::iter(frames.map(Ok::<_, Status>))));
        let decoder = tonic_prost::ProstCodec::<(), ()>::default().decoder();
        let body = checked(Response::builder().header(CONTENT_TYPE, "application/grpc").body(body).unwrap())
            .into_body();
        Streaming::new_response(decoder, body, StatusCode::OK, None, None).message().await.unwrap_err()
    }

    #[tokio::test]
    async fn an_answer_that_breaks_off_keeps_its_status() {
        let status = error_after_half(Some(Status::aborted("replaced"))).await;
        assert_eq!((status.code(), status.message()), (Code::Aborted, "replaced"));
        assert_eq!(error_after_half(None).await.code(), Code::Unavailable);
    }
}
