//! A cache of the pairs that ranges read again and again.
//!
//! The history is in the order of revisions, so neighbours by name lie in different pages, and each pair of a range
//! costs the read of a page. A pair at a revision never changes, so no write has to know of this cache.
//!
//! A pair that no range has read for a while goes. The cache lives in a part of the memory budget that clients leave
//! free. Beyond its first megabytes it only notes a pair's first read, so a single list takes little memory.
//!
//! Ranges of over 10,000 pairs skip the cache, because they would only evict others.

use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};
use tokio::time::Instant;

use crate::budget::Budget;
use crate::env::heap;
use crate::limits::Threshold;
use crate::mvcc::{KeyValue, RecentPairs, Revision};

/// The cache takes at most the memory budget divided by this.
const BUDGET_PER_PAIR_CACHE: usize = 8;
/// Size up to which the cache takes a pair at its first read, in bytes. It is what a container of 256 MiB gives it.
const FIRST_READ_BYTES: u64 = 8 << 20;
/// A pair goes at the end of the first such period in which no range has read it.
const PERIOD: Duration = Duration::from_secs(10);
/// Maximum size of a cached pair, in bytes. A larger one is cheap to read for its size.
const CACHED_PAIR_BYTES: usize = 16 << 10;
/// Estimated memory of a place in the cache, and of the three allocations of a pair, in bytes.
const PLACE_BYTES: usize = 96;
const ALLOCATION_BYTES: usize = 160;
/// Size of a usual pair with all of that. The cache remembers the revisions of evicted pairs in proportion.
const USUAL_BYTES: u64 = 2 << 10;

/// Number of times that the content was replaced, and the revision of a pair in it.
type Key = (u64, Revision);
/// The hasher has no random keys, so that a simulation repeats itself. Clients cannot choose revisions.
type Pairs = Cache<Key, Place, Size, BuildHasherDefault<DefaultHasher>>;

/// What the cache knows of a pair, with the number of the period of its last read.
#[derive(Clone, Debug)]
enum Place {
    ReadOnce(u64),
    Kept(Arc<(KeyValue, AtomicU64)>),
}

