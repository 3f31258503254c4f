//! The watchers of one session, indexed by id and by key, with the number of those that lag.

use std::collections::{BTreeMap, BTreeSet};

use super::delivery::{Delivery, Outgoing};
use crate::mvcc::{Interests, WatchOptions, WatchedKeys};

/// Memory of a watcher in bytes, beside its keys, in this table and in the hub. A test measures it.
pub(super) const WATCHER_BYTES: usize = 400;

/// One watcher.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) id: i64,
    pub(super) keys: WatchedKeys,
    pub(super) options: WatchOptions,
    /// Whether the watcher lags, and gets its events from the history.
    pub(super) is_behind: bool,
    /// Whether the watcher received events since the last progress check.
    pub(super) got_events: bool,
    /// Whether the store has reached the watcher's start revision.
    pub(super) has_begun: bool,
    /// The watcher needs no lower revision. While it lags, [`Table::read`] may be further.
    pub(super) next: i64,
}

/// Watchers of the same keys, and the position of these keys in the delivery under construction.
#[derive(Debug, Default)]
struct SameKeys {
    slots: Slots,
    round: u32,
    place: u32,
}

/// Slots of the watchers of the same keys: mostly one.
#[derive(Debug, Default)]
enum Slots {
    #[default]
    None,
    One(u32),
    #[allow(clippy::box_collection)] // The other variants stay small.
    Many(Box<BTreeSet<u32>>),
}

impl Slots {
    fn iter(&self) -> impl Iterator<Item = u32> {
        let (one, many) = match self {
            Self::None => (None, None),
            Self::One(slot) => (Some(slot), None),
            Self::Many(slots) => (None, Some(slots.iter())),
        };
        one.into_iter().chain(many.into_iter().flatten()).copied()
    }

    fn add(&mut self, slot: u32) {
        match self {
            Self::None => *self = Self::One(slot),
            Self::One(one) => *self = Self::Many(Box::new([*one, slot].into())),
            Self::Many(slots) => {
                slots.insert(slot);
            }
        }
    }

    /// Removes a slot. Returns whether none is left.
    fn remove(&mut self, slot: u32) -> bool {
        match self {
            Self::One(one) if *one == slot => *self = Self::None,
            Self::Many(slots) => {
                slots.remove(&slot);
                if let Some(one) = slots.first().filter(|_| slots.len() == 1) {
                    *self = Self::One(*one);
                }
            }
            Self::None | Self::One(_) => {}
        }
        matches!(self, Self::None)
    }
}

/// Watchers of one session.
#[derive(Debug, Default)]
pub(super) struct Table {
    slots: Vec<Option<Watcher>>,
    free: Vec<u32>,
    ids: BTreeMap<i64, u32>,
    by_keys: Interests<SameKeys>,
    /// Slots of the lagging watchers, so that a step for a few of them passes no others.
    behind: BTreeSet<u32>,
    /// Revision up to which all of them have got their events, if steps have run since they last changed. It is not
    /// written to each, so that a step passes none of them.
    read: Option<i64>,
    /// Whether one of those steps has found the history quicker than the key index.
    pub(super) scans_history: bool,
    /// The highest start revision of a watcher that had not begun when it was added.
    latest_start: i64,
    /// Number of watchers that want previous pairs.
    previous: usize,
    /// Number of watchers that want progress notifications.
    progress: usize,
    round: u32,
}

