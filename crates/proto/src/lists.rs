//! Counts the elements of a request's repeated fields before the request is decoded. Pure.
//!
//! An empty element takes two bytes on the wire, and over a hundred once it is decoded. So a limit on the size of a
//! request does not limit its memory. `proto/generator/shapes.rs` finds the repeated fields of all requests.

use bytes::Buf as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::ProstCodec;

use super::nested::Deep;
use setstone_types::limits;

/// Size below which the lists of a request are not counted, in bytes. Nearly all requests are smaller, and their
/// elements take at most 256 KiB.
const UNCOUNTED_REQUEST_BYTES: usize = 4 << 10;
/// Minimum size of a message in a long list of valid content, in bytes: a permission or an operation with a tiny key.
const LISTED_MESSAGE_BYTES: usize = 6;
/// The same for a number or a text. Ids and names differ from each other, so few of them are shorter.
const LISTED_VALUE_BYTES: usize = 3;

/// A message of a call, with the places of its lists.
pub trait Listed {
    /// Full name in protobuf.
    const NAME: &str;
    /// Index in `SHAPES`; 0 if there is nothing to count.
    const SHAPE: usize;
}

impl<M: Listed> Listed for Deep<M> {
    const NAME: &str = M::NAME;
    const SHAPE: usize = M::SHAPE;
}

/// A field that is repeated, or leads to one that is.
struct Field {
    tag: u32,
    holds: Holds,
    /// Shape of the field's messages.
    inner: usize,
}

#[derive(Clone, Copy)]
enum Holds {
    OneMessage,
    Messages,
    Texts,
    Varints,
    /// Numbers of this many bytes.
    Fixed(usize),
}

include!("generated/shapes.rs");

/// How many elements the lists of a request may have together, at any depth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowance {
    /// This number.
    Elements(usize),
    /// [`limits::LIST_ELEMENTS`], and as many more as the request has bytes for if none is empty. It is for what a member
    /// has accepted already, under its own limits: a forwarded write, or the content of a store.
    Content,
}

/// Reason why a request must not be decoded.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// The lists exceed the allowance.
    #[error("the lists of the request have too many elements; send them in several requests")]
    TooMany,
    /// The decoder would fail too, but perhaps only after it has read a long list.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

/// Returns the number of elements in the lists of an encoded request, or 0 if it is too short for them to matter.
pub fn count<M: Listed>(encoded: &[u8], allowance: Allowance) -> Result<usize, ListError> {
    if M::SHAPE == 0 || encoded.len() < UNCOUNTED_REQUEST_BYTES {
        return Ok(0);
    }
    let mut walk = Walk { allowance, bytes: encoded.len(), messages: 0, values: 0 };
    walk.message(M::SHAPE, encoded, 0)?;
    Ok(walk.messages + walk.values)
}

/// The elements that were found so far.
struct Walk {
    allowance: Allowance,
    /// Size of the whole request.
    bytes: usize,
    messages: usize,
    /// Numbers and texts.
    values: usize,
}

impl Walk {
    fn message(&mut self, shape: usize, mut rest: &[u8], depth: usize) -> Result<(), ListError> {
        let fields = SHAPES.get(shape).copied().unwrap_or_default();
        // No decoder reads what is deeper.
        if fields.is_empty() || depth > limits::MESSAGE_DEPTH {
            return Ok(());
        }
        while !rest.is_empty() {
            let (tag, wire) = decode_key(&mut rest)?;
            let start = rest;
            skip_field(wire, tag, &mut rest, DecodeContext::default())?;
            let Some(field) = fields.iter().find(|field| field.tag == tag) else { continue };
            if wire == WireType::LengthDelimited {
                let mut content = start.get(..start.len() - rest.len()).unwrap_or_default();
                decode_varint(&mut content)?;
                self.add(field.holds, content);
                self.message(field.inner, content, depth + 1)?;
            } else {
                self.values += 1;
            }
            if !self.is_allowed() {
                return Err(ListError::TooMany);
            }
        }
        Ok(())
    }

    /// Counts the content of a length-delimited field, which for numbers is a packed list.
    fn add(&mut self, holds: Holds, content: &[u8]) {
        match holds {
            Holds::OneMessage => {}
            Holds::Messages => self.messages += 1,
            Holds::Texts => self.values += 1,
            Holds::Varints => self.values += content.iter().filter(|byte| **byte < 0x80).count(),
            Holds::Fixed(bytes) => self.values += content.len() / bytes,
        }
    }

    fn is_allowed(&self) -> bool {
        match self.allowance {
            Allowance::Elements(most) => self.messages + self.values <= most,
            Allowance::Content => {
                let least = self.messages * LISTED_MESSAGE_BYTES + self.values * LISTED_VALUE_BYTES;
                least <= self.bytes + limits::LIST_ELEMENTS * LISTED_MESSAGE_BYTES
            }
        }
    }
}

/// The codec of the calls between members. It refuses a request with more than [`limits::LIST_ELEMENTS`].
pub struct CountingCodec<T, U>(ProstCodec<T, U>);

impl<T, U> Default for CountingCodec<T, U> {
    fn default() -> Self {
        Self(ProstCodec::default())
    }
}

impl<T, U> Codec for CountingCodec<T, U>
where
    T: Message + 'static,
    U: Message + Default + Listed + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = <ProstCodec<T, U> as Codec>::Encoder;
    type Decoder = CountingDecoder<<ProstCodec<T, U> as Codec>::Decoder>;

    fn encoder(&mut self) -> Self::Encoder {
        self.0.encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        CountingDecoder(self.0.decoder())
    }
}

