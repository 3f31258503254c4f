//! An ordered map for many small entries. The nodes of a `BTreeMap` have a fixed size, and are half to two thirds full.
//! The blocks of this map grow and shrink with their entries.
//!
//! Invariants:
//! * The keys of a block are at least its bound, and below the bound of the next block.
//! * A block has at most `MOST` entries. The first one has at least one, and each other one at least `FEWEST`.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Number of entries above which a block is split. A change moves half of a block.
const MOST: usize = 64;
/// Number of entries below which a block joins the one before it.
const FEWEST: usize = MOST / 4;
/// Number of entries by which the capacity of a block changes.
const STEP: usize = 4;

type Block<K, V> = Vec<(K, V)>;

/// The map. Its methods are those of a `BTreeMap`.
#[derive(Clone)]
pub struct DenseMap<K, V> {
    /// The blocks, by their bounds.
    blocks: BTreeMap<K, Block<K, V>>,
    len: usize,
}

impl<K, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        Self { blocks: BTreeMap::new(), len: 0 }
    }
}

/// Shows the entries, however they are divided into blocks. The simulator compares the states of members by this text.
impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for DenseMap<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self.blocks.values().flatten().map(|(key, value)| (key, value))).finish()
    }
}

/// Compares the entries, however they are divided into blocks.
impl<K: PartialEq, V: PartialEq> PartialEq for DenseMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.blocks.values().flatten().eq(other.blocks.values().flatten())
    }
}

impl<K: Eq, V: Eq> Eq for DenseMap<K, V> {}

fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(block: &[(K, V)], key: &Q) -> Result<usize, usize> {
    block.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

/// Returns the upper half of a block that has too many entries.
fn split<K, V>(block: &mut Block<K, V>) -> Option<Block<K, V>> {
    let upper = (block.len() > MOST).then(|| block.split_off(block.len() / 2))?;
    block.shrink_to_fit();
    Some(upper)
}

impl<K: Ord + Clone, V> DenseMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (_, block) = self.blocks.range::<Q, _>((Unbounded, Included(key))).next_back()?;
        block.get(search(block, key).ok()?).map(|(_, value)| value)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (_, block) = self.blocks.range_mut(..=key).next_back()?;
        let place = search(block, key).ok()?;
        block.get_mut(place).map(|(_, value)| value)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub fn first_key(&self) -> Option<&K> {
        self.blocks.first_key_value()?.1.first().map(|(key, _)| key)
    }

    pub fn last_key(&self) -> Option<&K> {
        self.blocks.last_key_value()?.1.last().map(|(key, _)| key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.blocks.values().flatten().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.blocks.values_mut().flatten().map(|(key, value)| (&*key, value))
    }

    /// Returns the entries in order, and frees each block after its last one.
    pub fn into_entries(self) -> impl Iterator<Item = (K, V)> {
        self.blocks.into_values().flatten()
    }

    /// Returns the entries whose keys are above `key`, in order.
    pub fn after(&self, key: K) -> impl Iterator<Item = (&K, &V)> {
        let holding = self.blocks.range(..=&key).next_back();
        let blocks = holding.into_iter().chain(self.blocks.range((Excluded(&key), Unbounded)));
        let entries = blocks.flat_map(|(_, block)| block).skip_while(move |(other, _)| *other <= key);
        entries.map(|(key, value)| (key, value))
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if self.blocks.first_key_value().is_none_or(|(bound, _)| key < *bound) {
            let first = self.blocks.pop_first().map(|(_, block)| block);
            self.blocks.insert(key.clone(), first.unwrap_or_default());
        }
        let (_, block) = self.blocks.range_mut(..=&key).next_back()?;
        let place = match search(block, &key) {
            Ok(place) => return block.get_mut(place).map(|(_, old)| std::mem::replace(old, value)),
            Err(place) => place,
        };
        if block.len() == block.capacity() {
            block.reserve_exact(STEP);
        }
        block.insert(place, (key, value));
        self.len += 1;
        let upper = split(block);
        self.add_block(upper);
        None
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let mut blocks = self.blocks.range_mut::<Q, _>((Unbounded, Included(key)));
        let (bound, block) = blocks.next_back()?;
        let (_, value) = block.remove(search(block, key).ok()?);
        self.len -= 1;
        let mut upper = None;
        if block.len() < FEWEST
            && let Some((_, before)) = blocks.next_back()
        {
            before.reserve_exact(block.len());
            before.append(block);
            upper = split(before);
        }
        if block.is_empty() {
            let bound = bound.clone();
            self.blocks.remove::<K>(&bound);
        } else if block.capacity() - block.len() >= 2 * STEP {
            block.shrink_to(block.len() + STEP);
        }
        self.add_block(upper);
        Some(value)
    }

    fn add_block(&mut self, block: Option<Block<K, V>>) {
        if let Some(block) = block
            && let Some((first, _)) = block.first()
        {
            self.blocks.insert(first.clone(), block);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn capacity(map: &DenseMap<u32, usize>) -> usize {
        map.blocks.values().map(Vec::capacity).sum()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        /// Each step changes a run of keys, so that blocks fill and empty.
        #[test]
        fn it_behaves_as_a_btree_map(
            steps in prop::collection::vec((any::<bool>(), 0..600_u32, 1..200_u32, 1..4_usize), 1..40),
        ) {
            let (mut map, mut model) = (DenseMap::default(), BTreeMap::new());
            for (number, (inserts, from, count, stride)) in steps.into_iter().enumerate() {
                for key in (from..from + count).step_by(stride) {
                    prop_assert_eq!(map.get(&key), model.get(&key));
                    prop_assert_eq!(map.get_mut(&key), model.get_mut(&key));
                    if inserts {
                        prop_assert_eq!(map.insert(key, number), model.insert(key, number));
                    } else {
                        prop_assert_eq!(map.remove(&key), model.remove(&key));
                    }
                }
                prop_assert!(map.iter().eq(&model) && map.len() == model.len());
                prop_assert!(map.after(from).eq(model.range(from + 1..)));
                prop_assert_eq!(map.first_key(), model.keys().next());
                prop_assert_eq!(map.last_key(), model.keys().next_back());
                prop_assert!(map.blocks.values().skip(1).all(|block| (FEWEST..=MOST).contains(&block.len())));
            }
            let mut rebuilt = DenseMap::default();
            for (key, value) in model.into_iter().rev() {
                rebuilt.insert(key, value);
            }
            prop_assert_eq!(format!("{map:?}"), format!("{rebuilt:?}"));
            prop_assert_eq!(map, rebuilt);
        }
    }

    #[test]
    fn blocks_stay_nearly_full_in_any_order_and_after_removals() {
        let orders: [fn(u32) -> u32; 3] = [|n| n, |n| u32::MAX - n, |n| n.wrapping_mul(0x9e37_79b9)];
        for key in orders {
            let mut map = DenseMap::default();
            for number in 0..5_000 {
                map.insert(key(number), 0);
            }
            assert!(capacity(&map) < 5_500, "{}", capacity(&map));
            for number in (0..5_000).filter(|number| number % 10 != 0) {
                map.remove(&key(number));
            }
            assert!(capacity(&map) < 700, "{}", capacity(&map));
        }
    }
}
