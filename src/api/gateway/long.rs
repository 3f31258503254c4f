//! Converts a long message to JSON as it arrives. `write` converts its short fields; this module opens the long ones.
//!
//! It relies on the elements of a list being next to each other, as this member encodes them.

use bytes::{Buf as _, BytesMut};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, MessageDescriptor};
use tonic::Code;

use super::write;
use crate::transport::Failure;

/// Size above which a nested message is opened instead of converted at once, in bytes.
const OPENED_BYTES: usize = 16 << 10;

/// The conversion of one message.
pub(super) struct Converter {
    /// The beginning of the next field.
    buffer: BytesMut,
    /// The messages that are open, from the outermost one.
    open: Vec<Open>,
}

struct Open {
    kind: MessageDescriptor,
    /// Number of its bytes after the fields that were begun.
    left: usize,
    /// The field that was written last.
    last: Option<FieldDescriptor>,
}

/// The key of a field and its length, if it has one.
struct Head {
    number: u32,
    /// Size of these two, in bytes.
    bytes: usize,
    /// Size of what follows them.
    content: usize,
}

/// Returns the head of the first field, if it is complete. No response has fields of a fixed size.
fn head(field: &[u8]) -> Option<Head> {
    let mut rest = field;
    let (number, wire) = decode_key(&mut rest).ok()?;
    let length = decode_varint(&mut rest).ok()? as usize;
    let content = if wire == WireType::LengthDelimited { length } else { 0 };
    Some(Head { number, bytes: field.len() - rest.len(), content })
}

fn malformed() -> Failure {
    Failure::new(Code::Internal, "the response is not a message of its kind")
}

impl Converter {
    /// Begins a message of `length` bytes.
    pub(super) fn new(kind: MessageDescriptor, length: usize) -> Self {
        Self { buffer: BytesMut::new(), open: vec![Open { kind, left: length, last: None }] }
    }

    /// Returns whether the text is complete.
    pub(super) fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// Takes the next bytes of the message, and appends the text of the fields that they complete.
    pub(super) fn convert(&mut self, bytes: &[u8], text: &mut Vec<u8>) -> Result<(), Failure> {
        self.buffer.extend_from_slice(bytes);
        while let Some(open) = self.open.last_mut() {
            if open.left == 0 {
                open.close(text);
                self.open.pop();
                continue;
            }
            let Some(first) = head(&self.buffer) else { break };
            let field = open.kind.get_field(first.number).ok_or_else(malformed)?;
            if let Some(kind) = field.kind().as_message().filter(|_| first.content > OPENED_BYTES) {
                open.begin(field, first.bytes + first.content, text)?;
                self.buffer.advance(first.bytes);
                self.open.push(Open { kind: kind.clone(), left: first.content, last: None });
                continue;
            }
            let bytes = short_fields(self.buffer.get(..open.left).unwrap_or(&self.buffer), first.number);
            if bytes == 0 {
                break;
            }
            let mut object = Vec::with_capacity(2 * bytes + 64);
            write::write(&open.kind, self.buffer.split_to(bytes).freeze(), &mut object)?;
            // The object is `{"name":value}` or `{"name":[values]}`.
            let brackets = usize::from(field.is_list());
            let value = field.name().len() + 4 + brackets..object.len().saturating_sub(1 + brackets);
            open.begin(field, bytes, text)?;
            text.extend_from_slice(object.get(value).ok_or_else(malformed)?);
        }
        Ok(())
    }
}

/// Returns the size of the complete fields with this number at the start of `buffer`. Only the first may be long.
fn short_fields(buffer: &[u8], number: u32) -> usize {
    let mut end = 0;
    while let Some(next) = buffer.get(end..).and_then(head) {
        let next_end = end + next.bytes + next.content;
        if next.number != number || next_end > buffer.len() || (end > 0 && next.content > OPENED_BYTES) {
            break;
        }
        end = next_end;
    }
    end
}

impl Open {
    /// Writes what comes before the next values, which take `bytes` of the message.
    fn begin(&mut self, field: FieldDescriptor, bytes: usize, text: &mut Vec<u8>) -> Result<(), Failure> {
        self.left = self.left.checked_sub(bytes).ok_or_else(malformed)?;
        let before = match &self.last {
            Some(last) if *last == field => {
                text.push(b',');
                return Ok(());
            }
            Some(last) if last.is_list() => "],",
            Some(_) => ",",
            None => "{",
        };
        let bracket = if field.is_list() { "[" } else { "" };
        text.extend_from_slice(format!("{before}\"{}\":{bracket}", field.name()).as_bytes());
        self.last = Some(field);
        Ok(())
    }

    fn close(&self, text: &mut Vec<u8>) {
        text.extend_from_slice(match &self.last {
            Some(last) if last.is_list() => b"]}",
            Some(_) => b"}",
            None => b"{}",
        });
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_reflect::DescriptorPool;

    use super::*;
    use crate::proto::etcdserverpb::response_op::Response;
    use crate::proto::{CLIENT_DESCRIPTORS, etcdserverpb as pb, mvccpb};

    #[test]
    fn the_text_is_that_of_the_whole_message_however_it_is_cut() {
        let pair = |bytes| mvccpb::KeyValue {
            key: "k".into(),
            value: vec![7; bytes].into(),
            lease: -3,
            ..Default::default()
        };
        let kvs = [1, 0, 40_000, 300, 17_000].map(pair).to_vec();
        let header = Some(pb::ResponseHeader { revision: 9, ..Default::default() });
        let range = Response::ResponseRange(pb::RangeResponse { header, kvs, more: true, count: 300 });
        let txn = |operations: Vec<Response>| {
            let responses = operations.into_iter().map(|op| pb::ResponseOp { response: Some(op) }).collect();
            pb::TxnResponse { header, succeeded: true, responses }
        };
        let put = Response::ResponsePut(pb::PutResponse::default());
        let message = txn(vec![put.clone(), range.clone(), Response::ResponseTxn(txn(vec![range])), put])
            .encode_to_vec();
        let pool = DescriptorPool::decode(CLIENT_DESCRIPTORS).unwrap();
        let kind = pool.get_message_by_name("etcdserverpb.TxnResponse").unwrap();
        let mut expected = Vec::new();
        write::write(&kind, message.clone().into(), &mut expected).unwrap();
        for size in [1, 7, 5_000, 65_536, message.len()] {
            let (mut converter, mut text) = (Converter::new(kind.clone(), message.len()), Vec::new());
            for piece in message.chunks(size) {
                assert!(!converter.is_done());
                converter.convert(piece, &mut text).unwrap();
            }
            assert!(converter.is_done() && text == expected, "pieces of {size} bytes");
        }
    }
}
