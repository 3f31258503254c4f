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
//! ([`super::hash`]).

use bytes::Bytes;

use super::history::History;
use super::record;
use super::refusal::Refusal;
use super::sealed::{self, Kind};
use super::state::Progress;
use super::tally::Tally;
use super::{Changes, Revision, State, layout, read, small};
use crate::env::simulated::{self, Bug};

impl State {
    /// Returns the revision up to which compaction has been carried out on disk. [`State::compacted`] may be
    /// ahead.
    pub fn physically_compacted(&self) -> i64 {
        self.progress.done
    }

    /// Compacts the store at a revision: reads below it are refused from now on.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), Refusal> {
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
        if self.progress.target <= self.progress.done {
            if self.compacted <= self.progress.done {
                return Ok(None);
            }
            self.progress.target = self.compacted;
            self.progress.cursor = Revision::default();
            self.compaction_hashes.begin(self.compacted);
        }
        let count = records.max(1);
        let Progress { target, cursor, .. } = self.progress;
        let history = self.area.of(history);
        let found = read::next_records(&history, cursor, target, count)?;
        let mut changes = Changes::default();
        for (base, value) in &found {
            self.compact_record(&history, *base, value, &mut changes)?;
            self.progress.cursor = read::after(*base);
        }
        if found.len() < count {
            self.progress = Progress { done: target, target, cursor: Revision::default() };
            self.compaction_hashes.end();
            changes.puts.push(small::progress(&self.progress));
        } else if !changes.is_empty() {
            changes.puts.push(small::progress(&self.progress));
        }
        self.area.place(&mut changes);
        Ok(Some(changes))
    }

    fn compact_record(
        &mut self,
        history: &dyn History,
        base: Revision,
        value: &Bytes,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let mut entries = read::entries(history, base, value)?;
        let before = entries.len();
        let target = self.progress.target;
        entries.retain(|entry| {
            self.compaction_hashes.add(&self.index, entry);
            let kept = self.index.is_kept(entry.revision, &entry.key, target);
            if simulated::planted(Bug::CompactLive) && entry.revision.main % 4 == 0 {
                return false;
            }
            if !kept {
                self.index.trim(&entry.key, target);
                self.subtract(base, Tally::of_change(entry));
            }
            kept
        });
        if entries.len() == before {
            return Ok(());
        }
        let key = layout::record_key(base);
        if !entries.is_empty() {
            let record = record::record(base, &entries, value.len());
            self.shrink(value.len().saturating_sub(record.len()));
            changes.puts.push((Bytes::copy_from_slice(&key), record));
            return Ok(());
        }
        changes.deletes.push(Bytes::copy_from_slice(&key));
        self.shrink(key.len() + value.len());
        if let (Kind::LargeHead, body) = sealed::open_unchecked(value)? {
            let (total, first) = record::large_head(body)?;
            let parts = record::parts(total);
            self.shrink(total - first.len() + parts as usize * (layout::PART_KEY + sealed::HEADER));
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
