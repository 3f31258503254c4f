//! One event, encoded once and shared by all watchers of its key.

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;

use crate::mvcc::{Event, EventKind, KeyValue};

/// Overhead of an event in bytes, beside its encoding. A previous pair is cached only if it exceeds the event
/// by no more than this.
const SMALL: usize = 512;

/// Functions that encode events. Both produce fields of the same protobuf message, so that the second can be
/// appended to the first.
#[derive(Clone, Copy, Debug)]
pub struct Encode {
    /// Encodes an event without its previous pair. Also returns the position of the key in the encoding.
    pub event: fn(&Event) -> (Bytes, Range<usize>),
    /// Encodes the previous pair of an event.
    pub previous: fn(KeyValue) -> Bytes,
}

/// One event.
#[derive(Debug)]
pub struct SharedEvent {
    /// Main revision.
    pub revision: i64,
    /// What happened.
    pub kind: EventKind,
    /// Whether the event created the key.
    pub is_create: bool,
    key: Bytes,
    encoded: Bytes,
    previous: OnceLock<Option<Bytes>>,
    /// Size of the encoded previous pair in bytes; 0 until it was read.
    previous_bytes: AtomicU32,
}

impl SharedEvent {
    /// Encodes an event.
    pub fn new(event: &Event, encode: Encode) -> Self {
        let (encoded, key) = (encode.event)(event);
        let is_create = event.kind == EventKind::Put && event.kv.create_revision == event.kv.mod_revision;
        let key = if key.end <= encoded.len() { encoded.slice(key) } else { event.kv.key.clone() };
        Self {
            revision: event.kv.mod_revision,
            kind: event.kind,
            is_create,
            key,
            encoded,
            previous: OnceLock::new(),
            previous_bytes: AtomicU32::new(0),
        }
    }

    /// The key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the encoded event without its previous pair.
    pub fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    /// Returns the maximum number of bytes that the event takes in a queue, including its previous pair.
    pub(super) fn weight(&self) -> usize {
        2 * (self.encoded.len() + SMALL)
    }

    /// Returns whether the previous pair is cached. This is the case after the first request for it, if it is
    /// small.
    pub(super) fn has_cached_previous(&self) -> bool {
        self.previous.get().is_some()
    }

    /// Returns the encoded previous pair, if it is cached and exists.
    pub(super) fn cached_previous(&self) -> Option<Bytes> {
        self.previous.get().cloned().flatten()
    }

    /// Returns the size of the encoded previous pair in bytes, or 0 if none was read.
    pub(super) fn previous_bytes(&self) -> usize {
        self.previous_bytes.load(Ordering::Relaxed) as usize
    }

    /// Records the size of the encoded previous pair.
    pub(super) fn note_previous_bytes(&self, bytes: usize) {
        self.previous_bytes.store(bytes as u32, Ordering::Relaxed);
    }

    /// Caches the previous pair for later requests, unless it is large. A queued event is counted with a
    /// fixed size, before its previous pair is known.
    pub(super) fn cache_previous(&self, previous: Option<&Bytes>) {
        if previous.is_none_or(|previous| previous.len() <= self.encoded.len() + SMALL) {
            // A concurrent reader may have set it first, to the same value.
            let _ = self.previous.set(previous.cloned());
        }
    }
}
