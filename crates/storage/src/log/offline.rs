//! Reads the entries of a log without opening it for writing.

use bytes::Bytes;

use super::scan::{Scan, segment_path};
use super::{Damage, Entry, LogId, OpenError, format};
use crate::env::Files;
use crate::env::files::Open;

impl Scan {
    /// Reads the entry at `index` from the scanned `directory`; `None` if the log does not hold it.
    pub fn read(
        &self,
        files: &dyn Files,
        directory: &std::path::Path,
        index: u64,
    ) -> Result<Option<Entry>, OpenError> {
        let slot =
            index.checked_sub(self.first).and_then(|place| self.slots.get(usize::try_from(place).ok()?));
        let Some(slot) = slot else { return Ok(None) };
        let (term, segment, offset, length) = slot.place();
        let (id, path) = (LogId { term, index }, segment_path(directory, segment));
        let mut record = vec![0; length];
        let read = files.open(&path, Open::Read).and_then(|file| file.read_at(&mut record, offset));
        record.truncate(read.map_err(OpenError::io(&path))?);
        let payload = format::decode_entry(self.salt, &Bytes::from(record), id);
        let payload =
            payload.ok_or_else(|| Damage::new(&path, offset, format!("it does not contain entry {id}")))?;
        Ok(Some(Entry { id, payload }))
    }
}
