//! The layout of a data directory, its lock, and how it is retired (docs/design/disk.md).
//!
//! ```text
//! identity   identity.spare   lock   request   probe.tmp (see `reserve`)   log/   snapshots/   state/   incoming/   retired-…/   member/ and proxy (see `etcd_files`)
//! ```
//!
//! This module reports which files exist; `identity` decides what the disk *is* (blank, member, lost …).
//! Files are deleted only when the caller names them.

#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::etcd_files::{ETCD_IMPORTED, ETCD_IMPORTING, ETCD_OUTDATED, ETCD_STORE, is_marked};
use super::{RETIRED_PREFIX, Reserve, TEMPORARY_SUFFIX, parent_of, read_small_file, remains, replace_file};
use crate::env::Files;
use crate::env::files::{Lock, Space};
use crate::identity::REQUEST_FILE;
use crate::limits;

/// Maximum size of an operator's request in the data directory, in bytes. It fits the names of the maximum
/// number of pods.
const REQUEST_FILE_BYTES: usize = 64 << 10;
/// Directories that belong to an identity and are retired with it.
const PARTS: [&str; 4] = ["incoming", "state", "snapshots", "log"];

/// Error from using a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process uses the directory.
    #[error("the data directory {} is in use by another process", .0.display())]
    Locked(PathBuf),
    /// The volume is read-only.
    #[error("the data directory {} is on a read-only volume; check the mount", .0.display())]
    ReadOnly(PathBuf),
    /// The volume is full.
    #[error("the volume of the data directory {} is full", .0.display())]
    Full(PathBuf),
    /// The process lacks the permission to use the directory.
    #[error("the data directory {} cannot be used by this user: permission denied", .0.display())]
    Denied(PathBuf),
    /// The name for a retired directory is in use or contains characters that are not allowed.
    #[error(
        "{0:?} cannot be the name of a retired data directory; use a new name of letters, digits and `-_.`"
    )]
    Label(String),
    /// The directory holds the data of an etcd.
    #[error(
        "{root} is the data directory of an etcd, and was left as it is. Start `setstone etcd` on it. Or start \
         with an empty directory, and bring the data in with `setstone snapshot restore {root}/{ETCD_STORE}`",
        root = .0.display(),
        ETCD_STORE = ETCD_STORE
    )]
    OfEtcd(PathBuf),
    /// Any other error of the operating system.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

/// Content of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contents {
    /// The directory never had an identity. Of a store, it contains at most the accepted files of an etcd, and remains of
    /// an interrupted first start (a log without a single write, empty directories).
    Blank,
    /// The directory has an identity.
    Identity,
    /// The directory has no identity, but has files of a store under these names: an identity was lost, or the volume is
    /// mounted at another level.
    Remains(Vec<String>),
}

/// A data directory that this process has locked, until it is released or dropped.
#[derive(Debug)]
pub struct DataDirectory {
    files: Arc<dyn Files>,
    root: PathBuf,
    /// Whether the directory was that of an etcd, or of a `setstone etcd` whose data is gone.
    has_etcd: bool,
    reserve: Reserve,
    lock: Mutex<Option<Box<dyn Lock>>>,
}

impl DataDirectory {
    /// Creates the directory if necessary, and locks it. Blocks.
    pub fn open(files: Arc<dyn Files>, root: &Path) -> Result<Self, DirectoryError> {
        if !files.exists(root).map_err(explain(root))? {
            files.create_dir_all(root).map_err(explain(root))?;
            files.sync_dir(parent_of(root)).map_err(explain(root))?;
        }
        let has_note = has_import_note(&*files, root)?;
        if exists(&*files, root, ETCD_STORE)? && !has_note {
            return Err(DirectoryError::OfEtcd(root.to_owned()));
        }
        let has_etcd = has_note
            || exists(&*files, root, ETCD_OUTDATED)?
            || !exists(&*files, root, "identity")? && is_marked(&*files, root).map_err(explain(root))?;
        let lock = files.lock(&root.join("lock")).map_err(explain(root))?;
        let reserve = Reserve::new(files.clone(), root);
        let writable = Self { files, root: root.to_owned(), has_etcd, reserve, lock: Mutex::new(Some(lock)) };
        // An existing lock file can be opened on a volume that cannot be written, so test that too.
        writable.files.sync_dir(root).map_err(explain(root))?;
        writable.probe().map_err(explain(root))?;
        writable.reserve.resume().map_err(explain(root))?;
        Ok(Self { files: writable.reserve.files(), ..writable })
    }

