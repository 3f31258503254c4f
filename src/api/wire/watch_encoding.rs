//! The responses with events, as chunks of a stream.
//!
//! The part of a response that several watchers share is encoded once. Small responses are copied into one chunk, large
//! events are sent without a copy. A long delivery is encoded in steps, and its previous pairs are read meanwhile.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use prost::encoding::encode_varint;

use crate::budget::Share;
use crate::env::workers;
use crate::limits::{self, Threshold};
use crate::metrics::Call;
use crate::mvcc::{Event, EventKind, KeyValue};
use crate::proto::{etcdserverpb as pb, mvccpb};
use crate::watch::{Delivery, Encode, Message, Outgoing, ReadFailure, Receiver};

/// Size of the chunks that a stream of watchers passes to HTTP/2, in bytes. Larger events are passed without
/// a copy.
const WATCH_CHUNK_BYTES: usize = 16 << 10;
/// Tag of `WatchResponse.events`, and of `Event.prev_kv`.
const EVENTS_TAG: u8 = 11 << 3 | 2;
const PREVIOUS_TAG: u8 = 3 << 3 | 2;
/// Tag of `WatchResponse.watch_id`.
const WATCH_ID_TAG: u8 = 2 << 3;
/// Tag of `WatchResponse.fragment`, and its value.
const FRAGMENT: [u8; 2] = [7 << 3, 1];

/// Encodes events for the hub.
pub(crate) const ENCODE: Encode = Encode { event, previous };

