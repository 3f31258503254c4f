//! Removal of dead records that cannot be read (`docs/design/repair.md`).
//!
//! When physical compaction meets a damaged page, it pauses and proves that nothing is lost with the page: all
//! changes that the key index keeps must be found outside of the damaged pages. The digest cannot subtract changes that
//! cannot be read, so the same steps count the history anew. Compaction then removes each page when it gets there.
//!
//! Removing a page earlier could let a key's writes outlive its deletion. There is no such proof for the
//! newest page, or at a start that has no key index yet.

use std::ops::Range;

use bytes::Bytes;

use crate::key_index::index::Span;
use crate::records::history::History;
use crate::records::tally::Tally;
use crate::records::{layout, record, record_reader, sealed};
use crate::refusal::Refusal;
use crate::state::{Progress, Recount};
use crate::{Revision, State};

/// Maximum number of damaged parts of the history that one pass of compaction removes. A volume with more is failing.
const DAMAGED_SPANS: usize = 1_024;
/// Number of keys of the index that a step looks at for each record that it may read.
const KEYS_PER_RECORD: usize = 16;

fn tally_of_place(key: &[u8], revision: Revision) -> Tally {
    Tally::of(&[revision.main, revision.sub], &[key])
}

impl State {
    /// Begins the proof, after compaction has failed to read at its cursor.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if the failure has another cause than a damaged page.
    pub(crate) fn begin_recount(&mut self, engine: &dyn History, end: Revision) -> Result<(), Refusal> {
        let Progress { done, target, cursor } = self.progress;
        self.next_damaged(engine, cursor..end)?;
        if self.compacted > target {
            // More may be dead by now. The pass begins again, so that it removes a key's writes before its deletion.
            let (done, target) = (done.max(cursor.main), self.compacted);
            self.progress = Progress { done, target, cursor: Revision::default() };
        }
        self.compaction_hashes.abandon();
        self.unreadable.clear();
        self.recount = Some(Box::new(Recount {
            through: self.revision,
            before: (self.history_tally, self.history_bytes, self.saved_bytes),
            next_key: Some(Bytes::new()),
            ..Recount::default()
        }));
        Ok(())
    }

    /// Continues the proof by up to `records` records.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if a change that compaction keeps cannot be read.
    pub(crate) fn recount_step(
        &mut self,
        mut recount: Box<Recount>,
        engine: &dyn History,
        records: usize,
    ) -> Result<(), Refusal> {
        if let Some(from) = recount.next_key.take() {
            self.count_index(&mut recount, &from, records.saturating_mul(KEYS_PER_RECORD));
        } else if self.count_records(&mut recount, engine, records)? {
            return self.end_recount(*recount);
        }
        self.recount = Some(recount);
        Ok(())
    }

    fn count_index(&self, recount: &mut Recount, from: &[u8], keys: usize) {
        let mut entries = self.index.entries(Span::From(from));
        for (key, versions) in entries.by_ref().take(keys) {
            let kept = versions.revisions().filter(|revision| {
                revision.main <= recount.through && self.index.is_kept(*revision, key, self.progress.target)
            });
            recount.missing += kept.map(|revision| tally_of_place(key, revision)).sum();
        }
        recount.next_key = entries.next().map(|(key, _)| Bytes::copy_from_slice(key));
    }

