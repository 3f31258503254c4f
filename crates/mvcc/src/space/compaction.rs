//! Compaction: which revisions are dead, and their removal from disk in bounded steps.
//!
//! Compaction at revision C is logical at first: reads below C are refused at once. A revision up to C is
//! dead if a later revision of its key up to C exists. Every tombstone below C is dead too. A tombstone at C
//! itself stays until the next compaction, because a watch may start at C and must see that deletion (etcd
//! since 3.5.16).
//!
//! Physical compaction is a pass over the records up to C. A record that contains dead entries is rewritten
//! without them under its key, or removed if no entry is left. The index drops a dead revision when a pass
//! reaches it. The pass keeps its target even if C advances, so that frequent compactions cannot starve the
//! newer records. The next pass takes the new target. A pass also computes the hash of its target
//! ([`crate::checks::hash`]). It removes a damaged page without reading it, if all of its records are dead
//! ([`crate::checks::recount`]).

use bytes::Bytes;

use crate::limits::Threshold;
use crate::persistence::small;
use crate::records::history::History;
use crate::records::record;
use crate::records::sealed::{self, Kind};
use crate::records::tally::Tally;
use crate::records::{layout, record_reader};
use crate::refusal::Refusal;
use crate::state::Progress;
use crate::{Changes, Revision, State};

impl State {
    /// Returns the revision up to which compaction has been carried out on disk. [`State::compacted`] may be
    /// ahead.
    pub fn physically_compacted(&self) -> i64 {
        self.progress.done
    }

    /// Compacts the store at a revision: reads below it are refused from now on.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), Refusal> {
        if revision <= self.compacted {
            return Err(Refusal::Compacted);
        }
        if revision > self.revision {
            return Err(Refusal::FutureRevision);
        }
        let before = std::mem::replace(&mut self.compacted, revision);
        let is_complete = self.progress.done == before.max(0);
        self.compaction_hashes.compacted(before, revision, is_complete);
        Ok(())
    }

    /// Runs one step of physical compaction over up to `records` records, and returns the changes to write,
    /// which are often empty. Returns `None` if nothing is left to do.
    ///
    /// Until the changes are written, no other task may compact, and `history` must contain everything that
    /// was applied.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if the engine cannot be read.
    pub fn compaction_step(
        &mut self,
        history: &dyn History,
        records: usize,
    ) -> Result<Option<Changes>, Refusal> {
        self.compaction_step_up_to(history, records, i64::MAX)
    }

    /// Like [`State::compaction_step`]. A pass that begins keeps what reads at the revision `needed` and later need.
    pub fn compaction_step_up_to(
        &mut self,
        history: &dyn History,
        records: usize,
        needed: i64,
    ) -> Result<Option<Changes>, Refusal> {
        if self.progress.target <= self.progress.done {
            let target = self.compacted.min(needed);
            if target <= self.progress.done {
                return Ok(None);
            }
            self.progress.target = target;
            self.progress.cursor = Revision::default();
            self.compaction_hashes.begin(target);
        }
        let (count, mut changes) = (records.max(1), Changes::default());
        if let Some(recount) = self.recount.take() {
            self.recount_step(recount, history, count)?;
            return Ok(Some(changes));
        }
        let last = Revision::new(self.progress.target.saturating_add(1), 0);
        let end = self.unreadable.front().map_or(last, |span| span.start.min(last));
        let mut must_store = true;
        match self.compact_records(history, end, count, &mut changes) {
            // These changes are written first. The next step meets the error again, and loses nothing if it fails.
            Err(_) if !changes.is_empty() => {}
            Err(_) => self.begin_recount(history, end)?,
            Ok(true) => must_store = !changes.is_empty(),
            Ok(false) => self.pass_end(),
        }
        changes.puts.extend(must_store.then(|| small::progress(&self.progress)));
        self.area.place(&mut changes);
        Ok(Some(changes))
    }

    /// Moves the pass on where it has found no more records: over those that cannot be read, or to its end.
    fn pass_end(&mut self) {
        if let Some(span) = self.unreadable.pop_front() {
            self.dropped = Some(self.stored_span(&span));
            self.progress.cursor = span.end;
        } else {
            let target = self.progress.target;
            self.progress = Progress { done: target, target, cursor: Revision::default() };
            self.compaction_hashes.end();
        }
    }

    /// Compacts up to `count` records between the cursor and `end`, and fewer large ones. Returns whether more may
    /// follow. After an error, state and changes are those of the records before the one that failed.
    fn compact_records(
        &mut self,
        history: &dyn History,
        end: Revision,
        count: usize,
        changes: &mut Changes,
    ) -> Result<bool, Refusal> {
        let history = self.area.of(history);
        let found = record_reader::records_before(&history, self.progress.cursor, end, count)?;
        let mut read = 0;
        for (base, value) in &found {
            if Threshold::CompactionStepBytes.is_reached_by(read) {
                return Ok(true);
            }
            read += record::counted_bytes(value)?;
            self.compact_record(&history, *base, value, changes)?;
            self.progress.cursor = record_reader::after(*base);
        }
        Threshold::CompactionStepRecords.note_crossed_if(|| found.len() == count);
        Ok(found.len() == count)
    }

    fn compact_record(
        &mut self,
        history: &dyn History,
        base: Revision,
        value: &Bytes,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let mut entries = record_reader::stored_entries(history, base, value)?;
        let before = entries.len();
        let target = self.progress.target;
        entries.retain(|stored| {
            let entry = &stored.entry;
            self.compaction_hashes.add(&self.index, stored);
            let kept = self.index.is_kept(entry.revision, &entry.key, target);
            if !kept {
                self.index.trim(&entry.key, target);
                self.subtract(base, Tally::of_stored(stored));
            }
            kept
        });
        if entries.len() == before {
            return Ok(());
        }
        let key = layout::record_key(base);
        if !entries.is_empty() {
            let entries: Vec<_> =
                entries.into_iter().map(record::Stored::into_entry).collect::<Result<_, _>>()?;
            let record = record::record(base, &entries, value.len());
            self.shrink(value.len().saturating_sub(record.len()));
            changes.puts.push((Bytes::copy_from_slice(&key), record));
            return Ok(());
        }
        changes.deletes.push(Bytes::copy_from_slice(&key));
        self.shrink(record::counted_bytes(value)?);
        self.saved_bytes = self.saved_bytes.saturating_sub(record::saved_bytes(value)? as u64);
        if let (Kind::LargeHead, body) = sealed::open_unchecked(value)? {
            let parts = record::parts(record::large_head(body)?.0);
            let keys = (1..=parts).map(|part| Bytes::copy_from_slice(&layout::part_key(base, part)));
            changes.deletes.extend(keys);
        }
        Ok(())
    }

    /// Takes a change that is removed from the record at `base` out of the digest.
    fn subtract(&mut self, base: Revision, change: Tally) {
        self.history_tally -= change;
        // No record spans two log entries, so none has changes on both sides of `through`.
        if let Some(round) =
            self.round.as_mut().filter(|round| round.cursor <= base && base.main <= round.through)
        {
            round.expected -= change;
        }
    }

    fn shrink(&mut self, bytes: usize) {
        self.history_bytes = self.history_bytes.saturating_sub(bytes as u64);
    }
}
