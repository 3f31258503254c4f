//! A piece as a file: `MAGIC`, the message `Piece`, and a CRC-32C of both.

use bytes::Bytes;
use prost::Message as _;

use super::decoder::{Decoder, MAGIC, add_to_mark};
use super::names::PieceName;
use crate::compression;
use crate::limits::Threshold;
use crate::mvcc::{Event, EventKind};
pub use crate::proto::changes::Piece;
use crate::proto::content::Change;

/// A piece that is being written. Its changes are kept only as bytes.
pub struct Encoder {
    bytes: Vec<u8>,
    /// Bytes that compression has saved.
    saved: usize,
}

impl Default for Encoder {
    fn default() -> Self {
        Self::new()
    }
}

impl Encoder {
    pub fn new() -> Self {
        Self { bytes: MAGIC.to_vec(), saved: 0 }
    }

    /// Returns the length that the piece would have without compression.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.saved
    }

    /// Adds changes in compressed portions. A portion that does not shrink stays raw.
    pub fn add_compressed(&mut self, changes: Vec<Change>) {
        let (mut portion, mut changes) =
            (Self { bytes: Vec::new(), saved: 0 }, changes.into_iter().peekable());
        while let Some(change) = changes.next() {
            portion.add(&Piece { changes: vec![change], ..Piece::default() });
            if changes.peek().is_some() && !Threshold::PiecePortionBytes.is_reached_by(portion.bytes.len()) {
                continue;
            }
            if let Some(frame) = compression::compress(compression::Codec::Zstd, &portion.bytes) {
                self.saved += portion.bytes.len() - frame.len();
                self.add(&Piece { compressed: vec![frame], ..Piece::default() });
                portion.bytes.clear();
            }
            self.bytes.append(&mut portion.bytes);
        }
    }

    /// Adds fields. Messages that follow each other are read as one.
    pub fn add(&mut self, fields: &Piece) {
        // Fails only if the buffer cannot grow.
        let _ = fields.encode(&mut self.bytes);
    }

    pub fn finish(mut self) -> Bytes {
        let sum = setstone_types::crc::crc32c(&self.bytes);
        self.bytes.extend_from_slice(&sum.to_le_bytes());
        self.bytes.into()
    }
}

/// Checks that `read` is the piece of this name, and returns its fields that are no lists. The error continues a sentence
/// about it.
pub fn decode(name: &PieceName, read: &Decoder) -> Result<Piece, String> {
    read.verify(name)
}

/// Returns whether these are changes of each revision after `from` up to `to`, in order, and of no other.
pub fn covers(changes: &[Change], from: i64, to: i64) -> bool {
    let revisions = changes.chunk_by(|a, b| a.revision == b.revision).filter_map(<[_]>::first);
    revisions.map(|change| change.revision).eq((from..to).map(|before| before + 1))
}

/// Converts the events of whole revisions.
pub fn changes(events: Vec<Event>) -> Vec<Change> {
    let mut last = (0, 0);
    let change = |Event { kind, kv }| {
        last = (kv.mod_revision, if last.0 == kv.mod_revision { last.1 + 1 } else { 0 });
        Change {
            revision: last.0,
            sub: last.1,
            deleted: kind == EventKind::Delete,
            create_revision: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
            key: kv.key,
            value: kv.value,
        }
    };
    events.into_iter().map(change).collect()
}

/// Returns the checksum of the changes of one revision; `None` if there are none. It tells apart two histories of one
/// cluster, as they exist after all volumes were rolled back.
pub fn mark(changes: &[Change], revision: i64) -> Option<u32> {
    changes.iter().filter(|change| change.revision == revision).fold(None, add_to_mark)
}

/// Returns whether two marks show different histories.
pub fn differ(one: Option<u32>, other: Option<u32>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}
