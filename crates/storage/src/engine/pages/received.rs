//! Files of pages that arrive from another member as they are stored there.
//!
//! The place of a page follows from the lengths of those before it. So the files of an interrupted transfer can be read
//! again without a record of their own.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::files::{self, Appender, FRAME, PageAddress};
use super::page::Page;
use super::sizes::file_bytes;
use super::{checked, read_page};
use crate::engine::{EngineError, Result};
use crate::env::Files;
use crate::env::files::{File, Open};
use crate::limits;

/// Returns the stored length of the page at a place that a snapshot names, in bytes.
pub(crate) fn stored_length(place: &[u8]) -> Result<usize> {
    let place = PageAddress::decode(place)?;
    if place.length as usize > limits::LARGEST_ENTRY_BYTES {
        return Err(EngineError::Damaged("a page exceeds the limit".into()));
    }
    Ok(place.frame() as usize)
}

/// Removes the files of pages in a directory whose numbers are above `kept`.
pub(crate) fn remove_files(files: &dyn Files, directory: &Path, kept: u32) -> Result<()> {
    for number in files::numbers(files, directory)?.into_iter().filter(|number| *number > kept) {
        files.remove_file(&files::path(directory, number))?;
    }
    Ok(())
}

/// The places of received pages, one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Places {
    file_bytes: u64,
    /// File and offset at which the last page ends.
    end: (u32, u64),
}

impl Places {
    /// Begins a transfer of about `total` bytes.
    pub fn new(total: u64) -> Self {
        Self { file_bytes: file_bytes(total), end: (1, 0) }
    }

    fn advance(&mut self, stored_length: usize) -> PageAddress {
        let (file, offset) = if self.end.1 >= self.file_bytes { (self.end.0 + 1, 0) } else { self.end };
        self.end = (file, offset + stored_length as u64);
        PageAddress { file, offset, length: (stored_length as u64).saturating_sub(FRAME) as u32 }
    }

    /// Returns the place of the next page, which its sender has at `sent`. Both have the form that a snapshot stores.
    pub(crate) fn next_for(&mut self, sent: &[u8]) -> Result<[u8; 16]> {
        Ok(self.advance(stored_length(sent)?).encode())
    }
}

/// A page that was verified.
pub struct ReceivedPage(Page);

impl ReceivedPage {
    /// Returns the records in order.
    pub fn records(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.0.slices()
    }
}

/// The files of one transfer.
pub struct ReceivedPages {
    files: Arc<dyn Files>,
    directory: PathBuf,
    places: Places,
    /// The file of an earlier attempt that is being read, with its number.
    earlier: Option<(u32, Arc<dyn File>)>,
    /// `None` until a page is added.
    appender: Option<Appender>,
    /// Bytes of its file that were added since the last sync.
    unsynced: usize,
}

impl ReceivedPages {
    pub fn new(files: Arc<dyn Files>, directory: &Path, places: Places) -> Self {
        Self { files, directory: directory.to_owned(), places, earlier: None, appender: None, unsynced: 0 }
    }

    /// Returns the next page if an earlier attempt has stored it. Call it only before the first [`Self::add`].
    pub fn find(&mut self, first: &[u8], stored_length: usize) -> Result<Option<ReceivedPage>> {
        let mut places = self.places;
        let place = places.advance(stored_length);
        if self.earlier.as_ref().is_none_or(|(number, _)| *number != place.file) {
            self.earlier = match self.files.open(&files::path(&self.directory, place.file), Open::Read) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                file => Some((place.file, Arc::from(file?))),
            };
        }
        match read_page(&self.directory, self.earlier.as_ref().map(|(_, file)| file.clone()), first, place) {
            Err(EngineError::Damaged(_)) => Ok(None),
            page => {
                self.places = places;
                Ok(Some(ReceivedPage(page?)))
            }
        }
    }

    /// Verifies the stored form of the page that begins with `first`, and appends it.
    pub fn add(&mut self, first: &[u8], stored: &Bytes) -> Result<ReceivedPage> {
        let place = self.places.advance(stored.len());
        let page = checked(&self.directory, first, place, files::content(stored.clone()))?;
        let mut appender = match self.appender.take() {
            Some(appender) if appender.number == place.file => appender,
            before => {
                before.map_or(Ok(()), |mut before| self.complete(&mut before))?;
                self.continue_at(place)?
            }
        };
        let (head, content) = stored.split_at(FRAME as usize);
        appender.append_frame(head, content)?;
        self.unsynced += stored.len();
        // Otherwise the transfer outruns the disk, and the syncs of a log on it wait behind all of it.
        if self.unsynced >= limits::SNAPSHOT_SYNC_BYTES {
            self.complete(&mut appender)?;
        }
        self.appender = Some(appender);
        Ok(ReceivedPage(page))
    }

    /// Makes the pages of `appender` durable.
    fn complete(&mut self, appender: &mut Appender) -> Result<()> {
        appender.write()?;
        self.unsynced = 0;
        self.sync(&*appender.file, appender.number)
    }

    /// Syncs the file with this number, or else removes it. After a failed sync, neither reading the file nor another
    /// sync proves anything about the disk.
    fn sync(&self, file: &dyn File, number: u32) -> Result<()> {
        let remove = || self.files.remove_file(&files::path(&self.directory, number));
        Ok(file.sync_data().map_err(|error| remove().err().unwrap_or(error))?)
    }

    /// Removes what an earlier attempt has left from `place` on.
    fn continue_at(&self, place: PageAddress) -> Result<Appender> {
        if place.offset == 0 {
            remove_files(&*self.files, &self.directory, place.file - 1)?;
            return Appender::create(&*self.files, &self.directory, place.file);
        }
        Appender::continue_at(&*self.files, &self.directory, place)
    }

    /// Writes the pages that were added, without a sync.
    pub fn write(&mut self) -> Result<()> {
        self.appender.as_mut().map_or(Ok(()), Appender::write)
    }

    /// Syncs all files, and moves them to `target`. Their old names are gone durably.
    pub(crate) fn move_to(mut self, target: &Path) -> Result<()> {
        self.write()?;
        let last = if self.places.end == (1, 0) { 0 } else { self.places.end.0 };
        remove_files(&*self.files, &self.directory, last)?;
        for number in 1..=last {
            self.sync(&*self.files.open(&files::path(&self.directory, number), Open::Write)?, number)?;
        }
        for number in 1..=last {
            self.files.rename(&files::path(&self.directory, number), &files::path(target, number))?;
        }
        Ok(self.files.sync_dir(&self.directory)?)
    }
}
