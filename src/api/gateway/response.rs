//! Reads the messages of a gRPC response without a network.

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use tonic::{Code, Status};

use crate::api::wire::texts;
use crate::budget::{Charge, Share, Use, Window};
use crate::transport::{AnswerBody, Failure, grpc};

/// Size up to which the JSON gateway assembles a message of a stream without asking for room, in bytes. A step of history
/// and a part of a range fit, and were admitted already.
const ADMITTED_MESSAGE_BYTES: usize = 5 << 20;

/// A gRPC response that is being read.
#[derive(Debug)]
pub(super) struct ResponseReader {
    body: AnswerBody,
    /// The beginning of a message.
    buffer: BytesMut,
    held: Charge,
    /// The failure in the headers.
    failure: Option<Failure>,
    has_ended: bool,
}

impl ResponseReader {
    /// A message that arrives in pieces counts towards `share`.
    pub(super) fn new(response: Response<AnswerBody>, share: &Share) -> Self {
        let (failure, held) = (failure_in(response.headers()), share.charge(Use::Passing(Window::Calls), 0));
        Self { body: response.into_body(), buffer: BytesMut::new(), held, failure, has_ended: false }
    }

    /// Returns the next message, or `None` after the last one or after a failure. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Result<Bytes, Failure>> {
        loop {
            if let Some(message) = self.buffered() {
                return Some(Ok(message));
            }
            let data = match self.piece().await? {
                Ok(data) => data,
                failure => return Some(failure),
            };
            if let Some(message) = self.take(data) {
                return Some(Ok(message));
            }
            if self.buffer.len() <= ADMITTED_MESSAGE_BYTES {
                self.held.resize(self.buffer.len());
            } else if !self.held.try_resize(self.buffer.len()) {
                (self.has_ended, self.buffer) = (true, BytesMut::new());
                return Some(Err(texts::TOO_MANY_REQUESTS.into()));
            }
        }
    }

    /// Like [`ResponseReader::next`], for the next bytes of the body.
    pub(super) async fn piece(&mut self) -> Option<Result<Bytes, Failure>> {
        if self.has_ended {
            return None;
        }
        let ended = match self.failure.take() {
            Some(failure) => Some(failure),
            None => match self.body.frame().await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => return Some(Ok(data)),
                    Err(frame) => frame.trailers_ref().and_then(failure_in),
                },
                Some(Err(status)) => Some(Failure::new(status.code(), status.message().to_owned())),
                None => None,
            },
        };
        self.has_ended = true;
        ended.map(Err)
    }

    /// Returns the data if it is exactly one message, as it nearly always is. Otherwise buffers it.
    fn take(&mut self, mut data: Bytes) -> Option<Bytes> {
        let is_whole = message_length(&data).is_some_and(|length| grpc::PREFIX_BYTES + length == data.len());
        if self.buffer.is_empty() && is_whole {
            data.advance(grpc::PREFIX_BYTES);
            return Some(data);
        }
        self.buffer.extend_from_slice(&data);
        None
    }

    fn buffered(&mut self) -> Option<Bytes> {
        let whole = grpc::PREFIX_BYTES + message_length(&self.buffer)?;
        if self.buffer.len() < whole {
            return None;
        }
        let mut message = self.buffer.split_to(whole).freeze();
        message.advance(grpc::PREFIX_BYTES);
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
        self.held.resize(self.buffer.len());
        Some(message)
    }
}

/// Returns the length in a message's prefix, if the prefix is complete.
pub(super) fn message_length(bytes: &[u8]) -> Option<usize> {
    let [_, a, b, c, d] = *bytes.first_chunk::<{ grpc::PREFIX_BYTES }>()?;
    Some(u32::from_be_bytes([a, b, c, d]) as usize)
}

fn failure_in(headers: &HeaderMap) -> Option<Failure> {
    let status = Status::from_header_map(headers)?;
    (status.code() != Code::Ok).then(|| Failure::new(status.code(), status.message().to_owned()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use futures::stream;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;
    use crate::proto::etcdserverpb as pb;

    fn reader(response: Response<AnswerBody>) -> ResponseReader {
        ResponseReader::new(response, &crate::budget::Budget::default().share())
    }

    async fn all(mut answered: ResponseReader) -> Vec<Result<Bytes, Failure>> {
        let mut found = Vec::new();
        while let Some(message) = answered.next().await {
            found.push(message);
        }
        assert_eq!(answered.next().await, None);
        found
    }

    fn pieces(pieces: Vec<Frame<Bytes>>) -> ResponseReader {
        let frames = stream::iter(pieces.into_iter().map(Ok::<_, Status>));
        reader(grpc::stream(tonic::body::Body::new(StreamBody::new(frames))))
    }

    #[tokio::test]
    async fn one_message_or_one_failure_is_the_answer_to_a_unary_call() {
        let message = pb::LeaseStatus { id: 5 };
        let answer = reader(grpc::success(grpc::encode(&message).into()));
        assert_eq!(all(answer).await, [Ok(Bytes::from(prost::Message::encode_to_vec(&message)))]);
        let failure = Failure::new(Code::NotFound, "etcdserver: 100 % „gone“");
        assert_eq!(all(reader(grpc::failure(&failure))).await, [Err(failure)]);
    }

    #[tokio::test]
    async fn streams_are_read_however_they_are_cut() {
        let messages = [1, 0, 300].map(|id| pb::LeaseStatus { id });
        let expected: Vec<_> =
            messages.iter().map(|message| Ok(Bytes::from(prost::Message::encode_to_vec(message)))).collect();
        let wire: Bytes =
            messages.iter().map(|message| grpc::encode(message).to_vec()).collect::<Vec<_>>().concat().into();
        for cut in 0..=wire.len() {
            let cut = vec![Frame::data(wire.slice(..cut)), Frame::data(wire.slice(cut..))];
            assert_eq!(all(pieces(cut)).await, expected);
        }
        let failure = Failure::new(Code::Unavailable, "etcdserver: no leader");
        let ends = vec![Frame::data(wire), Frame::trailers(crate::transport::status::trailers(&failure))];
        let found = all(pieces(ends)).await;
        assert_eq!((&found[..3], &found[3]), (&expected[..], &Err(failure)));
    }
}
