//! The lists of pairs in one answer, read in steps that all clients take in turn.
//!
//! A gRPC message begins with its length. So the lists are read once to measure them, and kept if they are small and
//! the budget has memory. Otherwise that pass decompresses nothing, and they are read again while they are sent, a
//! batch at a time.
//!
//! A batch is read in the order of the files. It takes up to 15 MiB if the client's share has room for twice
//! as much; otherwise 3 MiB in `RangeStream`, and 128 KiB in the second pass of a list. Pairs of 1 KiB or
//! more share no records, so they gain nothing from a larger batch.

use std::collections::VecDeque;

use bytes::BytesMut;

use super::Machine;
use super::views::{Pass, View};
use crate::budget::{Charge, Read, Share, Turn, Window};
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::command::{Compare, RangeResult};
use crate::mvcc::{self, Fill, KeyValue, Scan};

/// Memory that a list counts for while it is sent, in bytes: a piece that is read, one that waits, and what HTTP/2
/// buffers.
const LIST_BYTES: usize = 512 << 10;
/// Size below which a value shares its record with others, in bytes.
const SMALL_BYTES: usize = limits::RECORD_GATHER_BYTES / 2;

/// Returns the size in a message of a pair whose value has this length, in bytes.
pub(crate) type PairSize = fn(&KeyValue, usize) -> usize;

/// A read of some ranges in one view.
#[derive(Debug)]
pub(crate) struct LongRead {
    view: View,
    lists: Vec<List>,
    /// Whether the pairs are in memory.
    is_kept: bool,
    /// `None` before the lists are measured, and for a short one that was read without a reservation.
    held: Option<Charge>,
    /// Memory for a batch of a list that is not kept, in bytes.
    batch_bytes: usize,
    /// Size of the kept pairs that were returned since the last turn, in bytes.
    sent: usize,
}

/// The pairs of one operation.
#[derive(Clone, Debug)]
pub(crate) struct List {
    /// Number of the puts, deletes and ranges in the answer before this one.
    pub(crate) place: usize,
    /// Number of pairs that were measured.
    pub(crate) pairs: usize,
    /// Their size in a message, in bytes.
    pub(crate) bytes: usize,
    scan: Scan,
    /// The pairs in memory, and the position of the first.
    kept: VecDeque<KeyValue>,
    first: usize,
}

impl List {
    /// Counts pairs. Returns the size of the largest, in bytes.
    fn measure(&mut self, pairs: &[(usize, KeyValue)], pass: Pass, size: PairSize) -> usize {
        self.pairs += pairs.len();
        let size = |(length, pair): &(usize, KeyValue)| match pass {
            Pass::Pairs => size(pair, pair.value.len()),
            Pass::Lengths => size(pair, *length),
        };
        pairs.iter().map(size).inspect(|bytes| self.bytes += bytes).max().unwrap_or(0)
    }

    fn keep(&mut self, mut pairs: Vec<(usize, KeyValue)>) {
        if self.scan.returns_slices() {
            detach(&mut pairs);
        }
        let end = pairs.iter().map(|(position, _)| position + 1 - self.first).max().unwrap_or(0);
        self.kept.resize(end.max(self.kept.len()), KeyValue::default());
        for (position, pair) in pairs {
            if let Some(place) = self.kept.get_mut(position - self.first) {
                *place = pair;
            }
        }
    }

    /// Returns the memory that the measured pairs take if they are kept, in bytes.
    fn kept_bytes(&self) -> usize {
        self.bytes + self.pairs * size_of::<KeyValue>()
    }

    /// Returns whether its pairs are so small that several lie in one record.
    fn shares_records(&self) -> bool {
        self.bytes < self.pairs * SMALL_BYTES
    }

    /// Estimates the memory of all pairs if they are kept.
    fn expected_bytes(&self) -> usize {
        match self.scan.most_pairs() {
            most if most == usize::MAX || self.scan.is_done() => self.kept_bytes(),
            most => self.kept_bytes() / self.pairs.max(1) * most,
        }
    }
}

