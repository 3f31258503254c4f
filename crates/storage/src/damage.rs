//! Damage to persistent data.

use std::path::{Path, PathBuf};

/// Something that was durable is missing or was changed. The disk is lost; nothing repairs it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is damaged at offset {offset}: {reason}", file.display())]
pub struct Damage {
    /// The damaged file.
    pub file: PathBuf,
    /// Position of the damage in the file, in bytes.
    pub offset: u64,
    /// Description of the damage.
    pub reason: String,
}

impl Damage {
    /// Describes damage of `file` at `offset`.
    pub fn new(file: &Path, offset: u64, reason: impl Into<String>) -> Self {
        Self { file: file.to_owned(), offset, reason: reason.into() }
    }
}
