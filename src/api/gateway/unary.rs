//! Calls with one response.

use std::fmt;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use http_body::{Body, Frame};
use tonic::Code;

use super::long::Converter;
use super::response::{self, ResponseReader};
use super::status::{Form, JSON};
use super::{Call, metadata, read, status, streamed, write};
use crate::api::wire::request::most_elements;
use crate::api::wire::{deadline, texts};
use crate::budget::{Use, Window};
use crate::limits;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, RequestBody, grpc};

/// Marks a request whose answer must be one piece of the body, because each piece becomes a message of a websocket.
#[derive(Clone, Copy, Debug)]
pub(super) struct InOnePiece;

/// Answers the call.
pub(super) async fn answer<B>(call: &Call<'_>, request: Request<B>) -> Response<AnswerBody>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    match json_answer(call, request).await {
        Ok(body) => {
            let mut response = Response::new(body);
            response.headers_mut().insert(CONTENT_TYPE, JSON);
            response
        }
        Err(failure) => status::response(&failure, Form::Bare),
    }
}

async fn json_answer<B>(call: &Call<'_>, request: Request<B>) -> Result<AnswerBody, Failure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    let (head, body) = request.into_parts();
    let timeout = metadata::timeout(&head.headers)?;
    let body = message(call, body).await?;
    let asked = async {
        let mut answered = call.answer(metadata::of(&head.headers), body).await?;
        let first = answered.piece().await.unwrap_or_else(|| Err(cut_short()))?;
        Ok((answered, first))
    };
    let (answered, first) = deadline::within(timeout, asked).await?;
    let length = response::message_length(&first).ok_or_else(cut_short)?;
    let first = first.slice(grpc::PREFIX_BYTES..);
    if first.len() == length && length <= limits::CONVERTED_STEP_BYTES {
        // Room for base64, which is a third longer, and for the field names.
        let mut text = Vec::with_capacity(length * 2 + 128);
        write::write(&call.method.output(), first, &mut text)?;
        return Ok(AnswerBody::Plain(call.answers.count(text.into())));
    }
    let converter = Converter::new(call.method.output(), length);
    let mut long = Long { answered, unread: first, converter, answers: call.answers.clone() };
    if length <= limits::SHORT_ANSWER_BYTES || head.extensions.get::<InOnePiece>().is_some() {
        let (mut text, mut held) = (Vec::new(), call.answers.share().charge(Use::Passing(Window::Calls), 0));
        while let Some(more) = long.next().await? {
            text.extend_from_slice(&more);
            if text.len() > 2 * limits::SHORT_ANSWER_BYTES && !held.try_resize(text.len()) {
                return Err(texts::TOO_MANY_REQUESTS.into());
            }
        }
        return Ok(AnswerBody::Plain(call.answers.count(text.into())));
    }
    // A failure from here on breaks the connection off, so that no client takes the text for complete.
    let frames = futures::stream::try_unfold(long, |mut long| async move {
        let text = long.next().await.map_err(tonic::Status::from)?;
        Ok::<_, tonic::Status>(text.map(|text| (Frame::data(text), long)))
    });
    Ok(streamed::body(frames))
}

fn cut_short() -> Failure {
    Failure::new(Code::Internal, "the method returned no complete response")
}

/// A long response, which is converted in steps.
struct Long {
    answered: ResponseReader,
    /// Bytes of the message that the converter has not seen.
    unread: Bytes,
    converter: Converter,
    answers: Answers,
}

impl Long {
    /// Returns the next part of the text, or `None` at its end.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let mut text = Vec::new();
        while text.is_empty() && !self.converter.is_done() {
            if self.unread.is_empty() {
                self.unread = self.answered.piece().await.unwrap_or_else(|| Err(cut_short()))?;
            }
            let _turn = self.answers.share().step(limits::STEP_PAIRS).await;
            let bytes = self.unread.split_to(self.unread.len().min(limits::CONVERTED_STEP_BYTES));
            self.converter.convert(&bytes, &mut text)?;
        }
        Ok((!text.is_empty()).then(|| self.answers.count(text.into())))
    }
}

/// Reads the one message of a call. An empty body is an empty message.
pub(super) async fn message<B>(call: &Call<'_>, body: B) -> Result<RequestBody, Failure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    let text = call.values(body).single().await?;
    let kind = call.method.input();
    let message = if text.is_empty() {
        read::Converted::new(kind)
    } else {
        read::read(&kind, &text, most_elements(&call.api.requests))?
    };
    Ok(RequestBody::Message(Some(grpc::encode(&message))))
}
