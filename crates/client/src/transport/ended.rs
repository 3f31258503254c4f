//! Client requests that end with their last data frame.
//!
//! tonic sends an additional empty frame to end a request. That costs every call a packet, and wakes the
//! server once more.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::util::{MapRequest, MapResponse};

use super::broken_off::{Checked, checked};

/// A channel whose requests end with their last data frame, and whose answers end with a status.
pub type Ended = MapResponse<
    MapRequest<Channel, fn(Request<Body>) -> Request<Body>>,
    fn(Response<Body>) -> Response<Checked>,
>;

/// Wraps `channel` as an [`Ended`].
pub fn ended(channel: Channel) -> Ended {
    let ahead = |request: Request<Body>| request.map(|body| Body::new(Ahead { body, next: None }));
    MapResponse::new(MapRequest::new(channel, ahead), checked)
}

type Part = Option<Result<Frame<Bytes>, Status>>;

/// Reads one frame ahead, if it is ready: hyper asks with each frame whether it was the last one.
struct Ahead {
    body: Body,
    next: Option<Part>,
}

impl http_body::Body for Ahead {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Part> {
        let part = match self.next.take() {
            Some(part) => part,
            None => ready!(Pin::new(&mut self.body).poll_frame(cx)),
        };
        if matches!(part, Some(Ok(_)))
            && let Poll::Ready(next) = Pin::new(&mut self.body).poll_frame(cx)
        {
            self.next = Some(next);
        }
        Poll::Ready(part)
    }

    fn is_end_stream(&self) -> bool {
        match &self.next {
            Some(next) => next.is_none(),
            None => self.body.is_end_stream(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, Stream, StreamExt as _, stream};
    use http_body::Body as _;
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    /// What is sent without waiting, and of each part whether it says that it is the last.
    fn sent(parts: impl Stream<Item = Result<&'static str, Status>> + Send + 'static) -> Vec<(String, bool)> {
        let frames = parts.map(|part| part.map(|text| Frame::data(Bytes::from(text))));
        let mut body = Ahead { body: Body::new(StreamBody::new(frames)), next: None };
        let mut sent = Vec::new();
        while let Some(Some(part)) = body.frame().now_or_never() {
            let text = match part {
                Ok(frame) => format!("{:?}", frame.into_data().unwrap_or_default()),
                Err(status) => status.message().to_owned(),
            };
            sent.push((text, body.is_end_stream()));
        }
        sent
    }

    #[test]
    fn the_last_data_says_that_it_is_the_last() {
        let sent = sent(stream::iter([Ok("one"), Ok("two")]));
        assert_eq!(sent, [("b\"one\"".into(), false), ("b\"two\"".into(), true)]);
    }

    #[test]
    fn data_does_not_wait_for_what_follows() {
        let sent = sent(stream::iter([Ok("one")]).chain(stream::pending()));
        assert_eq!(sent, [("b\"one\"".into(), false)]);
    }

    #[test]
    fn a_failure_follows_what_came_before_it() {
        let sent = sent(stream::iter([Ok("one"), Err(Status::cancelled("two"))]));
        assert_eq!(sent, [("b\"one\"".into(), false), ("two".into(), false)]);
    }
}
