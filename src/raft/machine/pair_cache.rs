//! A cache of the pairs that ranges have read.
//!
//! The history is in the order of revisions, so neighbours by name lie in different pages, and each pair of a range
//! costs the read of a page. A pair at a revision never changes, so no write has to know of this cache.
//!
//! The cache exists only while ranges are read, in a part of the memory budget that clients leave free. It stays small
//! until it lacks a pair that it once had. So a single list does not make it grow.
//!
//! A compaction removes the pairs that no range has found since the last one. Otherwise the finished jobs of a queue
//! would stay while ranges go on, each with a page of the heap, between the index entries that compactions free.
//!
//! Once the cache may grow, and until it is half full, it also takes the other pairs of a record that is
//! read.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use tokio::time::Instant;

use crate::budget::Budget;
use crate::env::heap;
use crate::limits::Threshold;
use crate::mvcc::{KeyValue, RecentPairs, Revision, State};

/// The cache of the pairs of ranges takes at most the memory budget divided by this.
const BUDGET_PER_PAIR_CACHE: usize = 8;
/// Size that this cache may have however little is live, in bytes. It is what a container of 256 MiB gives it.
const PAIR_CACHE_LEAST_BYTES: u64 = 8 << 20;
/// Time without a range after which that cache is removed.
const PAIR_CACHE_IDLE: Duration = Duration::from_secs(10);
/// Maximum size of a cached pair, in bytes. A larger one is cheap to read for its size.
const CACHED_PAIR_BYTES: usize = 16 << 10;
/// Estimated memory for each pair besides its key and value, in bytes: its place in the cache, and three allocations.
const PAIR_BYTES: usize = 256;
/// Size of a usual pair with [`PAIR_BYTES`]. The cache remembers the revisions of evicted pairs in proportion.
const USUAL_BYTES: u64 = 2 << 10;

/// A small cache remembers one in this many of the pairs that it takes.
const SAMPLE_SHARE: u64 = 64;
/// Number of such pairs after which it forgets them. They stand for more pairs than the largest cache holds.
const MOST_SAMPLES: usize = 32 << 10;

/// Number of times that the content was replaced, and the revision of a pair in it.
type Key = (u64, Revision);
/// The hasher has no random keys, so that a simulation repeats itself. Clients cannot choose revisions.
type Pairs = Cache<Key, Arc<Cached>, Size, BuildHasherDefault<DefaultHasher>>;

#[derive(Debug)]
struct Cached {
    pair: KeyValue,
    /// Whether a range has found it since the last compaction.
    was_found: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct Size;

impl Weighter<Key, Arc<Cached>> for Size {
    fn weight(&self, _: &Key, cached: &Arc<Cached>) -> u64 {
        (PAIR_BYTES + cached.pair.key.len() + cached.pair.value.len()) as u64
    }
}

/// Returns the size of the cache in bytes that holds all live pairs, and half as much for those that are replaced.
pub(super) fn useful_bytes(state: &State) -> u64 {
    let live = state.live_bytes() + (state.keys() * PAIR_BYTES) as u64;
    (live + live / 2).max(PAIR_CACHE_LEAST_BYTES)
}

/// Returns the size of the cache in bytes, as far as it is `useful`.
fn capacity(budget: &Budget, useful: u64) -> u64 {
    let (budget, used) = (budget.memory_bytes(), budget.used_bytes());
    let allowed = (budget / BUDGET_PER_PAIR_CACHE).min(budget.saturating_sub(used));
    useful.min(allowed.min(Threshold::PairCacheBytes.get()) as u64)
}

/// The cache; `None` while no ranges are read.
#[derive(Debug, Default)]
pub(super) struct PairCache(Mutex<Option<InUse>>);

#[derive(Debug)]
struct InUse {
    shared: Arc<Shared>,
    last_step: Instant,
    /// The compacted revision at its last trim.
    compacted: Option<i64>,
}

#[derive(Debug)]
struct Shared {
    pairs: Pairs,
    /// Size of all pairs that were taken, in bytes.
    taken: AtomicU64,
    /// Some of these pairs, each with `taken` at its time, until the cache may grow.
    samples: Mutex<BTreeMap<Key, u64>>,
    may_grow: AtomicBool,
}

impl Shared {
    /// Notes that a pair of `bytes` is taken. If it was taken long before, a larger cache would have had it.
    fn note_taken(&self, key: Key, bytes: u64) {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let now = self.taken.fetch_add(bytes, Ordering::Relaxed);
        if self.may_grow.load(Ordering::Relaxed) || !hasher.hash_one(key).is_multiple_of(SAMPLE_SHARE) {
            return;
        }
        let mut samples = self.samples.lock();
        // A full cache drops new pairs soon, and keeps them only when they return. That is no lack of room.
        let is_old = |before: u64| now.saturating_sub(before) >= self.pairs.capacity() / 4;
        let lacks_room = samples.insert(key, now).is_some_and(is_old);
        self.may_grow.fetch_or(lacks_room, Ordering::Relaxed);
        if lacks_room || samples.len() > MOST_SAMPLES {
            samples.clear();
        }
    }

