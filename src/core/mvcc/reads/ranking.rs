//! The first pairs of a range in another order than that of their keys. Each call takes a bounded time, and no more
//! pairs are kept than the limit allows.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;

use crate::core::mvcc::Revision;
use crate::core::mvcc::command::SortTarget;
use crate::core::mvcc::key_index::versions::Found;

/// What a pair is sorted by. All pairs of a range have the same variant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Number(i64),
    Value(Bytes),
    ValueDescending(Reverse<Bytes>),
}

/// A pair's rank, its position among the keys, which decides between equal ranks, and its revision.
type Ranked = (Rank, usize, Revision);

/// The best pairs so far.
#[derive(Clone, Debug)]
pub(in crate::core::mvcc) struct Ranking {
    target: SortTarget,
    descending: bool,
    limit: usize,
    /// The last pair is on top.
    best: BinaryHeap<Ranked>,
    /// Size of the values in `best`, in bytes.
    value_bytes: usize,
}

impl Rank {
    fn bytes(&self) -> usize {
        match self {
            Self::Number(_) => 0,
            Self::Value(value) | Self::ValueDescending(Reverse(value)) => value.len(),
        }
    }
}

impl Ranking {
    pub(in crate::core::mvcc) fn new((target, descending): (SortTarget, bool), limit: usize) -> Self {
        Self { target, descending, limit, best: BinaryHeap::new(), value_bytes: 0 }
    }

    /// Adds a pair by what the index knows of it. Returns false if its value is needed instead.
    pub(in crate::core::mvcc) fn add(&mut self, position: usize, found: &Found) -> bool {
        let number = match self.target {
            SortTarget::Key => position as i64,
            SortTarget::Version => found.version,
            SortTarget::Create => found.create,
            SortTarget::Mod => found.modified.main,
            SortTarget::Value => return false,
        };
        self.keep((Rank::Number(if self.descending { -number } else { number }), position, found.modified));
        true
    }

    /// Adds a pair by its value.
    pub(super) fn add_value(&mut self, position: usize, revision: Revision, value: &[u8]) {
        // A slice would keep its neighbours in memory.
        let value = Bytes::copy_from_slice(value);
        let rank = if self.descending { Rank::ValueDescending(Reverse(value)) } else { Rank::Value(value) };
        self.keep((rank, position, revision));
    }

    fn keep(&mut self, ranked: Ranked) {
        if self.best.len() >= self.limit {
            if self.best.peek().is_some_and(|last| *last < ranked) {
                return;
            }
            self.pop_last();
        }
        self.value_bytes += ranked.0.bytes();
        self.best.push(ranked);
    }

    /// Returns the positions among the keys that the best pairs have, in order.
    pub(super) fn into_positions(self) -> impl Iterator<Item = usize> {
        self.best.into_sorted_vec().into_iter().map(|(_, position, _)| position)
    }

    /// Removes the last pair, and returns its revision.
    pub(super) fn pop_last(&mut self) -> Option<Revision> {
        let (rank, _, revision) = self.best.pop()?;
        self.value_bytes -= rank.bytes();
        Some(revision)
    }

    /// Returns the memory that the pairs take, in bytes.
    pub(in crate::core::mvcc) fn bytes(&self) -> usize {
        self.best.capacity() * size_of::<Ranked>() + self.value_bytes
    }
}
