//! Keys that each have a lease of their own, for [`Kv::put_with_ttl`](crate::client::Kv::put_with_ttl) and for transactions.
//!
//! A write revokes the lease of the write that it replaces, but never one that the program has granted. The store cannot
//! tell the two apart, and the next write may come from another process. So the ID of such a lease carries the proof:
//! 23 random bits, and 40 bits of a hash of these bits and the key.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use super::key_queues::Layer;
use super::keyspace::{bare, whole_prefix};
use crate::client::coordination::clock::whole_seconds;
use crate::client::{Client, Outcome, Put, Refusal, Short, Txn, TxnOp, TxnResult};
use crate::env::Random as _;
use crate::env::random::SystemRandom;
use crate::error::{Error, ErrorKind};
use crate::limits::TXN_OPERATIONS;

const HASH_BITS: u32 = 40;
/// Number of IDs that a write tries. One is taken only if the same key has a lease with the same random bits.
const GRANTS: u32 = 4;
/// Age up to which the next attempt of a transaction uses a lease again. Its key expires that much earlier.
const REUSE: Duration = Duration::from_millis(250);

/// Writes a key with a new lease. Returns the revision of the write.
pub(crate) async fn put<C: Client + ?Sized>(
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
        discard(store, unused, &whole_key).await;
    }
    Ok(written?.header.revision)
}

/// The leases that a transaction has granted for its keys, or has replaced.
#[derive(Default)]
pub(crate) struct TxLeases {
    /// By whole key and time to live, each with the time of its grant. No write has used them.
    granted: BTreeMap<(Vec<u8>, Duration), (i64, Instant)>,
    /// Leases to revoke, each with its whole key.
    obsolete: Vec<(i64, Vec<u8>)>,
}

impl TxLeases {
    /// Commits a transaction, in which each key of `ttls` gets a lease of its own.
    pub(crate) async fn commit<'b, C: Client + ?Sized>(
        &mut self,
        store: &C,
        mut txn: Txn,
        ttls: &BTreeMap<Bytes, Duration>,
        commit: &(impl Fn(Txn) -> Short<'b, TxnResult> + Sync),
    ) -> Result<TxnResult, Error> {
        let prefix = whole_prefix(store);
        let whole = |key: &[u8]| [&prefix, key].concat();
        let wanted: Vec<_> = ttls.iter().map(|(key, ttl)| (whole(key), *ttl)).collect();
        self.grant_all(store, &wanted).await?;
        for put in puts(&mut txn) {
            if let Some((lease, _)) =
                ttls.get(&put.key).and_then(|ttl| self.granted.get(&(whole(&put.key), *ttl)))
            {
                (put.lease, put.prev_kv) = (*lease, true);
            }
        }
        let mut result = commit(txn.clone()).await;
        // The previous pairs need the permission to read.
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Refused(Refusal::PermissionDenied)) {
            puts(&mut txn).for_each(|put| put.prev_kv = false);
            result = commit(txn).await;
        }
        if result.as_ref().map_or_else(Error::is_outcome_unknown, |result| result.succeeded) {
            self.granted.retain(|key, _| !wanted.contains(key));
        }
        for outcome in result.iter().flat_map(|result| &result.outcomes) {
            if let Outcome::Put(Some(old)) = outcome
                && is_own(old.lease, &whole(&old.key))
            {
                self.obsolete.push((old.lease, whole(&old.key)));
            }
        }
        result
    }

    /// Grants the leases that no recent attempt has left. A grant in every attempt would cause more conflicts.
    async fn grant_all<C: Client + ?Sized>(
        &mut self,
        store: &C,
        wanted: &[(Vec<u8>, Duration)],
    ) -> Result<(), Error> {
        let old = self.granted.extract_if(.., |_, (_, granted)| granted.elapsed() > REUSE);
        self.obsolete.extend(old.map(|((key, _), (lease, _))| (lease, key)));
        let missing: Vec<_> = wanted.iter().filter(|key| !self.granted.contains_key(key)).collect();
        for part in missing.chunks(TXN_OPERATIONS) {
            let grants: Vec<_> = part.iter().map(|(key, ttl)| grant(store, key, *ttl)).collect();
            let leases = join_all(grants).await;
            for (key, lease) in part.iter().zip(&leases) {
                self.granted.extend(lease.iter().map(|lease| ((*key).clone(), (*lease, Instant::now()))));
            }
            leases.into_iter().try_for_each(|lease| lease.map(drop))?;
        }
        Ok(())
    }

    /// Revokes the leases that no key needs.
    pub(crate) async fn discard<C: Client + ?Sized>(mut self, store: &C) {
        self.obsolete.extend(self.granted.into_iter().map(|((key, _), (lease, _))| (lease, key)));
        for part in self.obsolete.chunks(TXN_OPERATIONS) {
            let revocations: Vec<_> = part.iter().map(|(lease, key)| discard(store, *lease, key)).collect();
            join_all(revocations).await;
        }
    }
}

fn puts(txn: &mut Txn) -> impl Iterator<Item = &mut Put> {
    txn.success.iter_mut().filter_map(|write| if let TxnOp::Put(put) = write { Some(put) } else { None })
}

/// Tries to revoke a lease that `whole_key` does not need.
async fn discard<C: Client + ?Sized>(store: &C, lease: i64, whole_key: &[u8]) {
    // A keyspace hides some keys of a lease, and a lost fence prevents the revocation.
    let revoked = match store.layer() {
        Layer::Keyspace(inner, _) => revoke(&**bare(inner), lease, whole_key).await,
        _ => revoke(store, lease, whole_key).await,
    };
    if let Err(error) = revoked {
        tracing::debug!(%error, lease, "lease revocation failed; the lease will expire");
    }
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
