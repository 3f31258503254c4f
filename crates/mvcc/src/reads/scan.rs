//! A range of any size, read in bounded steps at one point of the history.
//!
//! A step is [`Scan::pick`], under the caller's lock, and then [`Scan::read`], without it. The state may change
//! between the steps, but physical compaction must not pass [`Scan::revision`].
//!
//! Pairs come in *batches*. A batch is the next part of the answer, and is read in the order of the files, which is
//! quick. The first pass learns the number of pairs. [`Scan::rewind`] begins another one, with batches that the caller
//! can hold while it puts them in order.

use std::collections::VecDeque;

use bytes::Bytes;

use super::range_rules::{self as rules, key_only, passes};
use super::ranking::{Ranking, Wanted};
use crate::command::{Range, SortTarget};
use crate::key_index::index::Span;
use crate::key_index::versions::Found;
use crate::limits::Threshold;
use crate::records::area::Area;
use crate::records::history::History;
use crate::records::record_reader::Reader;
use crate::refusal::Refusal;
use crate::reply::RangeResult;
use crate::{KeyValue, Revision, State};

/// Pairs that were read before, by the revisions that wrote them.
pub trait RecentPairs {
    fn get(&self, revision: Revision) -> Option<KeyValue>;
    /// Offers a pair that was read from the history. Returns it, or a copy that keeps no record in memory.
    fn keep(&self, revision: Revision, pair: KeyValue) -> KeyValue;
}

/// The progress of a read.
#[derive(Clone, Debug)]
pub struct Scan {
    range: Range,
    area: Area,
    /// The first change that the scan does not see.
    before: Revision,
    /// The result without its pairs.
    head: RangeResult,
    /// The first key that `head` does not count yet.
    uncounted: Option<Bytes>,
    /// Size of the pairs that may still be taken, in bytes, if the scan reads a part of a range.
    room: Option<usize>,
    /// Maximum number of pairs.
    limit: usize,
    /// Number of matching keys after which no more are needed.
    enough: usize,
    walk: Walk,
    /// Collects the pairs of a sorted range, and then passes them to `sorted`.
    ranking: Option<Ranking>,
    /// The pairs of a sorted range, the last one first, and how many of them were queued.
    sorted: (Vec<Wanted>, usize),
    /// Pairs to read.
    queue: VecDeque<Wanted>,
    /// Pairs that need no record, each with its position.
    keys: Vec<(usize, KeyValue)>,
    /// Number of pairs at the front of `queue` that belong to the batch that has begun.
    batch: usize,
    /// Memory of the pairs at which a batch ends, in bytes.
    batch_bytes: usize,
}

/// The progress through the index.
#[derive(Clone, Debug)]
struct Walk {
    /// The next key, or for a backward walk the end of the remaining keys. `None` after the last key.
    next: Option<Bytes>,
    /// Number of keys that passed the filters.
    matched: usize,
}

impl Walk {
    fn begin(range: &Range) -> Self {
        let first = if rules::is_backward(range) { &range.range_end } else { &range.key };
        Self { next: Some(first.clone()), matched: 0 }
    }
}

impl State {
    /// Begins a read of `range`.
    ///
    /// # Errors
    /// As for [`State::plan_range`].
    pub fn scan(&self, range: Range) -> Result<Scan, Refusal> {
        self.check_readable()?;
        self.revision_of(&range, self.revision)?;
        Ok(self.scan_after(range, 0))
    }

    /// Begins a read of `range`, whose revision was checked, for a command that has made `changes` changes so far.
    pub(crate) fn scan_after(&self, range: Range, changes: i64) -> Scan {
        let is_counted = range.revision <= 0 || (range.revision == self.revision && changes == 0);
        let before = match range.revision {
            ..=0 => Revision::new(self.revision + 1, changes),
            asked => Revision::new(asked + 1, 0),
        };
        let count = if is_counted { self.index.count(Span::new(&range.key, &range.range_end)) } else { 0 };
        let revision = self.revision + i64::from(changes > 0);
        Scan {
            area: self.area,
            before,
            head: RangeResult { revision, count: count as i64, ..RangeResult::default() },
            uncounted: (!is_counted).then(|| range.key.clone()),
            room: None,
            limit: rules::limit(&range),
            enough: rules::enough(&range),
            walk: Walk::begin(&range),
            ranking: rules::ranking(&range),
            sorted: (Vec::new(), 0),
            queue: VecDeque::new(),
            keys: Vec::new(),
            batch: 0,
            batch_bytes: usize::MAX,
            range,
        }
    }

    /// Returns whether the records that a read at `revision` needs are all there.
    pub fn has_records_at(&self, revision: i64) -> bool {
        self.progress.target <= revision
    }
}

impl Scan {
    /// Makes the result end with the pair at which it takes `bytes` bytes of memory, as a limit would. The range must
    /// not be sorted. Its count is left out, so that the parts of a range together visit each key once.
    #[must_use]
    pub fn into_part(self, bytes: usize) -> Self {
        let head = RangeResult { count: 0, ..self.head };
        Self { head, uncounted: None, room: Some(bytes), ..self }
    }

