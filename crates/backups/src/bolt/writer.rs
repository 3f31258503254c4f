//! Writes a database to a file, and its meta pages last.

use super::super::BackupError;
use super::layout::{Layout, Outline, Pass};
use crate::env::files::File;
use crate::limits;
use crate::mvcc::StoredValue;

type Result<T> = std::result::Result<T, BackupError>;

/// A database file that is being written.
#[derive(Debug)]
pub struct Writer {
    layout: Layout,
    file: DatabaseFile,
}

impl Writer {
    /// Starts a database in an empty file.
    pub fn new(file: Box<dyn File>) -> Result<Self> {
        Ok(Self { layout: Layout::new(Pass::Encode)?, file: DatabaseFile::new(file) })
    }

    /// Starts a bucket, and completes the one before.
    ///
    /// # Errors
    /// Returns an error if there is a bucket of this name.
    pub fn bucket(&mut self, name: &[u8]) -> Result<()> {
        self.layout.bucket(name)
    }

    /// Adds a pair to the present bucket.
    ///
    /// # Errors
    /// Returns an error if the key is not greater than the one before, or has a length that bbolt refuses.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.layout.put(key, value, StoredValue::default(), &[])?;
        self.file.take_from(&mut self.layout)
    }

    /// Completes the file, and returns it with its length in bytes. The file is not synced.
    pub fn finish(self) -> Result<(Box<dyn File>, u64)> {
        self.file.finish(self.layout)
    }
}

/// The file to which the pages of a layout go.
#[derive(Debug)]
pub(crate) struct DatabaseFile {
    file: Box<dyn File>,
    /// Position of the next page.
    end: u64,
    /// Position up to which the file was synced.
    synced: u64,
}

impl DatabaseFile {
    pub(crate) fn new(file: Box<dyn File>) -> Self {
        Self { file, end: Outline::BODY, synced: 0 }
    }

    /// Writes the complete pages of a layout, if they are many.
    pub(crate) fn take_from(&mut self, layout: &mut Layout) -> Result<()> {
        let Some(pages) = layout.take(limits::SNAPSHOT_CHUNK_BYTES) else { return Ok(()) };
        self.file.write_at(&pages, self.end)?;
        self.end += pages.len() as u64;
        if self.end - self.synced >= limits::SNAPSHOT_SYNC_BYTES as u64 {
            self.file.sync_data()?;
            self.synced = self.end;
        }
        Ok(())
    }

    /// Completes a layout and the file. Returns the file with its length in bytes.
    pub(crate) fn finish(self, layout: Layout) -> Result<(Box<dyn File>, u64)> {
        let (rest, outline) = layout.finish()?;
        self.file.write_at(&rest, self.end)?;
        self.file.write_at(&outline.first_pages(), 0)?;
        Ok((self.file, outline.bytes()))
    }
}
