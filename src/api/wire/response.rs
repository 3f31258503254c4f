//! The answer to a unary call. A long one is read, encoded and compressed in steps, while it is sent.

use std::iter::{Enumerate, Peekable};
use std::slice;

use bytes::{BufMut as _, Bytes, BytesMut};
use futures::StreamExt as _;
use http::Response;
use http_body::Frame;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, message};
use tonic::Code;

use super::{convert, texts};
use crate::budget::{Turn, Use, Window};
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::KeyValue;
use crate::proto::etcdserverpb as pb;
use crate::raft::partial::{self, List, Lists};
use crate::transport::encoded::{Encoded, PREFIX_BYTES};
use crate::transport::gzip::Compressor;
use crate::transport::unread::Answers;
use crate::transport::{AnswerBody, Failure, grpc, status};

pub(in crate::api) use pb::response_op::Response as Operation;

/// Numbers of the fields with pairs, and of `TxnResponse.responses`.
pub(in crate::api) const RANGE_KVS: u32 = 2;
const PUT_PREV_KV: u32 = 2;
const DELETE_PREV_KVS: u32 = 3;
const TXN_RESPONSES: u32 = 3;

/// Waits until the client has read enough of its earlier answers.
pub(in crate::api) async fn wait_for_memory(answers: &Answers) -> Result<(), Failure> {
    if answers.wait_for_memory().await { Ok(()) } else { Err(texts::TOO_MANY_REQUESTS.into()) }
}

/// Waits for the client's turn to run a step of this cost, at a moment when it also has memory for the result.
pub(in crate::api) async fn turn_with_memory(answers: &Answers, cost: usize) -> Result<Turn, Failure> {
    loop {
        wait_for_memory(answers).await?;
        let turn = answers.share().step(cost).await;
        // Other calls of this client may have taken the memory meanwhile.
        if !answers.is_exhausted() {
            return Ok(turn);
        }
    }
}

/// Encodes the message of an operation.
pub(in crate::api) fn encode(operation: &Operation) -> Bytes {
    match operation {
        Operation::ResponseRange(range) => grpc::encode(range),
        Operation::ResponsePut(put) => grpc::encode(put),
        Operation::ResponseDeleteRange(delete) => grpc::encode(delete),
        Operation::ResponseTxn(txn) => grpc::encode(txn),
    }
}

/// Returns the size in a list of a pair whose value has `value` bytes.
pub(in crate::api) fn pair_size(pair: &KeyValue, value: usize) -> usize {
    // A clone of the key and the value would cost more than the rest.
    let numbers = convert::key_value(KeyValue { key: Bytes::new(), value: Bytes::new(), ..*pair });
    let field = |bytes: usize| 1 + prost::length_delimiter_len(bytes) + bytes;
    let texts = [pair.key.len(), value].into_iter().filter(|bytes| *bytes > 0).map(field);
    field(numbers.encoded_len() + texts.sum::<usize>())
}

/// Returns the failure of a call whose lists could not be read.
pub(in crate::api) fn unread(error: &Error, has_written: bool) -> Failure {
    if has_written { texts::failure(&partial::unanswered(error)) } else { texts::failure(error) }
}

/// The message of a successful call.
pub(in crate::api) struct Answer {
    /// The message, without the pairs of `long`.
    pub(in crate::api) message: Encoded,
    long: Option<Box<Long>>,
}

impl From<Encoded> for Answer {
    fn from(message: Encoded) -> Self {
        Self { message, long: None }
    }
}

impl From<Bytes> for Answer {
    fn from(message: Bytes) -> Self {
        Encoded::from(message).into()
    }
}

impl Answer {
    /// Returns the answer with `operation`, which lacks the pairs of `lists`. They were measured.
    pub(in crate::api) fn long(
        operation: Operation,
        lists: Lists,
        answers: Answers,
        has_written: bool,
    ) -> Result<Self, Failure> {
        let message = encode(&operation);
        let Outline { parts, length } =
            Outliner { lists: lists.each().iter().enumerate().peekable(), place: 0 }.of(operation);
        if length > limits::ANSWER_BYTES {
            // The text is grpc-go's.
            let text = format!(
                "grpc: trying to send message larger than max ({length} vs. {})",
                limits::ANSWER_BYTES
            );
            return Err(Failure::new(Code::ResourceExhausted, text));
        }
        let long = Long { parts, length, lists, answers, has_written, next: 0, done: 0 };
        Ok(Self { message: message.into(), long: Some(Box::new(long)) })
    }

