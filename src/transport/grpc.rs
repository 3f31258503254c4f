//! Unary gRPC calls, directly between hyper and prost.
//!
//! For each call, tonic's generated servers allocate a box for the call, one for the handler's future, one
//! for the body, and two buffers of 8 KiB. This module needs none of them. A message that arrives in one
//! piece is decoded in place, and its byte fields are slices of it. A response is encoded once, into a buffer
//! of its exact size. Most streams still go through tonic.

use std::fmt;
use std::pin::pin;
use std::task::Poll;

use bytes::{BufMut, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response};
use http_body::Body;
use http_body_util::BodyExt;
use prost::Message;
use setstone_client::internal::{MESSAGE_TOO_LARGE, Reason};
use tonic::Code;

use super::encoded::Encoded;
pub use super::encoded::PREFIX_BYTES;
use super::inbound::{Inbound, reserve};
use super::status::{Failure, trailers};
use super::unread::Answers;
use super::{AnswerBody, gzip};
use crate::budget::{Share, Use, Window};
use crate::limits;
use crate::metrics::running;

/// Prefix of every gRPC content type.
const MEDIA_TYPE: &str = "application/grpc";

/// Returns whether a request is gRPC: HTTP/2 with a gRPC content type. As in etcd, HTTP/1 requests never are.
pub fn is_grpc<B>(request: &Request<B>) -> bool {
    request.version() == http::Version::HTTP_2
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(MEDIA_TYPE.as_bytes()))
}

/// Receives the one message of a unary call. While it arrives, it counts towards `share`.
///
/// # Errors
/// If the message is cut short or too large, or does not arrive within [`limits::REQUEST_BODY_TIMEOUT`].
pub(crate) async fn receive<B>(body: B, inbound: &Inbound, share: Option<&Share>) -> Result<Bytes, Failure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    let mut message = pin!(message_bytes(body, inbound, share));
    // The whole message has nearly always arrived, and no timer is needed.
    let bytes = match futures::poll!(message.as_mut()) {
        Poll::Ready(bytes) => bytes,
        Poll::Pending => {
            tokio::time::timeout(limits::REQUEST_BODY_TIMEOUT, message).await.unwrap_or_else(|_| {
                Err(Failure::new(Code::DeadlineExceeded, "the request did not arrive in time"))
            })
        }
    }?;
    running::received(&bytes);
    Ok(bytes)
}

/// Decodes a received message.
pub(crate) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Failure> {
    M::decode(message).map_err(|error| malformed(&error))
}

/// Returns grpc-go's failure for a message that cannot be decoded.
pub(crate) fn malformed(error: &prost::DecodeError) -> Failure {
    Failure::new(Code::Internal, format!("grpc: error unmarshalling request: {error}"))
}

/// Returns the bytes of the body's one message.
async fn message_bytes<B>(mut body: B, inbound: &Inbound, share: Option<&Share>) -> Result<Bytes, Failure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    let mut first = next_data(&mut body).await?.ok_or_else(cut_short)?;
    while first.len() < PREFIX_BYTES {
        let more = next_data(&mut body).await?.ok_or_else(cut_short)?;
        first = [first, more].concat().into();
    }
    let (is_compressed, length) = message_length(&first, inbound.most())?;
    let mut message = first.split_off(PREFIX_BYTES);
    let grows = is_compressed || message.len() < length;
    let mut held = share.filter(|_| grows).map(|share| share.charge(Use::Passing(Window::Calls), 0));
    if message.len() < length {
        // Not reserved at once: the client has only announced this length so far.
        let mut whole = Vec::new();
        loop {
            let needed = whole.len() + message.len();
            if needed > whole.capacity() {
                let capacity = (2 * needed).max(128 << 10).min(length).max(needed);
                reserve(&mut held, capacity)?;
                whole.reserve_exact(capacity - whole.len());
            }
            whole.put(message);
            if needed >= length {
                break;
            }
            message = next_data(&mut body).await?.ok_or_else(cut_short)?;
        }
        message = whole.into();
    }
    if message.len() > length || (!body.is_end_stream() && next_data(&mut body).await?.is_some()) {
        return Err(Failure::new(Code::Internal, "a unary call has one message, but more arrived"));
    }
    if is_compressed { inbound.decompress(&message, &mut held) } else { Ok(message) }
}