impl Place {
    fn period(&self) -> u64 {
        match self {
            Self::ReadOnce(period) => *period,
            Self::Kept(kept) => kept.1.load(Ordering::Relaxed),
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Size;

impl Weighter<Key, Place> for Size {
    fn weight(&self, _: &Key, place: &Place) -> u64 {
        let pair = match place {
            Place::ReadOnce(_) => 0,
            Place::Kept(kept) => ALLOCATION_BYTES + kept.0.key.len() + kept.0.value.len(),
        };
        (PLACE_BYTES + pair) as u64
    }
}

/// Returns the size of the cache in bytes.
fn capacity(budget: &Budget) -> u64 {
    let (budget, used) = (budget.memory_bytes(), budget.used_bytes());
    let allowed = (budget / BUDGET_PER_PAIR_CACHE).min(budget.saturating_sub(used));
    allowed.min(Threshold::PairCacheBytes.get()) as u64
}

/// The cache; `None` while it is empty.
#[derive(Debug, Default)]
pub(super) struct PairCache(Mutex<Option<InUse>>);

#[derive(Debug)]
struct InUse {
    pairs: Arc<Pairs>,
    /// Number and start of the running period.
    period: u64,
    since: Instant,
}

/// The cache, for one step of a range.
pub(super) struct CachedPairs {
    pairs: Arc<Pairs>,
    content: u64,
    period: u64,
    /// Whether a pair is kept at its first read.
    is_small: bool,
}

impl PairCache {
    /// Returns the pairs of the content with this number.
    pub(super) fn of(&self, content: u64, budget: &Budget) -> CachedPairs {
        let mut cache = self.0.lock();
        let InUse { pairs, period, .. } = cache.get_or_insert_with(|| {
            let (bytes, hasher) = (capacity(budget), BuildHasherDefault::default());
            let pairs =
                Cache::with((bytes / USUAL_BYTES) as usize, bytes, Size, hasher, DefaultLifecycle::default());
            InUse { pairs: Arc::new(pairs), period: 0, since: Instant::now() }
        });
        CachedPairs {
            pairs: pairs.clone(),
            content,
            period: *period,
            is_small: pairs.weight() < FIRST_READ_BYTES,
        }
    }

    pub(super) fn exists(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Fits the cache to the budget. At the end of a period, removes the pairs that were not read in it. Blocks.
    pub(super) fn trim(&self, budget: &Budget) {
        let mut cache = self.0.lock();
        let Some(in_use) = cache.as_mut() else { return };
        let (pairs, period, has_ended) =
            (in_use.pairs.clone(), in_use.period, in_use.since.elapsed() >= PERIOD);
        if has_ended {
            (in_use.period, in_use.since) = (period + 1, Instant::now());
        }
        // Ranges must not wait for what follows.
        drop(cache);
        pairs.set_capacity(capacity(budget));
        if has_ended {
            pairs.retain(|_, place| place.period() >= period);
            if pairs.is_empty() {
                *self.0.lock() = None;
                drop(pairs);
                heap::release_free();
            }
        }
    }
}

/// Returns a copy of a pair that does not keep its record in memory.
fn detached(pair: KeyValue) -> KeyValue {
    // A value that was decompressed has its own buffer. Any other shares one with its key.
    if !pair.value.is_empty() && pair.value.is_unique() {
        return KeyValue { key: Bytes::copy_from_slice(&pair.key), ..pair };
    }
    let mut value = Bytes::from([&pair.key[..], &pair.value[..]].concat());
    KeyValue { key: value.split_to(pair.key.len()), value, ..pair }
}

impl RecentPairs for CachedPairs {
    fn get(&self, revision: Revision) -> Option<KeyValue> {
        let Place::Kept(kept) = self.pairs.get(&(self.content, revision))? else { return None };
        kept.1.store(self.period, Ordering::Relaxed);
        Some(kept.0.clone())
    }

    fn keep(&self, revision: Revision, pair: KeyValue) -> KeyValue {
        if pair.key.len() + pair.value.len() > CACHED_PAIR_BYTES {
            return pair;
        }
        let (pairs, key, pair) = (&self.pairs, (self.content, revision), detached(pair));
        let place = if self.is_small || pairs.contains_key(&key) {
            Place::Kept(Arc::new((pair.clone(), self.period.into())))
        } else {
            Place::ReadOnce(self.period)
        };
        let is_full = || pairs.len() > 1 && pairs.weight() + Size.weight(&key, &place) > pairs.capacity();
        Threshold::PairCacheBytes.note_crossed_if(is_full);
        pairs.insert(key, place);
        pair
    }
}

#[cfg(test)]
mod tests {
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
        cache.of(0, &budget).keep(at(5), pair(9));
        cache.of(0, &budget).keep(at(6), pair(CACHED_PAIR_BYTES));
        assert_eq!(cache.of(0, &budget).get(at(5)), Some(pair(9)));
        for (content, revision) in [(0, at(6)), (0, Revision::new(5, 1)), (1, at(5))] {
            assert_eq!(cache.of(content, &budget).get(revision), None);
        }
    }

    #[test]
    fn a_copy_lets_go_of_the_record() {
        let record = Bytes::from(vec![7; 10]);
        for value in [record.slice(1..), vec![7; 9].into()] {
            let copy = detached(KeyValue { key: record.slice(..1), value, ..pair(0) });
            assert_eq!((copy.key.len(), copy.value.len(), copy.version), (1, 9, 3));
            assert!(
                [&copy.key, &copy.value].iter().all(|part| !record.as_ptr_range().contains(&part.as_ptr()))
            );
        }
    }

    /// Reads pairs of 10 kB as ranges do. Returns the size of the cache in MiB, and the number of hits.
    fn read(cache: &PairCache, budget: &Budget, revisions: std::ops::Range<i64>) -> (u64, usize) {
        let mut hits = 0;
        for revision in revisions.map(at) {
            let pairs = cache.of(0, budget);
            match pairs.get(revision) {
                Some(_) => hits += 1,
                None => drop(pairs.keep(revision, pair(10_000))),
            }
        }
        (cache.of(0, budget).pairs.weight() >> 20, hits)
    }

    #[tokio::test]
    async fn a_single_list_leaves_the_cache_small_and_a_repeated_one_fills_it() {
        let (cache, budget) = (PairCache::default(), Budget::new(1 << 30));
        let [first, _, third] = [(); 3].map(|()| read(&cache, &budget, 0..4_000));
        assert_eq!((first, third.1), ((8, 0), 4_000));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pair_goes_after_a_period_without_a_read_and_the_cache_with_the_last_one() {
        let (cache, budget) = (PairCache::default(), Budget::new(1 << 30));
        for still_read in [500, 200, 10] {
            read(&cache, &budget, 0..still_read);
            tokio::time::advance(PERIOD).await;
            cache.trim(&budget);
            assert_eq!(cache.of(0, &budget).pairs.len(), still_read as usize);
        }
        tokio::time::advance(PERIOD).await;
        cache.trim(&budget);
        assert!(!cache.exists());
    }

    #[tokio::test]
    async fn the_cache_gives_way_to_clients() {
        let (cache, budget) = (PairCache::default(), Budget::new(BUDGET));
        let bytes = || cache.of(0, &budget).pairs.weight() as usize;
        (0..20_000).for_each(|main| drop(cache.of(0, &budget).keep(at(main), pair(1_000))));
        let most = BUDGET / BUDGET_PER_PAIR_CACHE;
        assert!((most / 2..=most).contains(&bytes()), "{}", bytes());
        let _held = budget.share().charge(Use::Lasting, BUDGET - most / 4);
        cache.trim(&budget);
        assert!((1..=most / 4).contains(&bytes()), "{}", bytes());
    }
}
