//! A snapshot that is sent to a peer. The peer always receives the bytes of one file. A linked snapshot is encoded
//! while it is sent, so a transfer needs no space on the sender's volume.

use std::path::PathBuf;

use bytes::{Bytes, BytesMut};

use super::encoder::{Encoder, Sink};
use super::{RawSnapshot, Result, SnapshotError, SnapshotFile, SnapshotReader, Snapshots};
use crate::core::limits;

/// The bytes of a snapshot, in ascending order. They stay readable after the snapshot is removed.
#[derive(Debug)]
pub struct Outgoing {
    source: Source,
    offset: u64,
    length: u64,
}

#[derive(Debug)]
enum Source {
    File(PathBuf, RawSnapshot),
    Linked(Box<Encoding>),
}

/// A linked snapshot that is being encoded as one file.
#[derive(Debug)]
struct Encoding {
    /// `None` after the last pair.
    reader: Option<SnapshotReader>,
    encoder: Encoder<BytesMut>,
}

impl Sink for BytesMut {
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.extend_from_slice(bytes);
        Ok(())
    }
}

impl Encoding {
    fn read(&mut self, max_bytes: usize) -> Result<Bytes> {
        while self.encoder.sink.len() < max_bytes
            && let Some(reader) = &mut self.reader
        {
            if let Some((key, value)) = reader.next_pair()? {
                self.encoder.pair(&key, &value)?;
            } else {
                self.encoder.end()?;
                self.reader = None;
            }
        }
        let encoded = &mut self.encoder.sink;
        Ok(encoded.split_to(max_bytes.min(encoded.len())).freeze())
    }
}

impl Outgoing {
    /// Returns the total length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the position of the next byte.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads up to `max_bytes` bytes; returns no bytes at the end. Blocks.
    pub fn read(&mut self, max_bytes: usize) -> Result<Bytes> {
        let bytes = match &mut self.source {
            Source::File(path, raw) => raw.read(self.offset, max_bytes).map_err(SnapshotError::io(path))?,
            Source::Linked(encoding) => encoding.read(max_bytes)?,
        };
        self.offset += bytes.len() as u64;
        Ok(bytes)
    }

    /// Skips bytes before `offset`, and returns whether it needs another call. A linked snapshot advances by one chunk
    /// per call, because its digest covers the skipped bytes, too. Blocks.
    pub fn skip_towards(&mut self, offset: u64) -> Result<bool> {
        if matches!(self.source, Source::File(..)) {
            self.offset = offset;
            return Ok(false);
        }
        let step = offset.saturating_sub(self.offset).min(limits::SNAPSHOT_CHUNK_BYTES as u64);
        Ok(!self.read(step as usize)?.is_empty() && self.offset < offset)
    }
}

impl Snapshots {
    /// Opens a snapshot to send it. Reads all of a linked one first, unless this process has verified it.
    pub fn send(&self, snapshot: &SnapshotFile) -> Result<Outgoing> {
        if !snapshot.shares_files() {
            let raw = self.raw(snapshot)?;
            let length = raw.length();
            return Ok(Outgoing { source: Source::File(snapshot.path.clone(), raw), offset: 0, length });
        }
        let reader = self.read(snapshot)?;
        let known = self.verified_length.lock().clone().filter(|(verified, _)| verified == snapshot);
        let length = match known {
            Some((_, length)) => length,
            None => self.verify(snapshot)?.length,
        };
        let encoder = Encoder::begin(BytesMut::new(), reader.header())?;
        let source = Source::Linked(Box::new(Encoding { reader: Some(reader), encoder }));
        Ok(Outgoing { source, offset: 0, length })
    }
}
