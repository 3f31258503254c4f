//! Reads of few keys, in two phases: a plan is made from the index under the caller's lock, then records are read
//! without the lock. [`super::scan`] reads any number of keys.
//!
//! The index contains everything but values and leases. Planning therefore applies the filters and every sort
//! order except the one by value, and only returned pairs are read. `keys_only` and `count_only` read no
//! records.

use super::range_rules::{self as rules, key_only, passes};
use super::ranking::Wanted;
use crate::command::{Range, SortTarget};
use crate::key_index::index::Span;
use crate::key_index::versions::Found;
use crate::records::area::Area;
use crate::records::history::History;
use crate::records::record_reader::Reader;
use crate::refusal::Refusal;
use crate::reply::RangeResult;
use crate::{KeyValue, Revision, State};

/// A read planned at one revision. It stays valid while the state changes. Only compaction can remove records
/// that the plan still has to read.
#[derive(Debug)]
pub struct RangePlan {
    area: Area,
    result: RangeResult,
    unread: Unread,
    /// The range, if it is sorted by value. That must wait until the values are known.
    by_value: Option<Box<Range>>,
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
    pub(crate) fn plan_range_at(&self, range: &Range, newest: i64) -> Result<RangePlan, Refusal> {
        let revision = self.revision_of(range, newest)?;
        let span = Span::new(&range.key, &range.range_end);
        let result = RangeResult { revision: newest, ..RangeResult::default() };
        let mut plan = RangePlan { area: self.area, result, unread: Unread::Nothing, by_value: None };
        if let Span::One(key) = span
            && !range.keys_only
            && !range.count_only
        {
            if let Some(found) = self.index.at(key, revision) {
                plan.result.count = 1;
                if passes(range, &found) {
                    plan.unread = Unread::One(found.modified);
                }
            }
            return Ok(plan);
        }
        let count = if revision == newest {
            self.index.count(span)
        } else {
            self.index.count_at(span, revision, usize::MAX).0
        };
        plan.result.count = count as i64;
        if !range.count_only {
            self.plan_many(range, span, revision, &mut plan);
        }
        Ok(plan)
    }

    fn plan_many(&self, range: &Range, span: Span<'_>, revision: i64, plan: &mut RangePlan) {
        let found = rules::in_order(range, self.index.range(span, revision));
        let matching = found.filter(|(_, found)| passes(range, found));
        let mut picked: Vec<(&[u8], Found)> = matching.take(rules::enough(range)).collect();
        plan.result.more = picked.len() > rules::limit(range);
        if range.sort_target == SortTarget::Value {
            plan.by_value = Some(Box::new(range.clone()));
            return plan.read(picked.iter());
        }
        if let Some(mut ranking) = rules::ranking(range) {
            for (position, (_, found)) in picked.iter().enumerate() {
                ranking.add(Wanted::at(position), found);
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
        // The history lies on the disk in this order.
        revisions.sort_unstable();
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

    pub(crate) fn step_by(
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
                    if let Some(place) = kvs.get_mut(*position as usize) {
                        *place = kv;
                    }
                    *next += 1;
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
                ranking.add_value(Wanted::at(position), pair.value.clone());
            }
            let best =
                ranking.into_positions().filter_map(|position| pairs.get_mut(position).map(std::mem::take));
            self.result.kvs = best.map(|pair| rules::shown(range, pair)).collect();
        }
        self.result
    }
}
