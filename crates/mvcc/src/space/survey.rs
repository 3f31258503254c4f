//! Survey of the history: how many bytes a compaction at each revision would free ([`super::compaction`]), of the
//! quota or of memory. It reads the records in bounded steps, and changes nothing.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::key_index::index::Span;
use crate::records::history::History;
use crate::records::record::{self, Entry, Raw, Walk};
use crate::records::record_reader;
use crate::records::sealed::{self, Kind};
use crate::refusal::Refusal;
use crate::{Revision, State};

/// Stored bytes for each byte of memory in the index of pages: the measured 50 MiB for each GiB.
const STORED_PER_INDEX_BYTE: u64 = 20;
/// Number of leading bits of a revision's age that a survey tells apart. So its table has a few hundred rows, and a
/// compaction keeps at most a sixteenth fewer revisions than it could.
const AGE_BITS: u32 = 5;
/// Usual size of an entry in a record without its key and value, in bytes.
const ENTRY_BYTES: u64 = 8;
/// The same for an entry that has a record of its own, as many have after a compaction.
const LIVE_RECORD_BYTES: u64 = 32;

/// The bytes that a survey counts.
#[derive(Clone, Copy, Debug)]
pub enum Measure {
    /// [`State::history_bytes`].
    Quota,
    /// [`State::index_bytes`].
    Memory,
}

/// A survey that runs or is complete.
#[derive(Debug)]
pub struct Survey {
    measure: Measure,
    /// Revision of the store when the survey began. Later changes are not counted.
    revision: i64,
    /// Size of the store at that time.
    used: u64,
    /// Revision at which the survey continues.
    cursor: Revision,
    /// Bytes that a compaction at a revision frees in addition to one at the revision before it in this table.
    freed: BTreeMap<i64, u64>,
}

impl Survey {
    /// Returns the revision of the store when the survey began.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the size of the history when the survey began, in bytes.
    pub fn used(&self) -> u64 {
        self.used
    }

    /// Returns the number of bytes that no compaction frees.
    pub fn live(&self) -> u64 {
        self.used.saturating_sub(self.freed.values().sum())
    }

    /// Returns the number of bytes that a compaction at `revision` frees at least.
    pub fn freed_at(&self, revision: i64) -> u64 {
        self.freed.range(..=revision).map(|(_, bytes)| bytes).sum()
    }

    /// Returns the lowest revision at which a compaction frees `bytes` bytes; `None` if there is none.
    pub fn revision_that_frees(&self, bytes: u64) -> Option<i64> {
        let mut sum = 0;
        let found = self.freed.iter().find(|(_, freed)| {
            sum += **freed;
            sum >= bytes
        });
        found.map(|(revision, _)| *revision)
    }

    /// Counts bytes that a compaction at `revision` or later frees.
    fn add(&mut self, revision: i64, bytes: u64) {
        if revision > self.revision {
            return;
        }
        let age = self.revision - revision;
        let ignored = age.cast_unsigned().bit_width().saturating_sub(AGE_BITS);
        *self.freed.entry(self.revision - (age >> ignored << ignored)).or_default() += bytes;
    }
}

impl State {
    /// Returns an estimate of the memory that the indexes of keys, leases and pages take, in bytes.
    pub fn index_bytes(&self) -> u64 {
        self.index.memory() + self.leases.memory() + self.stored_bytes() / STORED_PER_INDEX_BYTE
    }

    /// Returns the part of [`Self::index_bytes`] that a compaction of all history would free. Unlike a survey, it reads
    /// nothing, and assumes that old values are compressed as well as present ones.
    pub fn history_index_bytes(&self) -> u64 {
        let live = self.index.live_bytes() + LIVE_RECORD_BYTES * self.index.live() as u64;
        let raw = u128::from(self.history_bytes.saturating_sub(live));
        let stored = raw * u128::from(self.stored_bytes()) / u128::from(self.history_bytes.max(1));
        self.index.history_memory() + stored as u64 / STORED_PER_INDEX_BYTE
    }

    /// Begins a survey. It is exact only if physical compaction is complete, and does not run until its end.
    pub fn survey(&self, measure: Measure) -> Survey {
        Survey {
            revision: self.revision,
            measure,
            used: match measure {
                Measure::Quota => self.history_bytes,
                Measure::Memory => self.index_bytes(),
            },
            cursor: Revision::default(),
            freed: BTreeMap::new(),
        }
    }

    /// Continues a survey over up to `records` records. Returns whether it is complete.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if the engine cannot be read.
    pub fn survey_step(
        &self,
        history: &dyn History,
        survey: &mut Survey,
        records: usize,
    ) -> Result<bool, Refusal> {
        let history = self.area.of(history);
        let found = record_reader::next_records(&history, survey.cursor, survey.revision, records)?;
        for (base, value) in &found {
            let entries = match only_entry(*base, value) {
                Some(entry) => vec![entry],
                None => record_reader::entries(&history, *base, value)?,
            };
            // The entries share the size of their record by their weights, without a remainder.
            let weight = |entry: &Entry| ENTRY_BYTES + (entry.key.len() + entry.value.len()) as u64;
            let mut weights: u64 = entries.iter().map(weight).sum();
            let counted = record::counted_bytes(value)? as u64;
            let mut left = match survey.measure {
                Measure::Quota => counted,
                Measure::Memory => {
                    counted.saturating_sub(record::saved_bytes(value)? as u64) / STORED_PER_INDEX_BYTE
                }
            };
            for entry in &entries {
                let share = left * weight(entry) / weights;
                (left, weights) = (left - share, weights - weight(entry));
                if let Some((revision, in_index)) = self.dead_from(entry, survey.measure) {
                    survey.add(revision, share + in_index);
                }
            }
            survey.cursor = record_reader::after(*base);
        }
        Ok(found.len() < records)
    }

    /// Returns the lowest revision at which a compaction removes a change, and the bytes that this frees in the key
    /// index; `None` for the present value of a key.
    fn dead_from(&self, entry: &Entry, measure: Measure) -> Option<(i64, u64)> {
        let (_, versions) = self.index.entries(Span::One(&entry.key)).next()?;
        let next = versions.revisions_from(entry.revision.main).find(|next| *next > entry.revision);
        let after_tombstone = entry.tombstone.then(|| entry.revision.main.saturating_add(1));
        let in_index = match measure {
            Measure::Quota => 0,
            Measure::Memory => versions.memory_of_change(&entry.key, entry.revision, entry.tombstone),
        };
        Some((next.map(|next| next.main).into_iter().chain(after_tombstone).min()?, in_index))
    }
}

/// Returns the entry of a record that has only one, without reading further parts of its value or decompressing it.
/// Returns `None` for another record, and if the key of a large entry does not end in the head.
fn only_entry(base: Revision, value: &Bytes) -> Option<Entry> {
    let raw = match sealed::open_unchecked(value).ok()? {
        (Kind::LargeHead, body) => Raw::new(base.main, record::large_head(body).ok()?.1).ok()?,
        (Kind::Record, body) => {
            let mut walk = Walk::new(base, body);
            walk.next().ok()?.filter(|_| walk.rest().is_empty())?
        }
        (Kind::LargePart | Kind::Small, _) => return None,
    };
    Some(raw.stored(value).ok()?.entry)
}
