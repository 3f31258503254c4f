//! The transfer of a linked snapshot as it is stored: its file, and then each page that the file names, with the page's
//! checksum.
//!
//! The sender verifies nothing. The receiver verifies each page and the digest of the content while the pages arrive,
//! and writes each page once, to the file that its state will link.

use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes, BytesMut};

use super::linked::{self, is_page, unreadable};
use super::{
    ContentCheck, Damage, Incoming, RawSnapshot, Result, SnapshotError, SnapshotFile, SnapshotHeader,
    SnapshotReader, Snapshots,
};
use crate::engine::SharedPages;
use crate::engine::received::{Places, ReceivedPage, ReceivedPages, stored_length};
use crate::limits::Threshold;

/// The pages that the file of a linked snapshot names, followed by its small state.
#[derive(Debug)]
struct Listed {
    reader: SnapshotReader,
    next: Option<(Bytes, Bytes)>,
    path: PathBuf,
}

impl Listed {
    fn open(snapshots: &Snapshots, path: &Path) -> Result<Self> {
        let mut reader = SnapshotReader::open(&*snapshots.files, path)?;
        Ok(Self { next: reader.next_pair()?, reader, path: path.to_owned() })
    }

    /// Returns the stored length of the next page in bytes; `None` after the last one.
    fn page_length(&self) -> Result<Option<usize>> {
        let page = self.next.as_ref().filter(|(first, _)| is_page(first));
        page.map(|(_, place)| stored_length(place).map_err(|error| unreadable(&self.path, error))).transpose()
    }

    /// Returns the next pair: the first key and the place of a page, or an item of the small state.
    fn take(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        Ok(std::mem::replace(&mut self.next, self.reader.next_pair()?))
    }
}

/// The sending side.
#[derive(Debug)]
pub(super) struct OutgoingPages {
    file: RawSnapshot,
    listed: Listed,
    pages: SharedPages,
    /// Bytes of pages that were read, and not returned yet.
    ready: BytesMut,
}

impl OutgoingPages {
    pub(super) fn open(snapshots: &Snapshots, snapshot: &SnapshotFile) -> Result<Self> {
        let path = linked::file(&snapshot.path);
        let listed = Listed::open(snapshots, &path)?;
        snapshot.check_name(listed.reader.header())?;
        let pages = SharedPages::open(&*snapshots.files, &snapshot.path);
        let pages = pages.map_err(|error| unreadable(&snapshot.path, error))?;
        Ok(Self { file: snapshots.raw_file(&path)?, listed, pages, ready: BytesMut::new() })
    }

    /// Returns the length of the snapshot's file in bytes.
    pub(super) fn file_length(&self) -> u64 {
        self.file.length()
    }

    /// Returns the length of the whole transfer in bytes. Reads the file, and no page.
    pub(super) fn measure(mut self) -> Result<u64> {
        let mut length = self.file.length();
        while let Some(page) = self.listed.page_length()? {
            length += page as u64;
            self.listed.take()?;
        }
        Ok(length)
    }

    /// Reads up to `max_bytes` bytes at `offset`, where the last call has ended.
    pub(super) fn read(&mut self, offset: u64, max_bytes: usize) -> Result<Bytes> {
        if offset < self.file.length() {
            return self.file.read(offset, max_bytes).map_err(SnapshotError::io(&self.listed.path));
        }
        self.ready.reserve(max_bytes);
        while self.ready.len() < max_bytes && self.listed.page_length()?.is_some() {
            let (_, place) = self.listed.take()?.unwrap_or_default();
            let read = self.pages.read_stored(&place, &mut self.ready);
            read.map_err(|error| unreadable(&self.listed.path, error))?;
        }
        Ok(self.ready.split_to(max_bytes.min(self.ready.len())).freeze())
    }

    /// Skips some bytes from `offset` towards `target`, and reads no page that ends before it. Returns the new offset.
    pub(super) fn skip(&mut self, mut offset: u64, target: u64) -> Result<u64> {
        if offset < self.file.length() {
            return Ok(target.min(self.file.length()));
        }
        let start = offset;
        for _ in (0..).take_while(|pages| !Threshold::SkippedPages.is_reached_by(*pages)) {
            let fits = |length: &usize| self.ready.is_empty() && offset + *length as u64 <= target;
            let Some(length) = self.listed.page_length()?.filter(fits) else { break };
            self.listed.take()?;
            offset += length as u64;
        }
        if offset == start {
            let rest = (target - offset).min(crate::limits::SNAPSHOT_CHUNK_BYTES as u64);
            offset += self.read(offset, rest as usize)?.len() as u64;
        }
        Ok(offset)
    }
}

/// The receiving side. If it is dropped before [`finish`](Self::finish), the transfer can be resumed.
pub struct IncomingPages {
    pub(super) snapshots: Snapshots,
    file: Incoming,
    offset: u64,
    length: u64,
    /// `None` until the file is complete.
    arriving: Option<Arriving>,
}

/// The pages so far.
struct Arriving {
    listed: Listed,
    stored: ReceivedPages,
    check: Option<Box<dyn ContentCheck>>,
    /// The beginning of the next page.
    waiting: BytesMut,
}

impl Arriving {
    fn note(&mut self, page: &ReceivedPage) -> Result<()> {
        if let Some(check) = &mut self.check {
            page.records().for_each(|(key, value)| check.read(&key, &value));
        }
        self.listed.take().map(drop)
    }

    /// Returns the first key of the next page, and its stored length in bytes.
    fn next_page(&self) -> Result<Option<(Bytes, usize)>> {
        Ok(self.listed.next.as_ref().map(|(first, _)| first.clone()).zip(self.listed.page_length()?))
    }

