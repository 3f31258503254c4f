//! Rebuilding the state from the engine, in one ordered scan that checks everything it reads:
//! * the checksum and form of every item;
//! * the order of revisions, which have no gap above the compacted revision (compaction causes the gaps below
//!   it);
//! * the create revision and version of every change against the earlier changes of its key;
//! * the completeness of large entries;
//! * the lease of every existing key, which must exist.
//!
//! Revisions that are dead but not removed from disk yet are left out of the index.
//!
//! With a copy of the key index ([`super::index_copy`]), only the history after that copy is read.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};

use super::index_copy::IndexCopy;
use super::small::{self, Item};
use crate::cluster_state::cluster::Cluster;
use crate::key_index::versions::Versions;
use crate::lease::KeyLeases;
use crate::limits;
use crate::records::area::Area;
use crate::records::history::{History, HistoryError};
use crate::records::layout;
use crate::records::record::{self, Entry, Raw, Stored, Walk};
use crate::records::sealed::{self, Damage, Kind};
use crate::records::tally::Tally;
use crate::state::{NEVER, Restoring, Staged};
use crate::{Revision, State, auth};

/// The engine does not contain a valid state. It is a cache: the member deletes it and rebuilds it from
/// snapshot and log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// The engine could not be read.
    #[error(transparent)]
    Unreadable(#[from] HistoryError),
    /// The copy of the key index is damaged, or belongs to another content.
    #[error("the copy of the key index does not fit the state")]
    Copy,
    /// An item differs from what was written, or contradicts other items.
    #[error("item {:x} of the state engine is damaged: {reason}", base16ct::HexDisplay(key))]
    Damaged {
        /// Key of the item.
        key: Bytes,
        /// What is wrong with the item.
        reason: Reason,
    },
}

/// What is wrong with an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// The encoding is damaged.
    #[error(transparent)]
    Damage(#[from] Damage),
    /// The revision does not follow the previous one.
    #[error("revision {found} is out of order after revision {last}")]
    Order {
        /// The previous revision.
        last: Revision,
        /// The revision that is out of order.
        found: Revision,
    },
    /// Create revision or version contradict the key's previous change.
    #[error("revision {found} (create {create}, version {version}) contradicts earlier changes of its key")]
    Version {
        /// Revision of the change.
        found: Revision,
        /// Create revision of the change.
        create: i64,
        /// Version of the change.
        version: i64,
    },
    /// Keys are attached to this lease, but it does not exist. A lease is always deleted together with its
    /// keys.
    #[error("the lease is missing, but keys are attached to it")]
    LeaseMissing,
    /// A change deletes a key that does not exist.
    #[error("revision {found} deletes a key that does not exist")]
    Absent {
        /// Revision of the deletion.
        found: Revision,
    },
}

/// Whether revisions above the compacted one may be missing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gaps {
    Refused,
    Allowed,
}

/// The content of one area.
struct Loaded {
    /// The state. Its cluster state is empty.
    pub state: State,
    /// Revision of the last change.
    pub last: Revision,
    /// Keys whose lease does not exist, each with the id of the lease.
    pub unleased: BTreeMap<Bytes, i64>,
}

impl State {
    /// Rebuilds the state from the engine.
    pub fn load(history: &dyn History) -> Result<Self, LoadError> {
        Self::load_with(history, None, Gaps::Refused)
    }

    /// Rebuilds the state from the engine and a copy of its key index.
    ///
    /// # Errors
    /// Those of [`Self::load`], and [`LoadError::Copy`] if the copy cannot be used.
    pub fn load_after(history: &dyn History, copy: IndexCopy<'_>) -> Result<Self, LoadError> {
        Self::load_with(history, Some(copy), Gaps::Refused)
    }

