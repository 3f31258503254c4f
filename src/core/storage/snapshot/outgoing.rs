//! A snapshot that is sent to a peer. A linked snapshot is sent as it is stored, or encoded as one file while it is
//! sent. So a transfer needs no space on the sender's volume.

use std::path::PathBuf;

use bytes::{Bytes, BytesMut};

use super::encoder::{Encoder, Sink};
use super::paged::OutgoingPages;
use super::{Form, RawSnapshot, Result, SnapshotError, SnapshotFile, SnapshotReader, Snapshots};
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
    Pages(Box<OutgoingPages>),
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

    pub(crate) fn form(&self) -> Form {
        match &self.source {
            Source::File(..) | Source::Linked(_) => Form::File,
            Source::Pages(pages) => Form::Pages(pages.file_length()),
        }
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
            Source::Pages(pages) => pages.read(self.offset, max_bytes)?,
        };
        self.offset += bytes.len() as u64;
        Ok(bytes)
    }

    /// Skips bytes before `offset`, and returns whether it needs another call. A linked snapshot advances in steps.
    /// Blocks.
    pub fn skip_towards(&mut self, offset: u64) -> Result<bool> {
        let before = self.offset;
        match &mut self.source {
            Source::File(..) => self.offset = offset,
            Source::Pages(pages) => self.offset = pages.skip(before, offset.max(before))?,
            // The digest covers the skipped bytes, too.
            Source::Linked(_) => {
                self.read(offset.saturating_sub(before).min(limits::SNAPSHOT_CHUNK_BYTES as u64) as usize)?;
            }
        }
        Ok(before < self.offset && self.offset < offset)
    }
}

impl Snapshots {
    /// Opens a snapshot to send it as it is stored.
    pub(crate) fn send_stored(&self, snapshot: &SnapshotFile) -> Result<Outgoing> {
        if !snapshot.shares_files() {
            return self.send(snapshot);
        }
        let source = Source::Pages(Box::new(OutgoingPages::open(self, snapshot)?));
        let known = self.stored_length.lock().clone().filter(|(measured, _)| measured == snapshot);
        let length =
            known.map_or_else(|| OutgoingPages::open(self, snapshot)?.measure(), |(_, length)| Ok(length))?;
        *self.stored_length.lock() = Some((snapshot.clone(), length));
        Ok(Outgoing { source, offset: 0, length })
    }

    /// Opens a snapshot to send it as one file. Reads all of a linked one first, unless this process has verified it.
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
