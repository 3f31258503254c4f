//! Snapshots, in one format for two purposes: to purge the log, and to bring a peer up to date
//! (docs/design/disk.md). Backups of version 0.1 have this format, too.
//!
//! A snapshot holds all pairs of the engine in key order, and the log position that they correspond to.
//! Invariants:
//!
//! 1. A file gets its final name only when it is complete, synced, and has been read back with the correct
//!    digest. Each page of a linked snapshot is synced and was verified once.
//! 2. An older snapshot is removed only when a newer one durably has its final name
//!    ([`Snapshots::remove_before`]).
//! 3. A reader trusts only data that a checksum covers, and holds at most a block and a pair in memory.
//!
//! * `format`: the bytes; `encoder`: turns pairs into them
//! * `writer`, `reader`: files as streams of pairs
//! * `content`: checks of what the pairs mean
//! * `linked`: snapshots that share files with the engine
//! * `outgoing`, `incoming`: a transfer to a peer, and from one; `paged`: both for the stored form of a linked snapshot;
//!   `transfer`: either form
//! * `room`: the space that they take
//! * `backup`: the files that clients have saved

mod backup;
mod content;
mod encoder;
mod format;
mod incoming;
mod linked;
mod outgoing;
mod paged;
mod reader;
mod room;
mod transfer;
mod writer;

#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Damage, LogId, Reserve, parent_of};
use crate::env::Files;
use crate::env::files::{File, Open};
use crate::identity::ClusterId;

pub use backup::{length_without_digest, open_backup, open_verified, verify_digest};
pub use content::{ContentCheck, NewContentCheck, verify_content};
pub use format::{VERSION, is_snapshot};
pub use incoming::Incoming;
pub use outgoing::Outgoing;
pub use reader::SnapshotReader;
pub use transfer::{Arrival, Form};
pub use writer::SnapshotWriter;

const SUFFIX: &str = ".snapshot";
const WRITING_SUFFIX: &str = ".writing";

/// Origin of a snapshot: cluster, log position, revision and membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// The cluster.
    pub cluster: ClusterId,
    /// Id of the last entry that is applied in the snapshot.
    pub last: LogId,
    /// Revision of the store at that entry.
    pub revision: i64,
    /// Membership at that entry, opaque to storage. At most [`crate::limits::SNAPSHOT_MEMBERSHIP_BYTES`].
    pub membership: Bytes,
    /// Id of the entry that set the membership.
    pub membership_id: Option<LogId>,
}

/// Summary of a snapshot that was read completely and is sound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Header of the snapshot.
    pub header: SnapshotHeader,
    /// Number of pairs.
    pub pairs: u64,
    /// Length of the file, in bytes. For a linked snapshot, that of the file that a peer receives.
    pub length: u64,
    /// SHA-256 of everything before the digest. It identifies the snapshot.
    pub digest: [u8; 32],
}

/// A complete snapshot, under its final name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// Id of the last entry in the snapshot, according to the file name.
    pub id: LogId,
    /// Path of the file, or of the directory of a linked snapshot.
    pub path: PathBuf,
}

impl SnapshotFile {
    /// Fails if the file with this header is another snapshot than its name says.
    pub(super) fn check_name(&self, header: &SnapshotHeader) -> Result<()> {
        if header.last == self.id {
            return Ok(());
        }
        let reason =
            format!("the file contains the snapshot of entry {}, but its name says otherwise", header.last);
        Err(Damage::new(&self.path, 0, reason).into())
    }
}

/// Error from writing or reading a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file is damaged.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The file was written by a program version with another format.
    #[error("{} has format version {found}, this program reads version {supported}", file.display())]
    Version {
        /// The file.
        file: PathBuf,
        /// Format version of the file.
        found: u32,
        /// Format version that this program supports.
        supported: u32,
    },
    /// The caller passed something that a snapshot cannot hold, or made a call at the wrong time.
    #[error("invalid snapshot: {0}")]
    Invalid(String),
    /// The operating system returned an error.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

impl SnapshotError {
    fn io(path: &Path) -> impl Fn(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io { path: path.clone(), source }
    }
}

/// Result of a snapshot call.
pub type Result<T> = std::result::Result<T, SnapshotError>;

/// The directories `snapshots/` and `incoming/`. Cheap to clone. Calls block.
#[derive(Clone, Debug)]
pub struct Snapshots {
    files: Arc<dyn Files>,
    directory: PathBuf,
    incoming: PathBuf,
    reserve: Reserve,
    /// Numbers the temporary files of this process.
    writers: Arc<AtomicU64>,
    /// The last linked snapshot that was sent, and the length of its transfer, which every attempt needs.
    stored_length: Arc<Mutex<Option<(SnapshotFile, u64)>>>,
    content_check: Option<NewContentCheck>,
}

