//! Places for calls that wait. As with memory, a client may hold as many as are still free. The rule applies to the user
//! and to its connection at once, so a user gets at most half of a pool, and one of its connections a third.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use setstone_types::invariant;

use super::fair_queue::Asker;

/// A bounded number of places.
#[derive(Debug)]
pub(crate) struct Pool {
    capacity: usize,
    held: Arc<Mutex<Held>>,
}

/// The number of places that each holder has, if it has any.
type Held = BTreeMap<Holder, usize>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    All,
    User(u64),
    Connection(u64, u64),
}

/// A place in a pool, until this is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct Slot {
    held: Arc<Mutex<Held>>,
    holders: [Holder; 3],
}

impl Pool {
    /// Returns a pool of which a connection gets `places` while no other one holds any.
    pub(crate) fn giving(places: usize) -> Self {
        Self { capacity: 3 * places, held: Arc::default() }
    }

    /// Takes a place, unless the asker has its share. Each user gets one, whatever others hold.
    pub(crate) fn take(&self, Asker { user, connection }: Asker) -> Option<Slot> {
        let holders = [Holder::All, Holder::User(user), Holder::Connection(user, connection)];
        let mut held = self.held.lock();
        let [all, of_user, own] = holders.map(|holder| held.get(&holder).copied().unwrap_or(0));
        if of_user > 0 && of_user + own >= self.capacity.saturating_sub(all) {
            return None;
        }
        for holder in holders {
            *held.entry(holder).or_default() += 1;
        }
        Some(Slot { held: self.held.clone(), holders })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut held = self.held.lock();
        for holder in &self.holders {
            invariant!(held.contains_key(holder), "a pool has not counted a place");
            match held.get_mut(holder) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(held.remove(holder)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_half_and_every_other_one_gets_a_place() {
        let pool = Pool::giving(100);
        let fill = |user, connection| -> Vec<_> {
            std::iter::from_fn(|| pool.take(Asker { user, connection })).collect()
        };
        assert_eq!(fill(0, 0).len(), 100);
        let flood: Vec<_> = (0..1_000).flat_map(|connection| fill(0, connection)).collect();
        assert_eq!((flood.len(), fill(1, 0).len()), (150, 50));
        let others: Vec<_> = (1..100).map(|user| fill(user, 0)).collect();
        assert_eq!(others.last().map(Vec::len), Some(1));
        drop((flood, others));
        assert!(pool.held.lock().is_empty());
    }

    #[test]
    #[should_panic(expected = "broken invariant: a pool has not counted")]
    fn a_place_that_is_released_twice_is_seen() {
        let slot = Pool::giving(1).take(Asker { user: 0, connection: 0 }).unwrap();
        drop(Slot { held: slot.held.clone(), holders: slot.holders });
        drop(slot);
    }
}
