//! Reading events back from the history, for watchers that lag or start in the past.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::limits::Threshold;
use crate::records::history::History;
use crate::records::layout;
use crate::records::record::{self, Entry, Walk};
use crate::records::record_reader::{self, Reader};
use crate::records::sealed::{self, Damage, Kind};
use crate::refusal::Refusal;
use crate::{Event, EventKind, KeyValue, Revision, State};

/// Result of one step of reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventsRead {
    /// Events on the wanted keys, in order.
    pub events: Vec<Event>,
    /// Main revision up to which all events were read.
    pub up_to: i64,
}

/// An entry, or the head of a large entry that still has to be assembled.
enum Found {
    Entry(Entry),
    Large(Revision, Bytes),
}

/// Reads the events of the main revisions from `from` to `to` whose keys are `wanted`. Stops after a whole
/// revision once `bytes` bytes of records, counted with raw values, were read.
///
/// `history` is that of the area in [`State::area`]. The result is valid only if no compaction above `from`
/// was applied before the call returned. The caller checks [`State::compacted`] afterwards.
///
/// # Errors
/// [`Refusal::Unreadable`] if the engine could not be read.
pub fn read_events(
    history: &dyn History,
    from: i64,
    to: i64,
    bytes: usize,
    wanted: &mut dyn FnMut(&[u8]) -> bool,
) -> Result<EventsRead, Refusal> {
    let first = layout::record_key(Revision::new(from, 0));
    // A record that begins before `from` may extend into the requested revisions.
    let floor = history.floor(&first)?.map(|(key, _)| key);
    let start = floor
        .filter(|key| matches!(layout::parse_history_key(key), Some((_, None))))
        .unwrap_or_else(|| Bytes::copy_from_slice(&first));
    let end = layout::record_key(Revision::new(to.saturating_add(1), 0));
    let (mut found, mut looked_at, mut last, mut cut) = (Vec::new(), 0, from - 1, false);
    let mut damage = None;
    history.scan(&start, &end, &mut |key, value| {
        let Some((base, None)) = layout::parse_history_key(&key) else {
            // A part of a large entry. It is read together with its head, and counts with it.
            looked_at += if last >= from { value.len() } else { 0 };
            return ControlFlow::Continue(());
        };
        // After a jump of the revision, the first record may end before `from`. A step must still advance.
        if looked_at >= bytes && last >= from && base.main > last {
            Threshold::WatchStepBytes.note_crossed();
            cut = true;
            return ControlFlow::Break(());
        }
        // Damage is reported below.
        looked_at += value.len() + record::saved_bytes(&value).unwrap_or(0);
        match entries(base, &value, (from, to), wanted, &mut found) {
            Ok(main) => last = last.max(main),
            Err(error) => {
                damage = Some(error);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    })?;
    if let Some(damage) = damage {
        return Err(damage.into());
    }
    let mut events = Vec::with_capacity(found.len());
    for found in found {
        let entry = match found {
            Found::Entry(entry) => entry,
            Found::Large(base, head) => {
                let (_, body) = sealed::open_unchecked(&head)?;
                let stored = record_reader::large(history, base, body)?;
                if !wanted(&stored.entry.key) {
                    continue;
                }
                stored.into_entry()?
            }
        };
        events.push(event(entry));
    }
    Ok(EventsRead { events, up_to: if cut { last.min(to) } else { to } })
}

/// Adds the wanted entries of one record to `found`. Returns the last main revision that was read.
fn entries(
    base: Revision,
    value: &Bytes,
    (from, to): (i64, i64),
    wanted: &mut dyn FnMut(&[u8]) -> bool,
    found: &mut Vec<Found>,
) -> Result<i64, Damage> {
    let body = match sealed::open_unchecked(value)? {
        (Kind::Record, body) => body,
        (Kind::LargeHead, _) => {
            if (from..=to).contains(&base.main) {
                found.push(Found::Large(base, value.clone()));
            }
            return Ok(base.main);
        }
        (kind @ (Kind::LargePart | Kind::Small), _) => return Err(Damage::Kind(kind as u8)),
    };
    let (mut walk, mut last) = (Walk::new(base, body), base.main);
    while let Some(raw) = walk.next()? {
        last = raw.revision.main;
        if last > to {
            break;
        }
        if last >= from {
            let stored = raw.stored(value)?;
            if wanted(&stored.entry.key) {
                found.push(Found::Entry(stored.into_entry()?));
            }
        }
    }
    Ok(last)
}

pub(crate) fn event(entry: Entry) -> Event {
    if entry.tombstone {
        let kv = KeyValue { key: entry.key, mod_revision: entry.revision.main, ..KeyValue::default() };
        return Event { kind: EventKind::Delete, kv };
    }
    Event { kind: EventKind::Put, kv: entry.into_kv() }
}

impl State {
    /// Returns the pair of `key` before its change at main revision `revision`. Returns `None` if there was
    /// none, or if it is compacted.
    ///
    /// # Errors
    /// [`Refusal::Unreadable`] if the engine could not be read or lacks the record.
    pub fn previous(
        &self,
        history: &dyn History,
        key: &[u8],
        revision: i64,
    ) -> Result<Option<KeyValue>, Refusal> {
        let before = revision.saturating_sub(1);
        if before < self.compacted {
            return Ok(None);
        }
        self.pair_at(history, key, before)
    }

    /// Returns the pair of `key` at a revision whose records are all there. It keeps its neighbours in memory.
    pub fn pair_at(
        &self,
        history: &dyn History,
        key: &[u8],
        revision: i64,
    ) -> Result<Option<KeyValue>, Refusal> {
        let Some(found) = self.index.at(key, revision) else { return Ok(None) };
        match Reader::new(&self.area.of(history)).read(found.modified) {
            Ok(entry) => Ok(Some(entry.into_kv())),
            Err(Refusal::Compacted) => Err(Refusal::Unreadable),
            Err(refusal) => Err(refusal),
        }
    }
}