    /// Returns the number of keys, if it is known.
    fn count(&self) -> Option<usize> {
        (self.uncounted.is_none() && self.room.is_none()).then_some(self.head.count as usize)
    }

    /// Returns the revision whose records the scan needs, beside later ones.
    pub fn revision(&self) -> i64 {
        self.before.main - 1
    }

    /// Returns the result without its pairs. It is complete after the first pass.
    pub fn head(&self) -> &RangeResult {
        &self.head
    }

    /// Returns the highest number of pairs that the result can have, as far as it is known.
    pub fn most_pairs(&self) -> usize {
        self.count().unwrap_or(usize::MAX).min(self.limit).min(self.enough)
    }

    /// Returns whether the scan reads so few pairs that they are worth a cache.
    pub fn is_cacheable(&self) -> bool {
        let reads_all = self.range.sort_target == SortTarget::Value;
        let is_short = !Threshold::CachedRangePairs.is_exceeded_by(self.most_pairs());
        is_short && self.room.is_none() && !reads_all && !self.range.keys_only && !self.range.count_only
    }

    /// Returns whether its small pairs are slices, which keep their records in memory.
    pub fn returns_slices(&self) -> bool {
        !self.is_cacheable() && !self.range.keys_only
    }

    /// Returns the cost of the next step, in pairs.
    pub fn cost(&self) -> usize {
        match self.count() {
            Some(keys) if self.enough == usize::MAX => keys,
            Some(_) => self.most_pairs(),
            None => usize::MAX,
        }
    }

    /// Returns the memory that the scan takes, in bytes.
    pub fn bytes(&self) -> usize {
        self.ranking.as_ref().map_or(0, Ranking::bytes)
            + (self.sorted.0.capacity() + self.queue.capacity()) * size_of::<Wanted>()
    }

    /// Returns whether this pass has returned all pairs.
    pub fn is_done(&self) -> bool {
        let (sorted, queued) = &self.sorted;
        let has_visited = self.walk.next.is_none() && self.uncounted.is_none();
        has_visited && self.ranking.is_none() && *queued == sorted.len() && self.queue.is_empty()
    }

    /// Returns whether a batch has begun and not ended. Otherwise, the pairs so far are the first ones of the answer.
    pub fn is_in_batch(&self) -> bool {
        self.batch > 0
    }

    /// Begins another pass. Each batch ends with the pair at which it takes `batch_bytes` bytes of memory.
    pub fn rewind(&mut self, batch_bytes: usize) {
        (self.batch, self.batch_bytes, self.queue, self.sorted.1) = (0, batch_bytes, VecDeque::new(), 0);
        if !rules::is_sorted(&self.range) {
            self.walk = Walk::begin(&self.range);
        }
    }

    /// Finds the next pairs in the index, unless enough wait to be read.
    pub fn pick(&mut self, state: &State) {
        self.count_some(state);
        let needs_more = self.walk.next.is_some() && !self.is_in_batch() && self.full_batch().is_none();
        let Some(next) = self.walk.next.take_if(|_| needs_more) else { return };
        let (is_backward, mut bytes) = (rules::is_backward(&self.range), 0);
        let (from, end) =
            if is_backward { (self.range.key.clone(), next) } else { (next, self.range.range_end.clone()) };
        let entries = rules::in_order(&self.range, state.index.entries(Span::new(&from, &end)));
        for (visited, (key, versions)) in entries.enumerate() {
            if self.walk.matched >= self.enough {
                break;
            }
            if Threshold::StepKeys.is_reached_by(visited) || Threshold::StepBytes.is_reached_by(bytes) {
                let suffix: &[u8] = if is_backward { &[0] } else { &[] };
                self.walk.next = Some([key, suffix].concat().into());
                return;
            }
            if let Some(found) = versions.before(self.before).filter(|found| passes(&self.range, found)) {
                bytes += self.take(key, &found);
            }
        }
        self.head.more = self.walk.matched > self.limit;
    }

    /// Returns the number of queued pairs that fill a batch, if there are enough.
    fn full_batch(&self) -> Option<usize> {
        let (most, mut bytes) = (Threshold::FileOrderPairs, 0);
        let last = self.queue.iter().take(most.get()).position(|wanted| {
            bytes += wanted.bytes as usize;
            bytes >= self.batch_bytes
        });
        last.map(|last| last + 1).or_else(|| most.is_reached_by(self.queue.len()).then(|| most.get()))
    }

    /// Counts some keys of a range at an earlier revision.
    fn count_some(&mut self, state: &State) {
        let Some(from) = self.uncounted.take() else { return };
        let span = Span::new(&from, &self.range.range_end);
        let (count, rest) = state.index.count_at(span, self.revision(), Threshold::StepKeys.get());
        self.head.count += count as i64;
        self.uncounted = rest.map(Bytes::copy_from_slice);
    }

