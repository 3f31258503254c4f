//! Writes a snapshot: takes pairs, and produces either a complete, synced file or none.

use std::path::{Path, PathBuf};

use super::encoder::{Encoder, Sink};
use super::{Result, SnapshotError, SnapshotFile, SnapshotHeader, Snapshots, Verified};
use crate::env::files::{File, Open};
use crate::limits;

/// A snapshot that is being written to a temporary file. Dropping it before [`finish`](Self::finish) removes
/// the file.
#[derive(Debug)]
pub struct SnapshotWriter(Encoder<TemporaryFile>);

/// The file of a snapshot before it has its final name.
#[derive(Debug)]
struct TemporaryFile {
    snapshots: Snapshots,
    path: PathBuf,
    /// The temporary directory of a linked snapshot, which holds the file.
    directory: Option<PathBuf>,
    file: Box<dyn File>,
    /// Bytes written to the file so far.
    position: u64,
    unsynced: usize,
    finished: bool,
}

impl SnapshotWriter {
    pub(super) fn begin(
        snapshots: Snapshots,
        path: PathBuf,
        directory: Option<PathBuf>,
        header: &SnapshotHeader,
    ) -> Result<Self> {
        let file = snapshots.files.open(&path, Open::Create).map_err(SnapshotError::io(&path))?;
        let file =
            TemporaryFile { snapshots, path, directory, file, position: 0, unsynced: 0, finished: false };
        Encoder::begin(file, header).map(Self)
    }

    /// Adds a pair. Keys must be added in ascending order. Blocks.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Invalid`] if the key is not greater than the previous one, or if the pair
    /// exceeds the limits.
    pub fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.0.pair(key, value)
    }

    /// Completes the file without giving it a name, as members of version 0.1 made their backups. Tests read such files.
    pub fn finish_unnamed(mut self) -> Result<super::RawSnapshot> {
        self.0.end()?;
        let TemporaryFile { snapshots, path, position, .. } = &self.0.sink;
        let file = snapshots.files.open(path, Open::Read).map_err(SnapshotError::io(path))?;
        // Dropping the unfinished writer removes the temporary name.
        Ok(super::RawSnapshot::new(file, *position))
    }

    /// Completes the snapshot, syncs it, reads it back, and durably gives it its final name. Blocks.
    pub fn finish(mut self) -> Result<(SnapshotFile, Verified)> {
        self.0.end()?;
        self.0.sink.finish(Snapshots::adopt)
    }

    /// Like [`Self::finish`], for a linked snapshot whose pages the caller has verified. Reads back only its file.
    pub fn finish_without_pages(mut self) -> Result<SnapshotFile> {
        self.0.end()?;
        self.0.sink.finish(Snapshots::adopt_without_pages)
    }
}

impl Sink for TemporaryFile {
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        if self.directory.is_none() {
            self.snapshots.check_room(bytes.len() as u64)?;
        }
        let io = SnapshotError::io(&self.path);
        self.file.write_at(bytes, self.position).map_err(&io)?;
        self.position += bytes.len() as u64;
        self.unsynced += bytes.len();
        if self.unsynced >= limits::SNAPSHOT_SYNC_BYTES {
            self.file.sync_data().map_err(&io)?;
            self.unsynced = 0;
        }
        Ok(())
    }
}

impl TemporaryFile {
    fn finish<T>(mut self, adopt: fn(&Snapshots, &Path) -> Result<T>) -> Result<T> {
        self.file.sync_data().map_err(SnapshotError::io(&self.path))?;
        if let Some(directory) = &self.directory {
            self.snapshots.files.sync_dir(directory).map_err(SnapshotError::io(directory))?;
        }
        let adopted = adopt(&self.snapshots, self.directory.as_ref().unwrap_or(&self.path))?;
        self.finished = true;
        Ok(adopted)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next open of the directory removes it.
            let _ = match &self.directory {
                Some(directory) => self.snapshots.files.remove_dir_all(directory),
                None => self.snapshots.files.remove_file(&self.path),
            };
        }
    }
}
