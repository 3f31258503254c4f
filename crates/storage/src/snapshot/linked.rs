//! Linked snapshots: their records are not copied. A snapshot of this kind is a directory with links to the engine's files
//! of pages, and a file in the format of the others. That file has a pair for each page, its first key and its place,
//! and all pairs that are no records.
//!
//! The engine never changes a page, so the snapshot holds what it held at first, also after the engine has removed its
//! own names of the files. But damage to a page is damage to both.

use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::{
    Damage, Result, SnapshotError, SnapshotFile, SnapshotHeader, SnapshotReader, SnapshotWriter, Snapshots,
    Verified,
};
use crate::LogId;
use crate::engine::{EngineError, PagesWriter, SMALL_STATE, SharedPages};
use crate::env::Files;
use crate::env::files::File;

/// Suffix of a directory that is a snapshot.
pub(super) const SUFFIX: &str = ".linked";
/// Suffix of one that is being made or removed.
pub(super) const LINKING_SUFFIX: &str = ".linking";
/// Name of the file in it.
const FILE: &str = "content";
/// Bytes of a received snapshot that are on the volume twice while it is unpacked.
const UNPACK_STEP_BYTES: u64 = 1 << 20;

/// Returns whether a path is that of a linked snapshot, complete or not.
pub(super) fn is_linked(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.ends_with(SUFFIX) || name.ends_with(LINKING_SUFFIX)
}

impl SnapshotFile {
    /// Returns whether the snapshot shares files with the engine. It then keeps the space of what the engine has removed.
    pub fn shares_files(&self) -> bool {
        is_linked(&self.path)
    }
}

/// Returns the path of the file in a linked snapshot.
pub(super) fn file(directory: &Path) -> PathBuf {
    directory.join(FILE)
}

/// Returns whether a path in a linked snapshot is that of its file.
pub(super) fn is_content_file(path: &Path) -> bool {
    path.ends_with(FILE)
}

/// Returns whether a pair in the file stands for a page.
pub(super) fn is_page(key: &[u8]) -> bool {
    key < SMALL_STATE
}

/// The records of a linked snapshot that is being read.
#[derive(Debug)]
pub(super) struct LinkedRecords {
    directory: PathBuf,
    pages: SharedPages,
    page: std::vec::IntoIter<(Bytes, Bytes)>,
}

impl LinkedRecords {
    pub(super) fn open(files: &dyn Files, directory: &Path) -> Result<Self> {
        let pages = SharedPages::open(files, directory).map_err(|error| unreadable(directory, error))?;
        Ok(Self { directory: directory.to_owned(), pages, page: Vec::new().into_iter() })
    }

    /// Reads a page, after the records of the one before were taken.
    pub(super) fn load(&mut self, first: &[u8], place: &[u8]) -> Result<()> {
        let records = self.pages.records(first, place).map_err(|error| unreadable(&self.directory, error))?;
        self.page = records.into_iter();
        Ok(())
    }

    pub(super) fn next(&mut self) -> Option<(Bytes, Bytes)> {
        self.page.next()
    }
}

pub(super) fn unreadable(directory: &Path, error: EngineError) -> SnapshotError {
    match error {
        EngineError::Io(source) => SnapshotError::Io { path: directory.to_owned(), source },
        EngineError::Damaged(reason) => Damage::new(directory, 0, reason).into(),
        error => Damage::new(directory, 0, error.to_string()).into(),
    }
}

impl Snapshots {
    /// Starts a linked snapshot. The files of pages must be linked into the directory that this returns, and the pages
    /// be added as pairs.
    pub fn write_linked(&self, header: &SnapshotHeader) -> Result<(SnapshotWriter, PathBuf)> {
        let directory = self.temporary(LINKING_SUFFIX);
        self.files.create_dir_all(&directory).map_err(SnapshotError::io(&directory))?;
        let writer = SnapshotWriter::begin(self.clone(), file(&directory), Some(directory.clone()), header)?;
        Ok((writer, directory))
    }

    /// Opens the file of a linked snapshot. Its pairs are the first key and the place of each page, and then the small
    /// state.
    pub fn read_linked(&self, snapshot: &SnapshotFile) -> Result<SnapshotReader> {
        let reader = SnapshotReader::open(&*self.files, &file(&snapshot.path))?;
        snapshot.check_name(reader.header())?;
        Ok(reader)
    }

    /// Makes a linked snapshot of the received one at `path`, so that the state can share its files. `received` gives
    /// its space back as it is read. Blocks.
    pub(super) fn unpack(&self, path: &Path, received: &dyn File) -> Result<(SnapshotFile, Verified)> {
        let mut reader = SnapshotReader::open(&*self.files, path)?;
        let (mut writer, directory) = self.write_linked(reader.header())?;
        let failed = |error| unreadable(&directory, error);
        let length = received.length().map_err(SnapshotError::io(path))?;
        let mut pages = PagesWriter::begin(&*self.files, &directory, length).map_err(failed)?;
        let mut next = reader.next_pair()?;
        while next.as_ref().is_some_and(|(key, _)| is_page(key)) {
            let (mut records, end) = (Vec::new(), reader.position() + UNPACK_STEP_BYTES);
            while let Some(record) = next.take_if(|(key, _)| is_page(key) && reader.position() < end) {
                records.push(record);
                next = reader.next_pair()?;
            }
            for (first, place) in pages.write(&records).map_err(failed)? {
                writer.pair(&first, &place)?;
            }
            received.discard(reader.position());
            self.check_room_to_receive(0)?;
        }
        pages.sync().map_err(failed)?;
        while let Some((key, value)) = next {
            writer.pair(&key, &value)?;
            next = reader.next_pair()?;
        }
        writer.finish()
    }

    /// Returns a name for a linked snapshot of this entry. There may be one already, which a rename cannot replace.
    pub(super) fn unused_name(&self, id: LogId) -> Result<PathBuf> {
        let mut path = super::path_of(&self.directory, id, SUFFIX);
        for number in 1_u64.. {
            if !self.files.exists(&path).map_err(SnapshotError::io(&path))? {
                break;
            }
            path = super::path_of(&self.directory, id, &format!("-{number}{SUFFIX}"));
        }
        Ok(path)
    }

    /// Returns the length of a snapshot in bytes, with that of the files that it shares.
    pub fn length(&self, snapshot: &SnapshotFile) -> Result<u64> {
        if !snapshot.shares_files() {
            return Ok(self.raw(snapshot)?.length());
        }
        let io = SnapshotError::io(&snapshot.path);
        let names = self.files.list(&snapshot.path).map_err(&io)?;
        let lengths = names.iter().map(|name| Ok(self.files.about(&snapshot.path.join(name))?.bytes));
        lengths.sum::<std::io::Result<u64>>().map_err(io)
    }

    /// Returns the length of the file that a snapshot has written itself, in bytes.
    pub fn own_length(&self, snapshot: &SnapshotFile) -> Result<u64> {
        let path = if snapshot.shares_files() { file(&snapshot.path) } else { snapshot.path.clone() };
        Ok(self.raw_file(&path)?.length())
    }

    /// Removes a linked snapshot. It does not count any more when the first of its files is gone.
    pub(super) fn remove_linked(&self, path: &Path) -> Result<()> {
        let leaving = self.temporary(LINKING_SUFFIX);
        self.files.rename(path, &leaving).map_err(SnapshotError::io(path))?;
        self.files.sync_dir(&self.directory).map_err(SnapshotError::io(&self.directory))?;
        self.files.remove_dir_all(&leaving).map_err(SnapshotError::io(&leaving))
    }
}

#[cfg(test)]
pub(super) mod tests;
