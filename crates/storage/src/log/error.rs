//! Errors from opening a log.

use std::io;
use std::path::{Path, PathBuf};

use crate::Damage;

/// Error from opening or creating a log. Nothing was changed on disk.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory contains no log.
    #[error("there is no log in {}", .0.display())]
    Missing(PathBuf),
    /// The directory for a new log already contains one.
    #[error("there is already a log in {}", .0.display())]
    Exists(PathBuf),
    /// Data that was durable is missing or was changed.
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
    /// A sound record of a kind that this version does not know.
    #[error("{} has a record at offset {offset} that only a newer version of this program understands", file.display())]
    UnknownRecord {
        /// The file.
        file: PathBuf,
        /// Position of the record in the file, in bytes.
        offset: u64,
    },
    /// The operating system returned an error.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

impl OpenError {
    /// Adds the path to an error of the operating system.
    pub(super) fn io(path: &Path) -> impl Fn(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io { path: path.clone(), source }
    }
}
