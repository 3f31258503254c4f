//! Reads the messages of a client's stream as they arrive.

use std::fmt;

use bytes::{Buf, Bytes, BytesMut};
use http_body::{Body, Frame};
use http_body_util::StreamBody;

use super::inbound::reserve;
use super::request::BodyError;
use super::{Failure, RequestBody, grpc, gzip};
use crate::budget::{Charge, Share, Use, Window};
use crate::limits;

/// Reads messages from the body of a request. Buffers at most one message and the data that arrived with it.
/// The messages of most streams contain only keys and leases, so [`limits::RECEIVED_MESSAGE_BYTES`] is enough.
#[derive(Debug)]
pub struct Messages<B> {
    body: B,
    buffer: BytesMut,
    /// The memory of a larger message; `None` if the stream may have none.
    large: Option<Charge>,
}

impl<B> Messages<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: fmt::Display,
{
    /// Creates a reader of `body`.
    pub fn new(body: B) -> Self {
        Self { body, buffer: BytesMut::new(), large: None }
    }

    /// Creates a reader of messages that carry values of any size. A large one counts towards `share` until the next
    /// one begins.
    pub(crate) fn with_values(body: B, share: &Share) -> Self {
        Self { large: Some(share.charge(Use::Passing(Window::Calls), 0)), ..Self::new(body) }
    }

    /// Returns the next message, decoded, and its size in bytes.
    #[cfg(test)]
    async fn next<M: prost::Message + Default>(&mut self) -> Result<Option<(M, usize)>, Failure> {
        let Some(message) = self.next_encoded().await? else { return Ok(None) };
        let size = message.len();
        Ok(Some((grpc::decode(message)?, size)))
    }

    /// Returns the next message, or `None` if the client sends no more. Cancel safe.
    ///
    /// # Errors
    /// If a message is too large or cut short.
    pub(crate) async fn next_encoded(&mut self) -> Result<Option<Bytes>, Failure> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(Some(message));
            }
            match grpc::next_data(&mut self.body).await? {
                Some(data) => self.buffer.extend_from_slice(&data),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(grpc::cut_short()),
            }
        }
    }

    /// Returns the next message if it is complete.
    fn buffered(&mut self) -> Result<Option<Bytes>, Failure> {
        if self.buffer.len() < grpc::PREFIX_BYTES {
            return Ok(None);
        }
        let most =
            if self.large.is_some() { limits::LARGEST_ENTRY_BYTES } else { limits::RECEIVED_MESSAGE_BYTES };
        let (is_compressed, length) = grpc::message_length(&self.buffer, most)?;
        reserve(&mut self.large, if length > limits::RECEIVED_MESSAGE_BYTES { length } else { 0 })?;
        if self.buffer.len() < grpc::PREFIX_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(grpc::PREFIX_BYTES);
        let message = self.buffer.get(..length).unwrap_or_default();
        // Copied, because slices of the buffer would keep all of it in memory.
        let message = if is_compressed {
            gzip::decompress(message, limits::RECEIVED_MESSAGE_BYTES)?
        } else {
            Bytes::copy_from_slice(message)
        };
        self.buffer.advance(length);
        if self.buffer.is_empty() || length > limits::RECEIVED_MESSAGE_BYTES {
            // So that an idle stream holds no memory, and no stream that of a large message.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(message))
    }
}

