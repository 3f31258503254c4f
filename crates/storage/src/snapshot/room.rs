//! The space that snapshots take on the volume.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::{Result, SnapshotError, SnapshotFile, Snapshots, WRITING_SUFFIX, linked};
use crate::RETIRED_PREFIX;
use crate::parent_of;
use crate::reserve::{Reserve, check_spare_room};

/// Names and lengths of files. All links of a file of pages have the same ones, so it counts once.
type Sizes = BTreeSet<(PathBuf, u64)>;

fn sum(sizes: &Sizes) -> u64 {
    sizes.iter().map(|(_, bytes)| bytes).sum()
}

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

    /// Like [`Self::check_room`], for a peer's snapshot, which may use a part of the reserve.
    pub(super) fn check_room_to_receive(&self, bytes: u64) -> Result<()> {
        self.reserve.check_loan(bytes).map_err(SnapshotError::io(&self.directory))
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
        sum(&self.sizes(paths.into_iter().filter(|path| self.is_beyond_state(path))))
    }

    /// Returns the bytes of the files that linked snapshots keep, and the state has removed.
    pub fn unshared_bytes(&self) -> u64 {
        // Also those that are being removed.
        let linked = self.paths_in(&self.directory).filter(|path| linked::is_linked(path));
        let files = linked.flat_map(|snapshot| self.paths_in(&snapshot));
        sum(&self.sizes(files.filter(|path| !linked::is_content_file(path) && self.is_beyond_state(path))))
    }

    /// Returns the bytes of the copies that are being made: transfers, snapshots in one file, and the successor of a lost
    /// disk, whose history is removed when the successor serves.
    pub fn copies_in_progress(&self) -> u64 {
        let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let written = self.paths_in(&self.directory).filter(|path| name(path).ends_with(WRITING_SUFFIX));
        let retired =
            self.paths_in(parent_of(&self.directory)).filter(|path| name(path).starts_with(RETIRED_PREFIX));
        // State and snapshot share their files, and either may be removed first.
        let old =
            retired.flat_map(|root| self.paths_in(&root.join("snapshots")).chain([root.join("state/pages")]));
        sum(&self.sizes(old.flat_map(|place| self.paths_in(&place))))
            + sum(&self.sizes(self.paths_in(&self.incoming).chain(written)))
    }

    /// Returns the bytes of a snapshot that a `newer` one does not share.
    pub fn bytes_beyond(&self, snapshot: &SnapshotFile, newer: &SnapshotFile) -> u64 {
        if !snapshot.shares_files() {
            return self.length(snapshot).unwrap_or(u64::MAX);
        }
        sum(&(&self.sizes(self.paths_in(&snapshot.path)) - &self.sizes(self.paths_in(&newer.path))))
    }

    /// While an older snapshot is held, the second link of a file need not be the state's. What cannot be measured counts
    /// as shared.
    fn is_beyond_state(&self, path: &Path) -> bool {
        let in_state =
            parent_of(&self.directory).join("state/pages").join(path.file_name().unwrap_or_default());
        matches!(self.files.is_linked(path), Ok(false)) || matches!(self.files.exists(&in_state), Ok(false))
    }

    fn sizes(&self, paths: impl Iterator<Item = PathBuf>) -> Sizes {
        paths
            .filter_map(|path| Some((path.file_name()?.into(), self.files.about(&path).ok()?.bytes)))
            .collect()
    }

    fn paths_in(&self, directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
        let directory = directory.to_owned();
        self.files.list(&directory).into_iter().flatten().map(move |name| directory.join(name))
    }
}