    /// Returns the number of bytes, with the prefix.
    pub(in crate::api) fn length(&self) -> usize {
        self.long.as_ref().map_or_else(|| self.message.length(), |long| PREFIX_BYTES + long.length)
    }

    /// Returns the number of pairs that [`Answer::message`] lacks.
    pub(in crate::api) fn unread_pairs(&self) -> usize {
        self.long.iter().flat_map(|long| long.lists.each()).map(|list| list.pairs).sum()
    }

    /// Returns the response.
    pub(in crate::api) fn into_response(self) -> Response<AnswerBody> {
        match self.long {
            None => grpc::success(self.message),
            Some(long) => long.into_response(),
        }
    }

    /// Returns the response for a client that compresses its messages. A message begins with its length, so it must be
    /// compressed before it is sent. If the client has no memory for the result, the message is sent as it is.
    pub(in crate::api) async fn into_compressed(self, answers: &Answers) -> Response<AnswerBody> {
        if self.length() <= limits::CONVERTED_STEP_BYTES && self.long.is_none() {
            return grpc::compressed_success(self.message, answers);
        }
        let (mut compressor, share) = (Compressor::new(), answers.share());
        let Some(mut long) = self.long else {
            for piece in self.message.contents() {
                compress(&mut compressor, piece, answers).await;
            }
            return grpc::with_gzip(grpc::success(answers.count(compressor.finish()).into()));
        };
        let mut held = share.charge(Use::Passing(Window::Reads), 0);
        loop {
            match long.piece().await {
                Ok(Some(piece)) => compress(&mut compressor, &piece, answers).await,
                Ok(None) => {
                    return grpc::with_gzip(grpc::success(long.answers.count(compressor.finish()).into()));
                }
                Err(failure) => return grpc::failure(&failure),
            }
            // The memory of lists that were kept is reserved already.
            if !long.lists.is_kept() && !held.try_resize(compressor.bytes()) {
                long.lists.rewind();
                (long.next, long.done) = (0, 0);
                return long.into_response();
            }
        }
    }
}

async fn compress(compressor: &mut Compressor, bytes: &[u8], answers: &Answers) {
    for part in bytes.chunks(limits::CONVERTED_STEP_BYTES) {
        let _turn =
            answers.share().step(limits::STEP_PAIRS * part.len() / limits::CONVERTED_STEP_BYTES).await;
        compressor.write(part);
    }
}

/// A part of a message.
#[derive(Debug)]
enum Part {
    Fields(BytesMut),
    /// The pairs of the list with this index, each in a field with this number.
    Pairs(usize, u32),
}

/// A message whose length is known, and whose pairs are not read.
#[derive(Debug, Default)]
struct Outline {
    parts: Vec<Part>,
    length: usize,
}

impl Outline {
    fn bytes(&mut self, bytes: &[u8]) {
        self.length += bytes.len();
        match self.parts.last_mut() {
            Some(Part::Fields(fields)) => fields.extend_from_slice(bytes),
            _ => self.parts.push(Part::Fields(bytes.into())),
        }
    }

    fn fields(mut self, message: &impl Message) -> Self {
        self.bytes(&message.encode_to_vec());
        self
    }

    fn pairs(mut self, field: u32, list: Option<(usize, &List)>) -> Self {
        if let Some((index, list)) = list {
            self.length += list.bytes;
            self.parts.push(Part::Pairs(index, field));
        }
        self
    }

    fn nested(mut self, field: u32, inner: Self) -> Self {
        let mut head = Vec::new();
        encode_key(field, WireType::LengthDelimited, &mut head);
        encode_varint(inner.length as u64, &mut head);
        self.bytes(&head);
        self.length += inner.length;
        self.parts.extend(inner.parts);
        self
    }
}

