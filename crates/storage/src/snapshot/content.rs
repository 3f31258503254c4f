//! Checks of what the pairs of a snapshot mean. The format proves only that they are those that were written.

use std::path::Path;

use bytes::Bytes;

use super::{Damage, Result, SnapshotReader, Verified};
use crate::env::Files;

/// Checks the content of one snapshot.
pub trait ContentCheck: Send {
    /// Receives the next pair.
    fn read(&mut self, key: &Bytes, value: &Bytes);

    /// Returns what is wrong with the content, after the last pair.
    fn finish(self: Box<Self>) -> std::result::Result<(), String>;
}

/// Makes the check for a snapshot.
pub type NewContentCheck = fn() -> Box<dyn ContentCheck>;

/// Reads a whole snapshot and verifies it, in the same pass also its content if there is a check. Writes nothing.
pub fn verify_content(files: &dyn Files, path: &Path, check: Option<NewContentCheck>) -> Result<Verified> {
    let mut reader = SnapshotReader::open(files, path)?;
    let mut check = check.map(|new| new());
    while let Some((key, value)) = reader.next_pair()? {
        if let Some(check) = &mut check {
            check.read(&key, &value);
        }
    }
    check.map_or(Ok(()), ContentCheck::finish).map_err(|reason| Damage::new(path, 0, reason))?;
    reader.into_verified()
}
