//! Keys that share leases, for [`Kv::put_with_shared_ttl`](crate::client::Kv::put_with_shared_ttl) and for transactions.
//!
//! No call renews or revokes such a lease. It lives a little longer than its first key must, and takes further keys
//! during that margin.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::key_queues::{Deadlines, KeyTurn, with_lease_pool};
use super::lease_pool::{LeasePool, SharedLease, longest};
use crate::client::{Client, Put, Refusal};
use crate::env::Random as _;
use crate::env::random::SystemRandom;
use crate::error::{Error, ErrorKind};

/// Names the turn of the task that grants. It is no key of the store.
const GRANT_TURN: &[u8] = b".setstone/shared-leases";

/// Writes a key with a shared lease. Returns the revision of the write.
pub(crate) async fn put<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    value: Bytes,
    ttl: Duration,
) -> Result<i64, Error> {
    let put = Put { key, value, lease: take(store, ttl, 1).await?, ..Put::default() };
    let written = match store.put(put.clone()).await {
        Err(error) if forget_spoiled(store, &[put.lease], &error).await => {
            store.put(Put { lease: take(store, ttl, 1).await?, ..put }).await
        }
        written => written,
    };
    Ok(written?.header.revision)
}

/// Returns the lease for this many keys that must live for `ttl`.
pub(super) async fn take<C: Client + ?Sized>(store: &C, ttl: Duration, keys: usize) -> Result<i64, Error> {
    let known = || with_lease_pool(store, |pool, client| pool.take(client, ttl, keys, Instant::now()));
    if let Some(id) = known() {
        return Ok(id);
    }
    // Otherwise each of the tasks that write at once would grant a lease.
    let _turn = KeyTurn::take(store, GRANT_TURN, Deadlines::of(store).turn).await?;
    if let Some(id) = known() {
        return Ok(id);
    }
    // Random, so that a store that was restored or replaced has no other lease with this ID.
    let id = (SystemRandom.next_u64() >> 1).max(1) as i64;
    let (asked, seconds) = (Instant::now(), longest(ttl));
    store.grant(id, seconds).await?;
    with_lease_pool(store, |pool, client| pool.add(SharedLease { client, id, asked, seconds, keys }));
    Ok(id)
}

/// Returns whether a write may have been refused with `error` because of one of its `leases`. Such a lease is gone, as
/// after a restore, or has a key that the user may no longer access. The client then forgets all its leases, because the
/// next one may be spoiled too.
pub(super) async fn forget_spoiled<C: Client + ?Sized>(store: &C, leases: &[i64], error: &Error) -> bool {
    let denied = ErrorKind::Refused(Refusal::PermissionDenied);
    if error.kind() != denied && error.kind() != ErrorKind::Refused(Refusal::LeaseNotFound) {
        return false;
    }
    for id in leases {
        // The cause may lie elsewhere. A new lease for each refused write would then fill the store.
        let life = store.time_to_live(*id, true).await;
        if life.map_or_else(|error| error.kind() == denied, |life| life.value.ttl < 0) {
            with_lease_pool(store, LeasePool::forget);
            return true;
        }
    }
    false
}