    pub(crate) fn load_with(
        history: &dyn History,
        copy: Option<IndexCopy<'_>>,
        gaps: Gaps,
    ) -> Result<Self, LoadError> {
        let mut first = Small::default();
        first.load(history)?;
        let member_ids = first.content.member_ids;
        let Small { area, restored, cluster, restoring, .. } = &mut first;
        let (area, restored, restoring) = (*area, *restored, restoring.take());
        let (cluster, timeline) = (std::mem::take(cluster), first.content.timeline);
        let conditions = first.content.conditions.take();
        let times = std::mem::take(&mut first.content.times);
        let Loaded { mut state, unleased, .. } = if area == Area::FIRST {
            first.load_history(history, area, copy, gaps)?
        } else {
            // What area 0 still has is not used.
            Self::load_area(history, area, copy, gaps)?
        };
        if let Some(lease) = unleased.into_values().next() {
            let key = area.stored(&layout::lease_key(lease));
            return Err(LoadError::Damaged { key, reason: Reason::LeaseMissing });
        }
        if let Some(restoring) = restoring {
            let Loaded { state: content, last, unleased } =
                Self::load_area(history, restoring.area, None, Gaps::Refused)?;
            state.staged = Some(Box::new(Staged { restoring, content, last, unleased }));
        }
        state.member_ids = member_ids;
        state.times = times;
        (state.cluster, state.restored, state.has_leftovers) = (cluster, restored, true);
        (state.timeline, state.conditions) = (timeline, conditions);
        Ok(state)
    }

    /// Rebuilds the content of an area.
    fn load_area(
        history: &dyn History,
        area: Area,
        copy: Option<IndexCopy<'_>>,
        gaps: Gaps,
    ) -> Result<Loaded, LoadError> {
        let mut small = Small::default();
        small.load(&area.of(history))?;
        small.load_history(history, area, copy, gaps)
    }
}

/// The small state, as far as it was read.
#[derive(Default)]
struct Small {
    /// The compacted revision, the progress of compaction, the leases and the limits.
    content: State,
    auth: auth::Pieces,
    cluster: Cluster,
    area: Area,
    restored: u64,
    restoring: Option<Restoring>,
}

impl Small {
    fn load(&mut self, history: &dyn History) -> Result<(), LoadError> {
        let (from, to) = layout::small_span();
        scan(history, &from, &to, &mut |key, value| self.add(small::read(key, value)?).map_err(Reason::from))
    }

    fn add(&mut self, item: Item) -> Result<(), Damage> {
        let (content, cluster) = (&mut self.content, &mut self.cluster);
        match item {
            Item::Compacted(revision) if revision > NEVER => content.compacted = revision,
            Item::Compacted(_) => return Err(Damage::Number),
            Item::Progress(progress) => content.progress = progress,
            Item::Lease(id, lease) => content.leases.load(id, lease),
            Item::Limit(limit) => content.index.set_limit(limit),
            Item::Auth(item) => self.auth.add(item),
            Item::Mark(node, mark) => {
                cluster.marks.insert(node, mark);
            }
            Item::Admission(ordinal, admission) => {
                cluster.admissions.insert(ordinal, admission);
            }
            Item::Alarm(kept) => cluster.alarms.load(kept),
            Item::ByHand(ordinal, by_hand) => {
                cluster.by_hand.insert(ordinal, by_hand);
            }
            Item::Desired(range) => cluster.desired = Some(range),
            Item::MemberIds(ids) => content.member_ids = ids,
            Item::Level(level) => cluster.level = level,
            Item::Event(number, event) => cluster.events.load(number, event),
            Item::Area(area, restored) => (self.area, self.restored) = (area, restored),
            Item::Restoring(restoring) => self.restoring = Some(restoring),
            Item::Timeline(timeline) => content.timeline = Some(timeline),
            Item::Time(row) => content.times.load(row),
            Item::Conditions(conditions) => content.conditions = Some(*conditions),
            Item::Following(source) => content.following = Some(source),
        }
        Ok(())
    }