    /// Takes the pages that an earlier attempt has stored. Returns their length in bytes.
    fn resume(&mut self) -> Result<u64> {
        let mut bytes = 0;
        while let Some((first, length)) = self.next_page()? {
            let found =
                self.stored.find(&first, length).map_err(|error| unreadable(&self.listed.path, error))?;
            let Some(page) = found else { break };
            self.note(&page)?;
            bytes += length as u64;
        }
        Ok(bytes)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.waiting.extend_from_slice(bytes);
        while let Some((first, length)) =
            self.next_page()?.filter(|(_, length)| *length <= self.waiting.len())
        {
            let added = self.stored.add(&first, &self.waiting.copy_to_bytes(length));
            self.note(&added.map_err(|error| unreadable(&self.listed.path, error))?)?;
        }
        if !self.waiting.is_empty() && self.listed.page_length()?.is_none() {
            return Err(Damage::new(&self.listed.path, 0, "bytes follow the last page").into());
        }
        self.stored.write().map_err(|error| unreadable(&self.listed.path, error))
    }

    /// Checks, after the last byte, that no page is missing and that the content has its digest.
    fn verify(mut self) -> Result<ReceivedPages> {
        let damage = |listed: &Listed, reason| Damage::new(&listed.path, 0, reason);
        if self.listed.page_length()?.is_some() {
            return Err(damage(&self.listed, "a page is missing".to_owned()).into());
        }
        while let Some((key, value)) = self.listed.take()? {
            self.check.iter_mut().for_each(|check| check.read(&key, &value));
        }
        self.check.map_or(Ok(()), ContentCheck::finish).map_err(|reason| damage(&self.listed, reason))?;
        Ok(self.stored)
    }
}

impl IncomingPages {
    /// Starts or resumes the transfer `id` of `length` bytes, of which the snapshot's file has `file_length`.
    pub(super) fn begin(snapshots: Snapshots, id: &str, file_length: u64, length: u64) -> Result<Self> {
        let file = snapshots.receive(id, file_length.min(length))?;
        let mut incoming = Self { offset: file.offset(), snapshots, file, length, arriving: None };
        if incoming.file.offset() == incoming.file.length() {
            let resumed = incoming.open_pages().and_then(|mut arriving| Ok((arriving.resume()?, arriving)));
            let (bytes, arriving) = incoming.forget_if_unusable(resumed)?;
            (incoming.offset, incoming.arriving) = ((incoming.offset + bytes).min(length), Some(arriving));
        }
        incoming.snapshots.check_room_to_receive(length - incoming.offset)?;
        Ok(incoming)
    }

    fn open_pages(&self) -> Result<Arriving> {
        let Snapshots { files, incoming, content_check, .. } = &self.snapshots;
        Ok(Arriving {
            listed: Listed::open(&self.snapshots, self.file.path())?,
            stored: ReceivedPages::new(files.clone(), incoming, Places::new(self.length)),
            check: content_check.map(|new| new()),
            waiting: BytesMut::new(),
        })
    }

    /// Removes the transfer if another attempt could not continue it.
    fn forget_if_unusable<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(|error| !matches!(error, SnapshotError::Io { .. })) {
            self.snapshots.forget_incoming()?;
        }
        result
    }

    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// As [`Incoming::write`], and verifies the pages that the bytes complete.
    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        super::incoming::check_next(offset, bytes, self.offset, self.length)?;
        let of_file = (self.file.length() - self.file.offset()).min(bytes.len() as u64);
        let (of_file, of_pages) = bytes.split_at(of_file as usize);
        if !of_file.is_empty() {
            self.file.write(offset, of_file)?;
        }
        if self.file.offset() == self.file.length() {
            let arriving = self.arriving.take().map_or_else(|| self.open_pages(), Ok);
            let written = arriving.and_then(|mut arriving| arriving.write(of_pages).map(|()| arriving));
            self.arriving = Some(self.forget_if_unusable(written)?);
        }
        self.offset += bytes.len() as u64;
        Ok(())
    }

    /// As [`Incoming::finish_as`], with a linked snapshot as the result. Reads no page again.
    pub(super) fn finish(
        mut self,
        check: impl FnOnce(&SnapshotHeader) -> Result<()>,
    ) -> Result<(SnapshotFile, SnapshotHeader)> {
        let Some(arriving) = self.arriving.take().filter(|_| self.offset == self.length) else {
            return Err(super::incoming::incomplete(self.offset, self.length));
        };
        let header = arriving.listed.reader.header().clone();
        let named = check(&header).and_then(|()| self.name(arriving.verify()?, &header));
        let file = self.forget_if_unusable(named)?;
        self.snapshots.forget_incoming()?;
        Ok((file, header))
    }

    /// Makes a linked snapshot of the stored pages.
    fn name(&self, stored: ReceivedPages, header: &SnapshotHeader) -> Result<SnapshotFile> {
        let (mut writer, directory) = self.snapshots.write_linked(header)?;
        let failed = |error| unreadable(&directory, error);
        let (mut listed, mut places) =
            (Listed::open(&self.snapshots, self.file.path())?, Places::new(self.length));
        while let Some((key, value)) = listed.take()? {
            if is_page(&key) {
                writer.pair(&key, &places.next_for(&value).map_err(failed)?)?;
            } else {
                writer.pair(&key, &value)?;
            }
        }
        stored.move_to(&directory).map_err(failed)?;
        writer.finish_without_pages()
    }
}

#[cfg(test)]
mod tests;
