//! Makes a valid state of a history with holes, for a backup of the last copy, and names the keys that it lacks.
//!
//! The state is compacted at its revision, so that gaps are allowed. A key whose newest change is damaged is removed
//! with all of its changes: an older value must not pass for the present one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::persistence::load::{HistoryReader, LoadError, Reason};
use crate::persistence::small::{self, Item};
use crate::records::area::Area;
use crate::records::history::History;
use crate::records::layout;
use crate::records::record::{self, Entry, Raw, Walk};
use crate::records::sealed::{self, Damage, Kind};
use crate::{Changes, Revision, State};

/// A salvage in progress.
#[derive(Debug, Default)]
pub struct Salvage {
    area: Area,
    leases: BTreeSet<i64>,
    /// Keys with the revision of their newest damaged change. The names come from damaged bytes.
    damaged: BTreeMap<Bytes, Revision>,
    /// Keys whose newest sound change names a lease that has ended, so that their deletion is lost.
    unleased: BTreeSet<Bytes>,
}

/// The items of a large entry that is not complete yet.
type Pending = Vec<(Bytes, Bytes)>;

/// Passes the items of a span to `visit`, until it fails.
fn scan(
    history: &dyn History,
    (from, to): (&[u8], &[u8]),
    visit: &mut dyn FnMut(&Bytes, &Bytes) -> Result<(), Reason>,
) -> Result<(), LoadError> {
    let mut result = Ok(());
    history.scan(from, to, &mut |key, value| {
        result = visit(&key, &value).map_err(|reason| LoadError::Damaged { key, reason });
        if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    result
}

/// Returns the entries that a record, or the head of a large entry, seems to hold, with their values as they are
/// stored. Its checksum is not looked at.
fn legible(key: &[u8], value: &Bytes) -> Vec<Entry> {
    let Some((base, None)) = layout::parse_history_key(key) else { return Vec::new() };
    let entry = |raw: Raw<'_>| Some(raw.stored(value).ok()?.entry);
    match sealed::open_unchecked(value) {
        Ok((Kind::Record, body)) => {
            let mut walk = Walk::new(base, body);
            std::iter::from_fn(|| walk.next().ok()?).filter_map(entry).collect()
        }
        Ok((Kind::LargeHead, body)) => {
            let raw = record::large_head(body).and_then(|(_, first)| Raw::new(base.main, first));
            raw.into_iter().filter_map(entry).collect()
        }
        Ok((Kind::LargePart | Kind::Small, _)) | Err(_) => Vec::new(),
    }
}

impl Salvage {
    /// Begins with the small state, which must be sound.
    pub fn begin(engine: &dyn History) -> Result<Self, LoadError> {
        let mut salvage = Self::default();
        let (from, to) = layout::small_span();
        scan(engine, (&from, &to), &mut |key, value| {
            if let Item::Area(area, _) = small::read(key, value)? {
                salvage.area = area;
            }
            Ok(())
        })?;
        scan(&salvage.area.of(engine), (&from, &to), &mut |key, _| {
            salvage.leases.extend(layout::lease_id(key));
            Ok(())
        })?;
        Ok(salvage)
    }

    /// Looks at an item of a damaged page. Returns whether it is sound, so that it may go back into the engine.
    pub fn sift(&mut self, stored: &Bytes, value: &Bytes) -> bool {
        let (area, key) = Area::split(stored);
        let is_sound = sealed::open(&key, value).is_ok();
        if !is_sound && area == self.area {
            self.note_damaged(&key, value);
        }
        is_sound
    }

    /// Returns the main revision at which a page with this first key begins, if it belongs to the present content.
    pub fn revision_of(&self, stored: &Bytes) -> Option<i64> {
        layout::parse_history_key(&self.area.strip(stored)?).map(|(revision, _)| revision.main)
    }

    fn note_damaged(&mut self, key: &[u8], value: &Bytes) {
        for entry in legible(key, value) {
            let newest = self.damaged.entry(Bytes::copy_from_slice(&entry.key)).or_default();
            *newest = entry.revision.max(*newest);
        }
    }

    /// Returns the changes that make the engine a valid state at `revision` or above. It must have no damaged page left.
    pub fn mend(&mut self, engine: &dyn History, revision: i64) -> Result<Changes, LoadError> {
        let history = self.area.of(engine);
        let mut incomplete = Vec::new();
        let mut newest = revision.max(Revision::EMPTY_STORE);
        self.walk(&history, &mut incomplete, &mut |salvage, _, entries| {
            for entry in entries {
                newest = newest.max(entry.revision.main);
                salvage.note_sound(&entry);
            }
        })?;
        let mut changes = Changes { puts: vec![small::compacted(newest)], deletes: Vec::new() };
        let lost: BTreeSet<Bytes> = self.damaged.keys().chain(&self.unleased).cloned().collect();
        Self::default().walk(&history, &mut Vec::new(), &mut |_, items, mut entries| {
            let before = entries.len();
            entries.retain(|entry| !lost.contains(&entry.key));
            match items.first().and_then(|(key, value)| Some((key, value, layout::parse_history_key(key)?))) {
                _ if entries.len() == before => {}
                Some((key, value, (base, _))) if !entries.is_empty() => {
                    changes.puts.push((key.clone(), record::record(base, &entries, value.len())));
                }
                _ => changes.deletes.extend(items.iter().map(|(key, _)| key.clone())),
            }
        })?;
        changes.deletes.append(&mut incomplete);
        self.area.place(&mut changes);
        Ok(changes)
    }

    fn note_sound(&mut self, entry: &Entry) {
        if self.damaged.get(&entry.key).is_some_and(|damaged| *damaged < entry.revision) {
            self.damaged.remove(&entry.key);
        }
        if entry.lease == 0 || self.leases.contains(&entry.lease) {
            self.unleased.remove(&entry.key);
        } else {
            self.unleased.insert(Bytes::copy_from_slice(&entry.key));
        }
    }

    /// Passes each record and each complete large entry to `visit`, with its items and its changes. Adds the keys of all
    /// other items to `incomplete`.
    fn walk(
        &mut self,
        history: &dyn History,
        incomplete: &mut Vec<Bytes>,
        visit: &mut dyn FnMut(&mut Self, &Pending, Vec<Entry>),
    ) -> Result<(), LoadError> {
        let (mut reader, mut pending) = (HistoryReader::default(), Pending::new());
        let mut give_up = |salvage: &mut Self, reader: &mut HistoryReader, pending: &mut Pending| {
            *reader = HistoryReader::default();
            for (key, value) in pending.drain(..) {
                salvage.note_damaged(&key, &value);
                incomplete.push(key);
            }
        };
        scan(history, (&[layout::HISTORY], &[layout::HISTORY + 1]), &mut |key, value| {
            let (_, part) = layout::parse_history_key(key).ok_or(Damage::Key)?;
            if part.is_none() && !pending.is_empty() {
                give_up(self, &mut reader, &mut pending);
            }
            pending.push((key.clone(), value.clone()));
            let mut entries = Vec::new();
            let read = reader.read(key, value, &mut |entry| {
                entries.push(entry);
                Ok(())
            });
            if read.is_err() {
                give_up(self, &mut reader, &mut pending);
            } else if !entries.is_empty() {
                visit(self, &std::mem::take(&mut pending), entries);
            }
            Ok(())
        })?;
        give_up(self, &mut reader, &mut pending);
        Ok(())
    }

    /// Returns the keys with a damaged change that `state` lacks: the mended state, or a later one.
    pub fn lost_keys(&self, state: &State) -> Vec<Bytes> {
        self.damaged.keys().filter(|key| state.index.at(key, i64::MAX).is_none()).cloned().collect()
    }
}