/// Copies small pairs into one buffer. As slices, they would keep the other pairs of their records in memory.
fn detach(pairs: &mut [(usize, KeyValue)]) {
    let is_small = |pair: &KeyValue| pair.value.len() < SMALL_BYTES;
    let sizes =
        pairs.iter().filter(|(_, pair)| is_small(pair)).map(|(_, pair)| pair.key.len() + pair.value.len());
    let mut buffer = BytesMut::with_capacity(sizes.sum());
    for (_, pair) in pairs.iter_mut().filter(|(_, pair)| is_small(pair)) {
        for bytes in [&mut pair.key, &mut pair.value] {
            buffer.extend_from_slice(bytes);
            *bytes = buffer.split().freeze();
        }
    }
}

/// The turns of one client for some scans. Short scans share a turn, until they have cost as much as a full step.
struct Steps<'a> {
    machine: &'a Machine,
    view: &'a View,
    share: &'a Share,
    /// Cost of all scans that have not begun, in pairs.
    ahead: usize,
    /// The running turn, and the cost that it still covers.
    turn: Option<(Turn, usize)>,
}

impl<'a> Steps<'a> {
    fn new(machine: &'a Machine, view: &'a View, share: &'a Share) -> Self {
        Self { machine, view, share, ahead: 0, turn: None }
    }

    fn for_lists(self, lists: &[List]) -> Self {
        let costs = lists.iter().map(|list| list.scan.cost().max(1));
        Self { ahead: costs.fold(0, usize::saturating_add), ..self }
    }

    /// Runs one step of a scan.
    async fn step(&mut self, scan: &mut Scan, pass: Pass) -> Result<Vec<(usize, KeyValue)>, Error> {
        let cost = scan.cost().clamp(1, limits::STEP_PAIRS);
        let (turn, covered) = if let Some(running) = self.turn.take().filter(|(_, covered)| *covered >= cost)
        {
            running
        } else {
            let covered = self.ahead.clamp(cost, limits::STEP_PAIRS);
            (self.share.step(covered).await, covered)
        };
        self.machine.wait_idle().await;
        let pairs = self.machine.scan_step(self.view, scan, pass)?;
        if scan.is_done() {
            let bytes: usize = pairs.iter().map(|(_, pair)| pair.key.len() + pair.value.len()).sum();
            let used = cost.max(bytes.saturating_mul(limits::STEP_PAIRS) / Threshold::StepBytes.get());
            self.ahead = self.ahead.saturating_sub(cost);
            self.turn = (covered > used).then(|| (turn, covered - used));
        }
        Ok(pairs)
    }
}

/// The memory of the lists that are being measured.
struct Memory {
    held: Charge,
    /// Size of their scans, in bytes.
    scans: usize,
    /// Size of their pairs if they are kept, in bytes.
    kept: usize,
}

impl Memory {
    /// Returns the bytes that it takes to send lists that are not kept, if a piece has up to `largest`.
    fn needed(&self, largest: usize) -> usize {
        (self.scans + largest).max(LIST_BYTES)
    }

    /// Adjusts the reservation to the kept pairs. Returns false if there is no memory for more.
    fn fits_kept(&mut self, largest: usize, is_done: bool) -> bool {
        if is_done {
            self.held.resize(self.scans + self.kept);
            return true;
        }
        // The client may never read this list, which must not stop its others.
        self.kept <= Threshold::KeptAnswerBytes.get()
            && self.held.leaves_as_much()
            && self.held.try_resize(self.needed(largest).max(self.scans + self.kept))
    }

    /// Returns the memory for a batch of `lists`, in bytes. It reserves more than a step's if that saves reads, and if the
    /// client's share has room for twice as much.
    fn reserve_batch(&mut self, lists: &[List]) -> usize {
        let useful = lists.iter().filter(|list| list.shares_records()).map(List::kept_bytes).max();
        let (before, wanted) = (self.held.bytes(), useful.unwrap_or(0).min(limits::RANGE_READ_BYTES));
        if self.held.try_resize(before + wanted) && self.held.leaves_as_much() {
            return wanted.max(Threshold::StepBytes.get());
        }
        self.held.resize(before);
        Threshold::StepBytes.get()
    }
}

