//! The first pairs of a range in another order than that of their keys. Each call takes a bounded time, and no more
//! pairs are kept than the limit allows.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use bytes::Bytes;

use crate::Revision;
use crate::command::SortTarget;
use crate::key_index::versions::Found;
use crate::limits::Threshold;

/// What a pair is sorted by. All pairs of a range have the same variant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Number(i64),
    Value(Bytes),
    ValueDescending(Reverse<Bytes>),
}

/// A pair that is not read yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wanted {
    pub(super) position: u32,
    /// Its memory once it is read, in bytes.
    pub(super) bytes: u32,
    pub(super) revision: Revision,
}

impl Wanted {
    /// Returns one of which only the position matters.
    pub(super) fn at(position: usize) -> Self {
        Self { position: position as u32, ..Self::default() }
    }
}

/// A pair with its rank. Its position among the keys decides between equal ranks.
type Ranked = (Rank, Wanted);

/// The best pairs so far.
#[derive(Clone, Debug)]
pub(crate) struct Ranking {
    target: SortTarget,
    descending: bool,
    limit: usize,
    /// The last pair is on top.
    best: BinaryHeap<Ranked>,
    /// Without a limit, `best` is moved here as a sorted run whenever it is full, because a large heap misses the
    /// processor's cache at every level. Each run is its last pair, and the others.
    runs: BinaryHeap<(Ranked, Vec<Ranked>)>,
    /// Size of the pairs in `runs`, and of all values, in bytes.
    bytes: usize,
}

impl Rank {
    /// Copies a value, because a slice would keep its neighbours in memory.
    fn detach(&mut self) {
        if let Self::Value(value) | Self::ValueDescending(Reverse(value)) = self {
            *value = Bytes::copy_from_slice(value);
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Number(_) => 0,
            Self::Value(value) | Self::ValueDescending(Reverse(value)) => value.len(),
        }
    }
}

impl Ranking {
    pub(crate) fn new((target, descending): (SortTarget, bool), limit: usize) -> Self {
        Self { target, descending, limit, best: BinaryHeap::new(), runs: BinaryHeap::new(), bytes: 0 }
    }

    /// Adds a pair by what the index knows of it. Returns false if its value is needed instead.
    pub(crate) fn add(&mut self, wanted: Wanted, found: &Found) -> bool {
        let number = match self.target {
            SortTarget::Key => wanted.position.into(),
            SortTarget::Version => found.version,
            SortTarget::Create => found.create,
            SortTarget::Mod => found.modified.main,
            SortTarget::Value => return false,
        };
        self.keep((Rank::Number(if self.descending { -number } else { number }), wanted));
        true
    }

    /// Adds a pair by its value.
    pub(super) fn add_value(&mut self, wanted: Wanted, value: Bytes) {
        let rank = if self.descending { Rank::ValueDescending(Reverse(value)) } else { Rank::Value(value) };
        self.keep((rank, wanted));
    }

    fn keep(&mut self, mut ranked: Ranked) {
        if self.best.len() >= self.limit {
            if self.best.peek().is_some_and(|last| *last < ranked) {
                return;
            }
            self.pop_last();
        }
        ranked.0.detach();
        self.bytes += ranked.0.bytes();
        self.best.push(ranked);
        if self.limit == usize::MAX && Threshold::StepKeys.is_reached_by(self.best.len()) {
            let mut run = std::mem::take(&mut self.best).into_vec();
            run.sort_unstable();
            self.bytes += run.capacity() * size_of::<Ranked>();
            self.runs.extend(run.pop().map(|last| (last, run)));
        }
    }

    /// Returns the positions among the keys that the best pairs have, in order.
    pub(super) fn into_positions(mut self) -> impl Iterator<Item = usize> {
        let positions: Vec<_> =
            std::iter::from_fn(|| self.pop_last()).map(|wanted| wanted.position as usize).collect();
        positions.into_iter().rev()
    }

    /// Removes the last pair.
    pub(super) fn pop_last(&mut self) -> Option<Wanted> {
        let (rank, wanted) = match self.runs.peek_mut() {
            Some(mut run) if self.best.peek().is_none_or(|last| *last < run.0) => match run.1.pop() {
                Some(next) => std::mem::replace(&mut run.0, next),
                None => PeekMut::pop(run).0,
            },
            Some(_) | None => self.best.pop()?,
        };
        self.bytes -= rank.bytes();
        Some(wanted)
    }

    /// Returns the memory that the pairs take, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.best.capacity() * size_of::<Ranked>() + self.bytes
    }
}
