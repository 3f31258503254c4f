//! Reading the newest snapshot in steps, for the scrub.

use super::Store;
use crate::core::storage::SnapshotReader;
use crate::core::storage::engine::is_bad_sector;
use crate::core::storage::snapshot::{SnapshotError, SnapshotFile};

/// The snapshot that is being read; none before the first step.
#[derive(Debug, Default)]
pub(crate) struct Scrubbed(Option<(SnapshotFile, SnapshotReader)>);

impl Store {
    /// Reads about `bytes` more bytes of the newest snapshot. Returns whether more follows. A snapshot that was replaced
    /// meanwhile is not read on. Blocks.
    ///
    /// # Errors
    /// Returns the damage. Another snapshot then replaces this one.
    pub(crate) fn scrub_step(&self, scrubbed: &mut Scrubbed, bytes: u64) -> Result<bool, SnapshotError> {
        let Some(newest) = self.newest().and_then(|newest| newest.snapshot.0) else { return Ok(false) };
        let is_replaced = || self.newest().is_none_or(|now| now.snapshot.0.as_ref() != Some(&newest));
        match self.read_on(&newest, scrubbed, bytes) {
            Err(SnapshotError::Io { source, .. })
                if source.kind() != std::io::ErrorKind::NotFound && !is_bad_sector(&source) =>
            {
                tracing::warn!(%source, "the newest snapshot could not be verified");
                Ok(false)
            }
            Err(_) if is_replaced() => Ok(false),
            read => read.inspect_err(|error| self.note_damage(&newest, error)),
        }
    }

    fn read_on(
        &self,
        newest: &SnapshotFile,
        scrubbed: &mut Scrubbed,
        bytes: u64,
    ) -> Result<bool, SnapshotError> {
        let (file, reader) = match &mut scrubbed.0 {
            Some(begun) => begun,
            none => none.insert((newest.clone(), self.snapshots.read(newest)?)),
        };
        let mut read = 0;
        while file == newest && read < bytes {
            let Some((key, value)) = reader.next_pair()? else { break };
            read += (key.len() + value.len()) as u64;
        }
        Ok(read >= bytes)
    }
}
