//! Calls with many responses: one line `{"result":…}` for each, and `{"error":…}` for a failure. If the
//! client streams too, its body is a sequence of JSON values, which are read while the responses go out.

use std::fmt;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response};
use http_body::{Body, Frame};
use http_body_util::StreamBody;
use prost_reflect::MessageDescriptor;
use tokio::time::Instant;
use tonic::Code;

use super::response::ResponseReader;
use super::status::{Form, JSON};
use super::{Call, metadata, read, status, streamed, unary, write};
use crate::api::wire::deadline;
use crate::api::wire::request::most_elements;
use crate::env::workers;
use crate::limits;
use crate::transport::request::BodyError;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, RequestBody, grpc};

/// Answers the call. The headers wait for the first line, because until then a failure can still have an HTTP
/// status.
pub(super) async fn answer<B>(call: Call<'_>, request: Request<B>) -> Response<AnswerBody>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: fmt::Display,
{
    let (head, body) = request.into_parts();
    let deadline = match metadata::timeout(&head.headers) {
        Ok(timeout) => timeout.map(|timeout| Instant::now() + timeout),
        Err(failure) => return status::response(&failure, Form::Bare),
    };
    let body = if call.method.is_client_streaming() {
        Ok(messages(&call, body))
    } else {
        unary::message(&call, body).await
    };
    let body = match body {
        Ok(body) => body,
        Err(failure) => return status::response(&failure, Form::Bare),
    };
    let metadata = metadata::of(&head.headers);
    let (kind, answers) = (call.method.output(), call.answers.clone());
    let answered = match call.answer(metadata, body).await {
        Ok(answered) => answered,
        Err(failure) => return status::response(&failure, Form::Line),
    };
    let mut lines = Lines { answered, deadline, kind, answers, has_failed: false };
    let first = match lines.next().await {
        Some(Err(failure)) => return status::response(&failure, Form::Line),
        Some(Ok(line)) => line,
        // As in etcd, an empty response has no content type.
        None => return Response::new(AnswerBody::Plain(Bytes::new())),
    };
    let frames = futures::stream::unfold((Some(first), lines), |(first, mut lines)| async move {
        let line = match first {
            Some(line) => line,
            None => match lines.next().await? {
                Ok(line) => line,
                Err(failure) => status::text(&failure, Form::Line),
            },
        };
        Some((Ok::<_, tonic::Status>(Frame::data(line)), (None, lines)))
    });
    let mut response = Response::new(streamed::body(frames));
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    // By default, nginx holds lines back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// Converts a body to messages as the call asks for them. As in etcd, an invalid message ends the client's
/// stream without an error.
fn messages<B>(call: &Call<'_>, body: B) -> RequestBody
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: fmt::Display,
{
    let (values, kind) = (call.values(body), call.method.input());
    let most = most_elements(&call.api.requests);
    let messages = futures::stream::unfold((values, kind), move |(mut values, kind)| async move {
        let message = match values.next().await {
            Ok(Some(text)) => read::read(&kind, &text, most),
            Ok(None) => return None,
            Err(failure) => Err(failure),
        };
        match message {
            Ok(message) => {
                let frame = Frame::data(grpc::encode(&message));
                Some((Ok::<_, BodyError>(frame), (values, kind)))
            }
            Err(failure) if failure.code == Code::InvalidArgument => None,
            Err(failure) => Some((Err(failure.into()), (values, kind))),
        }
    });
    RequestBody::Made(Box::pin(StreamBody::new(messages)))
}

/// Response lines, one for each message.
struct Lines {
    answered: ResponseReader,
    deadline: Option<Instant>,
    kind: MessageDescriptor,
    answers: Answers,
    has_failed: bool,
}

impl Lines {
    /// Returns the next line, or `None` after the last one or after a failure.
    async fn next(&mut self) -> Option<Result<Bytes, Failure>> {
        if self.has_failed {
            return None;
        }
        let next = self.answered.next();
        let answered = match self.deadline {
            Some(deadline) => tokio::time::timeout_at(deadline, next)
                .await
                .unwrap_or_else(|_| Some(Err(deadline::exceeded()))),
            None => next.await,
        };
        let line = answered?.and_then(|message| self.line(message));
        self.has_failed = line.is_err();
        Some(line)
    }

    fn line(&self, message: Bytes) -> Result<Bytes, Failure> {
        let mut line = Vec::with_capacity(message.len() * 2 + 128);
        line.extend_from_slice(b"{\"result\":");
        let is_long = message.len() > limits::CONVERTED_STEP_BYTES;
        workers::may_block_if(is_long, || write::write(&self.kind, message, &mut line))?;
        line.extend_from_slice(b"}\n");
        Ok(self.answers.count(line.into()))
    }
}