impl Snapshots {
    /// Creates the directories if necessary, and removes what interrupted writers left. The content of
    /// `incoming/` is kept, so that [`receive`](Self::receive) can resume a transfer;
    /// [`forget_incoming`](Self::forget_incoming) removes it.
    pub fn open(files: Arc<dyn Files>, directory: &Path, incoming: &Path) -> Result<Self> {
        for made in [directory, incoming] {
            files.create_dir_all(made).map_err(SnapshotError::io(made))?;
            files.sync_dir(parent_of(made)).map_err(SnapshotError::io(made))?;
        }
        for name in files.list(directory).map_err(SnapshotError::io(directory))? {
            let path = directory.join(&name);
            if name.ends_with(WRITING_SUFFIX) {
                files.remove_file(&path).map_err(SnapshotError::io(&path))?;
            } else if name.ends_with(linked::LINKING_SUFFIX) {
                files.remove_dir_all(&path).map_err(SnapshotError::io(&path))?;
            }
        }
        let writers = Arc::default();
        Ok(Self {
            reserve: Reserve::new(files.clone(), directory),
            files,
            directory: directory.to_owned(),
            incoming: incoming.to_owned(),
            writers,
            stored_length: Arc::default(),
            content_check: None,
        })
    }

    /// Makes every verification check the content too. A snapshot that fails the check gets no name.
    #[must_use]
    pub fn with_content_check(self, check: NewContentCheck) -> Self {
        Self { content_check: Some(check), ..self }
    }

    /// Opens a directory of files in this format that no peer sends.
    pub fn open_local(files: Arc<dyn Files>, directory: &Path) -> Result<Self> {
        Self::open(files, directory, directory)
    }

    /// Returns the complete snapshots, newest first.
    pub fn list(&self) -> Result<Vec<SnapshotFile>> {
        list(&*self.files, &self.directory)
    }

    /// Returns the newest complete snapshot.
    pub fn newest(&self) -> Result<Option<SnapshotFile>> {
        Ok(self.list()?.into_iter().next())
    }

    /// Starts a new snapshot.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Invalid`] if the membership is too large, or the operating system's error.
    pub fn write(&self, header: &SnapshotHeader) -> Result<SnapshotWriter> {
        SnapshotWriter::begin(self.clone(), self.temporary(WRITING_SUFFIX), None, header)
    }

    /// Returns an unused path. What remains there after a crash is removed by the next [`open`](Self::open).
    fn temporary(&self, suffix: &str) -> PathBuf {
        let number = self.writers.fetch_add(1, Ordering::Relaxed);
        self.directory.join(format!("{number}{suffix}"))
    }

    /// Opens a snapshot for reading, and checks its header.
    pub fn read(&self, snapshot: &SnapshotFile) -> Result<SnapshotReader> {
        let reader = SnapshotReader::open(&*self.files, &snapshot.path)?;
        snapshot.check_name(reader.header())?;
        Ok(reader)
    }

    /// Opens the file of a snapshot that is not linked. Its bytes stay readable after the file is removed.
    pub fn raw(&self, snapshot: &SnapshotFile) -> Result<RawSnapshot> {
        self.raw_file(&snapshot.path)
    }

    fn raw_file(&self, path: &Path) -> Result<RawSnapshot> {
        let io = SnapshotError::io(path);
        let file = self.files.open(path, Open::Read).map_err(&io)?;
        let length = file.length().map_err(&io)?;
        Ok(RawSnapshot { file: Arc::from(file), length })
    }

    /// Reads and verifies a whole snapshot.
    pub fn verify(&self, snapshot: &SnapshotFile) -> Result<Verified> {
        let verified = verify_content(&*self.files, &snapshot.path, self.content_check)?;
        snapshot.check_name(&verified.header)?;
        Ok(verified)
    }

    /// Removes every other snapshot up to the entry of this one, durably. This one has its final name, so it is known to
    /// be sound.
    pub fn remove_before(&self, kept: &SnapshotFile) -> Result<()> {
        self.remove(&self.before(kept)?)
    }

    /// Returns every other snapshot up to the entry of this one. Fails if this one is not there.
    pub fn before(&self, kept: &SnapshotFile) -> Result<Vec<SnapshotFile>> {
        let listed = self.list()?;
        if !listed.contains(kept) {
            let source = io::Error::from(io::ErrorKind::NotFound);
            return Err(SnapshotError::Io { path: kept.path.clone(), source });
        }
        Ok(listed.into_iter().filter(|listed| listed.id <= kept.id && listed != kept).collect())
    }