fn event(event: &Event) -> (Bytes, std::ops::Range<usize>) {
    let kv = super::convert::key_value(event.kv.clone());
    let kind = match event.kind {
        EventKind::Put => mvccpb::event::EventType::Put,
        EventKind::Delete => mvccpb::event::EventType::Delete,
    };
    // The key is the first field of the key-value pair, which is the event's last field.
    let length = event.kv.key.len();
    let rest = kv.encoded_len() - 1 - prost::length_delimiter_len(length) - length;
    let message = mvccpb::Event { r#type: kind.into(), kv: Some(kv), prev_kv: None };
    let encoded = Bytes::from(message.encode_to_vec());
    let end = encoded.len().saturating_sub(rest);
    (encoded, end.saturating_sub(length)..end)
}

fn previous(pair: KeyValue) -> Bytes {
    let pair = super::convert::key_value(pair);
    let length = pair.encoded_len();
    let mut bytes = BytesMut::with_capacity(1 + prost::length_delimiter_len(length) + length);
    bytes.put_u8(PREVIOUS_TAG);
    encode_varint(length as u64, &mut bytes);
    // Cannot fail: the buffer grows.
    let _ = pair.encode(&mut bytes);
    bytes.freeze()
}

/// A delivery that is being sent.
pub(in crate::api) struct Sending {
    delivery: Delivery,
    is_long: bool,
    /// The encoded header of all responses.
    header: Vec<u8>,
    /// Watchers that lost their permission while the delivery was made, in order. They get nothing of it.
    denied: Vec<i64>,
    /// The encoded responses for the last watcher. The next one often gets the same.
    shared: Option<(Receiver, Vec<Encoded>)>,
    /// Of a long delivery: the watcher whose turn it is, with its responses that were not begun.
    unsent: (i64, VecDeque<Message>),
    /// Of a long delivery: the remaining events of the response that was begun.
    events: VecDeque<Outgoing>,
    /// Chunks that are ready to be sent.
    chunks: VecDeque<Bytes>,
    /// The chunk that is being filled.
    chunk: BytesMut,
    /// The size of the responses that were begun, in bytes. One watcher stands for all of the same keys.
    sizes: Vec<(i64, usize)>,
}

/// The part of a response that does not depend on its watcher.
struct Encoded {
    pieces: Vec<Bytes>,
    bytes: usize,
}

impl Sending {
    pub(in crate::api) fn new(delivery: Delivery, header: &pb::ResponseHeader, denied: Vec<i64>) -> Self {
        Self {
            is_long: delivery.is_long(),
            delivery,
            header: header.encode_to_vec(),
            denied,
            shared: None,
            unsent: (0, VecDeque::new()),
            events: VecDeque::new(),
            chunks: VecDeque::new(),
            chunk: BytesMut::new(),
            sizes: Vec::new(),
        }
    }

    /// Returns whether the chunks so far end with a whole response.
    pub(in crate::api) fn is_between_responses(&self) -> bool {
        self.chunks.is_empty() && self.events.is_empty()
    }

    /// Returns watchers, each with the bytes of the responses for its keys that were begun since the last call.
    pub(in crate::api) fn take_sizes(&mut self) -> Vec<(i64, usize)> {
        std::mem::take(&mut self.sizes)
    }

    /// Returns the next chunk, or `None` after the last one. Counts the responses in `call`.
    pub(in crate::api) async fn next(
        &mut self,
        call: &Call,
        share: &Share,
    ) -> Result<Option<Bytes>, ReadFailure> {
        if self.chunks.is_empty() {
            if self.is_long {
                let _turn = share.step(limits::STEP_PAIRS).await;
                self.fill_in_steps(call)?;
            } else {
                self.fill(call);
            }
            self.finish_chunk();
        }
        Ok(self.chunks.pop_front())
    }

    /// Returns the next receiver that is still permitted, and whether it has the same events as the previous one.
    fn next_receiver(&mut self) -> Option<(Receiver, bool)> {
        let mut is_next = true;
        loop {
            let (receiver, same_part) = self.delivery.next_receiver()?;
            if self.denied.binary_search(&receiver.watch_id).is_err() {
                let same_part = same_part && is_next;
                self.sizes.extend((!same_part).then_some((receiver.watch_id, 0)));
                return Some((receiver, same_part));
            }
            is_next = false;
        }
    }

    /// Encodes the responses for a few watchers.
    fn fill(&mut self, call: &Call) {
        while self.chunks.is_empty() && self.chunk.len() < WATCH_CHUNK_BYTES {
            let Some((receiver, same_part)) = self.next_receiver() else { return };
            let reused = self.shared.take().filter(|(last, _)| same_part && last.gets_the_same_as(&receiver));
            let encoded = match reused {
                Some((_, encoded)) => encoded,
                None => self.delivery.messages(&receiver).iter().map(encode_events).collect(),
            };
            for message in &encoded {
                self.begin_response(call, receiver.watch_id, message.bytes);
                message.pieces.iter().for_each(|piece| self.put(piece));
            }
            self.shared = Some((receiver, encoded));
        }
    }

    /// Encodes some events of one response.
    fn fill_in_steps(&mut self, call: &Call) -> Result<(), ReadFailure> {
        while self.events.is_empty() {
            if let Some(Message { is_fragment, events }) = self.unsent.1.pop_front() {
                let fragment = if is_fragment { &FRAGMENT[..] } else { &[] };
                let sizes = events
                    .iter()
                    .map(Outgoing::bytes)
                    .map(|bytes| 1 + prost::length_delimiter_len(bytes) + bytes);
                self.begin_response(call, self.unsent.0, fragment.len() + sizes.sum::<usize>());
                self.chunk.put_slice(fragment);
                self.events = events.into();
            } else {
                let Some((receiver, _)) = self.next_receiver() else { return Ok(()) };
                self.unsent =
                    (receiver.watch_id, workers::may_block(|| self.delivery.messages(&receiver)).into());
            }
        }
        let mut bytes = 0;
        for _ in 0..Threshold::StepPairs.get() {
            let Some(outgoing) = self.events.pop_front_if(|_| bytes < Threshold::StepBytes.get()) else {
                break;
            };
            bytes += outgoing.bytes();
            self.chunk.put_u8(EVENTS_TAG);
            encode_varint(outgoing.bytes() as u64, &mut self.chunk);
            self.put(outgoing.event.encoded());
            self.put(&self.previous_of(&outgoing)?);
        }
        Ok(())
    }

    /// Returns the encoded previous pair of an event, which is empty if it has none.
    fn previous_of(&self, outgoing: &Outgoing) -> Result<Bytes, ReadFailure> {
        match (&outgoing.previous, self.delivery.earlier()) {
            (Some(unread), Some(earlier)) if unread.is_empty() => {
                let read = earlier.pair(outgoing.event.key())?.map(previous);
                let has_its_size =
                    |read: &Bytes| outgoing.event.encoded().len() + read.len() == outgoing.bytes();
                read.filter(has_its_size).ok_or(ReadFailure::Compacted)
            }
            (previous, _) => Ok(previous.clone().unwrap_or_default()),
        }
    }

    /// Writes the beginning of a response whose fragment flag and events have `bytes`.
    fn begin_response(&mut self, call: &Call, watch_id: i64, bytes: usize) {
        call.sent();
        // gRPC's prefix, then the message: header, watch id, fragment flag and events.
        let id_bytes = if watch_id == 0 { 0 } else { 1 + prost::length_delimiter_len(watch_id as usize) };
        let length = 2 + self.header.len() + id_bytes + bytes;
        match self.sizes.last_mut() {
            Some((_, size)) => *size += 5 + length,
            None => self.sizes.push((watch_id, 5 + length)),
        }
        self.chunk.reserve(5 + length.min(WATCH_CHUNK_BYTES));
        self.chunk.put_u8(0);
        self.chunk.put_u32(length as u32);
        // A header is far shorter than 128 bytes, so its length is one byte.
        self.chunk.put_slice(&[1 << 3 | 2, self.header.len() as u8]);
        self.chunk.put_slice(&self.header);
        if watch_id != 0 {
            self.chunk.put_u8(WATCH_ID_TAG);
            encode_varint(watch_id as u64, &mut self.chunk);
        }
    }

    fn put(&mut self, piece: &Bytes) {
        if piece.len() < WATCH_CHUNK_BYTES {
            self.chunk.put_slice(piece);
        } else {
            self.finish_chunk();
            self.chunks.push_back(piece.clone());
        }
    }

    fn finish_chunk(&mut self) {
        if !self.chunk.is_empty() {
            self.chunks.push_back(std::mem::take(&mut self.chunk).freeze());
        }
    }
}

/// Returns the encoded event, and its previous pair.
fn parts(outgoing: &Outgoing) -> impl Iterator<Item = &Bytes> {
    std::iter::once(outgoing.event.encoded()).chain(&outgoing.previous)
}

/// Encodes events for a response. Small ones share a piece.
fn encode_events(message: &Message) -> Encoded {
    // A buffer that grows would copy the events again.
    let room = |outgoing: &Outgoing| {
        let copied = parts(outgoing).map(Bytes::len).filter(|length| *length < WATCH_CHUNK_BYTES);
        1 + prost::length_delimiter_len(outgoing.bytes()) + copied.sum::<usize>()
    };
    let mut now = BytesMut::with_capacity(FRAGMENT.len() + message.events.iter().map(room).sum::<usize>());
    let (mut pieces, mut bytes) = (Vec::new(), 0);
    if message.is_fragment {
        now.put_slice(&FRAGMENT);
    }
    for outgoing in &message.events {
        now.put_u8(EVENTS_TAG);
        encode_varint(outgoing.bytes() as u64, &mut now);
        for part in parts(outgoing) {
            if part.len() < WATCH_CHUNK_BYTES {
                now.put_slice(part);
            } else {
                bytes += now.len() + part.len();
                pieces.extend([now.split().freeze(), part.clone()]);
            }
        }
        if now.len() >= WATCH_CHUNK_BYTES {
            bytes += now.len();
            pieces.push(now.split().freeze());
        }
    }
    bytes += now.len();
    pieces.push(now.freeze());
    Encoded { pieces, bytes }
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod tests;