    /// Removes the pairs that were not found since the last call. If few stay, the cache is small again.
    fn remove_unused(&self) {
        self.pairs.retain(|_, cached| cached.was_found.swap(false, Ordering::Relaxed));
        self.may_grow.fetch_and(self.pairs.weight() > PAIR_CACHE_LEAST_BYTES / 2, Ordering::Relaxed);
        self.samples.lock().clear();
    }

    fn capacity(&self, budget: &Budget, useful: u64) -> u64 {
        let may_grow = self.may_grow.load(Ordering::Relaxed);
        capacity(budget, if may_grow { useful } else { PAIR_CACHE_LEAST_BYTES })
    }
}

/// The cache, for one step of a range.
pub(super) struct CachedPairs {
    shared: Arc<Shared>,
    content: u64,
}

impl PairCache {
    /// Returns the pairs of the content with this number.
    pub(super) fn of(&self, content: u64, budget: &Budget, useful: u64) -> CachedPairs {
        let (mut cache, now) = (self.0.lock(), Instant::now());
        let cache = cache.get_or_insert_with(|| {
            // The store may grow.
            let pairs = (capacity(budget, u64::MAX) / USUAL_BYTES) as usize;
            let (bytes, hasher) = (capacity(budget, PAIR_CACHE_LEAST_BYTES), BuildHasherDefault::default());
            let pairs = Cache::with(pairs, bytes, Size, hasher, DefaultLifecycle::default());
            let shared = Shared {
                pairs,
                taken: AtomicU64::new(0),
                samples: Mutex::default(),
                may_grow: AtomicBool::new(false),
            };
            InUse { shared: Arc::new(shared), last_step: now, compacted: None }
        });
        cache.last_step = now;
        // Only `trim` shrinks it, because that takes long.
        let wanted = cache.shared.capacity(budget, useful);
        if wanted / 2 > cache.shared.pairs.capacity() {
            cache.shared.pairs.set_capacity(wanted);
        }
        CachedPairs { shared: cache.shared.clone(), content }
    }

    pub(super) fn exists(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Removes the cache if it is idle, and otherwise fits it to the budget and the store. Blocks.
    pub(super) fn trim(&self, budget: &Budget, useful: u64, compacted: i64) {
        let mut cache = self.0.lock();
        let ended = cache.take_if(|cache| cache.last_step.elapsed() >= PAIR_CACHE_IDLE);
        let in_use = cache.as_mut().map(|cache| (cache.shared.clone(), cache.compacted.replace(compacted)));
        drop(cache);
        if let Some(ended) = ended {
            drop(ended);
            heap::release_free();
        }
        if let Some((shared, before)) = in_use {
            if before.is_some_and(|before| before != compacted) {
                shared.remove_unused();
            }
            shared.pairs.set_capacity(shared.capacity(budget, useful));
        }
    }
}

impl RecentPairs for CachedPairs {
    fn get(&self, revision: Revision) -> Option<KeyValue> {
        let cached = self.shared.pairs.get(&(self.content, revision))?;
        cached.was_found.store(true, Ordering::Relaxed);
        Some(cached.pair.clone())
    }

    fn keep(&self, revision: Revision, pair: KeyValue) -> KeyValue {
        if pair.key.len() + pair.value.len() > CACHED_PAIR_BYTES {
            return pair;
        }
        let (pairs, place) = (&self.shared.pairs, (self.content, revision));
        // A copy, because the pair keeps its whole record in memory.
        let mut value = Bytes::from([&pair.key[..], &pair.value[..]].concat());
        let copy = KeyValue { key: value.split_to(pair.key.len()), value, ..pair };
        let cached = Arc::new(Cached { pair: copy.clone(), was_found: false.into() });
        let bytes = Size.weight(&place, &cached);
        self.shared.note_taken(place, bytes);
        let is_full = || pairs.len() > 1 && pairs.weight() + bytes > pairs.capacity();
        Threshold::PairCacheBytes.note_crossed_if(is_full);
        pairs.insert(place, cached);
        copy
    }

    fn wants_neighbours(&self) -> bool {
        let Shared { pairs, may_grow, .. } = &*self.shared;
        may_grow.load(Ordering::Relaxed) && pairs.weight() < pairs.capacity() / 2
    }
}

#[cfg(test)]
mod tests {
    use setstone_fakes::store::Store;