    /// Completes the content by the history in `area`, or by the part of it that `copy` lacks.
    fn load_history(
        self,
        history: &dyn History,
        area: Area,
        copy: Option<IndexCopy<'_>>,
        gaps: Gaps,
    ) -> Result<Loaded, LoadError> {
        let damaged = |key: &[u8], reason| LoadError::Damaged { key: area.stored(key), reason };
        let mut state = State { area, ..self.content };
        state.auth = self.auth.finish().map_err(|(key, damage)| damaged(&key, damage.into()))?;
        state.auth_tally = state.auth.tally();
        let mut loader = Loader { state, gaps, last: Revision::default(), key_leases: KeyLeases::default() };
        let (mut from, mut copied_bytes) = (vec![layout::HISTORY], None);
        if let Some(copy) = copy {
            copied_bytes = Some(copy.history_bytes);
            loader.last = Revision::new(copy.revision, 0);
            from = layout::record_key(Revision::new(copy.revision.saturating_add(1), 0)).to_vec();
            loader.state.restore_index(copy, &mut loader.key_leases).ok_or(LoadError::Copy)?;
        }
        let mut records = HistoryReader::default();
        let view = area.of(history);
        scan(&view, &from, &[layout::HISTORY + 1], &mut |key, value| {
            let bytes = (key.len() + value.len()) as u64;
            loader.state.history_bytes += bytes;
            loader.state.uncopied.bytes += bytes;
            records.read_stored(key, value, &mut |stored| loader.add(&stored))
        })?;
        records.finish().map_err(|(head, damage)| damaged(&layout::record_key(head), damage.into()))?;
        let Loader { mut state, last, key_leases, .. } = loader;
        state.history_bytes = copied_bytes.unwrap_or(state.history_bytes);
        let unleased = key_leases.attach_all(&mut state.leases);
        state.revision = last.main.max(state.compacted).max(Revision::EMPTY_STORE);
        Ok(Loaded { state, last, unleased })
    }
}

/// Passes the pairs of a span to `visit` until it reports damage.
fn scan(
    history: &dyn History,
    from: &[u8],
    to: &[u8],
    visit: &mut dyn FnMut(&Bytes, &Bytes) -> Result<(), Reason>,
) -> Result<(), LoadError> {
    let mut damaged = None;
    history.scan(from, to, &mut |key, value| match visit(&key, &value) {
        Ok(()) => ControlFlow::Continue(()),
        Err(reason) => {
            damaged = Some(LoadError::Damaged { key, reason });
            ControlFlow::Break(())
        }
    })?;
    damaged.map_or(Ok(()), Err)
}

/// Reads the changes of a history from its items, in the order of their keys.
#[derive(Debug, Default)]
pub struct HistoryReader {
    large: Option<Large>,
    /// The first parts of the large entry. The buffer is used again once no slice of it is left, because
    /// allocations of many sizes, made while a store is read, fragment the memory.
    bytes: BytesMut,
}

/// A large entry whose parts are being assembled.
#[derive(Debug)]
struct Large {
    head: Revision,
    total: usize,
    next_part: u32,
}

impl HistoryReader {
    /// Passes every change that this item completes to `add`, in order.
    ///
    /// # Errors
    /// Those of `add`, or the damage of the item.
    pub fn read(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        add: &mut dyn FnMut(Entry) -> Result<(), Reason>,
    ) -> Result<(), Reason> {
        self.read_stored(key, value, &mut |stored| add(stored.into_entry()?))
    }

    /// Like [`Self::read`], but decompresses nothing.
    pub fn read_stored(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        add: &mut dyn FnMut(Stored) -> Result<(), Reason>,
    ) -> Result<(), Reason> {
        let (base, part) = layout::parse_history_key(key).ok_or(Damage::Key)?;
        let (kind, body) = sealed::open(key, value)?;
        match (kind, part) {
            (Kind::Record, None) => {
                self.check_large_complete()?;
                read_record(base, body, value, add)
            }
            (Kind::LargeHead, None) => {
                self.check_large_complete()?;
                let (total, first) = record::large_head(body)?;
                if total > limits::LARGE_ENTRY_BYTES {
                    return Err(Damage::Number.into());
                }
                self.large = Some(Large { head: base, total, next_part: 1 });
                self.bytes.clear();
                self.bytes.reserve(total);
                self.bytes.extend_from_slice(first);
                self.finish_large(add)
            }
            (Kind::LargePart, Some(part)) => {
                let large = self.large.as_mut().ok_or(Damage::Part)?;
                if large.head != base
                    || large.next_part != part
                    || self.bytes.len() + body.len() > large.total
                {
                    return Err(Damage::Part.into());
                }
                large.next_part = part.saturating_add(1);
                self.bytes.extend_from_slice(body);
                self.finish_large(add)
            }
            (kind, _) => Err(Damage::Kind(kind as u8).into()),
        }
    }

    /// Checks that no part is missing after the last item.
    ///
    /// # Errors
    /// The revision of the incomplete change, and its damage.
    pub fn finish(&self) -> Result<(), (Revision, Damage)> {
        self.large.as_ref().map_or(Ok(()), |large| Err((large.head, Damage::Part)))
    }

    fn check_large_complete(&self) -> Result<(), Damage> {
        if self.large.is_some() { Err(Damage::Part) } else { Ok(()) }
    }

