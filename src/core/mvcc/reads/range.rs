//! Reads of few keys, in two phases: a plan is made from the index under the caller's lock, then records are read
//! without the lock. [`super::scan`] reads any number of keys.
//!
//! The index contains everything but values and leases. Planning therefore applies the filters and every sort
//! order except the one by value, and only returned pairs are read. `keys_only` and `count_only` read no
//! records.

use super::range_rules::{self as rules, key_only, passes};
use crate::core::mvcc::command::{Range, SortTarget};
use crate::core::mvcc::key_index::index::Span;
use crate::core::mvcc::key_index::versions::Found;
use crate::core::mvcc::records::area::Area;
use crate::core::mvcc::records::history::History;
use crate::core::mvcc::records::record_reader::Reader;
use crate::core::mvcc::refusal::Refusal;
use crate::core::mvcc::reply::RangeResult;
use crate::core::mvcc::{KeyValue, Revision, State};

/// A read planned at one revision. It stays valid while the state changes. Only compaction can remove records
/// that the plan still has to read.
#[derive(Debug)]
pub struct RangePlan {
    area: Area,
    result: RangeResult,
    unread: Unread,
    /// The range, if it is sorted by value. That must wait until the values are known.
    by_value: Option<Box<Range>>,
    /// Number of bytes of pairs that may still be read. Further pairs are omitted.
    allowance: usize,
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
    pub(in crate::core::mvcc) fn plan_range_at(
        &self,
        range: &Range,
        newest: i64,
    ) -> Result<RangePlan, Refusal> {
        let revision = self.revision_of(range, newest)?;
        let span = Span::new(&range.key, &range.range_end);
        let mut plan = self.empty_plan(newest, usize::MAX);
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
        self.check_readable()?;
        let (revision, limit) = (self.revision_of(range, self.revision)?, rules::limit(range));
        let mut plan = self.empty_plan(self.revision, bytes);
        let found = self.index.range(Span::new(&range.key, &range.range_end), revision);
        let mut picked: Vec<(&[u8], Found)> = found.take(limit.saturating_add(1)).collect();
        plan.result.more = picked.len() > limit;
        picked.truncate(limit);
        plan.take(range, &picked);
        Ok(plan)
    }

    fn empty_plan(&self, revision: i64, bytes: usize) -> RangePlan {
        let result = RangeResult { revision, ..RangeResult::default() };
        RangePlan { area: self.area, result, unread: Unread::Nothing, by_value: None, allowance: bytes }
    }

    fn plan_many(&self, range: &Range, span: Span<'_>, (revision, newest): (i64, i64), plan: &mut RangePlan) {
        let (mut seen, mut found) = (0, self.index.range(span, revision));
        let matching = found.by_ref().inspect(|_| seen += 1).filter(|(_, found)| passes(range, found));
        let mut picked: Vec<(&[u8], Found)> = matching.take(rules::enough(range)).collect();
        let count = if revision == newest { self.index.count(span) } else { seen + found.count() };
        plan.result.count = count as i64;
        plan.result.more = picked.len() > rules::limit(range);
        if range.sort_target == SortTarget::Value {
            plan.by_value = Some(Box::new(range.clone()));
            return plan.read(picked.iter());
        }
        if let Some(mut ranking) = rules::ranking(range) {
            for (position, (_, found)) in picked.iter().enumerate() {
                ranking.add(position, found);
            }
            picked = ranking.into_positions().filter_map(|position| picked.get(position).copied()).collect();
        }
        picked.truncate(rules::limit(range));
        plan.take(range, &picked);
    }
}

impl RangePlan {
    /// Makes these keys the result.
    fn take(&mut self, range: &Range, picked: &[(&[u8], Found)]) {
        if range.keys_only {
            self.result.kvs = picked.iter().map(|(key, found)| key_only(key, found)).collect();
        } else {
            self.read(picked.iter());
        }
    }

    fn read<'a>(&mut self, picked: impl ExactSizeIterator<Item = &'a (&'a [u8], Found)>) {
        self.result.kvs = vec![KeyValue::default(); picked.len()];
        let mut revisions: Vec<_> = picked.map(|(_, found)| found.modified).zip(0..).collect();
        if self.allowance == usize::MAX {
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

    pub(in crate::core::mvcc) fn step_by(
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
                    self.allowance = self.allowance.saturating_sub(kv.key.len() + kv.value.len());
                    if let Some(place) = kvs.get_mut(*position as usize) {
                        *place = kv;
                    }
                    *next += 1;
                    if self.allowance == 0 {
                        break;
                    }
                }
                if self.allowance == 0 && *next < revisions.len() {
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
        if let Some(range) = &self.by_value
            && let Some(mut ranking) = rules::ranking(range)
        {
            let mut pairs = std::mem::take(&mut self.result.kvs);
            for (position, pair) in pairs.iter().enumerate() {
                ranking.add_value(position, Revision::default(), &pair.value);
            }
            let best =
                ranking.into_positions().filter_map(|position| pairs.get_mut(position).map(std::mem::take));
            self.result.kvs = best.map(|pair| rules::shown(range, pair)).collect();
        }
        self.result
    }
}