    use super::*;
    use crate::budget::Use;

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
        cache.of(0, &budget, u64::MAX).keep(at(5), pair(9));
        cache.of(0, &budget, u64::MAX).keep(at(6), pair(CACHED_PAIR_BYTES));
        assert_eq!(cache.of(0, &budget, u64::MAX).get(at(5)), Some(pair(9)));
        for (content, revision) in [(0, at(6)), (0, Revision::new(5, 1)), (1, at(5))] {
            assert_eq!(cache.of(content, &budget, u64::MAX).get(revision), None);
        }
    }

    #[tokio::test]
    async fn a_range_gets_the_copy_and_lets_go_of_the_record() {
        let read = pair(9);
        let kept = PairCache::default().of(0, &Budget::new(BUDGET), u64::MAX).keep(at(5), read.clone());
        assert!(read.value.is_unique());
        assert_eq!(kept, read);
    }

    /// Reads pairs of 10 kB as ranges do. Returns the size of the cache in MiB, and the number of hits.
    fn read(cache: &PairCache, useful: u64, revisions: std::ops::Range<i64>) -> (u64, usize) {
        let (budget, mut hits) = (Budget::new(1 << 30), 0);
        cache.trim(&budget, useful, 0);
        for revision in revisions.map(at) {
            let pairs = cache.of(0, &budget, useful);
            match pairs.get(revision) {
                Some(_) => hits += 1,
                None => drop(pairs.keep(revision, pair(10_000))),
            }
        }
        (cache.of(0, &budget, useful).shared.pairs.weight() >> 20, hits)
    }

    #[tokio::test]
    async fn pairs_that_are_read_once_leave_the_cache_small() {
        let (cache, budget) = (PairCache::default(), Budget::new(1 << 30));
        for first in (0..8_000).step_by(100) {
            read(&cache, u64::MAX, first..first + 100);
            // As workers do, which look at the same jobs.
            assert!(read(&cache, u64::MAX, first..first + 100).0 <= 8);
        }
        assert!(!cache.of(0, &budget, u64::MAX).wants_neighbours());
    }

    #[tokio::test]
    async fn a_list_that_is_repeated_makes_the_cache_grow_until_it_fits() {
        let (cache, budget) = (PairCache::default(), Budget::new(1 << 30));
        let [first, .., last] = [(); 4].map(|()| read(&cache, u64::MAX, 0..4_000));
        assert!(first.0 <= 8 && last.1 == 4_000, "{first:?}, {last:?}");
        assert!(cache.of(0, &budget, u64::MAX).wants_neighbours());
        read(&cache, u64::MAX, 4_000..8_000);
        assert!(!cache.of(0, &budget, u64::MAX).wants_neighbours());
    }

    #[tokio::test]
    async fn a_compaction_leaves_only_the_pairs_that_ranges_still_find() {
        let (cache, budget) = (PairCache::default(), Budget::new(1 << 30));
        for _ in 0..4 {
            read(&cache, u64::MAX, 0..4_000);
        }
        for (compacted, still_read, may_grow) in [(1, 4_000, true), (2, 2_000, true), (3, 100, false)] {
            let pairs = cache.of(0, &budget, u64::MAX);
            assert!((0..still_read).all(|main| pairs.get(at(main)).is_some()));
            pairs.keep(at(5_000), pair(9));
            cache.trim(&budget, u64::MAX, compacted);
            let Shared { pairs, may_grow: is_grown, .. } = &*pairs.shared;
            assert_eq!((pairs.len(), is_grown.load(Ordering::Relaxed)), (still_read as usize, may_grow));
        }
    }

    #[tokio::test]
    async fn the_cache_follows_the_live_data_however_large_the_budget_is() {
        let (cache, mut store) = (PairCache::default(), Store::default());
        let filled =
            |store: &Store| [(); 2].map(|()| read(&cache, useful_bytes(&store.state), 0..4_000))[1].0;
        assert!(filled(&store) <= 8);
        for key in 0..16 {
            store.put(&key.to_string(), &"v".repeat(1 << 20));
        }
        assert!((17..=24).contains(&filled(&store)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_cache_gives_way_to_clients_and_ends_when_it_is_idle() {
        let (cache, budget) = (PairCache::default(), Budget::new(BUDGET));
        let bytes = || cache.of(0, &budget, u64::MAX).shared.pairs.weight() as usize;
        (0..20_000).for_each(|main| drop(cache.of(0, &budget, u64::MAX).keep(at(main), pair(1_000))));
        let most = BUDGET / BUDGET_PER_PAIR_CACHE;
        assert!((most / 2..=most).contains(&bytes()), "{}", bytes());

        let _held = budget.share().charge(Use::Lasting, BUDGET - most / 4);
        tokio::time::advance(PAIR_CACHE_IDLE / 2).await;
        cache.trim(&budget, u64::MAX, 0);
        assert!((1..=most / 4).contains(&bytes()), "{}", bytes());

        tokio::time::advance(PAIR_CACHE_IDLE).await;
        cache.trim(&budget, u64::MAX, 0);
        assert!(!cache.exists());
    }
}