/// Puts each list into the operation at its place.
struct Outliner<'a> {
    lists: Peekable<Enumerate<slice::Iter<'a, List>>>,
    place: usize,
}

impl<'a> Outliner<'a> {
    /// Returns the list of the next put, delete or range.
    fn next_list(&mut self) -> Option<(usize, &'a List)> {
        self.place += 1;
        self.lists.next_if(|(_, list)| list.place + 1 == self.place)
    }

    fn of(&mut self, operation: Operation) -> Outline {
        let empty = Outline::default();
        match operation {
            Operation::ResponseRange(pb::RangeResponse { header, kvs, more, count }) => empty
                .fields(&pb::RangeResponse { header, kvs, ..pb::RangeResponse::default() })
                .pairs(RANGE_KVS, self.next_list())
                .fields(&pb::RangeResponse { more, count, ..pb::RangeResponse::default() }),
            Operation::ResponsePut(put) => empty.fields(&put).pairs(PUT_PREV_KV, self.next_list()),
            Operation::ResponseDeleteRange(delete) => {
                empty.fields(&delete).pairs(DELETE_PREV_KVS, self.next_list())
            }
            Operation::ResponseTxn(mut txn) => {
                let operations = std::mem::take(&mut txn.responses).into_iter().filter_map(|op| op.response);
                operations.fold(empty.fields(&txn), |outline, operation| {
                    let field = match operation {
                        Operation::ResponseRange(_) => 1,
                        Operation::ResponsePut(_) => 2,
                        Operation::ResponseDeleteRange(_) => 3,
                        Operation::ResponseTxn(_) => 4,
                    };
                    outline.nested(TXN_RESPONSES, Outline::default().nested(field, self.of(operation)))
                })
            }
        }
    }
}

/// A message that is read while it is sent.
struct Long {
    parts: Vec<Part>,
    /// Size without the prefix, in bytes.
    length: usize,
    lists: Lists,
    answers: Answers,
    has_written: bool,
    /// Index of the next part.
    next: usize,
    /// Number of bytes that were returned.
    done: usize,
}

impl Long {
    /// Returns the next bytes of the message, or `None` at its end.
    async fn piece(&mut self) -> Result<Option<Bytes>, Failure> {
        let mut piece = BytesMut::new();
        while let Some(part) =
            self.parts.get(self.next).filter(|_| piece.len() < Threshold::StepBytes.get() / 4)
        {
            let is_done = match part {
                Part::Fields(fields) => {
                    piece.extend_from_slice(fields);
                    true
                }
                Part::Pairs(index, field) => {
                    let pairs = self.lists.next(self.answers.share(), *index).await;
                    let pairs = pairs.map_err(|error| unread(&error, self.has_written))?;
                    let pairs: Vec<_> = pairs.into_iter().map(convert::key_value).collect();
                    piece.reserve(message::encoded_len_repeated(*field, &pairs));
                    message::encode_repeated(*field, &pairs, &mut piece);
                    pairs.is_empty()
                }
            };
            self.next += usize::from(is_done);
        }
        self.done += piece.len();
        if self.done > self.length || (piece.is_empty() && self.done < self.length) {
            return Err(Failure::new(Code::Internal, "the answer has changed while it was sent"));
        }
        Ok(Some(piece.freeze()).filter(|piece| !piece.is_empty()))
    }

    fn into_response(self: Box<Self>) -> Response<AnswerBody> {
        let mut prefix = vec![0];
        prefix.put_u32(self.length as u32);
        let rest = futures::stream::unfold(Some(self), |long| async move {
            let mut long = long?;
            Some(match long.piece().await {
                Ok(Some(piece)) => (Frame::data(long.answers.count(piece)), Some(long)),
                Ok(None) => (Frame::trailers(status::ok()), None),
                Err(failure) => (Frame::trailers(status::trailers(&failure)), None),
            })
        });
        let frames =
            futures::stream::iter([Frame::data(prefix.into())]).chain(rest).map(Ok::<_, tonic::Status>);
        grpc::stream(tonic::body::Body::new(http_body_util::StreamBody::new(frames)))
    }
}