    fn finish_large(&mut self, add: &mut dyn FnMut(Stored) -> Result<(), Reason>) -> Result<(), Reason> {
        let Some(large) = self.large.take_if(|large| self.bytes.len() == large.total) else {
            return Ok(());
        };
        let whole = self.bytes.split().freeze();
        let raw = Raw::new(large.head.main, &whole)?;
        if raw.revision != large.head {
            return Err(Reason::Order { last: large.head, found: raw.revision });
        }
        add(raw.stored(&whole)?)
    }
}

fn read_record(
    base: Revision,
    body: &[u8],
    value: &Bytes,
    add: &mut dyn FnMut(Stored) -> Result<(), Reason>,
) -> Result<(), Reason> {
    let mut walk = Walk::new(base, body);
    let mut found = None;
    while let Some(raw) = walk.next()? {
        if raw.revision < base {
            return Err(Reason::Order { last: base, found: raw.revision });
        }
        found = Some(raw.revision);
        add(raw.stored(value)?)?;
    }
    found.map(drop).ok_or(Damage::Truncated.into())
}

struct Loader {
    state: State,
    gaps: Gaps,
    /// Revision of the last change that was read.
    last: Revision,
    key_leases: KeyLeases,
}

impl Loader {
    fn add(&mut self, stored: &Stored) -> Result<(), Reason> {
        let entry = &stored.entry;
        let saved = (stored.value_length() - entry.value.len()) as u64;
        self.state.history_bytes += saved;
        self.state.saved_bytes += saved;
        self.state.uncopied.changes += 1;
        let last = std::mem::replace(&mut self.last, entry.revision);
        self.key_leases.set(&entry.key, entry.lease);
        self.state.history_tally += Tally::of_stored(stored);
        if self.gaps == Gaps::Allowed && entry.revision > last && entry.revision.main > self.state.compacted {
            return self.state.add_newer(entry, stored.value_length());
        }
        self.state.learn(last, entry, stored.value_length())
    }
}

impl State {
    /// Adds a change to the index, if it is plausible after the earlier ones. `last` is the revision of the last
    /// change, or the default if there is none. `size` is that of the raw value in bytes.
    pub(crate) fn learn(&mut self, last: Revision, entry: &Entry, size: usize) -> Result<(), Reason> {
        let found = entry.revision;
        if found.main > self.compacted {
            let continued = Revision::new(last.main, last.sub + 1);
            let newest = last.main.max(self.compacted).max(Revision::EMPTY_STORE);
            if found != continued && found != Revision::new(newest.saturating_add(1), 0) {
                return Err(Reason::Order { last, found });
            }
            return self.add_newer(entry, size);
        }
        if found <= last || found.main <= Revision::EMPTY_STORE {
            return Err(Reason::Order { last, found });
        }
        self.add_compacted(entry, size)
    }

    /// Adds a change above the compacted revision. It must follow from the known changes of its key.
    fn add_newer(&mut self, entry: &Entry, size: usize) -> Result<(), Reason> {
        let Entry { revision: found, create, version, .. } = *entry;
        let index = &mut self.index;
        if entry.tombstone {
            return if index.delete(&entry.key, found) { Ok(()) } else { Err(Reason::Absent { found }) };
        }
        if index.put(&entry.key, found, size) == (create, version) {
            Ok(())
        } else {
            Err(Reason::Version { found, create, version })
        }
    }

    /// Adds a change at or below the compacted revision. Only the last one of each key counts, because
    /// compaction may have removed any of the earlier ones.
    fn add_compacted(&mut self, entry: &Entry, size: usize) -> Result<(), Reason> {
        let Entry { revision: found, create, version, .. } = *entry;
        let index = &mut self.index;
        if entry.tombstone {
            let seen = (found.main == self.compacted).then(|| Versions::deleted(found));
            index.set(&entry.key, seen);
            return Ok(());
        }
        let follows = match index.at(&entry.key, i64::MAX) {
            Some(before) if before.create == create => version > before.version,
            Some(before) => create > before.modified.main,
            None => true,
        };
        // The first version of a key is written by the change that creates it.
        let plausible = version > 1 || version == 1 && create == found.main;
        if !follows || !plausible {
            return Err(Reason::Version { found, create, version });
        }
        index.set(&entry.key, Some(Versions::live(found, size, create, version)));
        Ok(())
    }
}
