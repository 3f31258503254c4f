//! The leases that the keys of one client share. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::client::coordination::clock::whole_seconds;

/// Number of keys from which on a shared lease takes no more. One log entry deletes them all, and with authentication
/// etcd checks the permission for each at every further write.
const SHARED_LEASE_KEYS: usize = 256;
/// Maximum number of shared leases that a client remembers. It needs about one for each time to live that it uses.
const SHARED_LEASES: usize = 256;

/// The leases that can take further keys, oldest first.
#[derive(Debug, Default)]
pub(super) struct LeasePool(VecDeque<SharedLease>);

#[derive(Debug)]
pub(super) struct SharedLease {
    /// Tells apart the clients that have one pool together.
    pub(super) client: usize,
    pub(super) id: i64,
    /// A time before the grant, so the lease lives at least for `seconds` from then on.
    pub(super) asked: Instant,
    pub(super) seconds: i64,
    pub(super) keys: usize,
}

/// Returns the longest life of a key with this time to live, in seconds. It is that of a new lease.
pub(super) fn longest(ttl: Duration) -> i64 {
    let seconds = whole_seconds(ttl);
    seconds.saturating_add((seconds / 16).max(1))
}

fn duration(seconds: i64) -> Duration {
    Duration::from_secs(seconds.unsigned_abs())
}

impl LeasePool {
    /// Returns a lease that ends after `ttl` or a little later, and counts this many further keys for it.
    pub(super) fn take(&mut self, client: usize, ttl: Duration, keys: usize, now: Instant) -> Option<i64> {
        let left = |lease: &SharedLease| duration(lease.seconds).saturating_sub(now - lease.asked);
        self.0.retain(|lease| lease.keys < SHARED_LEASE_KEYS && !left(lease).is_zero());
        let wanted = ttl..=duration(longest(ttl));
        let lease =
            self.0.iter_mut().find(|lease| lease.client == client && wanted.contains(&left(lease)))?;
        lease.keys += keys;
        Some(lease.id)
    }

    pub(super) fn add(&mut self, lease: SharedLease) {
        if self.0.len() == SHARED_LEASES {
            self.0.pop_front();
        }
        self.0.push_back(lease);
    }

    /// Forgets all leases of a client.
    pub(super) fn forget(&mut self, client: usize) {
        self.0.retain(|lease| lease.client != client);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_lease_takes_the_keys_that_it_ends_neither_early_nor_much_too_late() {
        let (asked, seconds) = (Instant::now(), Duration::from_secs);
        for (client, ttl, age, keys, fits) in [
            (0, 160, 0, 0, true),
            (0, 160, 10, SHARED_LEASE_KEYS - 1, true),
            (0, 160, 11, 0, false),
            (0, 160, 0, SHARED_LEASE_KEYS, false),
            (1, 160, 0, 0, false),
            (0, 159, 0, 0, false),
            (0, 100, 65, 0, true),
            (0, 0, 170, 0, false),
            (0, u64::MAX, 0, 0, false),
        ] {
            let mut pool = LeasePool::default();
            pool.add(SharedLease { client: 0, id: 7, asked, seconds: longest(seconds(160)), keys });
            assert_eq!(
                pool.take(client, seconds(ttl), 1, asked + seconds(age)).is_some(),
                fits,
                "{ttl} {age} {keys}"
            );
        }
    }
}