    /// Removes snapshots durably. Used for damaged ones once they are not needed.
    pub fn remove(&self, snapshots: &[SnapshotFile]) -> Result<()> {
        if snapshots.is_empty() {
            return Ok(());
        }
        for snapshot in snapshots {
            if snapshot.shares_files() {
                self.remove_linked(&snapshot.path)?;
            } else {
                self.files.remove_file(&snapshot.path).map_err(SnapshotError::io(&snapshot.path))?;
            }
        }
        self.files.sync_dir(&self.directory).map_err(SnapshotError::io(&self.directory))
    }

    /// Starts or resumes receiving the snapshot that a peer identifies by `id`, of `length` bytes. Everything
    /// else in `incoming/` is removed.
    ///
    /// # Errors
    /// Returns `StorageFull` if the volume has too little space, or the operating system's error.
    pub fn receive(&self, id: &str, length: u64) -> Result<Incoming> {
        Incoming::begin(self.clone(), id, length)
    }

    /// Removes all partially received snapshots.
    pub fn forget_incoming(&self) -> Result<()> {
        incoming::remove_all_but(self, None)
    }

    /// Verifies a complete, synced snapshot and gives it its final name.
    fn adopt(&self, temporary: &Path) -> Result<(SnapshotFile, Verified)> {
        let verified = verify_content(&*self.files, temporary, self.content_check)?;
        let snapshot = self.give_name(temporary, verified.header.last)?;
        Ok((snapshot, verified))
    }

    /// Like [`Self::adopt`], for a linked snapshot whose pages are verified.
    fn adopt_without_pages(&self, temporary: &Path) -> Result<SnapshotFile> {
        self.give_name(temporary, verify(&*self.files, &linked::file(temporary))?.header.last)
    }

    fn give_name(&self, temporary: &Path, id: LogId) -> Result<SnapshotFile> {
        // A removed snapshot may have had the same name.
        *self.stored_length.lock() = None;
        let path = if linked::is_linked(temporary) {
            self.unused_name(id)?
        } else {
            path_of(&self.directory, id, SUFFIX)
        };
        let snapshot = SnapshotFile { id, path };
        self.files.rename(temporary, &snapshot.path).map_err(SnapshotError::io(&snapshot.path))?;
        for changed in [&*self.directory, parent_of(temporary)] {
            self.files.sync_dir(changed).map_err(SnapshotError::io(changed))?;
        }
        Ok(snapshot)
    }
}

/// The raw bytes of a snapshot.
#[derive(Clone, Debug)]
pub struct RawSnapshot {
    file: Arc<dyn File>,
    length: u64,
}

impl RawSnapshot {
    /// Returns the first `length` bytes of a file.
    pub fn new(file: Box<dyn File>, length: u64) -> Self {
        Self { file: Arc::from(file), length }
    }

    /// Returns the length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Reads up to `max_bytes` bytes at `offset`; returns no bytes at the end. Blocks.
    pub fn read(&self, offset: u64, max_bytes: usize) -> io::Result<Bytes> {
        let count = self.length.saturating_sub(offset).min(max_bytes as u64) as usize;
        let mut bytes = vec![0; count];
        let read = self.file.read_at(&mut bytes, offset)?;
        bytes.truncate(read);
        Ok(Bytes::from(bytes))
    }
}

fn path_of(directory: &Path, id: LogId, suffix: &str) -> PathBuf {
    directory.join(format!("{:016x}-{:016x}{suffix}", id.term, id.index))
}

/// Returns the complete snapshots in a directory, newest first. Writes nothing.
pub fn list(files: &dyn Files, directory: &Path) -> Result<Vec<SnapshotFile>> {
    let names = match files.list(directory) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(SnapshotError::io(directory)(error)),
    };
    let mut found: Vec<_> = names
        .iter()
        .filter_map(|name| {
            let name_of_id = name.strip_suffix(SUFFIX).or_else(|| name.strip_suffix(linked::SUFFIX))?;
            let (term, index) = name_of_id.split_once('-')?;
            let index = index.split_once('-').map_or(index, |(index, _)| index);
            // A user's `2026-01-31.snapshot` is none of ours.
            let number = |digits: &str| u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 16);
            let id = LogId { term: number(term)?, index: number(index)? };
            Some(SnapshotFile { id, path: directory.join(name) })
        })
        .collect();
    found.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.id));
    Ok(found)
}

/// Reads a whole snapshot and verifies everything that can be verified. Writes nothing.
pub fn verify(files: &dyn Files, path: &Path) -> Result<Verified> {
    verify_content(files, path, None)
}