/// Returns a body with the same messages, decompressed. tonic would read only the first member of a gzip message.
pub(crate) fn decompressed(body: RequestBody) -> RequestBody {
    let frames = futures::stream::try_unfold(Messages::new(body), |mut messages| async move {
        let next = messages.next_encoded().await;
        let next = next.map_err(tonic::Status::from)?;
        Ok::<_, BodyError>(next.map(|message| {
            let prefixed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
            (Frame::data(Bytes::from(prefixed)), messages)
        }))
    });
    RequestBody::Made(Box::pin(StreamBody::new(frames)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use futures::stream;
    use prost::Message;
    use tonic::Code;

    use super::*;

    #[derive(Clone, PartialEq, Message)]
    struct Sample {
        #[prost(bytes = "bytes", tag = "1")]
        key: Bytes,
    }

    fn body(pieces: Vec<Vec<u8>>) -> impl Body<Data = Bytes, Error = std::io::Error> + Unpin {
        StreamBody::new(stream::iter(pieces.into_iter().map(|piece| Ok(Frame::data(Bytes::from(piece))))))
    }

    #[tokio::test]
    async fn messages_arrive_however_they_are_cut() {
        let samples: Vec<_> = ["a", "", "ccc"].map(|key| Sample { key: key.into() }).into();
        let wire = samples.iter().map(|sample| grpc::encode(sample).to_vec()).collect::<Vec<_>>().concat();
        for cut in 0..=wire.len() {
            let mut messages = Messages::new(body(vec![wire[..cut].to_vec(), wire[cut..].to_vec()]));
            for sample in &samples {
                let (message, size) = messages.next::<Sample>().await.unwrap().unwrap();
                assert_eq!((&message, size), (sample, sample.encoded_len()));
            }
            assert_eq!(messages.next::<Sample>().await.unwrap(), None);
        }
    }

    #[tokio::test]
    async fn tonic_gets_all_members_of_a_compressed_message() {
        let plain = grpc::encode(&Sample { key: "in several members".into() });
        let members = plain[grpc::PREFIX_BYTES..].chunks(8).flat_map(|part| {
            let mut compressor = gzip::Compressor::new();
            compressor.write(part);
            compressor.finish().slice(grpc::PREFIX_BYTES..)
        });
        let members: Vec<u8> = members.collect();
        let wire = [&[1][..], &(members.len() as u32).to_be_bytes(), &members, &plain].concat();
        let body = decompressed(RequestBody::Message(Some(wire.into())));
        assert_eq!(http_body_util::BodyExt::collect(body).await.unwrap().to_bytes(), plain.repeat(2));
    }

    #[tokio::test]
    async fn a_large_message_arrives_within_the_budget_and_gives_its_memory_back() {
        let samples = [3 << 20, 1].map(|bytes| Sample { key: vec![7; bytes].into() });
        let wire = || body(samples.iter().map(|sample| grpc::encode(sample).to_vec()).collect());
        let share = crate::budget::Budget::new(8 << 20).share();
        let mut first = Messages::with_values(wire(), &share);
        assert_eq!(first.next::<Sample>().await.unwrap().unwrap().0, samples[0]);
        let refused = Messages::with_values(wire(), &share).next_encoded().await.map(drop).unwrap_err();
        assert_eq!(refused.reason, crate::error::Reason::InboundBusy);
        assert_eq!(first.next::<Sample>().await.unwrap().unwrap().0, samples[1]);
        assert!(Messages::with_values(wire(), &share).next_encoded().await.is_ok());
        let mut too_large = Messages::with_values(body(vec![vec![0, 0x7f, 0, 0, 0]]), &share);
        assert_eq!(too_large.next_encoded().await.unwrap_err().reason, crate::error::Reason::MessageTooLarge);
    }

    #[tokio::test]
    async fn what_is_no_message_ends_the_call() {
        let mut cut_short = Messages::new(body(vec![vec![0, 0, 0, 0, 9, 1]]));
        assert_eq!(cut_short.next::<Sample>().await.unwrap_err(), grpc::cut_short());
        let mut too_large = Messages::new(body(vec![vec![0, 0x7f, 0, 0, 0]]));
        assert_eq!(too_large.next::<Sample>().await.unwrap_err().code, Code::ResourceExhausted);
        let mut nonsense = Messages::new(body(vec![vec![0, 0, 0, 0, 1, 255]]));
        assert_eq!(nonsense.next::<Sample>().await.unwrap_err().code, Code::Internal);
    }
}
