//! The space that snapshots take on the volume.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::{Result, SnapshotError, SnapshotFile, Snapshots, WRITING_SUFFIX, linked};
use crate::core::env::files::{File, Open};
use crate::core::limits;
use crate::core::storage::RETIRED_PREFIX;
use crate::core::storage::parent_of;

/// Returns the number of bytes that a snapshot leaves free on a volume of `total` bytes.
fn spare(total: u64) -> u64 {
    limits::SPARE_BYTES.min(total / 16)
}

impl Snapshots {
    /// Creates an empty file without a name. It disappears when it is closed.
    pub fn unnamed(&self) -> Result<Box<dyn File>> {
        let path = self.temporary(WRITING_SUFFIX);
        let io = SnapshotError::io(&path);
        let file = self.files.open(&path, Open::Create).map_err(&io)?;
        self.files.remove_file(&path).map_err(&io)?;
        Ok(file)
    }

    /// Checks that a file of about `bytes` leaves enough free space for the log while it is written. If the
    /// log runs out of space, the member stops; without a new snapshot, it continues.
    ///
    /// # Errors
    /// Returns `StorageFull` if there is too little space.
    pub fn check_room(&self, bytes: u64) -> Result<()> {
        self.check_room_beside(bytes, spare)
    }

    /// Checks the room for a linked snapshot that writes about `bytes`. If it frees more than that, it may use most of the
    /// spare space, because nothing else removes the files that only the old snapshot keeps. Blocks.
    pub(crate) fn check_room_to_link(&self, bytes: u64) -> Result<()> {
        match self.check_room(bytes) {
            Err(_) if self.unshared_bytes() > bytes => {
                self.check_room_beside(bytes, |total| spare(total) / 8)
            }
            checked => checked,
        }
    }

    /// Checks that a file of about `bytes` fits beside the bytes that `kept_free` returns for the size of the volume.
    fn check_room_beside(&self, bytes: u64, kept_free: fn(u64) -> u64) -> Result<()> {
        let io = SnapshotError::io(&self.directory);
        let space = self.files.space(&self.directory).map_err(&io)?;
        if space.free < bytes.saturating_add(bytes / 16).saturating_add(kept_free(space.total)) {
            return Err(io(io::Error::from(io::ErrorKind::StorageFull)));
        }
        Ok(())
    }

    /// Returns the free bytes of the volume. A volume that cannot be measured has none.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.files.space(&self.directory).map_or(0, |space| space.free)
    }

    /// Returns whether the volume has less than 512 KiB free, or less if it is small.
    pub(crate) fn is_volume_full(&self) -> bool {
        self.files.space(&self.directory).is_ok_and(|space| space.free < spare(space.total) / 64)
    }

    /// Returns the bytes of the copies that are being made: transfers, snapshots in one file, and the
    /// successor of a lost disk. What cannot be measured counts as taken for good.
    pub(crate) fn copies_in_progress(&self) -> u64 {
        let is_written = |path: &Path| path.to_string_lossy().ends_with(WRITING_SUFFIX);
        self.bytes_in(&self.incoming, |_| true)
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
        // Also those that are being removed.
        let linked = self.paths_in(&self.directory).filter(|path| linked::is_linked(path));
        let files = linked.flat_map(|snapshot| self.paths_in(&snapshot));
        let (mut seen, mut unshared) = (BTreeSet::new(), BTreeSet::new());
        for path in files.filter(|path| !linked::is_content_file(path)) {
            let Some(file) = self.name_and_length(&path) else { continue };
            // While an older snapshot is held, the second link of a file need not be the state's.
            let in_state = parent_of(&self.directory).join("state/pages").join(&file.0);
            let is_only_in_snapshots =
                !seen.insert(file.clone()) && self.files.exists(&in_state).is_ok_and(|exists| !exists);
            if is_only_in_snapshots || self.files.is_linked(&path).is_ok_and(|linked| !linked) {
                unshared.insert(file);
            }
        }
        unshared.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Returns the bytes of a snapshot that a `newer` one does not share.
    pub(crate) fn bytes_beyond(&self, snapshot: &SnapshotFile, newer: &SnapshotFile) -> u64 {
        if !snapshot.shares_files() {
            return self.length(snapshot).unwrap_or(u64::MAX);
        }
        let files = |of: &SnapshotFile| -> BTreeSet<_> {
            self.paths_in(&of.path).filter_map(|path| self.name_and_length(&path)).collect()
        };
        files(snapshot).difference(&files(newer)).map(|(_, bytes)| bytes).sum()
    }

    /// Returns what all links of a file of pages have in common.
    fn name_and_length(&self, path: &Path) -> Option<(PathBuf, u64)> {
        Some((path.file_name()?.into(), self.files.about(path).ok()?.bytes))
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