    /// Returns the space that the member owns on the volume.
    pub fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    /// Writes and removes a file, so that an unwritable volume is reported now and not at the first entry. A
    /// full volume is accepted: it needs an alarm, not a refusal to start.
    fn probe(&self) -> io::Result<()> {
        let path = self.root.join(format!("writable{TEMPORARY_SUFFIX}"));
        if self.files.exists(&path)? {
            self.files.remove_file(&path)?;
        }
        let written = self
            .files
            .open(&path, crate::env::files::Open::Create)
            .and_then(|file| file.write_at(&[1; 512], 0).and_then(|()| file.sync_data()));
        if self.files.exists(&path)? {
            self.files.remove_file(&path)?;
        }
        match written {
            Err(error) if super::reserve::is_full(&error) => Ok(()),
            other => other,
        }
    }

    /// Returns whether the directory was that of an etcd, or of a `setstone etcd` whose data is gone.
    pub fn has_etcd(&self) -> bool {
        self.has_etcd
    }

    /// Records that the files of an etcd, if there are any, must never be imported again. Blocks.
    pub fn end_import(&self) -> Result<(), DirectoryError> {
        let (importing, imported) = (self.root.join(ETCD_IMPORTING), self.root.join(ETCD_IMPORTED));
        if self.has_etcd && self.files.exists(&importing).map_err(explain(&importing))? {
            self.files.rename(&importing, &imported).map_err(explain(&importing))?;
            self.files.sync_dir(parent_of(&imported)).map_err(explain(&imported))?;
        }
        Ok(())
    }

    /// Releases the lock. The log and the engine must be closed: nothing may be written afterwards.
    pub fn release(&self) {
        self.lock.lock().take();
    }

    /// Returns the path of the data directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the path of the identity file.
    pub fn identity(&self) -> PathBuf {
        self.root.join("identity")
    }

    /// Returns the path of the log directory.
    pub fn log(&self) -> PathBuf {
        self.root.join("log")
    }

    /// Returns the path of the snapshot directory.
    pub fn snapshots(&self) -> PathBuf {
        self.root.join("snapshots")
    }

    /// Returns the path of the engine directory.
    pub fn state(&self) -> PathBuf {
        self.root.join("state")
    }

    /// Returns the path of the directory for snapshots that are being received.
    pub fn incoming(&self) -> PathBuf {
        self.root.join("incoming")
    }

    /// Reads the operator's request (`setstone recover` or `setstone bootstrap`), if there is one. Blocks.
    pub fn request(&self) -> Result<Option<Vec<u8>>, DirectoryError> {
        let path = self.root.join(REQUEST_FILE);
        if !self.files.exists(&path).map_err(explain(&path))? {
            return Ok(None);
        }
        read_small_file(&*self.files, &path, REQUEST_FILE_BYTES).map(Some).map_err(explain(&path))
    }

    /// Removes the operator's request, if there is one. Blocks.
    pub fn remove_request(&self) -> Result<(), DirectoryError> {
        let path = self.root.join(REQUEST_FILE);
        if self.files.exists(&path).map_err(explain(&path))? {
            self.files.remove_file(&path).map_err(explain(&path))?;
        }
        self.files.sync_dir(&self.root).map_err(explain(&self.root))
    }

    /// Returns the total and the free size of the volume.
    pub fn space(&self) -> Result<Space, DirectoryError> {
        self.files.space(&self.root).map_err(explain(&self.root))
    }

    /// Returns what the directory contains. Blocks.
    pub fn contents(&self) -> Result<Contents, DirectoryError> {
        contents(&*self.files, &self.root)
    }

    /// Returns the paths of the retired directories, sorted.
    pub fn retired(&self) -> Result<Vec<PathBuf>, DirectoryError> {
        let names = self.files.list(&self.root).map_err(explain(&self.root))?;
        Ok(names
            .iter()
            .map(|name| self.root.join(name))
            .filter(|path| remains::is_retired(&*self.files, path))
            .collect())
    }