    /// Returns whether all records were read.
    fn count_records(
        &self,
        recount: &mut Recount,
        engine: &dyn History,
        records: usize,
    ) -> Result<bool, Refusal> {
        let last = Revision::new(recount.through.saturating_add(1), 0);
        let ahead = recount.unreadable.back().filter(|span| span.end > recount.cursor).cloned();
        let end = ahead.as_ref().map_or(last, |span| span.start);
        match (self.count_until(recount, engine, end, records), ahead) {
            (Ok(0), None) => return Ok(true),
            (Ok(0), Some(span)) => recount.cursor = span.end,
            (Ok(_), _) => {}
            (Err(refusal), Some(_)) => return Err(refusal),
            (Err(_), None) => {
                let span = self.next_damaged(engine, recount.cursor..end)?;
                let is_full = recount.unreadable.len() >= DAMAGED_SPANS;
                match recount.unreadable.back_mut().filter(|before| before.end == recount.cursor) {
                    // The parts of one large entry may be in several damaged pages.
                    Some(before) if (before.start..=before.end).contains(&span.start) => {
                        (before.end, recount.cursor) = (span.end, span.end);
                    }
                    _ if span.start >= recount.cursor && !is_full => recount.unreadable.push_back(span),
                    _ => return Err(Refusal::Unreadable),
                }
            }
        }
        Ok(false)
    }

    /// Counts up to `records` records before `end`, and returns their number.
    fn count_until(
        &self,
        recount: &mut Recount,
        engine: &dyn History,
        end: Revision,
        records: usize,
    ) -> Result<usize, Refusal> {
        let history = self.area.of(engine);
        let found = record_reader::records_before(&history, recount.cursor, end, records)?;
        for (base, value) in &found {
            // The digest takes these changes on trust, so their own checksum must hold.
            sealed::open(&layout::record_key(*base), value)?;
            for entry in record_reader::entries(&history, *base, value)? {
                recount.found.0 += Tally::of_change(&entry);
                if self.index.is_kept(entry.revision, &entry.key, self.progress.target) {
                    recount.missing -= tally_of_place(&entry.key, entry.revision);
                }
            }
            recount.found.1 += record::counted_bytes(value)? as u64;
            recount.found.2 += record::saved_bytes(value)? as u64;
            recount.cursor = record_reader::after(*base);
        }
        Ok(found.len())
    }

    fn end_recount(&mut self, recount: Recount) -> Result<(), Refusal> {
        if recount.missing != Tally::default() {
            return Err(Refusal::Unreadable);
        }
        // What was written meanwhile stays in both.
        self.history_tally -= recount.before.0;
        self.history_tally += recount.found.0;
        self.history_bytes = self.history_bytes.saturating_sub(recount.before.1) + recount.found.1;
        self.saved_bytes = self.saved_bytes.saturating_sub(recount.before.2) + recount.found.2;
        (self.unreadable, self.round) = (recount.unreadable, None);
        Ok(())
    }

    /// Returns the records that are lost with the first damaged page in `within`: a large entry is lost as a whole.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if there is no such page, or if it may hold more than older records of this content.
    fn next_damaged(
        &self,
        engine: &dyn History,
        within: Range<Revision>,
    ) -> Result<Range<Revision>, Refusal> {
        let (from, to) = self.stored_span(&within);
        let (first, next) = engine.first_damaged(&from, &to)?.ok_or(Refusal::Unreadable)?;
        let parse = |key| layout::parse_history_key(&self.area.strip(key)?);
        let ((start, _), (end, part)) = parse(&first).zip(parse(&next)).ok_or(Refusal::Unreadable)?;
        let end = if part.is_some() { record_reader::after(end) } else { end };
        if end > within.start { Ok(start..end) } else { Err(Refusal::Unreadable) }
    }

    /// Returns the keys `[from, to)` under which the engine stores the records of a span.
    pub(crate) fn stored_span(&self, span: &Range<Revision>) -> (Bytes, Bytes) {
        let stored = |revision| self.area.stored(&layout::record_key(revision));
        (stored(span.start), stored(span.end))
    }

    /// Returns the keys `[from, to)` that must be removed, without being read, together with the changes of the last
    /// [`State::compaction_step`] or [`State::sweep_step`].
    pub fn take_dropped(&mut self) -> Option<(Bytes, Bytes)> {
        self.dropped.take()
    }

    /// Returns whether compaction is dealing with damaged pages, which it may yet remove.
    pub(crate) fn is_removing_damage(&self) -> bool {
        self.recount.is_some() || !self.unreadable.is_empty()
    }
}