/// Returns from the prefix of a message whether it is compressed, and its length, which is at most `limit`.
/// The error texts are grpc-go's.
pub(super) fn message_length(first: &[u8], limit: usize) -> Result<(bool, usize), Failure> {
    let Some(&[compressed, a, b, c, d]) = first.first_chunk::<PREFIX_BYTES>() else {
        return Err(cut_short());
    };
    if compressed > 1 {
        let text = format!("grpc: received unexpected payload format {compressed}");
        return Err(Failure::new(Code::Internal, text));
    }
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if length > limit {
        let text = format!("{MESSAGE_TOO_LARGE} ({length} vs. {limit})");
        return Err(Failure::new(Code::ResourceExhausted, text).because(Reason::MessageTooLarge));
    }
    Ok((compressed == 1, length))
}

pub(super) fn cut_short() -> Failure {
    Failure::new(Code::Internal, "the request ended in the middle of a message: unexpected EOF")
}

/// Returns the next data that is not empty, or `None` at the end.
pub async fn next_data<B>(body: &mut B) -> Result<Option<Bytes>, Failure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    while let Some(frame) = body.frame().await {
        match frame {
            Ok(frame) => match frame.into_data() {
                Ok(data) if !data.is_empty() => return Ok(Some(data)),
                _ => {}
            },
            Err(error) => {
                return Err(Failure::new(Code::Cancelled, format!("the request was interrupted: {error}")));
            }
        }
    }
    Ok(None)
}

/// Encodes a message with its prefix.
pub fn encode<M: Message>(message: &M) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    // Cannot fail: the buffer has room, and would grow.
    let _ = message.encode(&mut bytes);
    bytes.freeze()
}

/// Returns the response to a successful call.
pub fn success(message: Encoded) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Message(message));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response
}

/// Returns the response to a successful call of a client that compresses its messages. The compressed message
/// counts towards `answers`, as `message` did.
pub fn compressed_success(message: Encoded, answers: &Answers) -> Response<AnswerBody> {
    with_gzip(success(
        gzip::compress(&message).map_or(message, |compressed| answers.count(compressed).into()),
    ))
}

/// Declares that the messages of a response may be compressed.
pub(crate) fn with_gzip(mut response: Response<AnswerBody>) -> Response<AnswerBody> {
    response.headers_mut().insert(gzip::ENCODING, gzip::GZIP);
    response
}

/// Returns the response to a streaming call.
pub fn stream(body: tonic::body::Body) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Stream(body));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response
}

/// Extension of the response to a call that has failed with [`Failure::lacks_leader`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct LacksLeader;