/// Path by which events arrive, which decides the watchers that they are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feed {
    /// From the hub, for watchers that do not lag.
    Hub,
    /// From the history, for watchers that lag.
    History,
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub(super) fn get(&self, id: i64) -> Option<&Watcher> {
        self.slots.get(*self.ids.get(&id)? as usize)?.as_ref()
    }

    pub(super) fn has(&self, id: i64) -> bool {
        self.ids.contains_key(&id)
    }

    /// Returns the number of lagging watchers.
    pub(super) fn behind(&self) -> usize {
        self.behind.len()
    }

    /// Returns whether any watcher wants previous pairs.
    pub(super) fn wants_previous(&self) -> bool {
        self.previous > 0
    }

    /// Returns whether any watcher wants progress notifications.
    pub(super) fn wants_progress(&self) -> bool {
        self.progress > 0
    }

    pub(super) fn add(&mut self, watcher: Watcher) {
        if watcher.is_behind {
            self.write_read();
        }
        self.previous += usize::from(watcher.options.has(WatchOptions::PREVIOUS));
        self.progress += usize::from(watcher.options.has(WatchOptions::PROGRESS));
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as u32 - 1
        });
        self.ids.insert(watcher.id, slot);
        self.behind.extend(watcher.is_behind.then_some(slot));
        if !watcher.has_begun {
            self.latest_start = self.latest_start.max(watcher.next);
        }
        self.by_keys.entry(&watcher.keys).slots.add(slot);
        if let Some(place) = self.slots.get_mut(slot as usize) {
            *place = Some(watcher);
        }
    }

    pub(super) fn remove(&mut self, id: i64) -> Option<Watcher> {
        let slot = self.ids.remove(&id)?;
        let watcher = self.slots.get_mut(slot as usize)?.take()?;
        self.free.push(slot);
        if self.behind.remove(&slot) {
            self.write_read();
        }
        self.previous -= usize::from(watcher.options.has(WatchOptions::PREVIOUS));
        self.progress -= usize::from(watcher.options.has(WatchOptions::PROGRESS));
        if let Some(same) = self.by_keys.get_mut(&watcher.keys)
            && same.slots.remove(slot)
        {
            self.by_keys.remove(&watcher.keys);
        }
        Some(watcher)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Watcher> {
        self.slots.iter().flatten()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Watcher> {
        self.slots.iter_mut().flatten()
    }

    pub(super) fn lagging(&self) -> impl Iterator<Item = &Watcher> {
        self.behind.iter().filter_map(|slot| self.slots.get(*slot as usize)?.as_ref())
    }

    /// Returns whether the store has reached the start of every watcher, if it has reached `revision`.
    pub(super) fn have_begun(&self, revision: i64) -> bool {
        self.latest_start <= revision
            || self.iter().all(|watcher| watcher.has_begun || watcher.next <= revision)
    }

    /// Returns the lowest revision that a lagging watcher needs.
    pub(super) fn lowest_needed(&self) -> Option<i64> {
        self.read.map(|read| read + 1).or_else(|| self.lagging().map(|watcher| watcher.next).min())
    }

    /// Returns the ids of lagging watchers that need compacted revisions.
    pub(super) fn ids_below(&self, compacted: i64) -> Vec<i64> {
        if self.lowest_needed().is_none_or(|lowest| lowest >= compacted) {
            return Vec::new();
        }
        self.lagging().filter(|watcher| watcher.next < compacted).map(|watcher| watcher.id).collect()
    }

    /// Records that events after `handled` were dropped. Every watcher that needs a revision up to
    /// `published` lags from now on.
    pub(super) fn fall_behind(&mut self, handled: i64, published: i64) {
        self.write_read();
        for (slot, watcher) in (0..).zip(&mut self.slots) {
            if let Some(watcher) = watcher.as_mut().filter(|watcher| !watcher.is_behind) {
                watcher.has_begun |= watcher.next <= handled;
                watcher.next = watcher.next.max(handled + 1);
                watcher.is_behind = watcher.next <= published;
                self.behind.extend(watcher.is_behind.then_some(slot));
            }
        }
    }

    /// Records that the history was read up to `read`. If that is `handled`, no watcher lags any more.
    pub(super) fn catch_up(&mut self, read: i64, handled: i64) {
        self.read = Some(self.lowest_needed().map_or(read, |lowest| read.max(lowest - 1)));
        if read >= handled {
            self.write_read();
            for slot in std::mem::take(&mut self.behind) {
                if let Some(Some(watcher)) = self.slots.get_mut(slot as usize) {
                    watcher.is_behind = false;
                }
            }
        }
    }

    /// Writes [`Self::read`] to the lagging watchers, before they change.
    fn write_read(&mut self) {
        self.scans_history = false;
        let Some(read) = self.read.take() else { return };
        for slot in &self.behind {
            // This also applies to watchers without any event in these revisions.
            if let Some(Some(watcher)) = self.slots.get_mut(*slot as usize) {
                watcher.has_begun |= watcher.next <= read;
                watcher.next = watcher.next.max(read + 1);
            }
        }
    }

    /// Returns whether a watcher with these options, which events from `feed` are for, watches `key`.
    pub(super) fn is_wanted(&mut self, key: &[u8], feed: Feed, options: WatchOptions) -> bool {
        let (slots, mut wanted) = (&self.slots, false);
        self.by_keys.visit(key, &mut |same| {
            wanted = wanted
                || same.slots.iter().any(|slot| {
                    slots.get(slot as usize).and_then(Option::as_ref).is_some_and(|watcher| {
                        watcher.is_behind == (feed == Feed::History) && watcher.options.has(options)
                    })
                });
        });
        wanted
    }

    /// Assigns `events`, which are in order, to the watchers that receive them. A watcher that receives an
    /// event needs only later revisions afterwards.
    pub(super) fn deliver(&mut self, events: Vec<Outgoing>, feed: Feed, revision: i64) -> Delivery {
        self.round = self.round.wrapping_add(1);
        let round = self.round;
        let mut hits: Vec<(Vec<u32>, Vec<u32>)> = Vec::new();
        for (index, outgoing) in events.iter().enumerate() {
            self.by_keys.visit(outgoing.event.key(), &mut |same| {
                if same.round != round || hits.is_empty() {
                    (same.round, same.place) = (round, hits.len() as u32);
                    hits.push((Vec::new(), same.slots.iter().collect()));
                }
                if let Some((indices, _)) = hits.get_mut(same.place as usize) {
                    indices.push(index as u32);
                }
            });
        }
        let mut delivery = Delivery::new(revision, events);
        for (indices, slots) in hits {
            let mut receivers = Vec::new();
            for slot in slots {
                let Some(watcher) = self.slots.get_mut(slot as usize).and_then(Option::as_mut) else {
                    continue;
                };
                if watcher.is_behind == (feed == Feed::History)
                    && let Some(first) = watcher.take(&delivery, &indices)
                {
                    receivers.push(Delivery::receiver(watcher.id, watcher.options, first));
                }
            }
            delivery.add(indices, receivers);
        }
        delivery
    }
}

impl Watcher {
    /// Returns the position in `indices` of the first event that the watcher receives, or `None` if it
    /// receives none.
    fn take(&mut self, delivery: &Delivery, indices: &[u32]) -> Option<usize> {
        let event = |index: &u32| delivery.event(*index);
        let first =
            indices.partition_point(|index| event(index).is_some_and(|event| event.revision < self.next));
        let wanted = indices.get(first..)?;
        let last = wanted.last().and_then(event)?;
        self.next = last.revision + 1;
        self.has_begun = true;
        let wants = wanted.iter().filter_map(event).any(|event| self.options.wants(event.kind));
        self.got_events |= wants;
        wants.then_some(first)
    }
}
