//! Reads of few keys, in two phases: a plan is made from the index under the caller's lock, then records are read
//! without the lock. [`super::scan`] reads any number of keys by the same rules.
//!
//! The index contains everything but values and leases. Planning therefore applies the filters and every sort
//! order except the one by value, and only returned pairs are read. `keys_only` and `count_only` read no
//! records. Like etcd since 3.7, `keys_only` returns no lease, except when sorted by value, which reads the
//! pairs.
//!
//! One quirk of etcd is kept: with `sort_order` NONE and a target other than the key, the limit applies in
//! the order of keys, and the remaining pairs are sorted.

use std::cmp::Ordering;

use bytes::Bytes;

use super::area::Area;
use super::command::{Range, SortOrder, SortTarget};
use super::history::History;
use super::index::Span;
use super::read::Reader;
use super::refusal::Refusal;
use super::reply::RangeResult;
use super::versions::Found;
use super::{KeyValue, Revision, State};

/// A read planned at one revision. It stays valid while the state changes. Only compaction can remove records
/// that the plan still has to read.
#[derive(Debug)]
pub struct RangePlan {
    area: Area,
    result: RangeResult,
    unread: Unread,
    by_value: Option<ByValue>,
    /// Number of bytes of pairs that may still be read. Further pairs are omitted.
    room: usize,
}

/// Revisions that are still to be read.
#[derive(Debug)]
enum Unread {
    Nothing,
    One(Revision),
    /// Each revision with the position of its pair in the result.
    Many {
        revisions: Vec<(Revision, u32)>,
        next: usize,
    },
}

/// Sorting and limiting that must wait until the values are known.
#[derive(Debug)]
struct ByValue {
    descending: bool,
    limit: usize,
    keys_only: bool,
}

impl State {
    /// Plans a read of `range`.
    ///
    /// # Errors
    /// [`Refusal::FutureRevision`] and [`Refusal::Compacted`], as in etcd.
    pub fn plan_range(&self, range: &Range) -> Result<RangePlan, Refusal> {
        self.check_readable()?;
        self.plan_range_at(range, self.revision)
    }

    /// Plans a read like [`State::plan_range`], with `newest` as the newest revision. Inside a transaction it
    /// is ahead of the store's.
    pub(super) fn plan_range_at(&self, range: &Range, newest: i64) -> Result<RangePlan, Refusal> {
        let revision = match range.revision {
            asked if asked > newest => return Err(Refusal::FutureRevision),
            ..=0 => newest,
            asked => asked,
        };
        if revision < self.compacted {
            return Err(Refusal::Compacted);
        }
        let span = Span::new(&range.key, &range.range_end);
        let mut plan = RangePlan {
            area: self.area,
            result: RangeResult { revision: newest, ..RangeResult::default() },
            unread: Unread::Nothing,
            by_value: None,
            room: usize::MAX,
        };
        if range.count_only {
            // The index has counts for the newest revision.
            let is_newest = revision == newest;
            let count =
                if is_newest { self.index.count(span) } else { self.index.range(span, revision).count() };
            plan.result.count = count as i64;
            return Ok(plan);
        }
        if let Span::One(key) = span
            && !range.keys_only
        {
            if let Some(found) = self.index.at(key, revision) {
                plan.result.count = 1;
                if passes(range, &found) {
                    plan.unread = Unread::One(found.modified);
                }
            }
            return Ok(plan);
        }
        self.plan_many(range, span, (revision, newest), &mut plan);
        Ok(plan)
    }

    /// Plans a read of the first pairs of `range` in the order of keys, for a range that is read in parts.
    /// The part has at most `range.limit` pairs, and ends with the pair that reaches `bytes` bytes. Omitted
    /// pairs are not counted. Sort order, filters and `count_only` are ignored.
    ///
    /// # Errors
    /// As for [`State::plan_range`].
    pub fn plan_part(&self, range: &Range, bytes: usize) -> Result<RangePlan, Refusal> {
        let revision = match range.revision {
            asked if asked > self.revision => return Err(Refusal::FutureRevision),
            ..=0 => self.revision,
            asked => asked,
        };
        if revision < self.compacted {
            return Err(Refusal::Compacted);
        }
        let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let mut plan = RangePlan {
            area: self.area,
            result: RangeResult { revision: self.revision, ..RangeResult::default() },
            unread: Unread::Nothing,
            by_value: None,
            room: bytes,
        };
        let found = self.index.range(Span::new(&range.key, &range.range_end), revision);
        let mut picked: Vec<(&[u8], Found)> = found.take(limit.saturating_add(1)).collect();
        plan.result.more = picked.len() > limit;
        picked.truncate(limit);
        if range.keys_only {
            plan.result.kvs = picked.iter().map(|(key, found)| key_only(key, found)).collect();
        } else {
            plan.read(picked.iter());
        }
        Ok(plan)
    }

