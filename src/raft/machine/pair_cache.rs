//! A cache of the pairs that ranges have read.
//!
//! The history is in the order of revisions, so neighbours by name lie in different pages, and each pair of a range
//! costs the read of a page. A pair at a revision never changes, so no write has to know of this cache.
//!
//! The cache exists only while ranges are read. It takes a part of the memory budget that clients leave free, and follows
//! the live data: otherwise the ranges of a work queue would fill it with deleted pairs.

use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use tokio::time::Instant;

use crate::budget::Budget;
use crate::env::heap;
use crate::limits::{self, Threshold};
use crate::mvcc::{KeyValue, RecentPairs, Revision, State};

/// Estimated memory for each pair besides its key and value, in bytes: its place in the cache, and two allocations.
const PAIR_BYTES: usize = 224;
/// Size of a usual pair with [`PAIR_BYTES`]. The cache remembers the revisions of evicted pairs in proportion.
const USUAL_BYTES: u64 = 2 << 10;

/// Number of steps of ranges after which the cache also takes the neighbours of a pair in its record, while it has room.
/// They come with the same page, but an occasional range would copy them in vain.
const BUSY_STEPS: u64 = 64;

/// Number of times that the content was replaced, and the revision of a pair in it.
type Key = (u64, Revision);
/// The hasher has no random keys, so that a simulation repeats itself. Clients cannot choose revisions.
type Pairs = Cache<Key, KeyValue, Size, BuildHasherDefault<DefaultHasher>>;

#[derive(Clone, Copy, Debug)]
struct Size;

impl Weighter<Key, KeyValue> for Size {
    fn weight(&self, _: &Key, pair: &KeyValue) -> u64 {
        (PAIR_BYTES + pair.key.len() + pair.value.len()) as u64
    }
}

/// Returns the size of the cache in bytes that holds all live pairs, and half as much for those that are replaced.
pub(super) fn useful_bytes(state: &State) -> u64 {
    let live = state.live_bytes() + (state.keys() * PAIR_BYTES) as u64;
    (live + live / 2).max(limits::PAIR_CACHE_LEAST_BYTES)
}

/// Returns the size of the cache in bytes, as far as it is `useful`.
fn capacity(budget: &Budget, useful: u64) -> u64 {
    let (budget, used) = (budget.memory_bytes(), budget.used_bytes());
    let allowed = (budget / limits::BUDGET_PER_PAIR_CACHE).min(budget.saturating_sub(used));
    useful.min(allowed.min(Threshold::PairCacheBytes.get()) as u64)
}

/// The cache; `None` while no ranges are read.
#[derive(Debug, Default)]
pub(super) struct PairCache(Mutex<Option<InUse>>);

#[derive(Debug)]
struct InUse {
    pairs: Arc<Pairs>,
    last_step: Instant,
    steps: u64,
}

/// The cache, for one step of a range.
pub(super) struct CachedPairs {
    pairs: Arc<Pairs>,
    content: u64,
    is_busy: bool,
}

impl PairCache {
    /// Returns the pairs of the content with this number.
    pub(super) fn of(&self, content: u64, budget: &Budget, useful: u64) -> CachedPairs {
        let (mut cache, now) = (self.0.lock(), Instant::now());
        let cache = cache.get_or_insert_with(|| {
            // The store may grow.
            let pairs = (capacity(budget, u64::MAX) / USUAL_BYTES) as usize;
            let (bytes, hasher) = (capacity(budget, useful), BuildHasherDefault::default());
            let pairs = Arc::new(Cache::with(pairs, bytes, Size, hasher, DefaultLifecycle::default()));
            InUse { pairs, last_step: now, steps: 0 }
        });
        (cache.last_step, cache.steps) = (now, cache.steps + 1);
        CachedPairs { pairs: cache.pairs.clone(), content, is_busy: cache.steps > BUSY_STEPS }
    }

    pub(super) fn exists(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Removes the cache if it is idle, and otherwise fits it to the budget and the store. Blocks.
    pub(super) fn trim(&self, budget: &Budget, useful: u64) {
        let mut cache = self.0.lock();
        let idle = cache.take_if(|cache| cache.last_step.elapsed() >= limits::PAIR_CACHE_IDLE);
        let in_use = cache.as_ref().map(|cache| cache.pairs.clone());
        drop(cache);
        if let Some(idle) = idle {
            drop(idle);
            heap::release_free();
        }
        if let Some(pairs) = in_use {
            pairs.set_capacity(capacity(budget, useful));
        }
    }
}

impl RecentPairs for CachedPairs {
    fn get(&self, revision: Revision) -> Option<KeyValue> {
        self.pairs.get(&(self.content, revision))
    }