    /// Moves the data durably into `retired-{label}`. The engine and the log must be closed. Blocks.
    ///
    /// The identity file is copied last and also stays in place until the caller replaces it, so a disk that
    /// was in use always has one. A repeated call completes an interrupted one, and does nothing once the
    /// move is complete. Each identity therefore needs a label of its own.
    ///
    /// # Errors
    /// Returns [`DirectoryError::Label`] if the label contains characters that are not allowed.
    pub fn retire(&self, label: &str) -> Result<PathBuf, DirectoryError> {
        let plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if label.is_empty() || label.len() > 128 || !label.chars().all(plain) {
            return Err(DirectoryError::Label(label.to_owned()));
        }
        let aside = self.root.join(format!("{RETIRED_PREFIX}{label}"));
        let (identity, copy) = (self.identity(), aside.join("identity"));
        if self.files.exists(&copy).map_err(explain(&aside))? {
            return Ok(aside);
        }
        self.files.create_dir_all(&aside).map_err(explain(&aside))?;
        self.files.sync_dir(&self.root).map_err(explain(&self.root))?;
        for part in PARTS {
            let from = self.root.join(part);
            if self.files.exists(&from).map_err(explain(&from))? {
                self.retire_part(part, &aside).map_err(explain(&from))?;
                self.files.sync_dir(&aside).map_err(explain(&aside))?;
                self.files.sync_dir(&self.root).map_err(explain(&self.root))?;
            }
        }
        let bytes =
            read_small_file(&*self.files, &identity, limits::IDENTITY_BYTES).map_err(explain(&identity))?;
        replace_file(&*self.files, &copy, &bytes).map_err(explain(&copy))?;
        Ok(aside)
    }

    /// Moves one of [`PARTS`]. Files that the user has put there stay.
    fn retire_part(&self, part: &str, aside: &Path) -> io::Result<()> {
        let (from, to) = (self.root.join(part), aside.join(part));
        let Some(own) = remains::own_among_others(&*self.files, &self.root, part)? else {
            // An interrupted call may have moved single files.
            let to = if self.files.exists(&to)? { to.join(part) } else { to };
            return self.files.rename(&from, &to);
        };
        self.files.create_dir_all(&to)?;
        self.files.sync_dir(aside)?;
        for name in own.iter().filter_map(|path| path.file_name()) {
            self.files.rename(&from.join(name), &to.join(name))?;
        }
        self.files.sync_dir(&to)?;
        self.files.sync_dir(&from)
    }

    /// Deletes a retired directory. The caller must know that its successor is complete. Blocks.
    pub fn remove_retired(&self, aside: &Path) -> Result<(), DirectoryError> {
        let name = aside.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if parent_of(aside) != self.root || !name.starts_with(RETIRED_PREFIX) {
            return Err(DirectoryError::Label(aside.display().to_string()));
        }
        self.files.remove_dir_all(aside).map_err(explain(aside))?;
        self.files.sync_dir(&self.root).map_err(explain(&self.root))
    }
}

/// Converts an I/O error into the matching [`DirectoryError`].
fn explain(path: &Path) -> impl Fn(io::Error) -> DirectoryError + use<> {
    let path = path.to_owned();
    move |source| match source.kind() {
        io::ErrorKind::WouldBlock => DirectoryError::Locked(path.clone()),
        io::ErrorKind::ReadOnlyFilesystem => DirectoryError::ReadOnly(path.clone()),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => DirectoryError::Full(path.clone()),
        // An error with a text of its own names the owner.
        io::ErrorKind::PermissionDenied if source.get_ref().is_none() => DirectoryError::Denied(path.clone()),
        _ => DirectoryError::Io { path: path.clone(), source },
    }
}

/// Returns what a data directory contains. Needs no lock and writes nothing.
pub fn contents(files: &dyn Files, root: &Path) -> Result<Contents, DirectoryError> {
    let names = files.list(root).map_err(explain(root))?;
    if names.iter().any(|name| name == "identity") {
        return Ok(Contents::Identity);
    }
    let (mut remains, is_imported) = (Vec::new(), has_import_note(files, root)?);
    for name in names {
        let unreadable = |source| DirectoryError::Io { path: root.join(&name), source };
        if remains::is_remnant(files, root, &name, is_imported).map_err(unreadable)? {
            remains.push(name);
        }
    }
    Ok(if remains.is_empty() { Contents::Blank } else { Contents::Remains(remains) })
}

/// Returns whether `setstone etcd` has accepted the files of an etcd in this directory.
fn has_import_note(files: &dyn Files, root: &Path) -> Result<bool, DirectoryError> {
    Ok(exists(files, root, ETCD_IMPORTING)? || exists(files, root, ETCD_IMPORTED)?)
}

fn exists(files: &dyn Files, root: &Path, name: &str) -> Result<bool, DirectoryError> {
    match files.exists(&root.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(false),
        exists => exists.map_err(explain(root)),
    }
}