/// Reserves the memory of one list.
async fn reserve(share: &Share) -> Result<Charge, Error> {
    let held = share.read(Read::List, LIST_BYTES).await.ok_or(Error::TooManyRequests)?;
    // As JSON or compressed, a list becomes an ordinary answer.
    share.wait_for_memory(Window::Answers).await.then_some(held).ok_or(Error::TooManyRequests)
}

/// Returns whether a condition holds for all keys that `scan` finds.
pub(super) async fn holds(
    machine: &Machine,
    view: &View,
    (compare, mut scan): (&Compare, Scan),
    share: &Share,
) -> Result<bool, Error> {
    let mut held = reserve(share).await?;
    while !scan.is_done() {
        let pairs = Steps::new(machine, view, share).step(&mut scan, Pass::Pairs).await?;
        if !pairs.iter().all(|(_, pair)| mvcc::holds_for(compare, pair)) {
            return Ok(false);
        }
        held.resize(scan.bytes().max(LIST_BYTES));
    }
    Ok(scan.head().count > 0 || mvcc::holds_without_keys(compare))
}

impl LongRead {
    /// Begins a read of scans, each with its place. `view` keeps what all of them need.
    pub(super) fn new(view: View, scans: impl IntoIterator<Item = (usize, Scan)>) -> Self {
        let list = |(place, scan)| List { place, pairs: 0, bytes: 0, scan, kept: VecDeque::new(), first: 0 };
        let lists = scans.into_iter().map(list).collect();
        Self { view, lists, is_kept: true, held: None, batch_bytes: 0, sent: 0 }
    }

    /// Returns the lists, in the order of their places.
    pub(crate) fn lists(&self) -> &[List] {
        &self.lists
    }

    /// Returns the window in which the unread answer counts.
    pub(crate) fn window(&self) -> Window {
        self.held.as_ref().map_or(Window::Answers, Charge::window_of_result)
    }

    /// Returns whether the lists, which were measured, are in memory.
    pub(crate) fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// Reads all pairs into `outcome`, for a caller in this process. They are its own memory.
    pub(crate) async fn collect(
        mut self,
        machine: &Machine,
        share: &Share,
        outcome: &mut dyn Fill,
    ) -> Result<(), Error> {
        let mut steps = Steps::new(machine, &self.view, share).for_lists(&self.lists);
        for list in &mut self.lists {
            while !list.scan.is_done() {
                let pairs = steps.step(&mut list.scan, Pass::Pairs).await?;
                list.keep(pairs);
            }
        }
        drop(steps);
        self.complete(outcome, true);
        Ok(())
    }

    /// Puts the counts of the lists into `outcome`, and `with_pairs` also the pairs that were kept.
    pub(crate) fn complete(&mut self, outcome: &mut dyn Fill, with_pairs: bool) {
        let (mut lists, mut places) = (self.lists.iter_mut().peekable(), 0..);
        outcome.fill(&mut || {
            let place = places.next();
            let list = lists.next_if(|list| Some(list.place) == place)?;
            let kvs = if with_pairs { std::mem::take(&mut list.kept).into() } else { Vec::new() };
            Some(RangeResult { kvs, ..list.scan.head().clone() })
        });
    }

