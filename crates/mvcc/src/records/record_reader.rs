//! Reading single revisions from the history.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};

use super::history::{History, HistoryError};
use super::layout;
use super::record::{self, Entry, Raw, Stored, Walk};
use super::sealed::{self, Damage, Kind};
use crate::Revision;
use crate::limits::{self, Threshold};
use crate::refusal::Refusal;

/// Reads revisions. Ascending revisions in the same record cost one engine lookup.
pub(crate) struct Reader<'a> {
    history: &'a dyn History,
    near: Option<Near>,
}

/// The record that was read last, from the end of the entry that was read last.
struct Near {
    base: Revision,
    after: Revision,
    record: Bytes,
    rest: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(history: &'a dyn History) -> Self {
        Self { history, near: None }
    }

    /// Returns the entry of `revision`.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] if the entry does not exist. The caller has the revision from the index, so
    /// only compaction can have removed it.
    pub(crate) fn read(&mut self, revision: Revision) -> Result<Entry, Refusal> {
        Ok(self.read_stored(revision)?.into_entry()?)
    }

    /// Like [`Self::read`], but decompresses nothing.
    pub(crate) fn read_stored(&mut self, revision: Revision) -> Result<Stored, Refusal> {
        if let Some(near) = &mut self.near
            && near.after < revision
            && !Threshold::NearRevisions.is_reached_by((revision.main - near.base.main) as usize)
            && let Some(entry) = near.find(revision)?
        {
            return Ok(entry);
        }
        self.near = None;
        let (base, value) = self.record_of(revision)?;
        match sealed::open_unchecked(&value)? {
            (Kind::Record, body) => {
                let rest = body.len();
                let mut near = Near { base, after: Revision::default(), record: value.clone(), rest };
                let entry = near.find(revision)?.ok_or(Refusal::Compacted)?;
                if near.rest > 0 {
                    self.near = Some(near);
                }
                Ok(entry)
            }
            (Kind::LargeHead, body) if base == revision => large(self.history, base, body),
            (Kind::LargeHead, _) => Err(Refusal::Compacted),
            (Kind::LargePart | Kind::Small, _) => Err(Refusal::Unreadable),
        }
    }

    /// Returns the first revision and the content of the only record that can hold `revision`.
    fn record_of(&self, revision: Revision) -> Result<(Revision, Bytes), Refusal> {
        let (key, value) = self.history.floor(&layout::record_key(revision))?.ok_or(Refusal::Compacted)?;
        let Some((base, None)) = layout::parse_history_key(&key) else { return Err(Refusal::Compacted) };
        Ok((base, value))
    }
}

impl Near {
    fn find(&mut self, revision: Revision) -> Result<Option<Stored>, Damage> {
        let rest = self.record.len() - self.rest;
        let mut walk = Walk::new(self.base, self.record.get(rest..).unwrap_or_default());
        while let Some(raw) = walk.next()? {
            if raw.revision >= revision {
                if raw.revision > revision {
                    return Ok(None);
                }
                let entry = raw.stored(&self.record)?;
                (self.after, self.rest) = (revision, walk.rest().len());
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }
}

/// Assembles a large entry. `body` is that of its head.
pub(crate) fn large(history: &dyn History, head: Revision, body: &[u8]) -> Result<Stored, Refusal> {
    let (total, first) = record::large_head(body)?;
    if total > limits::LARGE_ENTRY_BYTES {
        return Err(Refusal::Unreadable);
    }
    let mut whole = BytesMut::with_capacity(total);
    whole.extend_from_slice(first);
    let mut damage = None;
    let (from, to) = (layout::part_key(head, 1), layout::part_key(head, u32::MAX));
    let mut expected = 1;
    history.scan(&from, &to, &mut |key, value| {
        if key.as_ref() != layout::part_key(head, expected) {
            return ControlFlow::Break(());
        }
        expected += 1;
        match sealed::open_unchecked(&value) {
            Ok((Kind::LargePart, body)) if whole.len() + body.len() <= total => {
                whole.extend_from_slice(body);
            }
            Ok(_) => damage = Some(Damage::Part),
            Err(other) => damage = Some(other),
        }
        if whole.len() == total || damage.is_some() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    })?;
    if let Some(damage) = damage {
        return Err(damage.into());
    }
    if whole.len() < total {
        // Compaction removed the parts after the head was read.
        return Err(Refusal::Compacted);
    }
    let whole = whole.freeze();
    let stored = Raw::new(head.main, &whole)?.stored(&whole)?;
    if stored.entry.revision == head { Ok(stored) } else { Err(Refusal::Unreadable) }
}

impl From<HistoryError> for Refusal {
    fn from(_: HistoryError) -> Self {
        Self::Unreadable
    }
}

impl From<Damage> for Refusal {
    fn from(_: Damage) -> Self {
        Self::Unreadable
    }
}

/// Returns up to `count` records and heads of large entries, from `from` up to and including main revision
/// `through`. Fewer than `count` means that there are no more. Parts of large entries are skipped.
pub(crate) fn next_records(
    history: &dyn History,
    from: Revision,
    through: i64,
    count: usize,
) -> Result<Vec<(Revision, Bytes)>, Refusal> {
    records_before(history, from, Revision::new(through.saturating_add(1), 0), count)
}

/// The same for the records that begin before `end`.
pub(crate) fn records_before(
    history: &dyn History,
    mut from: Revision,
    end: Revision,
    count: usize,
) -> Result<Vec<(Revision, Bytes)>, Refusal> {
    let mut records: Vec<(Revision, Bytes)> = Vec::new();
    let to = layout::record_key(end);
    while from < end {
        let mut problem = None;
        let mut again = false;
        history.scan(&layout::record_key(from), &to, &mut |key, value| {
            let Some((base, None)) = layout::parse_history_key(&key) else {
                problem = Some(Refusal::Unreadable);
                return ControlFlow::Break(());
            };
            again = matches!(sealed::open_unchecked(&value), Ok((Kind::LargeHead, _)));
            from = after(base);
            records.push((base, value));
            if again || records.len() >= count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if let Some(problem) = problem {
            return Err(problem);
        }
        if !again || records.len() >= count {
            break;
        }
    }
    Ok(records)
}

/// Returns the lowest revision at which the record after the one at `base` can begin.
pub(crate) fn after(base: Revision) -> Revision {
    if base.sub < i64::from(u32::MAX) {
        Revision::new(base.main, base.sub + 1)
    } else {
        Revision::new(base.main.saturating_add(1), 0)
    }
}

/// Returns all entries of the record, or the large entry, that begins at `base`.
pub(crate) fn entries(history: &dyn History, base: Revision, value: &Bytes) -> Result<Vec<Entry>, Refusal> {
    stored_entries(history, base, value)?.into_iter().map(|stored| Ok(stored.into_entry()?)).collect()
}

/// Like [`entries`], but decompresses nothing.
pub(crate) fn stored_entries(
    history: &dyn History,
    base: Revision,
    value: &Bytes,
) -> Result<Vec<Stored>, Refusal> {
    match sealed::open_unchecked(value)? {
        (Kind::Record, body) => {
            let mut entries = Vec::new();
            let mut walk = Walk::new(base, body);
            while let Some(raw) = walk.next()? {
                entries.push(raw.stored(value)?);
            }
            Ok(entries)
        }
        (Kind::LargeHead, body) => {
            // No compaction runs while a caller walks the history, so a missing part is lost.
            Ok(vec![large(history, base, body).map_err(|_| Refusal::Unreadable)?])
        }
        (Kind::LargePart | Kind::Small, _) => Err(Refusal::Unreadable),
    }
}
