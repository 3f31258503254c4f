//! Keys that each have a lease of their own, for [`Kv::put_with_ttl`](super::Kv::put_with_ttl).
//!
//! A write revokes the lease of the write that it replaces, but never one that the program has granted. The store cannot
//! tell the two apart, and the next write may come from another process. So the ID of such a lease carries the proof:
//! 23 random bits, and 40 bits of a hash of these bits and the key.

use std::time::Duration;

use bytes::Bytes;
use ring::digest::{SHA256, digest};

use super::key_queues::Layer;
use super::keyspace::{bare, whole_prefix};
use super::lease::whole_seconds;
use super::{Client, Put, Refusal};
use crate::env::Random as _;
use crate::env::random::SystemRandom;
use crate::error::{Error, ErrorKind};

const HASH_BITS: u32 = 40;
/// Number of IDs that a write tries. One is taken only if the same key has a lease with the same random bits.
const GRANTS: u32 = 4;

/// Writes a key with a new lease. Returns the revision of the write.
pub(super) async fn put<C: Client + ?Sized>(
    store: &C,
    key: Bytes,
    value: Bytes,
    ttl: Duration,
) -> Result<i64, Error> {
    let whole_key = [&whole_prefix(store), &key[..]].concat();
    let lease = grant(store, &whole_key, ttl).await?;
    let put = Put { key, value, lease, ..Put::default() };
    let written = match store.put(Put { prev_kv: true, ..put.clone() }).await {
        // The previous pair needs the permission to read.
        Err(error) if error.kind() == ErrorKind::Refused(Refusal::PermissionDenied) => store.put(put).await,
        written => written,
    };
    let unused = match &written {
        Ok(answer) => answer.value.as_ref().map(|old| old.lease).filter(|old| is_own(*old, &whole_key)),
        Err(error) => (!error.is_outcome_unknown()).then_some(lease),
    };
    if let Some(unused) = unused {
        // A keyspace hides some keys of a lease, and a lost fence prevents the revocation.
        let revoked = match store.layer() {
            Layer::Keyspace(inner, _) => revoke(&**bare(inner), unused, &whole_key).await,
            _ => revoke(store, unused, &whole_key).await,
        };
        if let Err(error) = revoked {
            tracing::debug!(%error, lease = unused, "lease revocation failed; the lease will expire");
        }
    }
    Ok(written?.header.revision)
}

async fn grant<C: Client + ?Sized>(store: &C, key: &[u8], ttl: Duration) -> Result<i64, Error> {
    let mut left = GRANTS;
    loop {
        left -= 1;
        let random = (SystemRandom.next_u64() >> (HASH_BITS + 1)).max(1);
        match store.grant(lease_id(random as i64, key), whole_seconds(ttl)).await {
            Err(error) if error.kind() == ErrorKind::Refused(Refusal::LeaseExists) && left > 0 => {}
            granted => return Ok(granted?.value.id),
        }
    }
}

/// Revokes the former lease of `key`, unless the program has attached other keys to it.
async fn revoke<C: Client + ?Sized>(store: &C, lease: i64, key: &[u8]) -> Result<(), Error> {
    // A member that lags still lists the key itself.
    if store.time_to_live(lease, true).await?.value.keys.iter().all(|attached| attached == key) {
        store.revoke(lease).await?;
    }
    Ok(())
}

fn lease_id(random: i64, key: &[u8]) -> i64 {
    let hash = digest(&SHA256, &[&random.to_be_bytes(), key].concat());
    hash.as_ref().iter().take(HASH_BITS as usize / 8).fold(random, |id, byte| id << 8 | i64::from(*byte))
}

fn is_own(lease: i64, key: &[u8]) -> bool {
    lease >> HASH_BITS > 0 && lease == lease_id(lease >> HASH_BITS, key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_belongs_to_one_key_and_other_leases_to_none() {
        for random in [1, 77, (1 << 23) - 1] {
            let id = lease_id(random, b"a");
            assert!(id > 0 && is_own(id, b"a") && !is_own(id, b"b") && !is_own(id + 1, b"a"));
        }
        assert!([0, 1, -1, i64::MIN, i64::MAX].iter().all(|id| !is_own(*id, b"a")));
    }
}
