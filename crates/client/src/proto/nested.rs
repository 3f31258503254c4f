//! Decodes messages with nested transactions.
//!
//! prost refuses more than 100 nested messages, which are fewer than 50 transactions. So this module opens the fields
//! that lead to a nested transaction, and counts them towards [`limits::MESSAGE_DEPTH`]. prost decodes all other fields.

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, decode_key, merge_loop, skip_field};
use prost::{DecodeError, Message};

use super::etcdserverpb as pb;
use crate::limits;

/// A message through which transactions are nested.
pub trait Nested: Message + Sized {
    /// Reads the length-delimited field `tag` with [`Depth::merge`], if it leads to a nested transaction. Returns false
    /// without reading if it does not.
    fn open(&mut self, tag: u32, buffer: &mut impl Buf, depth: &mut Depth) -> Result<bool, DecodeError>;
}

/// The number of messages that are open.
#[derive(Debug, Default)]
pub struct Depth {
    open: usize,
    is_exceeded: bool,
}

impl Depth {
    /// Reads a length, and as many bytes into `message`. Skips them if they are too deep.
    pub fn merge<M: Nested>(&mut self, message: &mut M, buffer: &mut impl Buf) -> Result<(), DecodeError> {
        if self.open == limits::MESSAGE_DEPTH {
            self.is_exceeded = true;
            return skip_field(WireType::LengthDelimited, 0, buffer, DecodeContext::default());
        }
        self.open += 1;
        merge_loop(message, buffer, DecodeContext::default(), |message, buffer, _| {
            let (tag, wire) = decode_key(buffer)?;
            self.field(message, tag, wire, buffer)
        })?;
        self.open -= 1;
        Ok(())
    }

    fn field<M: Nested>(
        &mut self,
        message: &mut M,
        tag: u32,
        wire: WireType,
        buffer: &mut impl Buf,
    ) -> Result<(), DecodeError> {
        if wire == WireType::LengthDelimited && message.open(tag, buffer, self)? {
            return Ok(());
        }
        message.merge_field(tag, wire, buffer, DecodeContext::default())
    }
}

/// A message that is decoded up to the limit of nested messages.
#[derive(Debug, Default)]
pub struct Deep<M> {
    message: M,
    depth: Depth,
}

impl<M> Deep<M> {
    /// Returns an empty message to decode into, for a type without a default.
    pub fn new(message: M) -> Self {
        Self { message, depth: Depth::default() }
    }

    /// Returns the message, or `None` if it is too deep.
    pub fn whole(self) -> Option<M> {
        (!self.depth.is_exceeded).then_some(self.message)
    }
}

impl<M: Nested> Message for Deep<M> {
    fn merge_field(
        &mut self,
        tag: u32,
        wire: WireType,
        buffer: &mut impl Buf,
        _: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.depth.field(&mut self.message, tag, wire, buffer)
    }

    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.message.encode_raw(buffer);
    }

    fn encoded_len(&self) -> usize {
        self.message.encoded_len()
    }

    fn clear(&mut self) {
        self.message.clear();
        self.depth = Depth::default();
    }
}

/// Implements [`Nested`] for a message whose lists lead to nested transactions.
#[doc(hidden)]
#[macro_export]
macro_rules! through_lists {
    ($message:ty, $($tag:literal => $list:ident),+) => {
        impl Nested for $message {
            fn open(&mut self, tag: u32, buffer: &mut impl Buf, depth: &mut Depth) -> Result<bool, DecodeError> {
                let list = match tag {
                    $($tag => &mut self.$list,)+
                    _ => return Ok(false),
                };
                let mut element = Default::default();
                depth.merge(&mut element, buffer)?;
                list.push(element);
                Ok(true)
            }
        }
    };
}

/// Implements [`Nested`] for a message in which one field of a `oneof` leads to nested transactions.
#[doc(hidden)]
#[macro_export]
macro_rules! through_oneof {
    ($message:ty, $tag:literal => $oneof:ident: $variant:path) => {
        impl Nested for $message {
            fn open(
                &mut self,
                tag: u32,
                buffer: &mut impl Buf,
                depth: &mut Depth,
            ) -> Result<bool, DecodeError> {
                if tag != $tag {
                    return Ok(false);
                }
                // Protobuf merges the values of a field that occurs twice.
                let mut inner = match self.$oneof.take() {
                    Some($variant(inner)) => inner,
                    _ => Default::default(),
                };
                depth.merge(&mut inner, buffer)?;
                self.$oneof = Some($variant(inner));
                Ok(true)
            }
        }
    };
}

through_lists!(pb::TxnRequest, 2 => success, 3 => failure);
through_oneof!(pb::RequestOp, 4 => request: pb::request_op::Request::RequestTxn);
through_lists!(pb::TxnResponse, 3 => responses);
through_oneof!(pb::ResponseOp, 4 => response: pb::response_op::Response::ResponseTxn);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns a request with this number of nested transactions. It is built from the inside, without recursion.
    fn chain(nested: usize) -> Vec<u8> {
        let mut reversed = Vec::new();
        for key in [4 << 3 | 2, 2 << 3 | 2].repeat(nested) {
            let mut head = vec![key];
            prost::encoding::encode_varint(reversed.len() as u64, &mut head);
            reversed.extend(head.into_iter().rev());
        }
        reversed.into_iter().rev().collect()
    }

    #[test]
    fn the_depth_has_a_limit_above_that_of_prost() {
        let decoded = |bytes: &[u8]| Deep::<pb::TxnRequest>::decode(bytes).unwrap().whole();
        let deepest = chain(limits::TXN_NESTING);
        assert!(pb::TxnRequest::decode(deepest.as_slice()).is_err());
        assert_eq!(decoded(&deepest).unwrap().encode_to_vec(), deepest);
        assert_eq!(decoded(&chain(100_000)), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn short_messages_are_read_as_prost_reads_them(
            bytes in prop::collection::vec(prop::sample::select(vec![0_u8, 0, 2, 4, 6, 0x0a, 0x10, 0x12, 0x1a, 0x22]), 0..10),
        ) {
            let deep = Deep::<pb::TxnRequest>::decode(bytes.as_slice()).ok().and_then(Deep::whole);
            prop_assert_eq!(deep, pb::TxnRequest::decode(bytes.as_slice()).ok());
        }
    }
}