    fn plan_many(&self, range: &Range, span: Span<'_>, (revision, newest): (i64, i64), plan: &mut RangePlan) {
        let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let order = order(range);
        let filtered = has_filter(range);
        // The limit may apply here only if no later step changes the order. This is etcd's rule for the quirk
        // above.
        let cut_early = range.sort_order == SortOrder::None && !filtered;
        let stop = if order.is_none() || cut_early { limit.saturating_add(1) } else { usize::MAX };
        let (mut seen, mut found) = (0, self.index.range(span, revision));
        let matching =
            found.by_ref().inspect(|_| seen += 1).filter(|(_, found)| !filtered || passes(range, found));
        let mut picked: Vec<(&[u8], Found)> = matching.take(stop).collect();
        let count = if revision == newest { self.index.count(span) } else { seen + found.count() };
        plan.result.count = count as i64;
        match order {
            None => {}
            Some((SortTarget::Value, descending)) => {
                plan.by_value = Some(ByValue { descending, limit, keys_only: range.keys_only });
                plan.read(picked.iter());
                return;
            }
            Some((target, descending)) => picked.sort_by(|a, b| {
                let ordering = compare(target, a, b);
                if descending { ordering.reverse() } else { ordering }
            }),
        }
        plan.result.more = picked.len() > limit;
        picked.truncate(limit);
        if range.keys_only {
            plan.result.kvs = picked.iter().map(|(key, found)| key_only(key, found)).collect();
        } else {
            plan.read(picked.iter());
        }
    }
}

impl RangePlan {
    fn read<'a>(&mut self, picked: impl ExactSizeIterator<Item = &'a (&'a [u8], Found)>) {
        self.result.kvs = vec![KeyValue::default(); picked.len()];
        let mut revisions: Vec<_> = picked.map(|(_, found)| found.modified).zip(0..).collect();
        if self.room == usize::MAX {
            // The history lies on the disk in this order.
            revisions.sort_unstable();
        }
        self.unread = Unread::Many { revisions, next: 0 };
    }

    /// Returns whether everything is read, so that [`RangePlan::finish`] can follow.
    pub fn is_done(&self) -> bool {
        match &self.unread {
            Unread::Nothing => true,
            Unread::One(_) => false,
            Unread::Many { revisions, next } => *next >= revisions.len(),
        }
    }

    /// Reads up to `pairs` pairs. Returns `true` once everything is read.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] if compaction has removed a record since the plan was made. The caller makes a
    /// new plan. If no compaction was applied in between, the engine has lost records.
    pub fn step(&mut self, history: &dyn History, pairs: usize) -> Result<bool, Refusal> {
        let history = self.area.of(history);
        let mut reader = Reader::new(&history);
        self.step_by(pairs, &mut |revision| Ok(reader.read(revision)?.into_kv()))
    }

    pub(super) fn step_by(
        &mut self,
        pairs: usize,
        read: &mut dyn FnMut(Revision) -> Result<KeyValue, Refusal>,
    ) -> Result<bool, Refusal> {
        match &mut self.unread {
            Unread::Nothing => Ok(true),
            Unread::One(revision) => {
                self.result.kvs = vec![read(*revision)?];
                self.unread = Unread::Nothing;
                Ok(true)
            }
            Unread::Many { revisions, next } => {
                let kvs = &mut self.result.kvs;
                for (revision, position) in revisions.iter().skip(*next).take(pairs.max(1)) {
                    let kv = read(*revision)?;
                    self.room = self.room.saturating_sub(kv.key.len() + kv.value.len());
                    if let Some(place) = kvs.get_mut(*position as usize) {
                        *place = kv;
                    }
                    *next += 1;
                    if self.room == 0 {
                        break;
                    }
                }
                if self.room == 0 && *next < revisions.len() {
                    revisions.truncate(*next);
                    kvs.truncate(*next);
                    self.result.more = true;
                }
                Ok(*next >= revisions.len())
            }
        }
    }

    /// Returns the result. It is complete once [`RangePlan::is_done`] returns `true`.
    pub fn finish(mut self) -> RangeResult {
        if let Some(ByValue { descending, limit, keys_only }) = self.by_value {
            let kvs = &mut self.result.kvs;
            kvs.sort_by(|a, b| {
                let ordering = a.value.cmp(&b.value);
                if descending { ordering.reverse() } else { ordering }
            });
            self.result.more = kvs.len() > limit;
            kvs.truncate(limit);
            if keys_only {
                for kv in kvs {
                    kv.value = Bytes::new();
                }
            }
        }
        self.result
    }
}

pub(super) fn key_only(key: &[u8], found: &Found) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(key),
        create_revision: found.create,
        mod_revision: found.modified.main,
        version: found.version,
        ..KeyValue::default()
    }
}

/// Returns the sort target, and whether the order is descending. Returns `None` if the pairs are returned in
/// the order of keys.
pub(super) fn order(range: &Range) -> Option<(SortTarget, bool)> {
    match (range.sort_target, range.sort_order) {
        (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
        (target, order) => Some((target, order == SortOrder::Descend)),
    }
}

fn compare(target: SortTarget, a: &(&[u8], Found), b: &(&[u8], Found)) -> Ordering {
    match target {
        SortTarget::Key | SortTarget::Value => a.0.cmp(b.0),
        SortTarget::Version => a.1.version.cmp(&b.1.version),
        SortTarget::Create => a.1.create.cmp(&b.1.create),
        SortTarget::Mod => a.1.modified.main.cmp(&b.1.modified.main),
    }
}

pub(super) fn has_filter(range: &Range) -> bool {
    [range.min_mod_revision, range.max_mod_revision, range.min_create_revision, range.max_create_revision]
        .iter()
        .any(|filter| *filter != 0)
}

pub(super) fn passes(range: &Range, found: &Found) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(found.modified.main, range.min_mod_revision, range.max_mod_revision)
        && within(found.create, range.min_create_revision, range.max_create_revision)
}