/// The decoder of [`CountingCodec`].
pub struct CountingDecoder<D>(D);

impl<D: Decoder<Item: Listed, Error = Status>> Decoder for CountingDecoder<D> {
    type Item = D::Item;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D::Item>, Status> {
        // tonic has the whole message in one piece.
        match count::<D::Item>(buffer.chunk(), Allowance::Elements(limits::LIST_ELEMENTS)) {
            Ok(_) => self.0.decode(buffer),
            Err(error @ ListError::TooMany) => Err(Status::invalid_argument(error.to_string())),
            Err(error @ ListError::Malformed(_)) => Err(Status::internal(error.to_string())),
        }
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

#[cfg(test)]
mod tests {
    use prost::encoding::{encode_key, encode_varint};

    use super::*;
    use crate::{client, content, etcdserverpb as pb, log, peer};

    const MANY: usize = 5_000;

    /// Returns `content` in length-delimited fields, the outermost first.
    fn within(tags: &[u32], content: &[u8]) -> Vec<u8> {
        tags.iter().rev().fold(content.to_vec(), |inner, tag| {
            let mut outer = Vec::new();
            encode_key(*tag, WireType::LengthDelimited, &mut outer);
            encode_varint(inner.len() as u64, &mut outer);
            [outer, inner].concat()
        })
    }

    fn empty(tag: u32, count: usize) -> Vec<u8> {
        within(&[tag], &[]).repeat(count)
    }

    #[track_caller]
    fn assert_elements<M: Listed>(encoded: &[u8], elements: usize) {
        assert_eq!(count::<M>(encoded, Allowance::Elements(elements)).unwrap(), elements);
        assert!(matches!(count::<M>(encoded, Allowance::Elements(elements - 1)), Err(ListError::TooMany)));
    }

    #[test]
    fn lists_of_every_kind_count_at_every_depth() {
        assert_elements::<pb::TxnRequest>(&[1, 2, 3].map(|tag| empty(tag, MANY)).concat(), 3 * MANY);
        assert_elements::<pb::TxnRequest>(&within(&[2, 4, 3, 4], &empty(1, MANY)), MANY + 2);
        assert_elements::<pb::MemberAddRequest>(&empty(1, MANY), MANY);
        assert_elements::<pb::WatchRequest>(&within(&[1, 5], &[0x81, 1].repeat(MANY)), MANY);
        assert_elements::<pb::WatchRequest>(&within(&[1], &[5 << 3, 1].repeat(MANY)), MANY);
        assert_elements::<client::RestoreRequest>(&within(&[2, 2], &empty(2, MANY)), MANY + 1);
        assert_elements::<peer::AppendRequest>(&within(&[7], &[0; 8].repeat(MANY)), MANY);
        assert_elements::<peer::SnapshotChunk>(&within(&[1, 6], &empty(2, MANY)), MANY);
    }

    #[test]
    fn values_unknown_fields_and_responses_are_not_counted() {
        let none = Allowance::Elements(0);
        let value = within(&[2, 2, 2], &empty(2, MANY));
        assert_elements::<pb::TxnRequest>(&value, 1);
        assert_eq!(count::<pb::TxnRequest>(&empty(9, MANY), none).unwrap(), 0);
        assert_eq!(count::<peer::ForwardResponse>(&empty(1, MANY), none).unwrap(), 0);
    }

    #[test]
    fn the_count_reaches_as_deep_as_the_decoder() {
        let mut has_ended = false;
        for nesting in limits::TXN_NESTING..limits::TXN_NESTING + 5 {
            let encoded = within(&[2, 4].repeat(nesting), &empty(1, MANY));
            let is_decoded = Deep::<pb::TxnRequest>::decode(encoded.as_slice()).unwrap().whole().is_some();
            let counted = count::<pb::TxnRequest>(&encoded, Allowance::Elements(usize::MAX)).unwrap();
            assert_eq!(counted > MANY, is_decoded, "{nesting}");
            has_ended = !is_decoded;
        }
        assert!(has_ended);
    }

    #[test]
    fn a_list_that_overruns_its_parent_is_malformed() {
        let mut encoded = within(&[4], &empty(2, MANY));
        encoded.splice(0..0, [2 << 3 | 2, 3]);
        let counted = count::<pb::TxnRequest>(&encoded, Allowance::Elements(usize::MAX));
        assert!(matches!(counted, Err(ListError::Malformed(_))), "{counted:?}");
    }

    #[test]
    fn content_may_have_any_number_of_elements_that_are_not_empty() {
        let many = 2 * limits::LIST_ELEMENTS;
        let change =
            content::Change { revision: 2, deleted: true, key: "k".into(), ..content::Change::default() };
        let deletions = within(&[1], &within(&[2, 4], &change.encode_to_vec()).repeat(many));
        assert_eq!(count::<client::FollowRequest>(&deletions, Allowance::Content).unwrap(), many);
        let reads = within(&[5], &within(&[2, 1, 1], b"k").repeat(many));
        assert_eq!(count::<log::Request>(&reads, Allowance::Content).unwrap(), many);
        let counted = count::<log::Request>(&within(&[5], &empty(2, many)), Allowance::Content);
        assert!(matches!(counted, Err(ListError::TooMany)), "{counted:?}");
    }
}
