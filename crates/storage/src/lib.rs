//! Persistent storage: the write-ahead log, the snapshots and the state engine. The only module that uses
//! sled.
//!
//! Storage knows nothing of consensus or of the state machine: an entry is a log id and bytes, a record a key
//! and a value. Every file except sled's goes through [`crate::env::Files`], so that every crash can be
//! simulated. The log and the newest snapshot are the truth; the engine is a cache of them
//! (docs/design/README.md). Calls block unless their documentation says otherwise.
//!
//! * `damage`: what every check of persistent data reports
//! * `sha256`: digests of files
//! * `identity`: the identity file, and the requests of an administrator
//! * `reserve`: the space that a member owns, for a volume that is full
//! * `log`: the segmented write-ahead log
//! * `engine`: an ordered key-value store, on disk or in memory
//! * `snapshot`: the snapshot format and the snapshot directories
//! * `etcd_files`: etcd's folder in a data directory; `remains`: which files there are those of a store
//! * `directory`: the layout of a data directory, its lock, and how it is retired
//! * `check`: offline verification of a data directory

// A part has no users beside the other packages of Setstone, so an item whose name says enough needs no comment.
#![allow(missing_docs)]
// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod check;
mod damage;
pub mod directory;
pub mod engine;
pub mod etcd_files;
pub mod identity;
pub mod log;
mod remains;
pub mod reserve;
pub mod sha256;
pub mod snapshot;

#[cfg(test)]
mod testing;

use setstone_env as env;
use setstone_types::limits;

pub use damage::Damage;
pub use directory::DataDirectory;
pub use engine::{Batch, Engine, MemoryEngine, SledEngine};
pub use log::{Done, Entry, Log, LogId, Vote};
pub use reserve::Reserve;
pub use snapshot::{SnapshotReader, SnapshotWriter, Snapshots};

use std::io;
use std::path::Path;

use crate::env::Files;
use crate::env::files::Open;

/// Suffix of the temporary file that [`replace_file`] writes.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";
/// Prefix of the folders to which a member retires its data.
const RETIRED_PREFIX: &str = "retired-";

/// Returns the directory that contains this file or directory.
pub fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => Path::new("/"),
    }
}

/// Replaces a file atomically: after any crash it has either the old bytes or the new ones. Writes a
/// temporary file, syncs it, renames it and syncs the directory. A temporary file left by a crash is
/// overwritten.
pub fn replace_file(files: &dyn Files, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file_with(files, path, bytes, |_| Ok(()))
}

/// Like [`replace_file`], and passes the temporary file to `prepare` before a reader can see it.
pub fn replace_file_with(
    files: &dyn Files,
    path: &Path,
    bytes: &[u8],
    prepare: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY_SUFFIX);
    let temporary = Path::new(&temporary);
    if files.exists(temporary)? {
        files.remove_file(temporary)?;
    }
    let file = files.open(temporary, Open::Create)?;
    file.write_at(bytes, 0)?;
    prepare(temporary)?;
    file.sync_data()?;
    files.rename(temporary, path)?;
    files.sync_dir(parent_of(path))
}

/// Reads a small file completely.
///
/// # Errors
/// Returns `FileTooLarge` if the file has more than `limit` bytes, or the operating system's error.
pub fn read_small_file(files: &dyn Files, path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    crate::env::files::read_small(files, path, limit as u64)
}
