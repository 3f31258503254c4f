//! The lists of pairs in one answer, read in steps that all clients take in turn.
//!
//! A gRPC message begins with its length. So the lists are read once to measure them, and kept if they are small and
//! the budget has memory. Otherwise they are read again while they are sent.

use std::collections::VecDeque;

use super::Machine;
use super::views::View;
use crate::core::budget::{Charge, Read, Share, Window};
use crate::core::error::Error;
use crate::core::limits::{self, Threshold};
use crate::core::mvcc::command::{Compare, RangeResult};
use crate::core::mvcc::{self, Fill, KeyValue, Scan};

/// Returns the size of a pair in a message, in bytes.
pub(crate) type PairSize = fn(&KeyValue) -> usize;

/// A read of some ranges in one view.
#[derive(Debug)]
pub(crate) struct LongRead {
    view: View,
    lists: Vec<List>,
    /// Whether the pairs are in memory.
    is_kept: bool,
    /// `None` before the lists are measured, and for a short one that was read without a reservation.
    held: Option<Charge>,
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
    kept: VecDeque<KeyValue>,
}

impl List {
    fn measure(&mut self, pairs: &[(usize, KeyValue)], size: PairSize) {
        self.pairs += pairs.len();
        self.bytes += pairs.iter().map(|(_, pair)| size(pair)).sum::<usize>();
    }

    fn keep(&mut self, pairs: Vec<(usize, KeyValue)>) {
        let end = pairs.iter().map(|(position, _)| position + 1).max().unwrap_or(0);
        self.kept.resize(end.max(self.kept.len()), KeyValue::default());
        for (position, pair) in pairs {
            if let Some(place) = self.kept.get_mut(position) {
                *place = pair;
            }
        }
    }

    /// Returns the memory that the measured pairs take if they are kept, in bytes.
    fn kept_bytes(&self) -> usize {
        self.bytes + self.pairs * size_of::<KeyValue>()
    }

    /// Estimates the same for all pairs.
    fn expected_bytes(&self) -> usize {
        match self.scan.most_pairs() {
            most if most == usize::MAX || self.scan.is_done() => self.kept_bytes(),
            most => self.kept_bytes() / self.pairs.max(1) * most,
        }
    }
}

/// Runs one step of a scan, in the turn of `share`.
async fn step(
    machine: &Machine,
    view: &View,
    scan: &mut Scan,
    share: &Share,
) -> Result<Vec<(usize, KeyValue)>, Error> {
    let _turn = share.step(scan.cost()).await;
    machine.wait_idle().await;
    machine.scan_step(view, scan)
}

/// Reserves the memory of one list.
async fn reserve(share: &Share) -> Result<Charge, Error> {
    let held = share.read(Read::List, limits::LIST_BYTES).await.ok_or(Error::TooManyRequests)?;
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
        if !step(machine, view, &mut scan, share)
            .await?
            .iter()
            .all(|(_, pair)| mvcc::holds_for(compare, pair))
        {
            return Ok(false);
        }
        held.resize(scan.bytes().max(limits::LIST_BYTES));
    }
    Ok(scan.head().count > 0 || mvcc::holds_without_keys(compare))
}

impl LongRead {
    /// Begins a read of scans, each with its place. `view` keeps what all of them need.
    pub(super) fn new(view: View, scans: impl IntoIterator<Item = (usize, Scan)>) -> Self {
        let list = |(place, scan)| List { place, pairs: 0, bytes: 0, scan, kept: VecDeque::new() };
        Self { view, lists: scans.into_iter().map(list).collect(), is_kept: true, held: None }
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
        for list in &mut self.lists {
            while !list.scan.is_done() {
                let pairs = step(machine, &self.view, &mut list.scan, share).await?;
                list.keep(pairs);
            }
        }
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
        let mut held = reserve(share).await?;
        while let Some(list) = self.lists.iter_mut().find(|list| !list.scan.is_done()) {
            let pairs = step(machine, &self.view, &mut list.scan, share).await?;
            // A piece that is sent holds at least one pair, and so does the next one.
            let largest = pairs.iter().map(|(_, pair)| 2 * size(pair)).max().unwrap_or(0);
            list.measure(&pairs, size);
            self.is_kept &= !Threshold::KeptAnswerBytes.is_exceeded_by(list.expected_bytes());
            if self.is_kept {
                list.keep(pairs);
            }
            self.count_memory(&mut held, largest);
            if held.bytes() > share.budget().memory_bytes().max(2 * largest) {
                return Err(Error::TooManyRequests);
            }
        }
        if !self.is_kept {
            self.rewind();
        }
        self.held = Some(held);
        Ok(())
    }

    /// Begins lists that are not kept again.
    pub(crate) fn rewind(&mut self) {
        self.lists.iter_mut().for_each(|list| list.scan.rewind());
    }

    /// Adjusts the reservation after a step. Drops the kept pairs if there is no memory for more.
    fn count_memory(&mut self, held: &mut Charge, largest: usize) {
        let scans: usize = self.lists.iter().map(|list| list.scan.bytes()).sum();
        let kept: usize = self.lists.iter().map(List::kept_bytes).sum();
        let needed = (scans + largest).max(limits::LIST_BYTES);
        if self.is_kept {
            if self.lists.iter().all(|list| list.scan.is_done()) {
                return held.resize(scans + kept);
            }
            // The client may never read this list, which must not stop its others.
            if kept <= Threshold::KeptAnswerBytes.get()
                && held.leaves_as_much()
                && held.try_resize(needed.max(scans + kept))
            {
                return;
            }
            self.is_kept = false;
            held.resize(needed);
        }
        self.lists.iter_mut().for_each(|list| list.kept = VecDeque::new());
        held.resize(needed.max(held.bytes()));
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
        let pairs = step(machine, &self.view, &mut scan, share).await?;
        if !scan.is_done() || !share.has_memory(Window::Answers) {
            return Ok(false);
        }
        list.scan = scan;
        list.measure(&pairs, size);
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
        if !list.kept.is_empty() {
            let _turn = share.step(limits::STEP_PAIRS / 4).await;
            let (mut pairs, mut bytes) = (Vec::new(), 0);
            while let Some(pair) = list.kept.pop_front_if(|_| bytes < Threshold::StepBytes.get()) {
                bytes += size_of_val(&pair) + pair.key.len() + pair.value.len();
                pairs.push(pair);
            }
            return Ok(pairs);
        }
        while !list.scan.is_done() {
            let pairs = step(machine, &self.view, &mut list.scan, share).await?;
            if !pairs.is_empty() {
                return Ok(pairs.into_iter().map(|(_, pair)| pair).collect());
            }
        }
        Ok(Vec::new())
    }
}
