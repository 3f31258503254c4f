//! Reading a snapshot in steps, for the scrub.

use super::holding::{HeldReader, Hold};
use super::{Store, is_unusable};
use crate::storage::SnapshotReader;
use crate::storage::snapshot::SnapshotError;

/// The snapshot that is being read; none before the first step.
#[derive(Default)]
pub(crate) struct Scrubbed(Option<HeldReader<Option<SnapshotReader>>>);

impl Store {
    /// Reads about `bytes` more bytes of the snapshot that was the newest at the first step. Returns whether more follows.
    /// Blocks.
    ///
    /// # Errors
    /// Returns the damage of the newest snapshot. Another snapshot then replaces it.
    pub(crate) fn scrub_step(&self, scrubbed: &mut Scrubbed, bytes: u64) -> Result<bool, SnapshotError> {
        let begun = scrubbed.0.take().or_else(|| self.hold_newest().map(|hold| hold.attach(None)));
        let Some(mut reader) = begun else { return Ok(false) };
        let hold = reader.hold().clone();
        match reader.step(|reader| self.read_on(&hold, reader, bytes)) {
            Ok(Ok(true)) => {
                scrubbed.0 = Some(reader);
                Ok(true)
            }
            Ok(Ok(false)) | Err(_) => Ok(false),
            Ok(Err(error)) if !is_unusable(&error) => {
                tracing::warn!(%error, "the newest snapshot could not be verified");
                Ok(false)
            }
            Ok(Err(error)) if self.note_damage(hold.file(), &error) => Err(error),
            // The newest snapshot may share the damaged file, so the next step begins to read that one.
            Ok(Err(_)) => Ok(true),
        }
    }

    fn read_on(
        &self,
        hold: &Hold,
        reader: &mut Option<SnapshotReader>,
        bytes: u64,
    ) -> Result<bool, SnapshotError> {
        let reader = match reader {
            Some(begun) => begun,
            none => none.insert(self.snapshots.read(hold.file())?),
        };
        let mut read = 0;
        while read < bytes {
            let Some((key, value)) = reader.next_pair()? else { break };
            read += (key.len() + value.len()) as u64;
        }
        Ok(read >= bytes)
    }
}