    fn keep(&self, revision: Revision, pair: &KeyValue) {
        if pair.key.len() + pair.value.len() <= limits::CACHED_PAIR_BYTES {
            let needed = || self.pairs.weight() + Size.weight(&(self.content, revision), pair);
            Threshold::PairCacheBytes
                .note_crossed_if(|| self.pairs.len() > 1 && needed() > self.pairs.capacity());
            // A copy, because the pair keeps its whole record in memory.
            let mut value = Bytes::from([&pair.key[..], &pair.value[..]].concat());
            let key = value.split_to(pair.key.len());
            self.pairs.insert((self.content, revision), KeyValue { key, value, ..*pair });
        }
    }

    fn wants_neighbours(&self) -> bool {
        self.is_busy && self.pairs.weight() < self.pairs.capacity() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Use;
    use crate::mvcc::testing::Store;

    const BUDGET: usize = 16 << 20;

    fn pair(bytes: usize) -> KeyValue {
        KeyValue { key: "k".into(), value: vec![7; bytes].into(), version: 3, ..KeyValue::default() }
    }

    fn at(main: i64) -> Revision {
        Revision::new(main, 0)
    }

    #[tokio::test]
    async fn a_pair_belongs_to_one_revision_of_one_content() {
        let (cache, budget) = (PairCache::default(), Budget::new(BUDGET));
        cache.of(0, &budget, u64::MAX).keep(at(5), &pair(9));
        cache.of(0, &budget, u64::MAX).keep(at(6), &pair(limits::CACHED_PAIR_BYTES));
        assert_eq!(cache.of(0, &budget, u64::MAX).get(at(5)), Some(pair(9)));
        for (content, revision) in [(0, at(6)), (0, Revision::new(5, 1)), (1, at(5))] {
            assert_eq!(cache.of(content, &budget, u64::MAX).get(revision), None);
        }
    }

    #[tokio::test]
    async fn only_a_busy_cache_with_room_wants_neighbours() {
        let (cache, budget) = (PairCache::default(), Budget::new(BUDGET));
        assert!((0..BUSY_STEPS).all(|_| !cache.of(0, &budget, u64::MAX).wants_neighbours()));
        let pairs = cache.of(0, &budget, u64::MAX);
        assert!(pairs.wants_neighbours());
        (0..20_000).for_each(|main| pairs.keep(at(main), &pair(1_000)));
        assert!(!pairs.wants_neighbours());
    }

    #[tokio::test]
    async fn the_cache_follows_the_live_data_however_large_the_budget_is() {
        let (cache, budget, mut store) = (PairCache::default(), Budget::new(1 << 30), Store::default());
        let filled = |useful: u64, first: i64| {
            cache.trim(&budget, useful);
            let pairs = cache.of(0, &budget, useful);
            (first..first + 4_000).for_each(|main| pairs.keep(at(main), &pair(10_000)));
            pairs.pairs.weight() >> 20
        };
        assert!(filled(useful_bytes(&store.state), 0) <= 8);
        for key in 0..16 {
            store.put(&key.to_string(), &"v".repeat(1 << 20));
        }
        assert!((17..=24).contains(&filled(useful_bytes(&store.state), 4_000)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_cache_gives_way_to_clients_and_ends_when_it_is_idle() {
        let (cache, budget) = (PairCache::default(), Budget::new(BUDGET));
        let bytes = || cache.of(0, &budget, u64::MAX).pairs.weight() as usize;
        (0..20_000).for_each(|main| cache.of(0, &budget, u64::MAX).keep(at(main), &pair(1_000)));
        let most = BUDGET / limits::BUDGET_PER_PAIR_CACHE;
        assert!((most / 2..=most).contains(&bytes()), "{}", bytes());

        let _held = budget.share().charge(Use::Lasting, BUDGET - most / 4);
        tokio::time::advance(limits::PAIR_CACHE_IDLE / 2).await;
        cache.trim(&budget, u64::MAX);
        assert!((1..=most / 4).contains(&bytes()), "{}", bytes());

        tokio::time::advance(limits::PAIR_CACHE_IDLE).await;
        cache.trim(&budget, u64::MAX);
        assert!(!cache.exists());
    }
}
