//! The space that snapshots and backups take on the volume.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Result, SnapshotError, Snapshots, WRITING_SUFFIX, linked};
use crate::env::files::{File, Open};
use crate::limits;
use crate::storage::directory::RETIRED_PREFIX;
use crate::storage::parent_of;

impl Snapshots {
    /// Creates an empty file without a name. It disappears when it is closed.
    pub fn unnamed(&self) -> Result<Box<dyn File>> {
        let path = self.temporary(WRITING_SUFFIX);
        let io = SnapshotError::io(&path);
        let file = self.files.open(&path, Open::Create).map_err(&io)?;
        self.files.remove_file(&path).map_err(&io)?;
        Ok(Box::new(Unnamed { file, bytes: AtomicU64::new(0), all_bytes: self.unnamed_bytes.clone() }))
    }

    /// Checks that a file of about `bytes` leaves enough free space for the log while it is written. If the
    /// log runs out of space, the member stops; without a new snapshot, it continues.
    ///
    /// # Errors
    /// Returns `StorageFull` if there is too little space.
    pub fn check_room(&self, bytes: u64) -> Result<()> {
        let io = SnapshotError::io(&self.directory);
        let space = self.files.space(&self.directory).map_err(&io)?;
        let spare = limits::SPARE_BYTES.min(space.total / 16);
        if space.free < bytes.saturating_add(bytes / 16).saturating_add(spare) {
            return Err(io(io::Error::from(io::ErrorKind::StorageFull)));
        }
        Ok(())
    }

    /// Returns the bytes of the copies that are being made: backups, transfers, snapshots in one file, and the successor of
    /// a lost disk. What cannot
    /// be measured counts as taken for good.
    pub(crate) fn copies_in_progress(&self) -> u64 {
        let is_written = |path: &Path| path.to_string_lossy().ends_with(WRITING_SUFFIX);
        self.unnamed_bytes.load(Ordering::Relaxed)
            + self.bytes_in(&self.incoming, |_| true)
            + self.bytes_in(&self.directory, is_written)
            + self.retired_bytes()
    }

    /// Returns the bytes of the history in retired directories, which are removed when their successor serves.
    fn retired_bytes(&self) -> u64 {
        let history_in = |retired: PathBuf| {
            // State and snapshot share their files, and either may be removed first.
            let places = self.paths_in(&retired.join("snapshots")).chain([retired.join("state/pages")]);
            places.map(|place| self.bytes_in(&place, |_| true)).max().unwrap_or(0)
        };
        let is_retired = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(RETIRED_PREFIX))
        };
        self.paths_in(parent_of(&self.directory)).filter(is_retired).map(history_in).sum()
    }

    /// Returns the bytes of the files that linked snapshots keep, and the state has removed. What cannot be measured
    /// counts as shared.
    pub(crate) fn unshared_bytes(&self) -> u64 {
        let is_unshared = |path: &Path| {
            !linked::is_content_file(path) && self.files.is_linked(path).is_ok_and(|linked| !linked)
        };
        // Also those that are being removed.
        let linked = self.paths_in(&self.directory).filter(|path| linked::is_linked(path));
        linked.map(|snapshot| self.bytes_in(&snapshot, is_unshared)).sum()
    }

    fn bytes_in(&self, directory: &Path, counts: impl Fn(&Path) -> bool) -> u64 {
        let paths = self.paths_in(directory).filter(|path| counts(path));
        paths.flat_map(|path| self.files.about(&path)).map(|about| about.bytes).sum()
    }

    fn paths_in(&self, directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
        let directory = directory.to_owned();
        self.files.list(&directory).into_iter().flatten().map(move |name| directory.join(name))
    }
}

/// A file without a name, which no listing of a directory shows. It counts its length instead.
#[derive(Debug)]
struct Unnamed {
    file: Box<dyn File>,
    bytes: AtomicU64,
    all_bytes: Arc<AtomicU64>,
}

impl File for Unnamed {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        let before = self.bytes.fetch_max(end, Ordering::Relaxed);
        self.all_bytes.fetch_add(end.saturating_sub(before), Ordering::Relaxed);
        self.file.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

impl Drop for Unnamed {
    fn drop(&mut self) {
        self.all_bytes.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}