    /// Reads all pairs to learn their number and size.
    ///
    /// # Errors
    /// [`Error::TooManyRequests`] if the client gets no memory in time, or if sorting takes more than the whole budget.
    pub(crate) async fn measure(
        &mut self,
        machine: &Machine,
        share: &Share,
        size: PairSize,
    ) -> Result<(), Error> {
        if !share.has_memory(Window::Reads) && self.measure_short(machine, share, size).await? {
            return Ok(());
        }
        let mut memory = Memory { held: reserve(share).await?, scans: 0, kept: 0 };
        let mut steps = Steps::new(machine, &self.view, share).for_lists(&self.lists);
        let (mut next, mut largest) = (0, 0);
        while let Some(list) = self.lists.get_mut(next) {
            let before = (list.scan.bytes(), list.kept_bytes());
            let pass = if self.is_kept { Pass::Pairs } else { Pass::Lengths };
            let pairs = steps.step(&mut list.scan, pass).await?;
            // A piece that is sent holds at least one pair, and so does the next one.
            largest = largest.max(2 * list.measure(&pairs, pass, size));
            let mut keeps = self.is_kept && !Threshold::KeptAnswerBytes.is_exceeded_by(list.expected_bytes());
            if keeps {
                list.keep(pairs);
            }
            memory.scans = (memory.scans + list.scan.bytes()).saturating_sub(before.0);
            memory.kept += list.kept_bytes() - before.1;
            next += usize::from(list.scan.is_done());
            keeps = keeps && memory.fits_kept(largest, next == self.lists.len());
            if !keeps {
                if std::mem::take(&mut self.is_kept) {
                    self.lists.iter_mut().for_each(|list| list.kept = VecDeque::new());
                    memory.held.resize(0);
                }
                memory.held.resize(memory.needed(largest));
            }
            if memory.held.bytes() > share.budget().memory_bytes().max(2 * largest) {
                return Err(Error::TooManyRequests);
            }
        }
        drop(steps);
        if !self.is_kept {
            self.batch_bytes = memory.reserve_batch(&self.lists);
            self.rewind();
        }
        self.held = Some(memory.held);
        Ok(())
    }

    /// Begins lists that are not kept again.
    pub(crate) fn rewind(&mut self) {
        for list in &mut self.lists {
            list.scan.rewind(self.batch_bytes);
            (list.kept, list.first) = (VecDeque::new(), 0);
        }
    }

    /// Tries to read everything in one step, as an ordinary answer. So a short list does not wait for long ones.
    async fn measure_short(
        &mut self,
        machine: &Machine,
        share: &Share,
        size: PairSize,
    ) -> Result<bool, Error> {
        let [list] = &mut self.lists[..] else { return Ok(false) };
        if list.scan.most_pairs() > Threshold::StepPairs.get() || !share.has_memory(Window::Answers) {
            return Ok(false);
        }
        let mut scan = list.scan.clone();
        let pairs = Steps::new(machine, &self.view, share).step(&mut scan, Pass::Pairs).await?;
        if !scan.is_done() || !share.has_memory(Window::Answers) {
            return Ok(false);
        }
        list.scan = scan;
        list.measure(&pairs, Pass::Pairs, size);
        list.keep(pairs);
        Ok(true)
    }

    /// Returns the next pairs of the list with this index, in order; none after its last one.
    pub(crate) async fn next(
        &mut self,
        machine: &Machine,
        share: &Share,
        index: usize,
    ) -> Result<Vec<KeyValue>, Error> {
        let Some(list) = self.lists.get_mut(index) else { return Ok(Vec::new()) };
        while list.scan.is_in_batch() || list.kept.is_empty() && !list.scan.is_done() {
            let pairs = Steps::new(machine, &self.view, share).step(&mut list.scan, Pass::Pairs).await?;
            list.keep(pairs);
        }
        if list.kept.is_empty() {
            list.kept.shrink_to_fit();
            return Ok(Vec::new());
        }
        let _turn = if Threshold::StepBytes.is_reached_by(self.sent) {
            self.sent = 0;
            Some(share.step(limits::STEP_PAIRS / 4).await)
        } else {
            None
        };
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        while let Some(pair) = list.kept.pop_front_if(|_| bytes < Threshold::StepBytes.get()) {
            bytes += size_of_val(&pair) + pair.key.len() + pair.value.len();
            pairs.push(pair);
        }
        self.sent += bytes;
        list.first += pairs.len();
        Ok(pairs)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_small_pair_that_is_kept_lets_go_of_its_record() {
        for length in [0, 1, SMALL_BYTES - 1] {
            let record = Bytes::from(vec![7; limits::RECORD_GATHER_BYTES]);
            let pair = || KeyValue {
                key: record.slice(..5),
                value: record.slice(5..5 + length),
                ..KeyValue::default()
            };
            let mut pairs = [(0, pair())];
            detach(&mut pairs);
            assert!(record.is_unique(), "{length}");
            assert_eq!(pairs, [(0, pair())]);
        }
    }
}