    /// Takes a matching key. Returns the number of bytes that it has copied.
    fn take(&mut self, key: &[u8], found: &Found) -> usize {
        let position = self.walk.matched;
        self.walk.matched += 1;
        let value = if self.range.keys_only { 0 } else { found.size as usize };
        let bytes = size_of::<KeyValue>() + key.len() + value;
        let wanted = Wanted { position: position as u32, bytes: bytes as u32, revision: found.modified };
        if let Some(room @ 1..) = &mut self.room {
            *room = room.saturating_sub(bytes);
            if *room == 0 {
                self.limit = self.limit.min(self.walk.matched);
                self.enough = self.limit + 1;
            }
        }
        let must_read = match &mut self.ranking {
            Some(ranking) => !ranking.add(wanted, found),
            None if position < self.limit && self.range.keys_only => {
                self.keys.push((position, key_only(key, found)));
                return bytes;
            }
            None => position < self.limit,
        };
        if must_read {
            self.queue.push_back(wanted);
        }
        0
    }

    /// Returns some pairs, each with its position in the result; possibly none.
    ///
    /// # Errors
    /// [`Refusal::Compacted`] if a record is missing. Unless compaction has passed the scan, the engine has lost it.
    pub fn read(
        &mut self,
        history: &dyn History,
        recent: Option<&dyn RecentPairs>,
    ) -> Result<Vec<(usize, KeyValue)>, Refusal> {
        let mut pairs = std::mem::take(&mut self.keys);
        pairs.reserve(self.begin_step());
        self.read_each(history, |scan, reader, wanted| {
            let pair = if let Some(pair) = recent.and_then(|recent| recent.get(wanted.revision)) {
                pair
            } else {
                let pair = reader.read(wanted.revision)?.into_kv();
                match recent {
                    Some(recent) => recent.keep(wanted.revision, pair),
                    None => pair,
                }
            };
            let bytes = pair.key.len() + pair.value.len();
            match &mut scan.ranking {
                Some(ranking) => ranking.add_value(wanted, pair.value),
                None => pairs.push((wanted.position as usize, rules::shown(&scan.range, pair))),
            }
            Ok(bytes)
        })?;
        Ok(pairs)
    }

    /// Like [`Self::read`], but returns pairs whose values may be missing, each with the length of its value. It
    /// decompresses only values that decide the order.
    pub fn read_lengths(&mut self, history: &dyn History) -> Result<Vec<(usize, KeyValue)>, Refusal> {
        if self.ranking.is_some() || self.range.keys_only {
            return Ok(self
                .read(history, None)?
                .into_iter()
                .map(|(_, pair)| (pair.value.len(), pair))
                .collect());
        }
        let mut pairs = Vec::with_capacity(self.begin_step());
        self.read_each(history, |_, reader, wanted| {
            let stored = reader.read_stored(wanted.revision)?;
            let (length, bytes) = (stored.value_length(), stored.entry.key.len() + stored.entry.value.len());
            pairs.push((length, KeyValue { value: Bytes::new(), ..stored.entry.into_kv() }));
            Ok(bytes)
        })?;
        Ok(pairs)
    }

    /// Begins a batch, unless one is running. Returns the highest number of pairs that the step reads.
    fn begin_step(&mut self) -> usize {
        let has_walked = self.walk.next.is_none();
        if has_walked && self.queue.is_empty() {
            self.queue_sorted();
        }
        if !self.is_in_batch() {
            self.batch = self.full_batch().unwrap_or(if has_walked { self.queue.len() } else { 0 });
            let (batch, _) = self.queue.make_contiguous().split_at_mut(self.batch);
            batch.sort_unstable_by_key(|wanted| wanted.revision);
        }
        self.batch.min(Threshold::StepPairs.get())
    }

    /// Passes the pairs of the batch to `read`, which returns their size in bytes, until the step is full.
    fn read_each(
        &mut self,
        history: &dyn History,
        mut read: impl FnMut(&mut Self, &mut Reader<'_>, Wanted) -> Result<usize, Refusal>,
    ) -> Result<(), Refusal> {
        let history = self.area.of(history);
        let (mut reader, mut bytes) = (Reader::new(&history), 0);
        for count in 1..=self.batch {
            let Some(wanted) = self.queue.pop_front() else { break };
            self.batch -= 1;
            bytes += read(self, &mut reader, wanted)?;
            if Threshold::StepPairs.is_reached_by(count) || Threshold::StepBytes.is_reached_by(bytes) {
                break;
            }
        }
        Ok(())
    }

    /// Moves some pairs of a sorted range from the ranking to their order, or from there to the queue.
    fn queue_sorted(&mut self) {
        let (sorted, queued) = &mut self.sorted;
        if let Some(ranking) = &mut self.ranking {
            let before = sorted.len();
            sorted.extend(std::iter::from_fn(|| ranking.pop_last()).take(Threshold::StepKeys.get()));
            if sorted.len() - before == Threshold::StepKeys.get() {
                return;
            }
            self.ranking = None;
        }
        let next =
            sorted.iter().rev().skip(*queued).zip(*queued as u32..).take(Threshold::FileOrderPairs.get());
        self.queue.extend(next.map(|(wanted, position)| Wanted { position, ..*wanted }));
        *queued += self.queue.len();
    }
}
