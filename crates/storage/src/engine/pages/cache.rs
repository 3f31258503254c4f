//! A cache of pages with a bound. A page can be in one of a few places, so finding it takes one short look.

use parking_lot::Mutex;

use super::files::PageAddress;
use super::page::Page;
use crate::limits::Threshold;

/// Number of pages in a set.
const WAYS: usize = 8;

/// The pages that share a place, the last used first.
type Set = [Option<(PageAddress, Page)>; WAYS];

/// The cache.
#[derive(Debug)]
pub(super) struct Cache {
    sets: Box<[Mutex<Set>]>,
}

impl Cache {
    /// Creates a cache of at most `bytes` bytes.
    pub(super) fn new(bytes: u64) -> Self {
        let sets = (bytes as usize).div_ceil(WAYS * Threshold::PageBytes.get()).max(1);
        Self { sets: (0..sets).map(|_| Mutex::default()).collect() }
    }

    fn set(&self, place: PageAddress) -> Option<&Mutex<Set>> {
        // Fibonacci hashing: neighbours in a file are far apart.
        let mixed = (place.offset ^ u64::from(place.file) << 40).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.sets.get((mixed >> 32) as usize % self.sets.len())
    }

    /// Returns the page at `place`, if it is here.
    pub(super) fn get(&self, place: PageAddress) -> Option<Page> {
        let mut set = self.set(place)?.lock();
        let found = set.iter().position(|way| matches!(way, Some((at, _)) if *at == place))?;
        set.get_mut(..=found)?.rotate_right(1);
        set.first()?.as_ref().map(|(_, page)| page.clone())
    }

    /// Keeps a page. Larger ones would exceed the bound, and are cheap to read for their size.
    pub(super) fn put(&self, place: PageAddress, page: &Page) {
        if page.bytes().len() <= Threshold::PageBytes.get()
            && let Some(set) = self.set(place)
        {
            let mut set = set.lock();
            set.rotate_right(1);
            if let Some(first) = set.first_mut() {
                *first = Some((place, page.clone()));
            }
        }
    }

    /// Forgets all pages.
    pub(super) fn clear(&self) {
        self.sets.iter().for_each(|set| *set.lock() = Set::default());
    }
}
