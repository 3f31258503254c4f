//! The content of a store as a file: backups in Setstone's format and in etcd's.
//!
//! [`open`] reads a file of either format. [`etcd::Writer`] writes one that etcd's tools restore.
//!
//! | Module | Contents |
//! |---|---|
//! | `bolt` | the database files of bbolt |
//! | `etcd` | etcd's data in such a file |
//! | `migrations` | revisions that a release below level 5 has skipped in such a file |
//! | `snapshot` | Setstone's snapshots |
//! | `limit_items` | the limits of prefixes as items |
//! | `root` | a content with the user `root`, for a new cluster |
//! | `live` | the existing keys of a backup, for a restore into a running cluster |
//! | `stream` | reading in portions, on a thread for blocking work |
//! | `wire` | the fields of a message, before it is decoded |
//! | `folder` | the folder of automatic backups, with the changes between them |
//! | `place` | where backups are: files, web servers and object stores |

// A part has no users beside the other packages of Setstone, so an item whose name says enough needs no comment.
#![allow(missing_docs)]
// Tests set up the world that they test in.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod bolt;
pub mod etcd;
mod fit;
pub mod folder;
mod limit_items;
mod live;
mod migrations;
pub mod place;
mod root;
pub mod snapshot;
mod stream;
#[cfg(test)]
mod tests;
mod wire;

use std::fmt::Debug;
use std::io;
use std::path::Path;

use setstone_env as env;
use setstone_mvcc::{self as mvcc, compression};
use setstone_proto as proto;
use setstone_storage::{self as storage, sha256};
use setstone_types::{identity, limits};

pub use self::fit::{check_fit, check_quota, counted_bytes};
pub use self::limit_items::{item_of_limit, limit_of_item};
pub use self::live::{Survey, survey};
pub use self::root::{Empty, with_root};
pub use self::stream::stream;
use crate::env::Files;
use crate::env::files::Open;
use crate::proto::content::{Head, Item};
use crate::storage::snapshot::{SnapshotError, is_snapshot};

/// Reads the content of a store item by item, in the order that `content.proto` states. Calls block.
pub trait Content: Debug + Send {
    /// Returns what is known before the first item.
    fn head(&self) -> &Head;

    /// Returns the next item; `None` after the last one, once everything was found sound.
    ///
    /// # Errors
    /// Returns an error if the source cannot be read or is damaged. Nothing that was read before may then be used.
    fn next(&mut self) -> Result<Option<Item>, BackupError>;
}

/// Error from reading or writing a backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The content is damaged or incomplete.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The content has a form that this version does not read.
    #[error("the backup cannot be read by this version: {0}")]
    Unknown(String),
    /// The operating system or the store of the file returned an error.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<SnapshotError> for BackupError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Damaged(damage) => Self::Damaged(damage.to_string()),
            SnapshotError::Io { source, .. } => Self::Io(source),
            error @ SnapshotError::Version { .. } => Self::Unknown(error.to_string()),
            error @ SnapshotError::Invalid(_) => Self::Damaged(error.to_string()),
        }
    }
}

/// Format of a backup file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// What etcd writes: `etcdctl snapshot save`, or the file `member/snap/db` of a stopped member.
    Etcd,
    /// What `setstone snapshot save` of version 0.1 wrote.
    Snapshot,
}

/// Returns the format of a backup by its first bytes.
///
/// # Errors
/// Returns [`BackupError::Unknown`] if the file is no backup.
pub fn recognize(files: &dyn Files, path: &Path) -> Result<Format, BackupError> {
    let mut start = [0; bolt::RECOGNIZED_BYTES];
    let file = files.open(path, Open::Read)?;
    let count = file.read_at(&mut start, 0)?;
    let start = start.get(..count).unwrap_or_default();
    if is_snapshot(start) {
        return Ok(Format::Snapshot);
    }
    if bolt::is_database(start) {
        return Ok(Format::Etcd);
    }
    Err(BackupError::Unknown("it is neither a backup of etcd nor one of Setstone".into()))
}

/// Opens a backup, and verifies the digest at its end. The file may be one of etcd's
/// (`etcdctl snapshot save`, or `member/snap/db` of a stopped member) or of Setstone's. Blocks.
///
/// # Errors
/// Returns [`BackupError::Unknown`] if the file is no backup, or [`BackupError::Damaged`] if it is incomplete
/// or was changed.
pub fn open(files: &dyn Files, path: &Path) -> Result<Box<dyn Content>, BackupError> {
    Ok(match recognize(files, path)? {
        Format::Etcd => Box::new(etcd::Reader::open(files, path)?),
        Format::Snapshot => Box::new(snapshot::Reader::open(files, path)?),
    })
}
