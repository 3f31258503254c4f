//! The space that snapshots take on the volume.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::{Result, SnapshotError, SnapshotFile, Snapshots, WRITING_SUFFIX, linked};
use crate::RETIRED_PREFIX;
use crate::parent_of;
use crate::reserve::{Reserve, check_spare_room};

impl Snapshots {
    /// Names the reserve that linked snapshots may use.
    #[must_use]
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve, ..self }
    }

    /// Returns the reserve of the volume.
    pub fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// Checks that the next `bytes` of a copy need no reserve.
    ///
    /// # Errors
    /// Returns `StorageFull` if there is too little space.
    pub fn check_room(&self, bytes: u64) -> Result<()> {
        check_spare_room(&*self.files, &self.directory, bytes).map_err(SnapshotError::io(&self.directory))
    }

    /// Checks that a linked snapshot of about `bytes` fits, if need be into the reserve. Blocks.
    pub fn check_room_to_link(&self, bytes: u64) -> Result<()> {
        let full = || SnapshotError::io(&self.directory)(io::ErrorKind::StorageFull.into());
        self.reserve.has_room(bytes).then_some(()).ok_or_else(full)
    }

    /// Returns the bytes of the files that a snapshot keeps, and the state has removed. Its last file does not count,
    /// because that has the few pages that each snapshot copies.
    pub fn bytes_beyond_state(&self, snapshot: &SnapshotFile) -> u64 {
        let mut paths: Vec<_> =
            self.paths_in(&snapshot.path).filter(|path| !linked::is_content_file(path)).collect();
        paths.pop();
        let size_if_removed = |path: &PathBuf| {
            let (name, bytes) = self.name_and_length(path)?;
            let is_alone = self.files.is_linked(path).is_ok_and(|linked| !linked);
            (is_alone || self.is_missing_in_state(&name)).then_some(bytes)
        };
        paths.iter().filter_map(size_if_removed).sum()
    }

    fn is_missing_in_state(&self, name: &Path) -> bool {
        let in_state = parent_of(&self.directory).join("state/pages").join(name);
        self.files.exists(&in_state).is_ok_and(|exists| !exists)
    }

    /// Returns the bytes of the copies that are being made: transfers, snapshots in one file, and the
    /// successor of a lost disk. What cannot be measured counts as taken for good.
    pub fn copies_in_progress(&self) -> u64 {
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
    pub fn unshared_bytes(&self) -> u64 {
        // Also those that are being removed.
        let linked = self.paths_in(&self.directory).filter(|path| linked::is_linked(path));
        let files = linked.flat_map(|snapshot| self.paths_in(&snapshot));
        let (mut seen, mut unshared) = (BTreeSet::new(), BTreeSet::new());
        for path in files.filter(|path| !linked::is_content_file(path)) {
            let Some(file) = self.name_and_length(&path) else { continue };
            // While an older snapshot is held, the second link of a file need not be the state's.
            let is_only_in_snapshots = !seen.insert(file.clone()) && self.is_missing_in_state(&file.0);
            if is_only_in_snapshots || self.files.is_linked(&path).is_ok_and(|linked| !linked) {
                unshared.insert(file);
            }
        }
        unshared.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Returns the bytes of a snapshot that a `newer` one does not share.
    pub fn bytes_beyond(&self, snapshot: &SnapshotFile, newer: &SnapshotFile) -> u64 {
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
