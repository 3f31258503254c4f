//! A snapshot that is sent to a peer. It is sent as it is stored, so a transfer needs no space on the sender's volume.

use std::path::PathBuf;

use bytes::Bytes;

use super::paged::OutgoingPages;
use super::{Form, RawSnapshot, Result, SnapshotError, SnapshotFile, Snapshots};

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
    Pages(Box<OutgoingPages>),
}

impl Outgoing {
    /// Returns the total length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn form(&self) -> Form {
        match &self.source {
            Source::File(..) => Form::File,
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
        }
        Ok(before < self.offset && self.offset < offset)
    }
}

impl Snapshots {
    /// Opens a snapshot to send it.
    pub fn send(&self, snapshot: &SnapshotFile) -> Result<Outgoing> {
        if !snapshot.shares_files() {
            let raw = self.raw(snapshot)?;
            let length = raw.length();
            return Ok(Outgoing { source: Source::File(snapshot.path.clone(), raw), offset: 0, length });
        }
        let source = Source::Pages(Box::new(OutgoingPages::open(self, snapshot)?));
        let known = self.stored_length.lock().clone().filter(|(measured, _)| measured == snapshot);
        let length =
            known.map_or_else(|| OutgoingPages::open(self, snapshot)?.measure(), |(_, length)| Ok(length))?;
        *self.stored_length.lock() = Some((snapshot.clone(), length));
        Ok(Outgoing { source, offset: 0, length })
    }
}