/// Returns the response to a failed call, which has headers only.
pub fn failure(failure: &Failure) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Empty);
    *response.headers_mut() = trailers(failure);
    if failure.lacks_leader() {
        response.extensions_mut().insert(LacksLeader);
    }
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    response
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use futures::stream;
    use http_body::Frame;
    use http_body_util::StreamBody;

    use super::*;

    #[derive(Clone, PartialEq, Message)]
    struct Sample {
        #[prost(bytes = "bytes", tag = "1")]
        key: Bytes,
        #[prost(bytes = "bytes", tag = "2")]
        value: Bytes,
        #[prost(int64, tag = "3")]
        lease: i64,
    }

    fn pieces(pieces: Vec<Vec<u8>>) -> impl Body<Data = Bytes, Error = std::io::Error> + Unpin {
        StreamBody::new(stream::iter(pieces.into_iter().map(|piece| Ok(Frame::data(Bytes::from(piece))))))
    }

    async fn received<B>(body: B) -> Result<(Sample, usize), Failure>
    where
        B: Body<Data = Bytes, Error = std::io::Error> + Unpin,
    {
        let message = receive(body, &Inbound::default(), None).await?;
        Ok((decode(message.clone())?, message.len()))
    }

    fn sample() -> Sample {
        Sample { key: "k".into(), value: vec![7; 300].into(), lease: -1 }
    }

    #[tokio::test]
    async fn a_message_arrives_however_it_is_cut() {
        let wire = encode(&sample());
        for cut in 0..=wire.len() {
            let body = pieces(vec![wire[..cut].to_vec(), Vec::new(), wire[cut..].to_vec()]);
            let (got, size) = received(body).await.unwrap();
            assert_eq!((got, size), (sample(), wire.len() - PREFIX_BYTES));
        }
        let bytes = wire.iter().map(|byte| vec![*byte]).collect();
        assert_eq!(received(pieces(bytes)).await.unwrap().0, sample());
    }

    #[tokio::test]
    async fn a_compressed_message_arrives() {
        let wire = gzip::compress(&encode(&sample()).into()).unwrap();
        assert_eq!(wire[0], 1);
        assert_eq!(received(pieces(vec![wire.to_vec()])).await.unwrap().0, sample());
    }

    #[test]
    fn a_compressed_response_counts_until_it_is_dropped() {
        let answers = Answers::of(crate::budget::Budget::default().share());
        let mut random = 1;
        // Half of it can be compressed.
        let value = std::iter::repeat_with(|| {
            random = setstone_types::hash::mix(random);
            random.to_le_bytes()[0] & 15
        });
        let value: Bytes = value.take(1 << 20).collect();
        let message = answers.count(encode(&Sample { value, ..sample() }));
        let response = compressed_success(message.into(), &answers);
        let unread = answers.unread_bytes();
        assert!((400_000..800_000).contains(&unread), "{unread}");
        drop(response);
        assert_eq!(answers.unread_bytes(), 0);
    }

    #[tokio::test]
    async fn a_message_that_is_cut_short_fails() {
        let wire = encode(&sample());
        for cut in 0..wire.len() {
            let failure = received(pieces(vec![wire[..cut].to_vec()])).await.unwrap_err();
            assert_eq!(failure, cut_short());
        }
    }

    #[tokio::test]
    async fn what_is_no_message_fails_without_reading_on() {
        let claim = |length: usize| {
            let mut bytes = vec![0];
            bytes.extend_from_slice(&(length as u32).to_be_bytes());
            bytes
        };
        let failure = received(pieces(vec![claim(2_200_010)])).await.unwrap_err();
        let text = "grpc: received message larger than max (2200010 vs. 2097152)";
        assert_eq!(failure, Failure::new(Code::ResourceExhausted, text).because(Reason::MessageTooLarge));

        let failure = received(pieces(vec![vec![1, 0, 0, 0, 0]])).await.unwrap_err();
        assert_eq!(failure.code, Code::Internal, "compressed, and no gzip");
        let failure = received(pieces(vec![vec![9, 0, 0, 0, 0]])).await.unwrap_err();
        assert_eq!(failure.code, Code::Internal);
        let failure = received(pieces(vec![vec![0, 0, 0, 0, 1, 255]])).await.unwrap_err();
        assert_eq!(failure.code, Code::Internal);

        let twice = [encode(&sample()), encode(&sample())].concat();
        assert!(received(pieces(vec![twice])).await.is_err());
        let twice = vec![encode(&sample()).to_vec(), encode(&sample()).to_vec()];
        assert!(received(pieces(twice)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn half_a_message_does_not_wait_for_ever() {
        let half =
            stream::iter([Ok::<_, std::io::Error>(Frame::data(Bytes::from_static(&[0, 0, 0, 0, 9, 1])))]);
        let body = StreamBody::new(futures::StreamExt::chain(half, stream::pending()));
        let failure = received(body).await.unwrap_err();
        assert_eq!(failure.code, Code::DeadlineExceeded);
    }

    #[test]
    fn texts_survive_the_wire() {
        for text in ["etcdserver: key is not provided", "100%\n", "grüße", ""] {
            let response = failure(&Failure::new(Code::NotFound, text));
            let status = tonic::Status::from_header_map(response.headers()).unwrap();
            assert_eq!((status.code(), status.message()), (Code::NotFound, text));
        }
    }

    #[test]
    fn unknown_fields_are_ignored() {
        let mut bytes = sample().encode_to_vec();
        bytes.extend_from_slice(&[0xf8, 0x7f, 0x05]);
        assert_eq!(Sample::decode(bytes.as_slice()).unwrap(), sample());
    }
}
