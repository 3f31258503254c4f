//! The body of a response. An enum, so that the common forms need no allocation.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use super::encoded::Encoded;
use super::status::{self, Failure};

/// The body of a response.
#[derive(Debug)]
pub enum AnswerBody {
    /// Empty: a failed gRPC call, whose status is in the headers.
    Empty,
    /// A gRPC message, followed by the status OK.
    Message(Encoded),
    /// The status OK that follows the message.
    Ok,
    /// The whole body of a plain HTTP response.
    Plain(Bytes),
    /// A stream of gRPC messages.
    Stream(tonic::body::Body),
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        let this = &mut *self;
        if let Self::Stream(body) = this {
            return Pin::new(body).poll_frame(cx);
        }
        Poll::Ready(match std::mem::replace(this, Self::Empty) {
            Self::Message(message) => {
                let (piece, rest) = message.next();
                *this = rest.map_or(Self::Ok, Self::Message);
                Some(Ok(Frame::data(piece)))
            }
            Self::Ok => Some(Ok(Frame::trailers(status::ok()))),
            Self::Plain(bytes) => Some(Ok(Frame::data(bytes))),
            Self::Empty | Self::Stream(_) => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Message(_) | Self::Ok => false,
            Self::Plain(bytes) => bytes.is_empty(),
            Self::Stream(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Plain(bytes) => SizeHint::with_exact(bytes.len() as u64),
            // hyper would send an exact size as `content-length`, which gRPC responses do not have.
            _ => SizeHint::default(),
        }
    }
}

/// Returns `body` with an early end: if `end` resolves first, the body ends with `failure`.
pub fn until<E>(body: tonic::body::Body, end: E, failure: Failure) -> tonic::body::Body
where
    E: Future<Output = ()> + Send + 'static,
{
    if body.is_end_stream() {
        // The status is in the headers. gRPC for Go takes it only from headers that end the stream.
        return body;
    }
    tonic::body::Body::new(Until { body, end: Box::pin(end), failure: Some(failure) })
}

/// See [`until`].
struct Until {
    body: tonic::body::Body,
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// `None` once the body has ended.
    failure: Option<Failure>,
}

impl Body for Until {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        let this = &mut *self;
        if this.failure.is_none() {
            return Poll::Ready(None);
        }
        // Data that is ready is sent first.
        match Pin::new(&mut this.body).poll_frame(cx) {
            Poll::Ready(None) => {
                this.failure = None;
                return Poll::Ready(None);
            }
            Poll::Ready(frame) => return Poll::Ready(frame),
            Poll::Pending => {}
        }
        if this.end.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        Poll::Ready(this.failure.take().map(|failure| Ok(Frame::trailers(status::trailers(&failure)))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_of_headers_alone_stays_one() {
        let failure = Failure::new(tonic::Code::Unavailable, "stopped");
        assert!(until(tonic::body::Body::empty(), std::future::pending(), failure).is_end_stream());
    }
}
