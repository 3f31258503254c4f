//! Requests and batches of them as bytes.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::uint64;

use super::error::CodecError;
use super::stamp::{STAMP_BYTES, Stamp};
use super::{BATCH_KEY, level, request_from_log, request_to_log, values};
use crate::compression::Codec;
use crate::identity::Level;
use crate::mvcc::Frames;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Request};
use crate::proto::log;
use crate::proto::nested::{Deep, Nested};
use crate::raft::types::RequestBatch;

/// Protobuf key of the length-delimited field `requests` in `Batch`.
const REQUESTS_KEY: u8 = (1 << 3) | 2;

/// Number of the field `millis` in `Batch`.
const MILLIS_FIELD: u32 = 2;

/// A request that is about to be encoded.
pub(crate) struct Outbound {
    request: log::Request,
    /// Its encoded length without compression, in bytes. All limits count that.
    pub(crate) raw_bytes: usize,
}

impl Outbound {
    pub(crate) fn new(request: Request) -> Self {
        let request = request_to_log(request);
        Self { raw_bytes: request.encoded_len(), request }
    }

    /// Returns the bytes, with room for a stamp.
    pub(crate) fn encode(self, codec: Option<Codec>) -> Bytes {
        let Self { mut request, raw_bytes } = self;
        if let Some(codec) = codec {
            values::compress(&mut request, raw_bytes, codec);
        }
        let length = if request.compressed.is_empty() { raw_bytes } else { request.encoded_len() };
        let mut encoded = Vec::with_capacity(length + STAMP_BYTES);
        // A vector has room for everything.
        let _ = request.encode(&mut encoded);
        encoded.into()
    }
}

/// Encodes one request without compression.
pub(crate) fn encode_request(request: Request) -> Bytes {
    Outbound::new(request).encode(None)
}

/// A request that another member has sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Inbound {
    pub(crate) request: Request,
    /// The level that a member needs to apply it.
    pub(crate) level: Level,
    /// See [`Outbound::raw_bytes`].
    pub(crate) raw_bytes: usize,
}

impl Inbound {
    pub(crate) fn decode(encoded: &Bytes) -> Result<Self, CodecError> {
        let (mut request, mut frames) = (decode_deep::<log::Request>(encoded)?, Frames::default());
        values::decompress(&mut request, &mut frames)?;
        let named = Level::from_wire(request.level);
        let request = request_from_log(request)?;
        let level = named.max(level::of(&request.command));
        Ok(Self { request, level, raw_bytes: encoded.len() + frames.saved_bytes() })
    }
}

/// Decodes one request.
#[cfg(any(test, feature = "simulation"))]
pub(crate) fn decode_request(encoded: &Bytes) -> Result<Request, CodecError> {
    Inbound::decode(encoded).map(|inbound| inbound.request)
}

/// Puts encoded requests into one payload without a time.
pub fn encode_batch(requests: &[Bytes]) -> RequestBatch {
    encode_dated_batch(requests, 0)
}

/// Puts encoded requests into one payload, in order. Copies each of them once.
pub(crate) fn encode_dated_batch(requests: &[Bytes], millis: u64) -> RequestBatch {
    let time = if millis == 0 { 0 } else { uint64::encoded_len(MILLIS_FIELD, &millis) };
    let body: usize =
        requests.iter().map(|request| 1 + prost::length_delimiter_len(request.len()) + request.len()).sum();
    let body = body + time;
    let mut encoded = BytesMut::with_capacity(1 + prost::length_delimiter_len(body) + body);
    encoded.put_u8(BATCH_KEY);
    put_length(body, &mut encoded);
    for request in requests {
        encoded.put_u8(REQUESTS_KEY);
        put_length(request.len(), &mut encoded);
        encoded.extend_from_slice(request);
    }
    if millis != 0 {
        uint64::encode(MILLIS_FIELD, &millis, &mut encoded);
    }
    RequestBatch { encoded: encoded.freeze() }
}

fn put_length(length: usize, to: &mut BytesMut) {
    prost::encoding::encode_varint(length as u64, to);
}

/// Decodes a message that may contain nested transactions.
fn decode_deep<M: Nested + Default>(encoded: &Bytes) -> Result<M, CodecError> {
    Deep::decode(encoded.clone())?.whole().ok_or(CodecError::Missing("innermost transaction"))
}

/// The content of a batch. Keys, frames and other values are slices of its bytes.
#[derive(Debug, Default)]
pub(crate) struct Decoded {
    pub(crate) requests: Vec<Request>,
    /// The stamp of each request.
    pub(crate) stamps: Vec<Stamp>,
    /// The frames of their compressed values.
    pub(crate) frames: Frames,
    /// The leader's time in milliseconds since the Unix epoch; 0 if the entry has none.
    pub(crate) millis: u64,
}

pub(crate) fn decode_batch(batch: &RequestBatch) -> Result<Decoded, CodecError> {
    let Some(log::payload::Payload::Batch(batch)) = decode_deep::<log::Payload>(&batch.encoded)?.payload
    else {
        return Err(CodecError::Missing("batch"));
    };
    let stamps =
        batch.requests.iter().map(|request| Stamp::new(request.stamp_id, request.stamp_term)).collect();
    let mut frames = Frames::default();
    let decode = |mut request| {
        values::decompress(&mut request, &mut frames)?;
        request_from_log(request)
    };
    let requests = batch.requests.into_iter().map(decode).collect::<Result<_, _>>()?;
    Ok(Decoded { requests, stamps, frames, millis: batch.millis })
}

/// What a request does to the content or to the level.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    /// It may change keys, leases, users or limits.
    Write,
    /// It raises the cluster to at least this level.
    Raise(Level),
}

/// Returns the effects of an entry's payload, in order. Decompresses no value.
pub(crate) fn effects(payload: &Bytes) -> Result<Vec<Effect>, CodecError> {
    let Some(log::payload::Payload::Batch(batch)) = decode_deep::<log::Payload>(payload)?.payload else {
        return Ok(Vec::new());
    };
    let mut effects = Vec::new();
    for request in batch.requests {
        if !matches!(request.command, Some(log::request::Command::Cluster(_))) {
            effects.push(Effect::Write);
        } else if let Command::Cluster(ClusterCommand::RaiseLevel { level, .. }) =
            request_from_log(request)?.command
        {
            effects.push(Effect::Raise(level));
        }
    }
    Ok(effects)
}
